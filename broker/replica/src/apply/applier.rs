//! Applies durable entries on a shard: the state machine of its Raft groups.
//!
//! Lives on: every shard; called by the commit loop of `raft_group`, in log order, never while the
//! Raft state is borrowed. Waiters are woken once per entry and partition, not once per batch.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use context::{Images, ShardContext};
use local_store::log::LostRange;
use local_store::wal::Wal;
use metadata::{Image, METADATA_GROUP, PartitionId, RaftGroupId};
use partition::{Claim, cached_bytes};
use raft_group::{
    Accepted, Apply, CommitNeed, Committed, EntryKind, LeadershipChange, Replicated, SnapshotOffer,
    WindowTicket,
};
use record::BatchHeader;
use runtime::Mutant;
use runtime::time::Instant;

use crate::acks::acknowledger::Acknowledger;
use crate::acks::replica_acks::ReplicaAcks;
use crate::apply::handover_stages::HandoverStages;
use crate::apply::small_commits::SmallCommits;
use crate::extents::queue::ExtentQueues;
use crate::format::entry::{self, Item, ItemKind, Run};
use crate::format::extent_ref::ExtentRef;
use crate::format::run_ref::{RunRef, is_blank};
use crate::handles::backlog::Backlog;
use crate::handles::disk_state::DiskState;
use crate::hooks::cluster_events::ClusterEvents;
use crate::hooks::cold_logs::ColdLogs;
use crate::hooks::hook::Hook;
use crate::hooks::observers::Observers;
use crate::leadership::tracker::{Held, LeaderTracker};
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::tail_bytes::TailBytes;
use crate::producers::limiter::ProducerLimiter;

/// Batches below this size are copied out of their frames.
const COPIED_BYTES_END: usize = 2048;

#[derive(Default)]
pub(crate) struct ApplyState {
    /// Partitions changed by the entry that is being applied; empty between entries.
    touched: RefCell<Vec<Rc<Partition>>>,
    loading_extents: Cell<usize>,
    small_commits: SmallCommits,
}

/// Applies committed entries to the partitions, or defers them.
pub(crate) struct Applier {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) tail: TailBytes,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) disk: Rc<DiskState>,
    pub(crate) wal: Rc<Wal>,
    pub(crate) observers: Observers,
    pub(crate) cold_logs: Hook<dyn ColdLogs>,
    pub(crate) events: Hook<dyn ClusterEvents>,
    pub(crate) acknowledger: Rc<Acknowledger>,
    pub(crate) producers: Rc<ProducerLimiter>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) leadership: Rc<LeaderTracker>,
    pub(crate) handovers: Rc<HandoverStages>,
    pub(crate) state: ApplyState,
}

impl Apply for &Applier {
    fn apply(&mut self, mut committed: Committed) {
        if committed.kind == EntryKind::Stub {
            // From here on a stub has the items and the size of its run.
            committed.payload = RunRef::stored(&committed.payload).blank_run();
        }
        self.shard.metrics.entries_committed.add(1);

        if self.must_hold(&committed) {
            let until = self.lacks(&committed).unwrap_or_default();
            self.leadership.hold(committed.raft_group, Held::Entry(committed), until);
        } else {
            self.apply_entry(&committed);
        }
    }

    fn accepted(&mut self, accepted: Accepted) -> CommitNeed {
        let WindowTicket { raft_group, index, .. } = accepted.ticket;
        let is_complete = self.apply_items(raft_group, &accepted.payload, true);
        self.extent_queues.state.entry_applied();
        self.acknowledger.reached(raft_group, ReplicaAcks::Held, index.0);

        // Otherwise a transaction's commit, on another shard, would be durable before its records.
        let is_plain =
            |item: Item| BatchHeader::parse(&item.body).is_ok_and(|it| !it.is_transactional());
        let is_deferrable = is_complete && entry::items(&accepted.payload).flatten().all(is_plain);
        if is_deferrable { CommitNeed::Deferrable } else { CommitNeed::Awaited }
    }

    fn majority_staged(&mut self, ticket: WindowTicket) {
        self.acknowledger.reached(ticket.raft_group, ReplicaAcks::Held, ticket.index.0);
    }

    fn replicated(&mut self, replicated: Replicated) {
        let replica_acks = ReplicaAcks::Durable(replicated.voters);
        self.acknowledger.reached(replicated.raft_group, replica_acks, replicated.index.0);
    }

    fn leadership_changed(&mut self, change: LeadershipChange) {
        match self.leadership.is_held(change.raft_group) {
            true => self.leadership.hold(change.raft_group, Held::Leadership(change), 0),
            false => self.leadership.leadership_changed(change),
        }
    }

    fn snapshot_offered(&mut self, offer: SnapshotOffer) {
        self.observers.notify(|it| it.snapshot_offered(&offer));
    }
}

impl Applier {
    /// Applies the items of one payload; with `early`, only those with memory durability. Returns
    /// whether all became visible.
    ///
    /// A replica that was offline may receive batches of a partition that has since left the group.
    /// They are skipped: the partition's current group has a copy of them, and they must not
    /// interleave with that copy if the partition is being reassigned back.
    fn apply_items(&self, group: RaftGroupId, payload: &Bytes, early: bool) -> bool {
        let mut touched = self.state.touched.take();
        let mut is_complete = true;

        for item in entry::items(payload) {
            let item = item.unwrap_or_else(|e| panic!("{e}: written by another version?"));
            let base_offset = || match item.kind {
                ItemKind::Batch => Some(BatchHeader::parse(&item.body).ok()?.base_offset),
                // A claim holds wherever the log ends.
                ItemKind::Claim => Some(0),
                ItemKind::ColdLog | ItemKind::LogStart | ItemKind::Expiry => None,
            };
            let Some(partition) = self.partition_in(group, item.partition, base_offset) else {
                is_complete = false;
                continue;
            };
            if early && !item.memory {
                is_complete = false;
                continue;
            }

            let is_visible = self.apply_item(&partition, item, early);
            if !is_visible {
                is_complete = false;
                continue;
            }

            let is_repeated = touched.last().is_some_and(|last| Rc::ptr_eq(last, &partition));
            if !is_repeated {
                touched.push(partition);
            }
        }

        for partition in touched.drain(..) {
            partition.wake(partition.state.borrow().announce());
        }
        self.state.touched.replace(touched);
        is_complete
    }

    /// Returns whether anything became visible.
    ///
    /// After a topic changes from `disk` to `memory`, earlier batches may still await their sync.
    /// This batch is then applied with them, on commit.
    fn apply_item(&self, partition: &Rc<Partition>, item: Item, early: bool) -> bool {
        let mut state = partition.state.borrow_mut();
        match item.kind {
            ItemKind::Batch => {
                let header = BatchHeader::parse(&item.body)
                    .unwrap_or_else(|e| panic!("committed batch of {:?}: {e}", partition.id));
                if early && header.base_offset > state.high_watermark() {
                    return false;
                }

                partition.log.batch_committed(&header);
                let bytes = item.body.len();
                // A `memory` batch comes here again when it is durable.
                let is_known = header.last_offset() < state.high_watermark();
                let body = if is_known { item.body } else { unpinned(item.body) };

                let counts_before = state.producers().counts();
                let is_new = state.commit(&header, body, self.producers.clock_ms());
                self.producers.count_added(counts_before, state.producers().counts());

                if is_new {
                    self.tail.grew(cached_bytes(bytes));
                    self.backlog.mark_dirty(partition);
                    if self.extent_queues.is_roll_due(partition, &state) {
                        self.backlog.request_flush();
                    }

                    self.shard.node.memory.note_batch(bytes);
                    self.state.small_commits.count(partition.id.topic, bytes, Instant::recent());
                    if bytes < COPIED_BYTES_END {
                        self.backlog.pin_unframed(cached_bytes(bytes));
                    }
                }
                is_new
            }
            ItemKind::Claim => {
                let claim = Claim::decode(&item.body)
                    .unwrap_or_else(|| panic!("claim of {:?} is malformed", partition.id));
                let wake = state.commit_claim(claim);
                partition.wake(wake);
                false
            }
            ItemKind::ColdLog => {
                drop(state);
                let owner = self.cold_logs.get().expect(
                    "the partition has a cold log, and this build has no feature that keeps one",
                );
                owner.apply(partition, &item.body);
                false
            }
            ItemKind::LogStart | ItemKind::Expiry => {
                let to = item.body.as_ref().try_into().map(i64::from_le_bytes);
                let to =
                    to.unwrap_or_else(|_| panic!("log start of {:?} is malformed", partition.id));

                let wake = if item.kind == ItemKind::Expiry {
                    state.commit_expiry(to)
                } else {
                    state.commit_log_start(to)
                };
                partition.wake(wake);

                if !Mutant::DeletionForgotten.is_on() {
                    partition.log.delete_before(to);
                }
                drop(state);
                self.observers.notify(|it| it.log_start_advanced(partition.id));
                true
            }
        }
    }

    /// Applies a batch that no Raft entry commits (`salvage.rs`).
    pub(crate) fn apply_outside_raft(&self, partition: &Rc<Partition>, body: Bytes) {
        if is_blank(&body) {
            self.note_lost(partition, &body);
        }
        let item = Item { kind: ItemKind::Batch, memory: false, partition: partition.id, body };
        self.apply_item(partition, item, false);
        self.backlog.schedule_checkpoint();
    }

    /// Must be called before a blank batch is applied.
    fn note_lost(&self, partition: &Rc<Partition>, blank: &[u8]) {
        let header = BatchHeader::parse(blank).expect("a blank batch is made from a header");
        self.observers.records_lost(partition, LostRange::of(&header));
    }

    /// Applies the blank batches of a stub like those of its run.
    fn apply_stub(&self, group: RaftGroupId, payload: &Bytes) {
        let run = Run::of(payload).expect("a stub is expanded to a run");
        let Some(partition) = self.partition_in(group, run.partition, || Some(run.base_offset))
        else {
            return;
        };
        self.extent_queues.run_committed(group, &run);
        for mut item in entry::items(payload).flatten() {
            if Mutant::StubSkipsProducerState.is_on() {
                item.body = [&item.body[..43], &[0xff; 14], &item.body[57..]].concat().into();
            }
            self.note_lost(&partition, &item.body);
            self.apply_item(&partition, item, false);
        }
        partition.wake(partition.state.borrow().announce());
    }

    /// Applies one committed entry.
    fn apply_entry(&self, committed: &Committed) {
        let group = committed.raft_group;
        let index = committed.index;
        let mut bytes = committed.position.footprint(committed.payload.len());
        self.extent_queues.term_reached(group, committed.term);

        match committed.kind {
            EntryKind::Inline => {
                if let Some(run) = Run::of(&committed.payload) {
                    self.extent_queues.run_committed(group, &run);
                }
                self.extent_queues.entry_committed(&self.wal, committed);
                self.apply_items(group, &committed.payload, false);

                let image = self.images.borrow();
                let commits = &self.state.small_commits;
                if let Some(it) = commits.classify(&image, self.shard.count, &committed.payload) {
                    self.wal.expect_small_commits(it);
                }
            }
            EntryKind::Control | EntryKind::Empty | EntryKind::ConfChange
                if group == METADATA_GROUP =>
            {
                self.events.wired().metadata_committed(committed);
            }
            EntryKind::Control | EntryKind::Empty | EntryKind::ConfChange => {}
            EntryKind::Stub => self.apply_stub(group, &committed.payload),
            EntryKind::ExtentRef => bytes += self.apply_reference(committed),
        }

        self.extent_queues.state.entry_applied();
        self.acknowledger.reached(group, ReplicaAcks::Held, index.0);
        self.backlog.entry_applied(group, index, bytes);
        self.disk.count_written(bytes);
        self.producers.bound_producers();
    }

    /// Applies an `ExtentRef` entry. Returns the size of the batches that it has added.
    fn apply_reference(&self, committed: &Committed) -> usize {
        let reference = ExtentRef::decode(&committed.payload)
            .unwrap_or_else(|e| panic!("{e}: written by another version?"));
        let id = reference.partition;
        let base_offset = || Some(reference.headers.first()?.0.base_offset);
        let Some(partition) = self.partition_in(committed.raft_group, id, base_offset) else {
            return 0;
        };

        let mut bytes = 0;
        for (header, _) in &reference.headers {
            let Some(body) = self.extent_queues.take_referenced(&partition, header) else {
                // A replay meets batches that the checkpoint covers.
                let offset = header.base_offset;
                let end = partition.state.borrow().high_watermark();
                assert!(offset < end, "{id:?}: the referenced batch at {offset} was not loaded");
                continue;
            };

            bytes += body.len();
            let item = Item { kind: ItemKind::Batch, memory: false, partition: id, body };
            self.apply_item(&partition, item, false);
        }

        partition.wake(partition.state.borrow().announce());
        self.extent_queues.reference_applied(bytes);
        bytes
    }

    pub(crate) fn must_hold(&self, committed: &Committed) -> bool {
        self.leadership.is_held(committed.raft_group) || self.lacks(committed).is_some()
    }

    fn lacks(&self, committed: &Committed) -> Option<u64> {
        let awaits_extents = committed.kind == EntryKind::ExtentRef && self.loading_extents() > 0;
        if self.handovers.blocks(committed) || awaits_extents || self.awaits_copy(committed) {
            // No certain image is needed: the arrival, the replay or the end of the copy applies the
            // deferred events.
            return Some(0);
        }

        let required = required_metadata(committed)?;
        if required <= self.images.current().index {
            return None;
        }

        let never_comes = self.shard.node.is_recovering_alone.load(Ordering::Relaxed);
        if never_comes {
            return None;
        }
        if Mutant::MetadataNotWaitedFor.is_on() {
            return None;
        }
        Some(required)
    }

    /// Whether a partition of the entry's group has to be copied first (`metadata::LaggingReplicas`).
    fn awaits_copy(&self, committed: &Committed) -> bool {
        let image = self.images.borrow();
        let group = committed.raft_group;
        image.lags_in(group, image.node) && !self.is_salvaging(&image, group)
    }

    /// Whether a recovery continues from this node's log of `group`, with no replica to copy from.
    fn is_salvaging(&self, image: &Image, group: RaftGroupId) -> bool {
        image.unclean.freezes(group, image.node)
            || self.shard.node.is_recovering_alone.load(Ordering::Relaxed)
    }

    /// The partition, if an item of `group` applies to it. A salvaged replica that lags takes only the
    /// claims, and the batches that continue it; `base_offset` is where the item begins in the log.
    fn partition_in(
        &self,
        group: RaftGroupId,
        id: PartitionId,
        base_offset: impl FnOnce() -> Option<i64>,
    ) -> Option<Rc<Partition>> {
        let partition = self.partitions.get(id).filter(|it| it.state.borrow().group() == group)?;

        let image = self.images.borrow();
        if image.lagging.contains(image.node, group, id) && self.is_salvaging(&image, group) {
            let end = partition.state.borrow().high_watermark();
            if base_offset()? > end {
                return None;
            }
        }
        Some(partition)
    }

    /// Applies the deferred events that were waiting for the current image.
    pub(crate) fn apply_held(&self) {
        for group in self.leadership.due_groups(self.images.current().index) {
            let mut waiting = self.leadership.take_held(group);
            while let Some(next) = waiting.pop_front() {
                match next {
                    Held::Entry(committed) => match self.lacks(&committed) {
                        Some(until) => {
                            waiting.push_front(Held::Entry(committed));
                            self.leadership.hold_again(group, waiting, until);
                            break;
                        }
                        None => self.apply_entry(&committed),
                    },
                    Held::Leadership(change) => self.leadership.leadership_changed(change),
                }
            }
        }
    }

    /// The number of partitions whose extents are being read back. References wait for them.
    pub(crate) fn loading_extents(&self) -> usize {
        self.state.loading_extents.get()
    }

    /// Adds a partition to [`Applier::loading_extents`].
    pub(crate) fn begin_loading_extents(&self) {
        self.state.loading_extents.update(|count| count + 1);
    }

    /// Removes one, and after the last applies the entries that waited.
    pub(crate) fn end_loading_extents(&self) {
        self.state.loading_extents.update(|count| count - 1);
        if self.loading_extents() == 0 {
            self.apply_held();
        }
    }
}

/// Copies a small batch out of its frame, because a slice would keep the whole frame in memory.
fn unpinned(batch: Bytes) -> Bytes {
    if batch.len() < COPIED_BYTES_END { Bytes::copy_from_slice(&batch) } else { batch }
}

/// The metadata index that a `Control` entry of a data group requires.
fn required_metadata(committed: &Committed) -> Option<u64> {
    if committed.raft_group == METADATA_GROUP || committed.kind != EntryKind::Control {
        return None;
    }
    committed.payload.as_ref().try_into().ok().map(u64::from_le_bytes)
}

#[cfg(test)]
mod tests {
    use metadata::{FormatVersion, MetadataRecord, NodeId, RedundancyRecord};

    use super::*;
    use crate::fixture::{TOPIC, on_a_shard};

    #[test]
    fn a_salvaged_replica_that_lags_applies_a_committed_claim() {
        on_a_shard(|bench| async move {
            let id = PartitionId { topic: TOPIC, index: 0 };
            let finalize = MetadataRecord::FinalizeFormat { version: FormatVersion::V15 };
            bench.change(&[finalize, RedundancyRecord::lagging(id, NodeId(1), true)]).await;
            bench.shard.shard.node.is_recovering_alone.store(true, Ordering::Relaxed);

            let claim = Claim { version: 3, holder: None };
            let body = claim.encode();
            let mut payload = entry::item_header(ItemKind::Claim, false, id, body.len()).to_vec();
            payload.extend_from_slice(&body);

            let partition = bench.shard.partitions.get(id).unwrap();
            let group = partition.state().group();
            bench.shard.applier.apply_items(group, &Bytes::from(payload), false);
            assert_eq!(partition.state().claim().committed(), Some(claim));
        });
    }
}
