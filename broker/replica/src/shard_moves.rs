//! The stage of each hand-over between shards in which this shard takes part (`handover.rs`).

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use metadata::PartitionId;
use raft_group::{Committed, EntryKind};
use runtime::Mutant;
use runtime::sync::Notify;

use crate::entry;

/// A shard's part in the hand-over of one partition.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The partition belongs here, and its old shard still has it.
    Arriving,
    /// It is open here, and the old shard's checkpoint still lists it.
    Arrived,
    /// It has left, and this shard's checkpoint still lists it, with its spill log if it has one.
    Departed { spill: Option<PathBuf> },
}

/// The hand-overs in progress on one shard.
#[derive(Default)]
pub struct ShardMoves {
    stages: RefCell<BTreeMap<PartitionId, Stage>>,
    advanced: Notify,
}

impl ShardMoves {
    /// Whether the partition belongs to this shard and another shard still has it.
    pub fn is_arriving(&self, id: PartitionId) -> bool {
        self.stages.borrow().get(&id) == Some(&Stage::Arriving)
    }

    /// Whether this shard takes part in an unfinished hand-over of the partition.
    pub fn is_moving(&self, id: PartitionId) -> bool {
        self.stages.borrow().contains_key(&id)
    }

    /// The number of partitions whose hand-over to this shard has not ended.
    pub fn incoming(&self) -> usize {
        let stages = self.stages.borrow();
        stages.values().filter(|stage| !matches!(stage, Stage::Departed { .. })).count()
    }

    /// Waits while the partition is arriving.
    pub async fn wait_arrived(&self, id: PartitionId) {
        while self.is_arriving(id) {
            self.advanced.notified().await;
        }
    }

    /// Waits until no other shard's checkpoint lists the partition.
    pub(crate) async fn wait_ended(&self, id: PartitionId) {
        while self.is_moving(id) {
            self.advanced.notified().await;
        }
    }

    /// Whether an entry has an item of an arriving partition.
    pub(crate) fn blocks(&self, committed: &Committed) -> bool {
        !self.stages.borrow().is_empty()
            && committed.kind == EntryKind::Inline
            && !Mutant::ArrivalNotAwaited.is_on()
            && entry::items(&committed.payload)
                .any(|item| item.is_ok_and(|item| self.is_arriving(item.partition)))
    }

    /// The spill logs of departed partitions, which the new shard may not have opened yet.
    pub fn departed_spills(&self) -> Vec<PathBuf> {
        let spill = |stage: &Stage| match stage {
            Stage::Departed { spill } => spill.clone(),
            Stage::Arriving | Stage::Arrived => None,
        };
        self.stages.borrow().values().filter_map(spill).collect()
    }

    /// Records the stage of a hand-over. Waiters see it after [`ShardMoves::wake_waiters`].
    pub(crate) fn set(&self, id: PartitionId, stage: Stage) {
        self.stages.borrow_mut().insert(id, stage);
    }

    /// Ends this shard's part in a hand-over.
    pub(crate) fn end(&self, id: PartitionId) {
        self.stages.borrow_mut().remove(&id);
    }

    pub(crate) fn wake_waiters(&self) {
        self.advanced.notify_waiters();
    }
}
