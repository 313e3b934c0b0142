//! What a shard has applied and not yet flushed or checkpointed.
//!
//! Memory: a committed batch pins its WAL frame until it is flushed and evicted, and the Raft log
//! pins the frame until it is released. `pinned` counts frames, not batches: a small commit costs a
//! whole 4 KiB frame. Produce waits while the pinned, unflushed bytes exceed the budget.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use context::ShardContext;
use local_store::log::Log;
use raft_group::{RaftGroupId, RaftIndex};
use runtime::recorder::Timer;
use runtime::sync::Notify;
use runtime::time;

use crate::handles::raft::Raft;
use crate::partitions::partition::Partition;

/// A batch up to this size is latency-sensitive. Java's producer fills 16 KiB under load.
pub(crate) const SMALL_BATCH_BYTES_MAX: usize = 8 << 10;

/// The work that awaits a shard's flush task.
pub struct Backlog {
    shard: ShardContext,
    raft: Rc<Raft>,
    /// Also lists forgotten partitions, which are no longer `queued`, until the next flush.
    dirty: RefCell<Vec<Rc<Partition>>>,
    /// Bytes of committed frames, and of copies from them, that are not known to be in segments.
    pub(crate) pinned: Cell<usize>,
    /// The bytes that were flushed since the last checkpoint, in the measure of `pinned`.
    since_checkpoint: Cell<usize>,
    /// Last entry applied of each group.
    applied: RefCell<BTreeMap<RaftGroupId, RaftIndex>>,
    /// Segments have changed since the last checkpoint.
    checkpoint_needed: Cell<bool>,
    wake: Notify,
    room: Notify,
    checkpoint: Notify,
}

impl Backlog {
    pub(crate) fn new(shard: &ShardContext, raft: &Rc<Raft>) -> Rc<Backlog> {
        Rc::new(Backlog {
            shard: shard.clone(),
            raft: raft.clone(),
            dirty: RefCell::default(),
            pinned: Cell::new(0),
            since_checkpoint: Cell::new(0),
            applied: RefCell::default(),
            checkpoint_needed: Cell::new(false),
            wake: Notify::new(),
            room: Notify::new(),
            checkpoint: Notify::new(),
        })
    }

    /// Records that an entry of `bytes` was applied, and wakes the flush task if enough has
    /// accumulated.
    pub(crate) fn entry_applied(&self, group: RaftGroupId, index: RaftIndex, bytes: usize) {
        self.wake_if_idle();
        self.applied.borrow_mut().insert(group, index);
        self.pinned.set(self.pinned.get() + bytes);
        self.shard.metrics.undestaged_bytes.set(self.pinned.get() as u64);
        if self.pinned.get() >= self.flush_threshold() {
            self.wake.notify_one();
        }
    }

    /// An unflushed batch was copied out of its frame, which stays in memory too.
    pub(crate) fn pin_unframed(&self, bytes: usize) {
        self.pinned.set(self.pinned.get() + bytes);
    }

    /// Records that `partition` has unflushed batches.
    pub fn mark_dirty(&self, partition: &Rc<Partition>) {
        if !partition.queued.replace(true) {
            self.wake_if_idle();
            self.dirty.borrow_mut().push(partition.clone());
        }
    }

    /// Starts a flush before enough has accumulated for one.
    pub(crate) fn request_flush(&self) {
        self.wake.notify_one();
    }

    /// Excludes deleted partitions from the next flush. The lists are not searched for them.
    pub(crate) fn forget(&self, partitions: &[Rc<Partition>]) {
        partitions.iter().for_each(|partition| partition.queued.set(false));
    }

    /// Called before work is added, so that the checkpoint interval starts now.
    fn wake_if_idle(&self) {
        if self.is_idle() {
            self.wake.notify_one();
        }
    }

    /// Whether neither a flush nor a checkpoint is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.pinned.get() == 0 && !self.is_dirty() && !self.checkpoint_needed.get()
    }

    /// Whether any partition has unflushed batches.
    pub fn is_dirty(&self) -> bool {
        !self.dirty.borrow().is_empty()
    }

    /// The last entry of a group that was applied on this shard.
    pub fn applied(&self, group: RaftGroupId) -> Option<RaftIndex> {
        self.applied.borrow().get(&group).copied()
    }

    /// Last entry applied of each group.
    pub(crate) fn all_applied(&self) -> BTreeMap<RaftGroupId, RaftIndex> {
        self.applied.borrow().clone()
    }

    /// The logs that the next flush writes to.
    pub(crate) fn dirty_logs(&self) -> Vec<Rc<Log>> {
        let mut dirty = self.dirty.borrow_mut();
        dirty.retain(|partition| partition.queued.get());
        dirty.iter().map(|partition| partition.flush_log()).collect()
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.shard.data.space.backlog_bytes_max
    }

    pub(crate) fn flush_threshold(&self) -> usize {
        self.bytes_max() / 4
    }

    /// Whether produce must wait for a flush.
    pub fn is_backlogged(&self) -> bool {
        self.pinned.get() > self.bytes_max()
    }

    /// Whether a produced batch of this size must wait for a flush. Small batches have a reserve, so
    /// that bulk producers, which fill the backlog, are the ones that wait.
    pub(crate) fn delays(&self, batch_bytes: usize) -> bool {
        let reserve = if batch_bytes <= SMALL_BATCH_BYTES_MAX { self.bytes_max() / 4 } else { 0 };
        self.pinned.get() > self.bytes_max() + reserve
    }

    /// Whether this node's replicas accept only small entries. The threshold is above the one for
    /// producers, because a leader with a smaller backlog would keep sending entries that are
    /// rejected here.
    pub fn is_far_backlogged(&self) -> bool {
        self.pinned.get() / 2 > self.bytes_max()
    }

    /// Waits until a flush has made room.
    pub async fn room(&self) {
        self.wake.notify_one();
        let timer = Timer::drive("waiting for a flush");
        self.room.notified().await;
        timer.stop(0);
    }

    /// Wakes the appends that wait for room, because a full disk will not make any.
    pub fn wake_flush_waiters(&self) {
        self.room.notify_waiters();
        self.raft.wake_window_waiters();
    }

    /// Returns when enough has accumulated, or when work has been pending for a checkpoint
    /// interval.
    pub(crate) async fn wait_until_flush_due(&self) {
        while self.is_idle() {
            self.wake.notified().await;
        }
        if self.pinned.get() >= self.flush_threshold() {
            return;
        }
        let interval = self.shard.node.config.checkpoint_interval;
        let _ = time::timeout(interval, self.wake.notified()).await;
    }

    /// Records that the entries up to `applied`, which pinned `pinned` bytes, are in segments, and
    /// releases their Raft payloads.
    pub(crate) async fn flushed(&self, applied: &BTreeMap<RaftGroupId, RaftIndex>, pinned: usize) {
        if pinned > 0 {
            self.checkpoint_needed.set(true);
        }
        self.raft.release_flushed(applied).await;
        let unflushed = self.pinned.get();
        assert!(pinned <= unflushed, "flushed {pinned} bytes, but only {unflushed} were pending");
        self.pinned.set(unflushed - pinned);
        self.shard.metrics.undestaged_bytes.set(self.pinned.get() as u64);
        self.since_checkpoint.update(|bytes| bytes + pinned);
        let retained = self.shard.node.memory.retained_log_bytes_max();
        self.room.notify_waiters();
        self.raft.release_excess(applied, unflushed - pinned + retained).await;
    }

    /// The bytes that were flushed since the last checkpoint.
    pub(crate) fn since_checkpoint(&self) -> usize {
        self.since_checkpoint.get()
    }

    /// Schedules a checkpoint after one interval, even without further writes, because segments
    /// have changed. Until then, segments closed since the last checkpoint are neither deleted nor
    /// compacted, and the WAL is not released.
    pub fn schedule_checkpoint(&self) {
        self.wake_if_idle();
        self.checkpoint_needed.set(true);
    }

    pub(crate) fn is_checkpoint_needed(&self) -> bool {
        self.checkpoint_needed.get()
    }

    /// Records that a checkpoint is durable.
    pub(crate) fn checkpointed(&self) {
        self.checkpoint_needed.set(false);
        self.since_checkpoint.set(0);
        self.checkpoint.notify_waiters();
    }

    /// Signals that the last checkpoint was amended with the current log start offsets.
    pub(crate) fn checkpoint_amended(&self) {
        self.checkpoint.notify_waiters();
    }

    /// Waits until a checkpoint is written or amended.
    pub async fn next_checkpoint(&self) {
        self.checkpoint.notified().await;
    }
}

/// The partitions of a flush in progress. If it fails or is cancelled, dropping this marks them
/// dirty again.
pub(crate) struct FlushInProgress<'a> {
    backlog: &'a Backlog,
    pub partitions: Vec<Rc<Partition>>,
}

impl<'a> FlushInProgress<'a> {
    /// Takes all dirty partitions. Batches committed meanwhile make them dirty again.
    pub fn take(backlog: &'a Backlog) -> FlushInProgress<'a> {
        let mut partitions = backlog.dirty.take();
        partitions.retain(|partition| partition.queued.replace(false));
        FlushInProgress { backlog, partitions }
    }

    /// One flush for each drive that has some of the partitions.
    pub fn split_by_drive(mut self) -> impl Iterator<Item = FlushInProgress<'a>> {
        let (backlog, mut drives) = (self.backlog, BTreeMap::new());
        for partition in self.partitions.drain(..) {
            let empty = || FlushInProgress { backlog, partitions: Vec::new() };
            let drive = partition.drive.borrow().id;
            drives.entry(drive).or_insert_with(empty).partitions.push(partition);
        }
        drives.into_values()
    }

    /// Records that all partitions were flushed.
    pub fn finish(mut self) {
        self.partitions.clear();
    }
}

impl Drop for FlushInProgress<'_> {
    fn drop(&mut self) {
        self.partitions.iter().for_each(|partition| self.backlog.mark_dirty(partition));
    }
}
