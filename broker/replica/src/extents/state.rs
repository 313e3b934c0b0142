//! The state of the extents of a shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use metadata::PartitionId;
use raft_group::RaftOptions;
use runtime::fs::SlabRemainders;
use runtime::sync::Notify;

use crate::extents::detour::Detour;
use crate::extents::drive_writes::WritesByDrive;
use crate::extents::uncommitted::ExtentTerms;

/// The extents of one shard.
pub(crate) struct ShardExtents {
    /// The partitions with a writer task, and how many: a removed partition's may still be running.
    pub(super) writers: RefCell<BTreeMap<PartitionId, usize>>,
    /// The bytes of batches that are queued, or referenced and not applied yet.
    pub(super) queued_bytes: Cell<usize>,
    /// The limits of the WAL apply to the queues too.
    pub(super) queued_bytes_max: usize,
    pub(super) entry_bytes_max: usize,
    pub(super) writes: WritesByDrive,
    pub(super) slabs: RefCell<SlabRemainders>,
    /// Notified when an entry is applied or a writer ends.
    pub(super) progress: Notify,
    /// Cloned by each other task that waits for `progress`.
    waiters: Rc<()>,
    pub(crate) terms: ExtentTerms,
    pub(super) detour: Detour,
    /// The number of the flush that began last.
    pub(super) flush: Cell<u64>,
    /// The referenced bytes that a restart would read back.
    pub(super) replayed_bytes: Cell<u64>,
    /// Large batches go into the WAL only because no checkpoint names their segment or their drive.
    pub(super) awaits_checkpoint: Cell<bool>,
}

impl ShardExtents {
    pub fn new(limits: &RaftOptions) -> ShardExtents {
        ShardExtents {
            writers: RefCell::default(),
            queued_bytes: Cell::new(0),
            queued_bytes_max: limits.queued_bytes_max,
            entry_bytes_max: limits.entry_bytes_max,
            writes: WritesByDrive::default(),
            slabs: RefCell::new(SlabRemainders::new(1)),
            progress: Notify::new(),
            waiters: Rc::new(()),
            terms: ExtentTerms::default(),
            detour: Detour::default(),
            flush: Cell::new(0),
            replayed_bytes: Cell::new(0),
            awaits_checkpoint: Cell::new(false),
        }
    }

    /// Wakes the writers that wait for earlier batches. Called after every entry, and when
    /// batches with memory durability have become visible before their commit.
    pub fn entry_applied(&self) {
        if !self.writers.borrow().is_empty() || Rc::strong_count(&self.waiters) > 1 {
            self.progress.notify_waiters();
        }
    }

    /// Waits for the next [`ShardExtents::entry_applied`], without being a writer.
    pub(super) async fn wait(&self) {
        let _waiting = self.waiters.clone();
        self.progress.notified().await;
    }

    /// Must be called when a flush reads the applied indexes.
    pub fn flush_begins(&self) {
        self.flush.update(|number| number + 1);
    }

    /// Whether a checkpoint would let large batches bypass the WAL again, or a restart would read
    /// back more than `replayed_bytes_max`.
    pub fn is_checkpoint_due(&self, replayed_bytes_max: u64) -> bool {
        self.awaits_checkpoint.get() || self.replayed_bytes.get() > replayed_bytes_max
    }

    /// Records that a checkpoint is durable.
    pub fn checkpointed(&self) {
        self.replayed_bytes.set(0);
        self.awaits_checkpoint.set(false);
    }

    /// Gives up the partly used slab, which is then freed with its last extent.
    pub fn release_slab_remainder(&self) {
        self.slabs.borrow_mut().clear();
    }
}
