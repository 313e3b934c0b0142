//! The transactions of one partition as of its high watermark: the open ones, which hold back the
//! last stable offset, and the recently aborted ones.
//!
//! Pure. Only committed batches change this state, so it is the same on every replica and nothing
//! is ever undone.
//!
//! Invariant: `aborted` lists every abort whose marker is at or after `listed_from`. That covers
//! the tail cache and everything after the last checkpoint. Earlier aborts are in the transaction
//! indexes of the segments.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use local_store::log::{AbortedTransaction, OpenTransactions};
use record::BatchHeader;
use runtime::Mutant;

use crate::producer_state::ProducerStates;

/// The committed transaction state of a partition.
#[derive(Debug)]
pub struct Transactions {
    open: OpenTransactions,
    /// Ascending by marker offset.
    aborted: VecDeque<AbortedTransaction>,
    listed_from: i64,
}

impl Transactions {
    /// The state of a log that ends at `end` with these producers.
    pub(super) fn new(producers: &ProducerStates, end: i64) -> Transactions {
        let (open, aborted) = Default::default();
        let mut transactions = Transactions { open, aborted, listed_from: end };
        transactions.adopt(producers);
        transactions
    }

    /// Takes the open transactions from the producer state at the high watermark.
    pub(super) fn adopt(&mut self, producers: &ProducerStates) {
        self.open = OpenTransactions::default();
        for (producer_id, first_offset) in producers.open_transactions() {
            self.open.begin(producer_id, first_offset);
        }
    }

    /// The open transactions.
    pub fn open(&self) -> &OpenTransactions {
        &self.open
    }

    /// Applies the next committed batch.
    pub(super) fn apply(&mut self, header: &BatchHeader, batch: &[u8]) {
        if let Some(aborted) = self.open.apply(header, batch) {
            self.aborted.push_back(aborted);
        }
    }

    /// Replaces the aborts at `offsets`, the newest committed ones, by those that came with a copy.
    /// The copy may have skipped batches, so readers look these offsets up in the segments.
    pub(super) fn copied(&mut self, offsets: Range<i64>, aborted: &[AbortedTransaction]) {
        self.aborted.truncate(self.aborted.partition_point(|it| it.last_offset < offsets.start));
        self.aborted.extend(aborted.iter().filter(|it| offsets.contains(&it.last_offset)));
        self.listed_from = self.listed_from.max(offsets.end);
    }

    /// Forgets the aborts before `offset`, which are durable in the segments.
    pub(super) fn release(&mut self, offset: i64) {
        self.aborted.drain(..self.aborted.partition_point(|it| it.last_offset < offset));
        self.aborted.shrink_to(2 * self.aborted.len());
        self.listed_from = self.listed_from.max(offset);
    }

    /// The offset from which every abort marker is listed in memory.
    pub fn listed_from(&self) -> i64 {
        self.listed_from
    }

    /// Whether a read from `offset` on may include a batch of an aborted transaction.
    pub fn may_have_aborts_from(&self, offset: i64) -> bool {
        offset < self.listed_from || self.aborted.back().is_some_and(|it| it.last_offset >= offset)
    }

    /// The aborts in memory whose markers are at or after `offset`.
    pub fn aborted_from(&self, offset: i64) -> impl Iterator<Item = AbortedTransaction> + '_ {
        self.aborted.range(self.aborted.partition_point(|it| it.last_offset < offset)..).copied()
    }

    /// The index entries to flush with these consecutive batches.
    pub fn aborted_among(&self, batches: &[Bytes]) -> Vec<AbortedTransaction> {
        let header = |batch: Option<&Bytes>| BatchHeader::parse_prefix(batch?).ok();
        let Some((first, last)) = header(batches.first()).zip(header(batches.last())) else {
            return Vec::new();
        };
        let aborted =
            self.aborted_from(first.base_offset).filter(|_| !Mutant::AbortsNotIndexed.is_on());
        aborted.take_while(|it| it.last_offset < last.next_offset()).collect()
    }

    /// The aborts from [`Transactions::listed_from`] on that overlap `offsets`.
    pub fn overlapping(&self, offsets: Range<i64>) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        for aborted in self.aborted_from(offsets.start.max(self.listed_from)) {
            if aborted.first_offset < offsets.end {
                found.push(aborted);
            }
            if aborted.last_stable_offset >= offsets.end {
                break;
            }
        }
        found
    }
}
