//! Follows the replicas that have lost ranges: has them checkpointed and repaired, and removes a
//! range once its records are back or deleted.
//!
//! Lives on: every shard, in one task that sleeps while nothing is lost.
//!
//! Invariant: only this task removes a range, and only from the checkpointed segments of an online
//! replica. The range keeps its strays from being deleted, and lets a rebuild pass blank batches.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use context::ShardContext;
use metadata::PartitionId;
use replica::{Checkpointer, OnlineLog, Partition, ReplicaObserver, ReplicaShard};
use runtime::sync::Notify;
use runtime::time::timeout;

use crate::job::spawn_recovery;
use crate::repair::Repairer;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const PROBLEM_KIND: &str = "lost-records";

/// Looks after the lost ranges of a shard.
pub(crate) struct LostRangeMonitor {
    /// Includes replicas that are still being opened.
    affected: RefCell<BTreeMap<PartitionId, Weak<Partition>>>,
    /// Notified when a range is added.
    added: Notify,
    shard: ShardContext,
    repairer: Rc<Repairer>,
    checkpointer: Rc<Checkpointer>,
}

impl LostRangeMonitor {
    pub(crate) fn new(replicas: &ReplicaShard, repairer: &Rc<Repairer>) -> Rc<LostRangeMonitor> {
        let part = Rc::new(LostRangeMonitor {
            affected: RefCell::default(),
            added: Notify::new(),
            shard: replicas.shard.clone(),
            repairer: repairer.clone(),
            checkpointer: replicas.checkpointer.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    /// The shard's replicas that have lost ranges.
    pub(crate) fn partitions(&self) -> Vec<Rc<Partition>> {
        let mut affected = self.affected.borrow_mut();
        affected
            .retain(|_, it| it.upgrade().is_some_and(|it| !it.state().lost_ranges().is_empty()));
        affected.values().filter_map(Weak::upgrade).filter(|it| it.check_owned().is_ok()).collect()
    }

    /// Publishes the ranges for health, and returns the partitions' names.
    fn report(&self, before: &BTreeSet<String>) -> BTreeSet<String> {
        let (problems, mut reported) = (&self.shard.node.problems, BTreeSet::new());
        for partition in self.partitions() {
            let (name, state) = (partition.name(), partition.state());
            let mut ranges = state.lost_ranges().iter();
            let Some(first) = ranges.next() else { continue };
            let more = if ranges.next().is_some() { ", and later ones," } else { "" };
            let (base, end) = (first.base_offset, first.end_offset);
            // The range's end is no place to resume: reads may find any of its batches elsewhere.
            let message = format!(
                "offsets {base} to {} of {name}{more} are lost on this replica, but another \
                 replica or a stray may still serve some; start all replicas, and bring back any \
                 drive that has the records; as a last resort, skip only the offsets whose reads \
                 fail with CORRUPT_MESSAGE",
                end - 1
            );
            problems.report(PROBLEM_KIND, &name, message);
            reported.insert(name);
        }
        before.difference(&reported).for_each(|name| problems.clear(PROBLEM_KIND, name));
        reported
    }

    async fn run_check_loop(self: Rc<Self>) {
        let mut reported = BTreeSet::new();
        loop {
            for partition in self.partitions() {
                if let Ok(log) = OnlineLog::of(&partition) {
                    self.check(&log).await;
                }
            }
            reported = self.report(&reported);
            if self.affected.borrow().is_empty() {
                self.added.notified().await;
            } else {
                let _ = timeout(ROUND_INTERVAL, self.added.notified()).await;
            }
        }
    }

    async fn check(&self, log: &OnlineLog) {
        let partition = log.partition();
        let (lost, end) = {
            let state = partition.state();
            (state.lost_ranges().clone(), state.high_watermark())
        };
        if lost.within(partition.log_summary().checkpointed_end..end).next().is_some()
            && self.checkpointer.is_settled()
            && let Err(error) = self.checkpointer.checkpoint_now().await
        {
            tracing::debug!(%error, "failed to checkpoint a lost range; will retry");
        }
        let start = partition.log_summary().start_offset;
        for range in lost.iter() {
            // A permanent loss is not read again in every round.
            if range.base_offset >= start && self.repairer.is_stuck_at(log, range.base_offset) {
                continue;
            }
            let Err(error) = log.verify_lost(range.offsets()).await else { continue };
            match error.corrupt_segment() {
                Some(base_offset) => self.repairer.schedule_repair(partition.id, base_offset),
                None => tracing::debug!(%error, "failed to read a lost range; will retry"),
            }
        }
        if partition.state().lost_ranges().is_empty() {
            tracing::info!(partition = partition.name(), "lost records are restored or deleted");
        }
    }
}

impl ReplicaObserver for LostRangeMonitor {
    fn hosting_started(self: Rc<Self>) {
        spawn_recovery(self.run_check_loop());
    }

    fn partition_created(self: Rc<Self>, partition: &Rc<Partition>) {
        if !partition.state().lost_ranges().is_empty() {
            self.lost_range_added(partition);
        }
    }

    fn lost_range_added(self: Rc<Self>, partition: &Rc<Partition>) {
        self.affected.borrow_mut().insert(partition.id, Rc::downgrade(partition));
        self.added.notify_one();
    }
}
