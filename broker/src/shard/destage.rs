//! Moving committed batches from the tail cache into segments: later, in large writes, without a sync.
//!
//! Lives on: every shard, one task that also writes the checkpoints, so the two never run side by side.
//! It sleeps without a timer while there is nothing to do.
//!
//! Memory: a committed batch pins its WAL frame until it is destaged and evicted, and the Raft log pins it too until it
//! is released. Both are let go here. `pinned` counts frames, not batches: a small commit costs a whole 4 KiB frame.
//! Produce waits when more than the budget is pinned and not yet in segments.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use raft_group::{RaftGroupId, RaftIndex};
use record::{BatchHeader, layout};
use runtime::mutant;
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::{self, Instant};
use storage::log::LogError;

use super::offline::backfill_spills;
use super::pace::Pace;
use super::{CheckpointFailure, Partition, Shard};

/// Bytes of one partition that go to its segments in one write, in a hurry and without. They are gathered in one turn of the
/// shard. In a hurry a mebibyte at a time took 7 % of the throughput (scenario 4 of the benches).
const WRITE_BYTES: usize = 4 << 20;
const CALM_WRITE_BYTES: usize = 384 << 10;
/// Most partitions that are written at a time, and what they may have to write together.
const SIDE_BY_SIDE: usize = 32;
const SIDE_BY_SIDE_BYTES: usize = 256 << 10;
/// Pause before a failed destage (a full disk) is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Most writes whose batches may still be cached: the list of them is memory, too.
const CACHED_WRITES_MAX: usize = 1 << 16;
/// A commit pins at least one unit of the WAL.
const FRAME_BYTES_MIN: usize = 4096;

/// What waits for destage on one shard.
#[derive(Default)]
pub struct Destage {
    dirty: RefCell<Vec<Rc<Partition>>>,
    /// Destaged and still cached, oldest first.
    cached: RefCell<VecDeque<(Rc<Partition>, usize)>>,
    /// Frame bytes committed and not known to be in segments.
    pub(super) pinned: Cell<usize>,
    /// Last entry applied of each group.
    applied: RefCell<BTreeMap<RaftGroupId, RaftIndex>>,
    /// Segments hold what no checkpoint knows.
    owed: Cell<bool>,
    wake: Notify,
    room: Notify,
    checkpoint: Notify,
}

impl Destage {
    /// An entry of `bytes` was applied.
    pub fn entry_applied(&self, group: RaftGroupId, index: RaftIndex, bytes: usize) {
        self.wake_if_idle();
        self.applied.borrow_mut().insert(group, index);
        self.pinned.set(self.pinned.get() + bytes.max(FRAME_BYTES_MIN));
    }

    /// Before something comes: the interval begins now.
    fn wake_if_idle(&self) {
        if self.is_idle() {
            self.wake.notify_one();
        }
    }

    /// Nothing waits for destage or a checkpoint.
    fn is_idle(&self) -> bool {
        self.pinned.get() == 0 && !self.is_dirty() && !self.owed.get()
    }

    /// `partition` has batches that no segment holds.
    pub fn mark_dirty(&self, partition: &Rc<Partition>) {
        if !partition.queued.replace(true) {
            self.wake_if_idle();
            self.dirty.borrow_mut().push(partition.clone());
        }
    }

    /// Last entry applied of each group.
    pub fn applied(&self) -> BTreeMap<RaftGroupId, RaftIndex> {
        self.applied.borrow().clone()
    }

    /// True if there is something to destage.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.borrow().is_empty()
    }

    /// Segments have changed: a checkpoint is due after an interval, although nothing else comes. Until then nothing
    /// that was closed since the last one is deleted or compacted, and the WAL is not let go.
    pub fn owe_checkpoint(&self) {
        self.wake_if_idle();
        self.owed.set(true);
    }

    /// A checkpoint is durable.
    pub fn checkpointed(&self) {
        self.owed.set(false);
        self.checkpoint.notify_waiters();
    }

    /// The last one says now where logs begin.
    pub fn checkpoint_amended(&self) {
        self.checkpoint.notify_waiters();
    }

    /// Waits for it, or for the last one to say where logs begin.
    pub async fn next_checkpoint(&self) {
        self.checkpoint.notified().await;
    }

    /// Drops partitions that were deleted.
    pub fn forget(&self, partitions: &[Rc<Partition>]) {
        let gone: BTreeSet<*const Partition> = partitions.iter().map(Rc::as_ptr).collect();
        self.dirty.borrow_mut().retain(|partition| !gone.contains(&Rc::as_ptr(partition)));
        self.cached.borrow_mut().retain(|(partition, _)| !gone.contains(&Rc::as_ptr(partition)));
    }
}

/// Partitions that are being moved into segments. What is left of them when this is dropped is to be moved later: an error
/// ended the work, or whoever waited for it gave up.
struct InWork<'a> {
    destage: &'a Destage,
    left: Vec<Rc<Partition>>,
}

impl<'a> InWork<'a> {
    /// All that are dirty. What comes in meanwhile makes them dirty again.
    fn take(destage: &'a Destage) -> InWork<'a> {
        let left = std::mem::take(&mut *destage.dirty.borrow_mut());
        left.iter().for_each(|partition| partition.queued.set(false));
        InWork { destage, left }
    }

    /// The first of those that are left were moved, or not.
    fn done(&mut self, moved: Vec<Result<(), LogError>>) -> Result<(), LogError> {
        let (mut moved, mut failed) = (moved.into_iter(), None);
        self.left.retain(|_| match moved.next() {
            Some(Ok(())) => false,
            Some(Err(error)) => {
                failed = Some(error);
                true
            }
            None => true,
        });
        failed.map_or(Ok(()), Err)
    }
}

impl Drop for InWork<'_> {
    fn drop(&mut self) {
        self.left.iter().for_each(|partition| self.destage.mark_dirty(partition));
    }
}

/// How many partitions, the first one at least, have so little to move that their writes go side by side: a small one is
/// mostly waiting for another thread.
fn how_many_together(dirty: &[Rc<Partition>]) -> usize {
    let mut bytes = 0;
    let small = dirty.iter().take(SIDE_BY_SIDE).take_while(|partition| {
        bytes += partition.state.borrow().tail.undestaged_bytes();
        bytes <= SIDE_BY_SIDE_BYTES
    });
    small.count().max(1)
}

impl Shard {
    /// Last entry of a group that was applied here.
    pub(crate) fn applied(&self, group: RaftGroupId) -> Option<RaftIndex> {
        self.destage.applied.borrow().get(&group).copied()
    }

    /// Committed batches came in past the Raft log: they go to the segments, and what the tail cache held before them goes.
    /// Nobody waits for them at the end of the log, and caching them would drop what others read.
    pub(crate) async fn store_copied(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        batches: Vec<(BatchHeader, Bytes)>,
    ) -> Result<(), LogError> {
        if batches.is_empty() {
            return Ok(());
        }
        let _turn = self.maintenance.acquire(1).await;
        if partition.state.borrow().tail.is_dirty() || partition.is_offline() {
            self.destage_all(Pace::Calm).await?;
        }
        let (headers, batches): (Vec<BatchHeader>, Vec<Bytes>) = batches.into_iter().unzip();
        let log = partition.flush_log();
        let stored = log.append(&batches, &[]).await;
        // a part of them, perhaps
        let end = log.end_offset();
        let headers = headers.iter().take_while(|batch| batch.last_offset() < end);
        let now_ms = self.producer_bound.clock_ms();
        let freed = partition.state.borrow_mut().commit_stored(headers, end, now_ms);
        self.bound_copied_producers(partition);
        self.tail_shrank(freed);
        self.destage.owe_checkpoint();
        match stored {
            Ok(stored) => {
                self.metrics.destaged_bytes.add(stored.bytes);
                Ok(())
            }
            Err(error) => {
                if error.is_disk_full() {
                    self.found_disk_full();
                } else if error.is_file_failure() {
                    self.take_offline(partition, &error);
                }
                Err(error)
            }
        }
    }

    /// Wakes the background task if enough has gathered. Called after every entry.
    pub(super) fn destage_if_due(&self) {
        self.metrics.undestaged_bytes.set(self.destage.pinned.get() as u64);
        if self.destage.pinned.get() >= self.destage_threshold() {
            self.destage.wake.notify_one();
        }
    }

    pub(super) fn destage_threshold(&self) -> usize {
        self.node.space().backlog_bytes_max / 4
    }

    /// True while produce must wait for destage.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.destage.pinned.get() > self.node.space().backlog_bytes_max
    }

    /// True while this node's replicas take small entries only. Later than producers wait: a leader that is ahead in its
    /// own destage would send what is refused here.
    pub(crate) fn is_far_backlogged(&self) -> bool {
        self.destage.pinned.get() / 2 > self.node.space().backlog_bytes_max
    }

    /// Waits until destage has made room.
    pub(crate) async fn room(&self) {
        self.destage.wake.notify_one();
        self.destage.room.notified().await;
    }

    /// Has those who wait for room look again: on a full disk there will be none.
    pub(super) fn destage_is_stuck(&self) {
        self.destage.room.notify_waiters();
        self.raft.wake_who_waits_for_room();
    }

    /// Starts the task.
    pub(super) fn run_destage(self: &Rc<Self>) {
        let shard = self.clone();
        let run = async move {
            let mut stuck = false;
            loop {
                shard.wait_for_destage().await;
                let Err(error) = shard.destage_or_checkpoint().await else {
                    stuck = false;
                    continue;
                };
                if error.is_disk_full() {
                    shard.make_room().await;
                }
                if !std::mem::replace(&mut stuck, true) {
                    tracing::warn!(%error, "batches stay in the WAL; tried again until they can be moved");
                }
                time::sleep(RETRY_AFTER).await;
            }
        };
        // Producers wait for it when much has gathered, and readers of a backlog would leave it no time in the other class.
        task::spawn(Class::Latency, run).detach();
    }

    /// Returns when enough has gathered, or when something has waited for a checkpoint interval.
    async fn wait_for_destage(&self) {
        while self.destage.is_idle() {
            self.destage.wake.notified().await;
        }
        if self.destage.pinned.get() >= self.destage_threshold() {
            return;
        }
        let interval = self.node.config.checkpoint_interval;
        let _ = time::timeout(interval, self.destage.wake.notified()).await;
    }

    async fn destage_or_checkpoint(self: &Rc<Self>) -> Result<(), CheckpointFailure> {
        let _turn = self.maintenance.acquire(1).await;
        let moved = self.destage_all(Pace::Leisurely).await.map_err(CheckpointFailure::from);
        let done = match moved {
            Ok(_) if self.checkpoint_is_due() => self.checkpoint(Pace::Leisurely).await,
            moved => moved.map(drop),
        };
        if let Err(error) = &done {
            self.end_if_fatal(error);
        }
        if self.destage.is_idle() {
            runtime::fs::give_back_slabs();
        }
        done
    }

    fn end_if_fatal(&self, error: &CheckpointFailure) {
        if error.is_fatal() {
            self.node.fail(format!("{error}; the WAL has what was acknowledged"));
            runtime::shards::fail_stop("segments cannot be synced");
        }
    }

    /// A write found no space. If retention waits for a checkpoint, the last one will do: what is deleted then may be all the
    /// space that comes.
    async fn make_room(self: &Rc<Self>) {
        self.found_disk_full();
        self.wal.give_back_spares();
        if self.settled.get() && self.destage.owed.get() {
            if let Err(error) = self.amend_checkpoint().await {
                self.end_if_fatal(&error);
                tracing::debug!(%error, "what retention wants to delete stays for now");
            }
            // whatever came of it: there will be no other one, and retention has more to look at
            self.destage.checkpoint_amended();
        }
    }

    /// Moves everything applied so far into segments, lets the Raft logs go, evicts the oldest cached batches.
    /// Returns the last entry of each group that is in segments now.
    pub(super) async fn destage_all(
        self: &Rc<Self>,
        pace: Pace,
    ) -> Result<BTreeMap<RaftGroupId, RaftIndex>, LogError> {
        let applied = self.destage.applied();
        let pinned = self.destage.pinned.get();
        // A replica that goes offline in one pass is flushed to its spill log in the next.
        let mut failures = None;
        while failures.replace(self.offline.failures()) != Some(self.offline.failures()) {
            backfill_spills(self).await?;
            let logs: Vec<_> = self.destage.dirty.borrow().iter().map(|p| p.flush_log()).collect();
            self.log_store.make_dirs(&logs).await?;
            let mut work = InWork::take(&self.destage);
            while !work.left.is_empty() {
                let together = &work.left[..how_many_together(&work.left)];
                let moved = together.iter().map(|p| self.destage_partition(p, pace));
                work.done(join_all(moved).await)?;
            }
        }
        if pinned > 0 {
            self.destage.owed.set(true);
        }
        for (group, index) in &applied {
            self.raft.release_payloads(*group, *index);
        }
        self.destage.pinned.set(self.destage.pinned.get() - pinned);
        self.metrics.undestaged_bytes.set(self.destage.pinned.get() as u64);
        self.evict();
        self.destage.room.notify_waiters();
        Ok(applied)
    }

    /// Moves what waits, slowly. A checkpoint behind it finds little to do.
    pub(crate) async fn destage_calmly(self: &Rc<Self>) -> Result<(), LogError> {
        let _turn = self.maintenance.acquire(1).await;
        self.destage_all(Pace::Calm).await.map(drop)
    }

    async fn destage_partition(
        &self,
        partition: &Rc<Partition>,
        pace: Pace,
    ) -> Result<(), LogError> {
        // what comes behind it has its own turn, or a steady stream would let none end
        let until = partition.state.borrow().high_watermark();
        let log = partition.flush_log();
        while partition.state.borrow().destaged_end() < until {
            let is_calm = self.is_calm(pace);
            let bytes_max = if is_calm { CALM_WRITE_BYTES } else { WRITE_BYTES };
            let batches = partition.state.borrow().tail.undestaged(bytes_max);
            if batches.is_empty() {
                return Ok(());
            }
            let began = Instant::now();
            let bytes: usize = batches.iter().map(|b| b.bytes.len()).sum();
            let mut batches: Vec<_> = batches.into_iter().map(|b| b.bytes).collect();
            if mutant::is("replicas-differ") && self.node.node_id().0 == 2 {
                let mut otherwise = batches[0].to_vec();
                otherwise[layout::PARTITION_LEADER_EPOCH] ^= 1;
                batches[0] = otherwise.into();
            }
            if let Err(error) = log.append(&batches, &[]).await {
                return self.contain_failure(partition, error);
            }
            partition.state.borrow_mut().mark_destaged(log.end_offset());
            self.metrics.destaged_bytes.add(bytes as u64);
            self.destage.cached.borrow_mut().push_back((partition.clone(), bytes));
            // What is small goes side by side, and needs no pause.
            if is_calm && bytes >= SIDE_BY_SIDE_BYTES {
                self.pause_behind(began.elapsed(), pace).await;
            } else {
                task::yield_if_needed().await;
            }
        }
        Ok(())
    }

    /// Drops the oldest destaged batches until the tail caches fit half of the budget, and the list of them its bound.
    fn evict(&self) {
        let budget = self.node.config.tail_cache_bytes / 2;
        while self.tail_bytes.get() > budget
            || self.destage.cached.borrow().len() > CACHED_WRITES_MAX
        {
            let Some((partition, bytes)) = self.destage.cached.borrow_mut().pop_front() else {
                return;
            };
            let freed = partition.state.borrow_mut().tail.evict(bytes);
            self.tail_shrank(freed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;
    use crate::shard::bench::on_a_shard;

    #[test]
    fn what_was_being_moved_is_moved_later_if_whoever_waits_for_it_gives_up() {
        on_a_shard(|bench| async move {
            for index in [0, 1] {
                bench.write(index, 1_000).await;
            }
            let ends = || -> Vec<i64> {
                bench.shard.owned().iter().map(|partition| partition.log.end_offset()).collect()
            };
            let mut patience = 0;
            while ends() != [1, 1] {
                assert!(bench.shard.destage.is_dirty(), "given up after {patience} polls");
                patience += 1;
                let mut work = Box::pin(bench.shard.destage_calmly());
                for _ in 0..patience {
                    let done = poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx).is_ready())).await;
                    if done {
                        break;
                    }
                    time::sleep(Duration::from_micros(100)).await;
                }
            }
            assert!(patience > 1, "nobody gave up");
        });
    }
}
