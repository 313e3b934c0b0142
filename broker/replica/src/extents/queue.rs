//! The queues in which a leader's batches wait for an extent, and the facts that route them there.
//!
//! Lives on: the shard that owns the partitions. Asking for a route changes nothing.

use std::rc::Rc;

use bytes::Bytes;
use config::Durability;
use context::{Images, ShardContext, WalReason};
use local_store::log::SegmentPosition;
use local_store::wal::Wal;
use metadata::{NodeId, RaftGroupId, class_of, replica_of};
use partition::PartitionState;
use raft_group::{Committed, GroupProgress, Term, WindowFull};
use record::{BatchHeader, Validated};
use runtime::Mutant;
use runtime::fs::AlignedBuf;
use runtime::task::{self, Class};

use crate::extents::buffer::ExtentBuffer;
use crate::extents::drive_writes::DriveWrites;
use crate::extents::route::{
    Batches, Facts, GroupFacts, NewBatch, Route, STARTING_BATCH_DIVISOR, calls_for_checkpoint,
    is_small, route,
};
use crate::extents::state::ShardExtents;
use crate::extents::writer::run_writer;
use crate::format::entry::Run;
use crate::handles::raft::Raft;
use crate::partitions::extents::QueuedBatch;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;

/// With the default minimum, about 55 MB of large batches outweigh any history of small ones.
const SMALL_BATCHES_MAX: usize = 2_048;

/// The queues of a shard's partitions.
pub(crate) struct ExtentQueues {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub raft: Rc<Raft>,
    pub(crate) state: ShardExtents,
}

impl ExtentQueues {
    /// The route of a produced batch. [`Route::Extent`] leads into the partition's queue, which a
    /// batch also joins to stay after those that are queued.
    pub fn route_batch(
        &self,
        partition: &Partition,
        state: &PartitionState,
        bytes: usize,
        is_from_coordinator: bool,
    ) -> Route {
        if partition.extents.read(|stages| !stages.queued.is_empty()) {
            return Route::Extent;
        }
        // Most batches are small, and do not pay for gathering the facts.
        if self.shard.node.config.extent_bytes_min.is_some_and(|min| is_small(bytes, min)) {
            return Route::Wal(WalReason::SmallBatch);
        }

        let batch = NewBatch {
            bytes,
            is_from_coordinator,
            awaits_sync: state.config().durability == Durability::Disk
                && state.log_end_offset() > state.high_watermark(),
            credit: partition.extents.read(|stages| stages.credit),
            small_batches: partition.extents.small_batches.get(),
        };
        route(&self.facts(partition, Batches::Produced(batch), state))
    }

    /// The route of a partition's queued batches, or of a run that its leader has sent.
    pub(super) fn route_run(&self, partition: &Partition, batches: Batches) -> Route {
        route(&self.facts(partition, batches, &partition.state.borrow()))
    }

    /// Records that batches of this size have gone into the WAL, and asks for a checkpoint if that
    /// removes the reason.
    pub fn took_wal(&self, reason: WalReason, bytes: usize) {
        self.shard.metrics.wal_route_bytes.of(reason).add(bytes as u64);
        if calls_for_checkpoint(reason) {
            self.state.awaits_checkpoint.set(true);
        }
    }

    /// Records the size of a batch that has got its offsets. A large one weighs by its bytes.
    pub fn count_batch(&self, partition: &Partition, bytes: usize) {
        let Some(min) = self.shard.node.config.extent_bytes_min else { return };
        let weight = bytes * STARTING_BATCH_DIVISOR / min;
        partition.extents.small_batches.update(|count| match weight {
            0 => SMALL_BATCHES_MAX.min(count + 1),
            _ => count.saturating_sub(weight),
        });
    }

    /// Whether a batch that is to be queued must wait. The Raft shard's window waiters are woken
    /// when that may have changed.
    pub fn is_full(&self) -> bool {
        self.state.queued_bytes.get() >= self.state.queued_bytes_max
    }

    /// Like `Window::check_room`. A queued batch must fit into an entry, since it may end up in
    /// one.
    pub fn check_room(&self, bytes: usize) -> Result<(), WindowFull> {
        match self.state.entry_bytes_max {
            bytes_max if bytes > bytes_max => Err(WindowFull::Never { bytes, bytes_max }),
            _ if self.is_full() => Err(WindowFull::Later { bytes, room: 0 }),
            _ => Ok(()),
        }
    }

    /// Whether this node writes extents for the partitions of `group`, if nothing else prevents it.
    pub fn are_enabled_in(&self, group: RaftGroupId) -> bool {
        self.group_facts(group).obstacle().is_none()
    }

    fn group_facts(&self, group: RaftGroupId) -> GroupFacts {
        let image = self.images.borrow();
        let voters = image.voters(group);
        GroupFacts {
            extent_bytes_min: self.shard.node.config.extent_bytes_min,
            voters: voters.len(),
            is_sole_voter: *voters == [image.node],
            class: class_of(group),
            format_version: image.format_version(),
            has_several_drives: self.shard.node.drives.is_several(),
        }
    }

    fn facts(&self, partition: &Partition, batches: Batches, state: &PartitionState) -> Facts {
        let drive = partition.drive.borrow();
        Facts {
            batches,
            group: self.group_facts(state.group()),
            disk: self.state.detour.pace(),
            is_adding: state.is_adding(),
            is_offline: !drive.is_online()
                || partition.is_offline()
                || partition.files.are_resetting(),
            is_drive_full: drive.is_full(),
            has_offline_voter: self.has_offline_voter(state.group())
                && !Mutant::RunsWhileVoterDown.is_on(),
            drive_awaits_checkpoint: self.drive_awaits_checkpoint(partition),
            log_obstacle: partition.log.extent_obstacle(),
            has_small_segments: self.has_small_segments(state),
        }
    }

    /// Small segments would cause a checkpoint after every flush.
    fn has_small_segments(&self, state: &PartitionState) -> bool {
        state.config().segment_bytes < self.shard.data.space.backlog_bytes_max as u64
    }

    /// Whether a roll of the partition's log is worth a flush and a checkpoint at once. Large batches
    /// take the WAL from a full segment until a checkpoint names the next one.
    fn hastens_roll(&self, partition: &Partition, state: &PartitionState) -> bool {
        partition.extents.committed_end() > 0
            && !partition.is_offline()
            && !self.has_small_segments(state)
    }

    /// Whether the next flush will roll the partition's log, and should not wait for more batches.
    pub fn is_roll_due(&self, partition: &Partition, state: &PartitionState) -> bool {
        self.hastens_roll(partition, state)
            && partition.log.rolls_within(state.tail().unflushed_record_bytes())
    }

    /// Must be called when a flush has rolled the partition's log.
    pub fn segment_rolled(&self, partition: &Partition) {
        if self.hastens_roll(partition, &partition.state.borrow()) {
            self.state.awaits_checkpoint.set(true);
        }
    }

    /// Whether a restart might look for the partition's extents on another drive.
    fn drive_awaits_checkpoint(&self, partition: &Partition) -> bool {
        self.shard.node.drives.is_several()
            && !partition.extents.is_drive_checkpointed.get()
            && !Mutant::ExtentBeforeDriveCheckpoint.is_on()
    }

    /// Whether this shard leads `group`, and another voter is fenced or does not respond. A voter
    /// that only lags does not count, because whole entries would make it lag more.
    fn has_offline_voter(&self, group: RaftGroupId) -> bool {
        let image = self.images.borrow();
        let Some(view) = image.groups.get(&group) else { return false };
        let is_offline = |node: NodeId, progress: GroupProgress| {
            !image.is_live(node) || !progress.responds(replica_of(node))
        };
        let others = view.voters.iter().copied().filter(|node| *node != image.node);
        others
            .filter(|node| !image.is_live(*node) || !view.in_sync().contains(node))
            .any(|node| self.raft.progress(group).is_some_and(|it| is_offline(node, it)))
    }

    /// This shard's extent writes on the drive of a partition.
    pub(super) fn writes_of(&self, partition: &Partition) -> Rc<DriveWrites> {
        self.state.writes.on(&partition.drive(), &self.shard.node.drives)
    }

    /// Writes an extent of `bytes`, which `fill` supplies, after the partition's committed batches
    /// and earlier extents. Fails unless `refer` has kept it (`Log::write_extent`).
    pub(super) async fn write(
        &self,
        partition: &Partition,
        batches: Batches,
        bytes: usize,
        fill: impl FnOnce(&mut AlignedBuf),
        refer: impl FnOnce(SegmentPosition, &ExtentBuffer) -> bool,
    ) -> Result<(), WalReason> {
        let (written_end, position) = partition.log.extents_end();
        let earlier = partition.state.borrow().tail().batches_from(written_end);
        let position = position as usize + earlier.iter().map(Bytes::len).sum::<usize>();
        let slabs = &self.state.slabs;
        let buffer =
            ExtentBuffer::new(&mut slabs.borrow_mut(), partition.id, position, bytes, fill);
        // The write may wait for the log's lock while a relocation switches the drive.
        let refer = |at| !self.drive_awaits_checkpoint(partition) && refer(at, &buffer);
        match partition.log.write_extent(&earlier, buffer.extent(), refer).await {
            Ok(true) => Ok(()),
            Ok(false) => match self.route_run(partition, batches) {
                Route::Wal(reason) => Err(reason),
                Route::Extent => Err(WalReason::WriteInterrupted),
            },
            Err(error) => {
                // A lasting failure also fails the flush, which handles it.
                tracing::debug!(%error, "failed to write an extent; its batches go into the WAL");
                Err(WalReason::WriteFailed)
            }
        }
    }

    /// Must be called before a run is applied, whether or not this replica has written it.
    pub fn run_committed(&self, group: RaftGroupId, run: &Run) {
        let is_new = |partition: &Rc<Partition>| {
            let state = partition.state.borrow();
            state.group() == group && state.high_watermark() < run.end_offset
        };
        let Some(partition) = self.partitions.get(run.partition).filter(is_new) else { return };
        let (mut stages, flush) = (partition.extents.stages(), self.state.flush.get());
        stages.committed_end = run.end_offset;
        stages.first_run_in_flush.take_if(|(number, _)| *number != flush);
        stages.first_run_in_flush.get_or_insert((flush, run.base_offset));
        self.state.replayed_bytes.update(|replayed| replayed + run.batches.len() as u64);
    }

    /// Compares this shard's disk with the majority that has committed an inline entry.
    pub fn entry_committed(&self, wal: &Wal, committed: &Committed) {
        let min = self.shard.node.config.extent_bytes_min.unwrap_or(usize::MAX);
        if !is_small(committed.payload.len(), min)
            && committed.ticket.is_some()
            && self.images.borrow().voters(committed.raft_group).len() > 2
        {
            self.state.detour.note_commit(wal, committed);
            self.state.detour.check_backoff(|| self.raft.stats().queued_bytes);
        }
    }

    /// The offset from which the current flush must leave a partition's batches to the next one.
    pub fn flush_limit(&self, partition: &Partition) -> Option<i64> {
        let (flush, offset) = partition.extents.read(|stages| stages.first_run_in_flush)?;
        (flush == self.state.flush.get()).then_some(offset)
    }

    /// Must be called before an entry of `term` is applied.
    pub fn term_reached(&self, group: RaftGroupId, term: Term) {
        let ids = self.state.terms.take_before(group, term);
        for partition in ids.into_iter().filter_map(|id| self.partitions.get(id)) {
            if partition.state.borrow().group() == group {
                partition.log.discard_uncommitted_extents();
            }
        }
    }

    /// Queues a batch that has just been assigned `base_offset`.
    pub fn push(
        self: &Rc<Self>,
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
        self.state.queued_bytes.update(|bytes| bytes + batch.bytes().len());
        let mut stages = partition.extents.stages();
        stages.queued.push_back(batch);
        if !std::mem::replace(&mut stages.has_writer, true) {
            *self.state.writers.borrow_mut().entry(partition.id).or_default() += 1;
            let partition = partition.clone();
            task::spawn(Class::Latency, run_writer(self.clone(), partition)).detach();
        }
    }

    /// Keeps a batch until the entry that refers to it is applied.
    pub fn keep_referenced(&self, partition: &Partition, base_offset: i64, batch: Bytes) {
        self.state.queued_bytes.update(|bytes| bytes + batch.len());
        partition.extents.stages().referenced.push_back((base_offset, batch));
    }

    /// Drops the referenced batches of a removed partition. Its writer drops the queued ones.
    pub fn forget(&self, partition: &Partition) {
        self.state.terms.forget(partition.state.borrow().group(), partition.id);
        if partition.extents.has_unapplied_reference() {
            let referenced = std::mem::take(&mut partition.extents.stages().referenced);
            self.release(referenced.iter().map(|(_, batch)| batch.len()).sum());
        }
    }

    /// Records that batches of this size have left the queues.
    pub(super) fn release(&self, bytes: usize) {
        if self.is_full() {
            self.raft.wake_window_waiters();
        }
        self.state.queued_bytes.update(|queued| queued - bytes);
    }

    /// Waits until the Raft log has every batch of the partitions for which `is_wanted` holds.
    pub async fn wait_drained(&self, is_wanted: impl Fn(&PartitionState) -> bool) {
        let has_writer = || {
            let writers = self.state.writers.borrow();
            let mut partitions = writers.keys().filter_map(|id| self.partitions.get(*id));
            partitions.any(|partition| is_wanted(&partition.state.borrow()))
        };
        while has_writer() {
            self.state.progress.notified().await;
        }
    }

    /// Takes the next referenced batch of a partition, if it has this header.
    pub fn take_referenced(&self, partition: &Partition, header: &BatchHeader) -> Option<Bytes> {
        let mut stages = partition.extents.stages();
        if stages.referenced.front()?.0 != header.base_offset {
            return None;
        }
        stages.committed_end = header.next_offset();
        stages.referenced.pop_front().map(|(_, batch)| batch)
    }

    /// Records that referenced batches of this size were applied.
    pub fn reference_applied(&self, bytes: usize) {
        self.release(bytes);
        self.state.replayed_bytes.update(|replayed| replayed + bytes as u64);
    }
}
