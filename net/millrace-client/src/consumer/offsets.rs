//! A consumer's positions on their way through a transaction.
//!
//! The producer may belong to another client on another thread, so the two sides share atomics and
//! never call each other. The producer sets a [`Stage`] before it counts an abort.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};

use protocol::Uuid;

use super::commits::{Positions, write_offsets};
use super::member::Membership;
use crate::metadata::Metadata;
use crate::wire::WriteFields;
use crate::{Topic, TopicPartition};

/// The counters that a consumer shares with the producers that commit its offsets.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    records: AtomicU64,
    aborts: AtomicU64,
    is_in_transaction: AtomicBool,
}

impl Counters {
    /// How many records the application has taken. Only the consumer's own client uses it.
    #[inline]
    pub fn records(&self) -> u64 {
        self.records.load(Relaxed)
    }

    /// Returns the record's number, from 1. There is one writer, which needs no locked instruction.
    #[inline]
    pub fn count_record(&self) -> u64 {
        let number = self.records() + 1;
        self.records.store(number, Relaxed);
        number
    }

    /// Whether a transaction is known to be open for the records that are taken now.
    #[inline]
    pub fn is_in_transaction(&self) -> bool {
        self.is_in_transaction.load(Relaxed)
    }

    pub fn set_in_transaction(&self, is_in_transaction: bool) {
        self.is_in_transaction.store(is_in_transaction, Relaxed);
    }

    #[inline]
    pub fn aborts(&self) -> u64 {
        self.aborts.load(SeqCst)
    }

    /// Makes the consumer rewind, and invalidates all offsets that it has returned so far.
    pub fn count_abort(&self) {
        self.aborts.fetch_add(1, SeqCst);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Only the application has the offsets.
    Taken,
    /// A transaction has yet to store them at the group's coordinator.
    Queued,
    /// They await the end of the transaction.
    Waiting,
    /// The commit has been requested, and its outcome is not known.
    Committing,
    Committed,
    /// No transaction may commit them.
    Invalid,
}

/// A consumer's positions and its place in its group, for
/// [`Producer::send_offsets`](crate::Producer::send_offsets) of this or another client.
///
/// It stays tied to its consumer, which rewinds if the transaction aborts.
#[derive(Debug, Clone)]
pub struct GroupOffsets(Arc<Snapshot>);

#[derive(Debug)]
struct Snapshot {
    group_id: String,
    membership: Membership,
    positions: Positions,
    names: BTreeMap<Topic, String>,
    counters: Arc<Counters>,
    /// The values of the two counters that the positions belong to.
    records: u64,
    aborts: u64,
    stage: AtomicU8,
}

impl GroupOffsets {
    pub(super) fn new(
        (group_id, membership): (&str, Membership),
        positions: Positions,
        metadata: &Metadata,
        counters: &Arc<Counters>,
        aborts: u64,
    ) -> GroupOffsets {
        let name = |it: &TopicPartition| (it.topic, metadata.name(it.topic).to_owned());
        GroupOffsets(Arc::new(Snapshot {
            group_id: group_id.to_owned(),
            membership,
            names: positions.keys().map(name).collect(),
            positions,
            counters: counters.clone(),
            records: counters.records(),
            aborts,
            stage: AtomicU8::new(Stage::Taken as u8),
        }))
    }

    pub(crate) fn group_id(&self) -> &str {
        &self.0.group_id
    }

    pub(crate) fn len(&self) -> usize {
        self.0.positions.len()
    }

    pub(super) fn positions(&self) -> &Positions {
        &self.0.positions
    }

    pub(crate) fn topic_names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.0.names.values().map(String::as_str)
    }

    /// Whether each position belongs to one of these topics.
    pub(crate) fn belong_to(&self, topic_ids: &[Uuid]) -> bool {
        self.positions().values().all(|(id, _)| id.is_nil() || topic_ids.contains(id))
    }

    /// The number of the last record that was taken before these offsets.
    pub(crate) fn last_record(&self) -> u64 {
        self.0.records
    }

    pub(crate) fn counters(&self) -> &Arc<Counters> {
        &self.0.counters
    }

    /// Whether there is no clone left, so that the stage is final.
    pub(super) fn is_unique(&mut self) -> bool {
        Arc::get_mut(&mut self.0).is_some()
    }

    /// Whether these offsets overwrite all of `earlier`.
    pub(crate) fn supersede(&self, earlier: &GroupOffsets) -> bool {
        Arc::ptr_eq(self.counters(), earlier.counters())
            && earlier.positions().keys().all(|it| self.positions().contains_key(it))
    }

    pub(crate) fn is_at(&self, stage: Stage) -> bool {
        self.0.stage.load(SeqCst) == stage as u8
    }

    /// Changes the stage only if it is `from`.
    pub(crate) fn advance(&self, from: Stage, to: Stage) {
        _ = self.0.stage.compare_exchange(from as u8, to as u8, SeqCst, SeqCst);
    }

    pub(crate) fn is_valid(&self) -> bool {
        !self.is_at(Stage::Invalid) && self.0.aborts == self.counters().aborts()
    }

    /// Writes the fields that TxnOffsetCommit ends with.
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let Snapshot { membership, positions, names, .. } = &*self.0;
        write_offsets(out, membership, positions, |out, topic| out.text(&names[&topic]));
    }
}
