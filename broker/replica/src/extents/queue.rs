//! Decides which batches wait in their partition's queue instead of entering the open window.
//!
//! An extent costs a sync of its own, so extents average at least `millrace.extent.min.bytes`. A
//! smaller batch is queued only if earlier batches of its partition are still uncommitted: it would
//! wait for the next WAL write anyway, and more may follow meanwhile. No timer delays a batch.

use std::rc::Rc;

use bytes::Bytes;
use config::Durability;
use context::Sharded;
use local_store::log::Extents;
use metadata::FormatVersion;
use partition::PartitionState;
use raft_group::WindowFull;
use record::Validated;
use runtime::task::Class;

use super::state::QueuedBatch;
use super::writer::run_writer;
use crate::shard::{Partition, ReplicaShard};

/// A batch below this fraction of the minimum extent never starts a queue.
pub(crate) const STARTING_BATCH_DIVISOR: usize = 8;

/// The queues of a shard's partitions.
#[derive(Clone, Copy)]
pub(crate) struct ExtentQueues<'a> {
    pub shard: &'a Rc<ReplicaShard>,
}

impl ExtentQueues<'_> {
    /// Whether the partition's next batch is to be queued. `bytes` is its size, or `None` if it must
    /// not start a queue.
    pub fn takes(
        self,
        partition: &Partition,
        state: &PartitionState,
        bytes: Option<usize>,
    ) -> bool {
        if partition.extents.read(|stages| !stages.queued.is_empty()) {
            return true;
        }
        let (Some(bytes), Some(min)) = (bytes, self.shard.node.config.extent_bytes_min) else {
            return false;
        };
        bytes >= min / STARTING_BATCH_DIVISOR
            && (state.log_end_offset() > state.high_watermark()
                || bytes + partition.extents.read(|stages| stages.credit) >= min)
            && self.may_write(partition, state)
    }

    /// Whether a batch that is to be queued must wait. The Raft shard's window waiters are woken
    /// when that may have changed.
    pub fn is_full(self) -> bool {
        self.shard.extents.queued_bytes.get() >= self.shard.extents.queued_bytes_max
    }

    /// Like `Window::check_room`. A queued batch must fit into an entry, since it may end up in one.
    pub fn check_room(self, bytes: usize) -> Result<(), WindowFull> {
        match self.shard.extents.entry_bytes_max {
            bytes_max if bytes > bytes_max => Err(WindowFull::Never { bytes, bytes_max }),
            _ if self.is_full() => Err(WindowFull::Later { bytes, room: 0 }),
            _ => Ok(()),
        }
    }

    /// Whether the partition can take an extent now.
    pub(super) fn may_write(self, partition: &Partition, state: &PartitionState) -> bool {
        let image = self.shard.images.borrow();
        // With several drives, the mirrored WAL keeps recent batches when their drive fails.
        let is_eligible = *image.voters(state.group()) == [image.node]
            && image.format_version() >= FormatVersion::V6
            && state.config().durability == Durability::Disk
            && !self.shard.node.drives.is_several()
            && !self.shard.disk.is_full()
            && !partition.is_offline()
            && !partition.files.are_resetting();
        if !is_eligible {
            return false;
        }
        let extents = Extents::of(&partition.log);
        // Small segments would cause a checkpoint after every flush.
        if extents.awaits_checkpoint()
            && state.config().segment_bytes >= self.shard.node.space().backlog_bytes_max as u64
        {
            self.shard.extents.awaits_checkpoint.set(true);
        }
        extents.is_open()
    }

    /// Queues a batch that has just been assigned `base_offset`.
    pub fn push(
        self,
        partition: &Rc<Partition>,
        state: &PartitionState,
        records: &Bytes,
        validated: &Validated,
        base_offset: i64,
    ) {
        let batch = QueuedBatch {
            records: records.clone(),
            validated: validated.clone(),
            base_offset,
            leader_epoch: state.leader_epoch(),
            leadership_generation: state.leadership_generation(),
        };
        self.shard.extents.queued_bytes.update(|bytes| bytes + batch.bytes().len());
        let mut stages = partition.extents.stages();
        stages.queued.push_back(batch);
        if !std::mem::replace(&mut stages.has_writer, true) {
            *self.shard.extents.writers.borrow_mut().entry(partition.id).or_default() += 1;
            let partition = partition.clone();
            self.shard.spawn(Class::Latency, |shard| run_writer(shard, partition));
        }
    }

    /// Keeps a batch until the entry that refers to it is applied.
    pub(super) fn keep_referenced(self, partition: &Partition, base_offset: i64, batch: Bytes) {
        self.shard.extents.queued_bytes.update(|bytes| bytes + batch.len());
        partition.extents.stages().referenced.push_back((base_offset, batch));
    }

    /// Drops the referenced batches of a removed partition. Its writer drops the queued ones.
    pub fn forget(self, partition: &Partition) {
        if partition.extents.has_unapplied_reference() {
            let referenced = std::mem::take(&mut partition.extents.stages().referenced);
            self.release(referenced.iter().map(|(_, batch)| batch.len()).sum());
        }
    }

    /// Records that batches of this size have left the queues.
    pub(super) fn release(self, bytes: usize) {
        if self.is_full() {
            self.shard.raft.wake_window_waiters();
        }
        self.shard.extents.queued_bytes.update(|queued| queued - bytes);
    }

    /// Waits until the Raft log has every batch of the partitions for which `is_wanted` holds.
    pub async fn wait_drained(self, is_wanted: impl Fn(&PartitionState) -> bool) {
        let has_writer = || {
            let writers = self.shard.extents.writers.borrow();
            let mut partitions = writers.keys().filter_map(|id| self.shard.partition(*id));
            partitions.any(|partition| is_wanted(&partition.state.borrow()))
        };
        while has_writer() {
            self.shard.extents.progress.notified().await;
        }
    }
}
