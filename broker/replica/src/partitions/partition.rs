//! A partition on its shard: its state machine, its files and the requests that wait on it.
//!
//! Other crates read the state, and change it only by the events here. They reach the log through the
//! handles in `jobs/`.

use std::cell::{Cell, Ref, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::{Drive, DriveLease};
use local_store::checkpoint::{ChangeMark, Tracked};
use local_store::log::{Holes, LeaderEpochs, Log, LogError};
use metadata::{PartitionId, TopicId};
use partition::{ColdLog, PartitionState, ProducerStates, Purge, Wake};
use runtime::sync::Semaphore;
use runtime::time::Instant;

use crate::format::replica_drives::ReplicaDrives;
use crate::partitions::extents::PartitionExtents;
use crate::partitions::files::{Files, Spill};
use crate::partitions::load::PartitionLoad;
use crate::partitions::lock_times::LockTimes;
use crate::partitions::log_summary::LogSummary;
use crate::partitions::proof::Obsolete;
use crate::partitions::tail_bytes::TailBytes;
use crate::partitions::traffic::TopicTraffic;
use crate::partitions::waiters::Waiters;

/// A partition and its segments.
pub struct Partition {
    /// The topic id and partition index.
    pub id: PartitionId,
    /// Offsets and caches.
    pub(crate) state: Tracked<PartitionState>,
    /// Set by every mutable borrow of `state`, and by every change of `log`.
    pub(crate) mark: Rc<ChangeMark>,
    /// Segments.
    pub(crate) log: Rc<Log>,
    /// Its recent traffic.
    pub load: PartitionLoad,
    /// The drive that holds `log`.
    pub(crate) drive: RefCell<DriveLease>,
    /// Distinguishes it from earlier partitions with the same id that were removed or replaced.
    pub(crate) incarnation: u64,
    /// Whether `log` may be used.
    pub(crate) files: Files,
    /// Whether it is in the shard's table: it has been neither removed nor replaced by a reset.
    pub(crate) is_owned: Cell<bool>,
    /// The size of the shard's tail caches.
    pub(crate) tail: TailBytes,
    /// Produce and fetch requests that wait on this partition.
    pub waiters: RefCell<Waiters>,
    /// Set while the partition is queued for a flush to segments.
    pub(crate) queued: Cell<bool>,
    /// The metadata index that replicas need to apply this partition's entries.
    pub(crate) created_at: Cell<u64>,
    /// When this replica last became the leader.
    pub(crate) leads_since: Cell<Instant>,
    /// Held by a request that waits for room, so that later batches cannot overtake it.
    pub(crate) append_lock: Semaphore,
    /// What the holders of `append_lock` have waited for.
    pub(crate) lock_times: LockTimes,
    /// Its batches on their way to the segment past the WAL.
    pub(crate) extents: PartitionExtents,
    /// The counters of the partition's topic on this shard.
    pub(crate) traffic: Rc<TopicTraffic>,
}

impl Partition {
    /// Its offsets and caches. The borrow must not be held across an await.
    #[inline]
    pub fn state(&self) -> Ref<'_, PartitionState> {
        self.state.borrow()
    }

    /// The offsets and the size of its segments.
    pub fn log_summary(&self) -> LogSummary {
        LogSummary::of(&self.log)
    }

    /// The first offset that may be read from the local log. That of a tiered partition begins
    /// after what was uploaded.
    pub fn local_start_offset(&self) -> i64 {
        self.log_summary().start_offset.max(self.state().log_start_offset())
    }

    /// The offset below which tombstones have taken effect: here, or on the replica from which the
    /// segments were copied.
    pub fn cleaned_or_purged_offset(&self) -> i64 {
        self.log_summary().effective_cleaned_offset().max(self.state().purge().offset())
    }

    /// The offset below which compaction may have removed records, also under an earlier
    /// `cleanup.policy`. For copied segments, only their source's purge offset is known.
    pub fn compacted_or_purged_end(&self) -> i64 {
        self.log_summary().compacted_end.max(self.state().purge().offset())
    }

    /// The directory of its segments.
    pub fn dir(&self) -> Rc<PathBuf> {
        self.log.dir()
    }

    /// Fails if the partition has been removed from the shard, or replaced by a reset.
    pub fn check_owned(&self) -> Result<(), LogError> {
        match self.is_owned.get() {
            true => Ok(()),
            false => Err(LogError::Deleted { dir: self.dir().to_path_buf() }),
        }
    }

    /// Whether the shard owns the replica, and its segments are its own and work.
    pub fn is_online(&self) -> bool {
        self.is_owned.get() && self.files.are_usable()
    }

    /// Whether the shard owns the replica, and it leads in this epoch.
    pub fn leads_in(&self, leader_epoch: i32) -> bool {
        let state = self.state();
        self.is_owned.get() && state.leads() && state.leader_epoch() == leader_epoch
    }

    /// The spill log of an offline replica.
    pub fn spill(&self) -> Option<Spill> {
        self.files.spill()
    }

    /// The holes that are known without I/O; see [`Log::known_holes`].
    pub fn known_holes(&self) -> Holes {
        self.log.known_holes().with_lost(self.state().lost_ranges())
    }

    /// Whether compaction, retention or a repair is changing closed segments.
    pub fn is_under_maintenance(&self) -> bool {
        self.log.is_under_maintenance()
    }

    /// Applies an event that may change offsets without a Raft entry, and notifies the fetches if it
    /// does. They repeat the offsets of a partition until they are notified.
    pub(crate) fn change_offsets<T>(&self, event: impl FnOnce(&mut PartitionState) -> T) -> T {
        let reported = |state: &PartitionState| {
            [state.earliest_offset(), state.last_stable_offset(), state.high_watermark()]
        };
        let mut state = self.state.borrow_mut();
        let before = reported(&state);

        let result = event(&mut state);
        if reported(&state) != before {
            self.wake(Wake::Fetches);
        }
        result
    }

    /// Advances the log start offset, at most to the high watermark. Returns whether it moved.
    pub fn delete_records(&self, proof: &dyn Obsolete) -> bool {
        let has_moved = self.change_offsets(|state| state.advance_log_start(proof.end_offset()));
        self.log.delete_before(self.state().log_start_offset());
        has_moved
    }

    /// Advances the log start offset once the next checkpoint has recorded that.
    pub fn delete_records_at_checkpoint(&self, proof: &dyn Obsolete) {
        self.log.request_log_start(proof.end_offset());
    }

    /// Records that batches from `offset` on are copied into the segments. The source may not have
    /// erased the deleted records of the first batch yet.
    pub(crate) fn note_copy_from(&self, offset: i64) {
        if offset < self.state().earliest_offset() {
            self.state.borrow_mut().require_erasure();
        }
    }

    /// Adds the leader epochs of records that this follower has not copied.
    pub fn merge_epochs(&self, epochs: &LeaderEpochs) {
        if epochs.latest().is_some() && !self.state().leads() {
            self.state.borrow_mut().merge_epochs(epochs);
        }
    }

    /// Adopts the producers of the replica that this one has copied up to `end`.
    pub fn adopt_producers(&self, end: i64, producers: ProducerStates) {
        self.change_offsets(|state| state.adopt_producers(end, producers));
    }

    /// See [`PartitionState::advance_purge`].
    pub fn advance_purge<T>(&self, event: impl FnOnce(&mut Purge) -> T) -> T {
        let (before, mut purge) = (self.state().purge(), self.state().purge());
        let result = event(&mut purge);
        if purge != before {
            self.state.borrow_mut().advance_purge(purge);
        }
        result
    }

    /// See [`PartitionState::change_cold_log`].
    pub fn change_cold_log<C: ColdLog + Default, T>(&self, event: impl FnOnce(&mut C) -> T) -> T {
        self.change_offsets(|state| state.change_cold_log(event))
    }

    /// Adopts the start offset of the partition's log, which a checkpoint or missing files may have
    /// advanced, and drops the cached batches before it.
    pub fn follow_log_start(&self) {
        if self.is_offline() {
            return;
        }
        let start = self.log.log_start_offset();
        let freed = self.change_offsets(|state| {
            if start > state.log_start_offset() {
                state.advance_log_start(start);
            }
            // Segments have no gaps: deleted batches that are not flushed yet must still be written.
            let flushed = start.min(state.flushed_end());
            state.trim_cache(flushed)
        });
        self.tail.shrank(freed);
    }

    /// The size of the batches, including committed ones that are still only in the WAL. Bytes
    /// that are being flushed to a segment count twice.
    pub fn size_bytes(&self) -> u64 {
        self.log.bytes() + self.state.borrow().tail().unflushed_record_bytes() as u64
    }

    /// `<topic>-<index>`, for log messages.
    pub fn name(&self) -> String {
        self.log.dir().file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Whether this replica is offline. Its segments are then closed, or being rebuilt.
    pub fn is_offline(&self) -> bool {
        self.files.are_offline()
    }

    /// The log that committed batches are flushed to.
    pub(crate) fn flush_log(&self) -> Rc<Log> {
        self.files.spill().map_or_else(|| self.log.clone(), |spill| spill.log)
    }

    /// The drive of its segments.
    pub fn drive(&self) -> Arc<Drive> {
        Arc::clone(&self.drive.borrow())
    }

    /// The drive that its new batches are flushed to: that of its spill log while it is offline.
    pub fn flush_drive(&self) -> Arc<Drive> {
        self.files.spill().map_or_else(|| self.drive(), |spill| Arc::clone(&spill.drive))
    }

    /// Whether a checkpoint lists it. With several drives even an empty replica keeps its drive.
    pub(crate) fn is_checkpointed(&self) -> bool {
        let state = self.state.borrow();
        !state.is_untouched()
            || state.claim().committed().is_some()
            || self.stored_drives().is_some()
    }

    /// Assigns the replica to `drive`. Its log must be offline, or must have been copied there.
    pub(crate) fn assign_drive(&self, drive: DriveLease) {
        self.log.set_dir(drive.path.join(self.name()));
        self.drive.replace(drive);
        self.extents.is_drive_checkpointed.set(false);
        self.state.mark_changed();
    }

    /// Performs an effect of the partition's state machine. The state may be borrowed.
    pub fn wake(&self, wake: Wake) {
        let mut waiters = self.waiters.borrow_mut();
        match wake {
            Wake::None => {}
            Wake::Fetches => waiters.wake_fetches(),
            Wake::Committed(high_watermark) => waiters.advanced(high_watermark),
            Wake::LogStart(offset) => waiters.log_start_advanced(offset),
            Wake::Claim => waiters.claim_committed(),
            Wake::All => waiters.close(),
        }
    }

    /// Its drives for a checkpoint; `None` on a node that has only ever had one drive.
    pub(crate) fn stored_drives(&self) -> Option<ReplicaDrives> {
        let segments = self.drive.borrow().id;
        let spill = self.files.spill().map(|spill| spill.drive.id);
        (segments != TopicId::ZERO).then_some(ReplicaDrives { segments, spill })
    }
}
