//! Applies durable entries on a shard: the state machine of its Raft groups.
//!
//! Lives on: every shard; called by the commit loop of `raft_group`, in log order, never while the
//! Raft state is borrowed. Waiters are woken once per entry and partition, not once per batch.

use std::rc::{Rc, Weak};

use bytes::Bytes;
use metadata::{METADATA_GROUP, RaftGroupId};
use partition::cached_bytes;
use raft_group::{
    Accepted, Apply, Committed, EntryKind, LeadershipChange, Replicated, SnapshotOffer,
    WindowTicket,
};
use record::BatchHeader;
use runtime::Mutant;

use crate::entry::{self, Item, ItemKind};
use crate::extents::apply_reference;
use crate::leadership::Held;
use crate::replica_acks::ReplicaAcks;
use crate::shard::{Partition, ReplicaShard};

/// Batches below this size are copied out of their frames.
const COPIED_BYTES_END: usize = 2048;

/// Hands committed entries to the shard.
pub struct Applier {
    shard: Weak<ReplicaShard>,
}

impl Applier {
    /// An applier for `shard`.
    pub fn new(shard: &Rc<ReplicaShard>) -> Applier {
        Applier { shard: Rc::downgrade(shard) }
    }
}

/// Applies the items of one payload; with `early`, only those with memory durability.
///
/// A replica that was offline may receive batches of a partition that has since left the group.
/// They are skipped: the partition's current group has a copy of them, and they must not interleave
/// with that copy if the partition is being reassigned back.
fn apply_items(shard: &Rc<ReplicaShard>, group: RaftGroupId, payload: &Bytes, early: bool) {
    let mut touched = shard.touched.take();
    for item in entry::items(payload) {
        let item = item.unwrap_or_else(|e| panic!("{e}: written by another version?"));
        if early && !item.memory {
            continue;
        }
        let Some(partition) = shard.partition(item.partition) else {
            continue;
        };
        if partition.state.borrow().group() == group
            && apply_item(shard, &partition, item, early)
            && !touched.last().is_some_and(|last: &Rc<Partition>| Rc::ptr_eq(last, &partition))
        {
            touched.push(partition);
        }
    }
    for partition in touched.drain(..) {
        partition.wake(partition.state.borrow().announce());
    }
    shard.touched.replace(touched);
}

/// Copies a small batch out of its frame, because a slice would keep 4 KiB in memory.
fn unpinned(batch: Bytes) -> Bytes {
    if batch.len() < COPIED_BYTES_END { Bytes::copy_from_slice(&batch) } else { batch }
}

/// Returns whether anything became visible.
///
/// After a topic changes from `disk` to `memory`, earlier batches may still await their sync. This
/// batch is then applied with them, on commit.
pub(crate) fn apply_item(
    shard: &Rc<ReplicaShard>,
    partition: &Rc<Partition>,
    item: Item,
    early: bool,
) -> bool {
    let mut state = partition.state.borrow_mut();
    match item.kind {
        ItemKind::Batch => {
            let header = BatchHeader::parse(&item.body)
                .unwrap_or_else(|e| panic!("committed batch of {:?}: {e}", partition.id));
            if early && header.base_offset > state.high_watermark() {
                return false;
            }
            let bytes = item.body.len();
            let body = unpinned(item.body);
            let known = state.producers().counts();
            let news = state.commit(&header, body, shard.producers.clock_ms());
            shard.producers().count_added(known, state.producers().counts());
            if news {
                shard.tail.grew(cached_bytes(bytes));
                shard.segment_flush.mark_dirty(partition);
                shard.node.memory.note_batch(bytes);
                if bytes < COPIED_BYTES_END {
                    shard.segment_flush.pin_unframed(cached_bytes(bytes));
                }
            }
            news
        }
        ItemKind::Remote => {
            drop(state);
            shard.tiering().apply(partition, &item.body);
            false
        }
        ItemKind::LogStart => {
            let to = item.body.as_ref().try_into().map(i64::from_le_bytes);
            let to = to.unwrap_or_else(|_| panic!("log start of {:?} is malformed", partition.id));
            partition.wake(state.commit_log_start(to));
            if !Mutant::DeletionForgotten.is_on() {
                partition.log.delete_before(to);
            }
            drop(state);
            shard.observers.notify(|it| it.log_start_moved(partition.id));
            true
        }
    }
}

/// Applies one committed entry.
pub(crate) fn apply_entry(shard: &Rc<ReplicaShard>, committed: &Committed) {
    let (group, index) = (committed.raft_group, committed.index);
    let mut bytes = committed.payload.len();
    match committed.kind {
        EntryKind::Inline => apply_items(shard, group, &committed.payload, false),
        EntryKind::Control | EntryKind::Empty | EntryKind::ConfChange
            if group == METADATA_GROUP =>
        {
            shard.events().metadata_committed(committed);
        }
        EntryKind::Control | EntryKind::Empty | EntryKind::ConfChange => {}
        EntryKind::ExtentRef => bytes += apply_reference(shard, committed),
    }
    shard.extents.entry_applied();
    shard.acknowledger.reached(group, ReplicaAcks::Held, index.0);
    shard.segment_flush.entry_applied(group, index, bytes);
    shard.disk.count_written(bytes);
    shard.producers().bound_producers();
}

impl Apply for Applier {
    fn apply(&mut self, committed: Committed) {
        let Some(shard) = self.shard.upgrade() else {
            return;
        };
        shard.metrics.entries_committed.add(1);
        match shard.leadership().must_hold(&committed) {
            true => shard.leadership().hold(committed.raft_group, Held::Entry(committed)),
            false => apply_entry(&shard, &committed),
        }
    }

    fn accepted(&mut self, accepted: Accepted) {
        let Some(shard) = self.shard.upgrade() else {
            return;
        };
        let WindowTicket { raft_group, index, .. } = accepted.ticket;
        apply_items(&shard, raft_group, &accepted.payload, true);
        shard.acknowledger.reached(raft_group, ReplicaAcks::Held, index.0);
    }

    fn majority_staged(&mut self, ticket: WindowTicket) {
        if let Some(shard) = self.shard.upgrade() {
            shard.acknowledger.reached(ticket.raft_group, ReplicaAcks::Held, ticket.index.0);
        }
    }

    fn replicated(&mut self, replicated: Replicated) {
        let Some(shard) = self.shard.upgrade() else {
            return;
        };
        let replica_acks = ReplicaAcks::Durable(replicated.voters);
        shard.acknowledger.reached(replicated.raft_group, replica_acks, replicated.index.0);
    }

    fn leadership_changed(&mut self, change: LeadershipChange) {
        let Some(shard) = self.shard.upgrade() else {
            return;
        };
        match shard.leadership().is_held(change.raft_group) {
            true => shard.leadership().hold(change.raft_group, Held::Leadership(change)),
            false => shard.leadership().leadership_changed(change),
        }
    }

    fn snapshot_offered(&mut self, offer: SnapshotOffer) {
        if let Some(shard) = self.shard.upgrade() {
            shard.events().snapshot_offered(offer);
        }
    }
}
