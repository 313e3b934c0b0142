//! A partition on its shard: its state machine, its files and the requests that wait on it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use context::drives::{Drive, DriveLease};
use local_store::checkpoint::{ChangeMark, Tracked};
use local_store::log::Log;
use metadata::{PartitionId, TopicId};
use partition::{PartitionState, Wake};
use runtime::sync::Semaphore;

use crate::format::replica_drives::ReplicaDrives;
use crate::partitions::extents::PartitionExtents;
use crate::partitions::files::Files;
use crate::partitions::load::PartitionLoad;
use crate::partitions::tail_bytes::TailBytes;
use crate::partitions::traffic::TopicTraffic;
use crate::partitions::waiters::Waiters;

/// A partition and its segments.
pub struct Partition {
    /// The topic id and partition index.
    pub id: PartitionId,
    /// Offsets and caches.
    pub state: Tracked<PartitionState>,
    /// Set by every mutable borrow of `state`, and by every change of `log`.
    pub(crate) mark: Rc<ChangeMark>,
    /// Segments.
    pub log: Rc<Log>,
    /// Its recent traffic.
    pub load: PartitionLoad,
    /// The drive that holds `log`.
    pub(crate) drive: RefCell<DriveLease>,
    /// Distinguishes it from earlier partitions with the same id that were removed or replaced.
    pub(crate) incarnation: u64,
    /// Whether `log` may be used.
    pub files: Files,
    /// Produce and fetch requests that wait on this partition.
    pub waiters: RefCell<Waiters>,
    /// Set while the partition is queued for a flush to segments.
    pub(crate) queued: Cell<bool>,
    /// The metadata index that replicas need to apply this partition's entries.
    pub(crate) created_at: Cell<u64>,
    /// Held by a request that waits for room, so that later batches cannot overtake it.
    pub(crate) append_lock: Semaphore,
    /// Its batches on their way to the segment past the WAL.
    pub extents: PartitionExtents,
    /// The counters of the partition's topic on this shard.
    pub(crate) traffic: Rc<TopicTraffic>,
}

impl Partition {
    /// Whether the partition is queued for a flush to segments.
    pub fn is_queued(&self) -> bool {
        self.queued.get()
    }

    /// Adopts the start offset of the partition's log, which a checkpoint or missing files may have
    /// advanced, and drops the cached batches before it.
    pub fn follow_log_start(&self, tail: &TailBytes) {
        if self.is_offline() {
            return;
        }
        let start = self.log.log_start_offset();
        let mut state = self.state.borrow_mut();
        if start > state.log_start_offset() {
            state.advance_log_start(start);
        }
        // Segments have no gaps: deleted batches that are not flushed yet must still be written.
        let flushed = start.min(state.flushed_end());
        let freed = state.trim_cache(flushed);
        drop(state);
        tail.shrank(freed);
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

    /// Whether this replica is offline. Its `log` must then be left alone: it is closed, or it is
    /// being rebuilt.
    pub fn is_offline(&self) -> bool {
        self.files.are_offline()
    }

    /// The log that committed batches are flushed to.
    pub fn flush_log(&self) -> Rc<Log> {
        self.files.spill().map_or_else(|| self.log.clone(), |spill| spill.log)
    }

    /// The drive of its segments.
    pub fn drive(&self) -> Arc<Drive> {
        Arc::clone(&self.drive.borrow())
    }

    /// Whether a checkpoint lists it. With several drives even an empty replica keeps its drive.
    pub(crate) fn is_checkpointed(&self) -> bool {
        !self.state.borrow().is_untouched() || self.stored_drives().is_some()
    }

    /// Assigns the replica to `drive`. Its log must be offline, or must have been copied there.
    pub fn assign_drive(&self, drive: DriveLease) {
        self.log.set_dir(drive.path.join(self.name()));
        self.drive.replace(drive);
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
