//! Acknowledgements beyond a majority, for batches that are queued for an extent.
//!
//! Such a batch has no Raft index yet, so it waits twice: for its commit, and then until enough voters
//! have the entries that were applied by then. Each part of a request does so in a task of its own,
//! because a stalled part would otherwise use up the timeout of the others.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use metadata::PartitionId;
use runtime::task::{self, Class, Task};

use crate::acks::acknowledger::Acknowledger;
use crate::acks::append_part::{AppendPart, AppendResponse, Appended};
use crate::handles::backlog::Backlog;
use crate::partitions::partition::Partition;
use crate::partitions::waiters::{ProduceJoin, ProduceTicket};

/// Stands for the index of a queued batch. No group reaches it, so it is never acknowledged.
pub(crate) const PENDING_INDEX: u64 = u64::MAX;

struct QueuedPart {
    index: Rc<Cell<u64>>,
    /// Cancelled with the request.
    _wait: Task<()>,
}

/// The queued parts of one request, by partition, leadership generation and last offset.
#[derive(Default)]
pub(crate) struct QueuedAcks(RefCell<BTreeMap<(PartitionId, u64, i64), QueuedPart>>);

impl QueuedAcks {
    /// Keeps `join` open until a batch with [`PENDING_INDEX`] has its acknowledgements.
    pub fn watch(
        &self,
        acknowledger: &Rc<Acknowledger>,
        backlog: &Rc<Backlog>,
        partition: &Rc<Partition>,
        appended: &Appended,
        join: &Rc<ProduceJoin>,
    ) {
        let Some((group, acks, PENDING_INDEX)) = appended.proposal.replica_acks else { return };
        let key = key_of(partition.id, appended);
        let (_, generation, last_offset) = key;

        let commit = ProduceJoin::new();
        if partition.state().high_watermark() <= last_offset {
            let ticket = ProduceTicket::take(&commit);
            partition.waiters.borrow_mut().wait_commit(last_offset, ticket);
        }

        let ticket = ProduceTicket::take(join);
        let index = Rc::new(Cell::new(PENDING_INDEX));

        let acknowledger = acknowledger.clone();
        let backlog = backlog.clone();
        let partition = partition.clone();
        let join = join.clone();
        let found = index.clone();
        let wait = async move {
            commit.done().await;

            let is_committed = partition.state().leadership_generation() == generation
                && last_offset < partition.state().high_watermark();
            if let Some(applied) = backlog.applied(group)
                && is_committed
            {
                found.set(applied.0);
                acknowledger.wait_replica_acks(group, acks, applied.0, &join);
            }

            // Dropped last, so that `join` stays open between the two waits.
            drop(ticket);
        };

        let task = task::spawn(Class::Latency, wait);
        let part = QueuedPart { index, _wait: task };
        self.0.borrow_mut().insert(key, part);
    }

    /// Gives the committed batches among `responses` their indexes.
    pub fn resolve(&self, parts: &[AppendPart], responses: &mut [AppendResponse]) {
        let queued = self.0.borrow();
        for (part, (_, response)) in parts.iter().zip(responses) {
            if let Ok(appended) = response
                && let Some(found) = queued.get(&key_of(part.partition, appended))
                && let Some((.., index)) = &mut appended.proposal.replica_acks
            {
                *index = found.index.get();
            }
        }
    }
}

fn key_of(id: PartitionId, appended: &Appended) -> (PartitionId, u64, i64) {
    (id, appended.proposal.leadership_generation, appended.last_offset.0)
}
