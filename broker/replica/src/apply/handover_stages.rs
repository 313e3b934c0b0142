//! The stage of each handover between shards in which this shard takes part
//! (`hosting/handover.rs`).

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use metadata::PartitionId;
use raft_group::{Committed, EntryKind};
use runtime::Mutant;
use runtime::sync::Notify;

use crate::format::entry;

/// A shard's part in the handover of a partition that the old shard has released.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The partition is open here, and the old shard's checkpoint still lists it.
    Arrived,
    /// It has left, and this shard's checkpoint still lists it, with its spill log if it has one.
    Departed { spill: Option<PathBuf> },
}

/// The handovers in progress on one shard.
#[derive(Default)]
pub struct HandoverStages {
    /// The partitions that this shard requests from others. One that is reassigned back may still
    /// be in the stage [`Stage::Departed`].
    arriving: RefCell<BTreeSet<PartitionId>>,
    stages: RefCell<BTreeMap<PartitionId, Stage>>,
    advanced: Notify,
}

impl HandoverStages {
    /// Whether the partition belongs to this shard and another shard still has it.
    pub(crate) fn is_arriving(&self, id: PartitionId) -> bool {
        self.arriving.borrow().contains(&id)
    }

    /// Whether this shard takes part in an unfinished handover of the partition.
    pub fn is_in_progress(&self, id: PartitionId) -> bool {
        self.is_arriving(id) || self.stages.borrow().contains_key(&id)
    }

    /// The number of partitions whose handover to this shard has not ended.
    pub fn incoming(&self) -> usize {
        let stages = self.stages.borrow();
        let arrived = stages.values().filter(|stage| **stage == Stage::Arrived).count();
        self.arriving.borrow().len() + arrived
    }

    /// Waits while the partition is arriving.
    pub async fn wait_arrived(&self, id: PartitionId) {
        while self.is_arriving(id) {
            self.advanced.notified().await;
        }
    }

    /// Waits until no other shard's checkpoint lists the partition.
    pub(crate) async fn wait_ended(&self, id: PartitionId) {
        while self.is_in_progress(id) {
            self.advanced.notified().await;
        }
    }

    /// Whether an entry has an item of an arriving partition.
    pub(crate) fn blocks(&self, committed: &Committed) -> bool {
        !self.arriving.borrow().is_empty()
            && matches!(committed.kind, EntryKind::Inline | EntryKind::Stub)
            && !Mutant::ArrivalNotAwaited.is_on()
            && entry::items(&committed.payload)
                .any(|item| item.is_ok_and(|item| self.is_arriving(item.partition)))
    }

    /// The spill logs of departed partitions, which the new shard may not have opened yet.
    pub fn departed_spills(&self) -> Vec<PathBuf> {
        let spill = |stage: &Stage| match stage {
            Stage::Departed { spill } => spill.clone(),
            Stage::Arrived => None,
        };
        self.stages.borrow().values().filter_map(spill).collect()
    }

    /// Records that this shard requests the partition from another.
    pub(crate) fn begin_arrival(&self, id: PartitionId) {
        self.arriving.borrow_mut().insert(id);
    }

    /// Records that the partition has arrived, or no longer belongs here.
    pub(crate) fn end_arrival(&self, id: PartitionId) {
        self.arriving.borrow_mut().remove(&id);
    }

    /// Records the stage of a handover. Waiters see it after [`HandoverStages::wake_waiters`].
    pub(crate) fn set(&self, id: PartitionId, stage: Stage) {
        self.stages.borrow_mut().insert(id, stage);
    }

    /// Ends the stage of a handover.
    pub(crate) fn end(&self, id: PartitionId) {
        self.stages.borrow_mut().remove(&id);
    }

    pub(crate) fn wake_waiters(&self) {
        self.advanced.notify_waiters();
    }
}
