//! The state of extents in a partition and on a shard.

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use metadata::PartitionId;
use raft_group::RaftOptions;
use record::Validated;
use runtime::fs::SlabRemainders;
use runtime::sync::{Notify, Semaphore};

/// The most extents that a shard writes at a time. The queues of other partitions grow meanwhile.
/// With 16, benchmark scenario 5 takes a fifth more CPU and is no faster.
const WRITES_MAX: usize = 4;

/// A batch that has its offsets and is in no Raft entry yet.
pub(super) struct QueuedBatch {
    /// The batch as it was sent.
    pub records: Bytes,
    pub validated: Validated,
    pub base_offset: i64,
    pub leader_epoch: i32,
    pub leadership_generation: u64,
}

impl QueuedBatch {
    /// The bytes to copy, before [`QueuedBatch::stamp`].
    pub fn bytes(&self) -> &[u8] {
        self.validated.bytes(&self.records)
    }

    /// Turns a copy of [`QueuedBatch::bytes`] into the stored batch.
    pub fn stamp(&self, copy: &mut [u8]) {
        self.validated.patch(copy);
        record::stamp(copy, self.base_offset, self.leader_epoch);
    }
}

/// The state of a partition that has had a large batch.
#[derive(Default)]
pub(super) struct Stages {
    pub queued: VecDeque<QueuedBatch>,
    /// Whether a task is emptying `queued`.
    pub has_writer: bool,
    /// The batches of references that are not applied yet, with their base offsets.
    pub referenced: VecDeque<(i64, Bytes)>,
    /// The offset after the last batch that was committed by reference.
    pub committed_end: i64,
    /// The bytes by which recent extents exceeded the minimum size. Smaller ones may spend them.
    pub credit: usize,
}

/// The extents of one partition. Most partitions never have any, and pay for one pointer.
#[derive(Default)]
pub struct PartitionExtents(OnceCell<Box<RefCell<Stages>>>);

impl PartitionExtents {
    pub(super) fn stages(&self) -> RefMut<'_, Stages> {
        self.0.get_or_init(Box::default).borrow_mut()
    }

    pub(super) fn read<T: Default>(&self, read: impl FnOnce(&Stages) -> T) -> T {
        self.0.get().map(|stages| read(&stages.borrow())).unwrap_or_default()
    }

    /// The offset after the last batch that was committed by reference.
    pub fn committed_end(&self) -> i64 {
        self.read(|stages| stages.committed_end)
    }

    /// Whether the Raft log has a reference that is not applied yet.
    pub fn has_unapplied_reference(&self) -> bool {
        self.read(|stages| !stages.referenced.is_empty())
    }
}

/// The extents of one shard.
pub(crate) struct ShardExtents {
    /// The partitions with a writer task, and how many: a removed partition's may still be running.
    pub(super) writers: RefCell<BTreeMap<PartitionId, usize>>,
    /// The bytes of batches that are queued, or referenced and not applied yet.
    pub(super) queued_bytes: Cell<usize>,
    /// The limits of the WAL apply to the queues too.
    pub(super) queued_bytes_max: usize,
    pub(super) entry_bytes_max: usize,
    pub(super) writes: Semaphore,
    pub(super) slabs: RefCell<SlabRemainders>,
    /// Notified when an entry is applied or a writer ends.
    pub(super) progress: Notify,
    /// The referenced bytes that a restart would read back.
    pub(super) replayed_bytes: Cell<u64>,
    /// A large batch went into the WAL only because no checkpoint names its segment.
    pub(super) awaits_checkpoint: Cell<bool>,
}

impl ShardExtents {
    pub fn new(limits: &RaftOptions) -> ShardExtents {
        ShardExtents {
            writers: RefCell::default(),
            queued_bytes: Cell::new(0),
            queued_bytes_max: limits.queued_bytes_max,
            entry_bytes_max: limits.entry_bytes_max,
            writes: Semaphore::new(WRITES_MAX),
            slabs: RefCell::new(SlabRemainders::new(1)),
            progress: Notify::new(),
            replayed_bytes: Cell::new(0),
            awaits_checkpoint: Cell::new(false),
        }
    }

    /// Wakes the writers that wait for earlier batches. Called after every entry.
    pub fn entry_applied(&self) {
        if !self.writers.borrow().is_empty() {
            self.progress.notify_waiters();
        }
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
