//! The batches of a partition that are on their way to its segment past the WAL (`extents/`).

use std::cell::{Cell, OnceCell, RefCell, RefMut};
use std::collections::VecDeque;

use bytes::Bytes;
use record::Validated;

/// A batch that has its offsets and is in no Raft entry yet.
pub(crate) struct QueuedBatch {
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
pub(crate) struct Stages {
    pub queued: VecDeque<QueuedBatch>,
    /// Whether a task is emptying `queued`.
    pub has_writer: bool,
    /// The batches of references that are not applied yet, with their base offsets.
    pub referenced: VecDeque<(i64, Bytes)>,
    /// The offset after the last batch that was committed by reference.
    pub committed_end: i64,
    /// The last flush during which a run was committed, and the base offset of the first such run.
    pub first_run_in_flush: Option<(u64, i64)>,
    /// The bytes by which recent extents exceeded the minimum size. Smaller ones may spend them.
    pub credit: usize,
}

/// The extents of one partition. Most partitions never have any, and pay for three words.
#[derive(Default)]
pub struct PartitionExtents {
    stages: OnceCell<Box<RefCell<Stages>>>,
    /// By how many batches the recent small ones outweigh the large ones.
    pub(crate) small_batches: Cell<usize>,
    /// This shard's last checkpoint lists the replica as online on its current drive, so a restart
    /// would look for its extents there.
    pub(crate) is_drive_checkpointed: Cell<bool>,
}

impl PartitionExtents {
    pub(crate) fn stages(&self) -> RefMut<'_, Stages> {
        self.stages.get_or_init(Box::default).borrow_mut()
    }

    pub(crate) fn read<T: Default>(&self, read: impl FnOnce(&Stages) -> T) -> T {
        self.stages.get().map(|stages| read(&stages.borrow())).unwrap_or_default()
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
