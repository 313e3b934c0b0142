//! Derives from a log's batches which of its transactions were aborted, for a segment whose
//! transaction index is not available.
//!
//! A transaction that is open at lost offsets is undecided: its marker may have been among them,
//! and the producer's next marker may belong to another transaction.

use std::collections::{BTreeMap, BTreeSet};

use record::{BatchHeader, EndTxnMarker};

use crate::index::Aborted;

/// Receives the batches from a segment's first one on, until all its transactions have ended.
#[derive(Debug, Default)]
pub struct Outcomes {
    /// The end of the segment. Transactions that begin there or later are ignored.
    end_offset: i64,
    /// The first offset seen of each producer's open transaction.
    open: BTreeMap<i64, i64>,
    /// The values of `open`.
    first_offsets: BTreeSet<i64>,
    aborted: Vec<Aborted>,
}

impl Outcomes {
    /// For the transactions with a batch before `end_offset`.
    pub fn until(end_offset: i64) -> Outcomes {
        Outcomes { end_offset, ..Outcomes::default() }
    }

    /// Takes the next valid batch.
    pub fn apply(&mut self, header: &BatchHeader, batch: &[u8]) {
        let (producer_id, offset) = (header.producer_id, header.base_offset);
        if !header.is_transactional() || header.records_count == 0 {
            return;
        }
        if !header.is_control() {
            if offset < self.end_offset {
                self.first_offsets.insert(*self.open.entry(producer_id).or_insert(offset));
            }
        } else if let Some(marker) = EndTxnMarker::of(batch)
            && let Some(first_offset) = self.open.remove(&producer_id)
        {
            self.first_offsets.remove(&first_offset);
            if marker.commit {
                return;
            }
            let last_stable_offset = self.first_offsets.first().copied().unwrap_or(offset + 1);
            let last_offset = offset;
            self.aborted.push(Aborted {
                producer_id,
                first_offset,
                last_offset,
                last_stable_offset,
            });
        }
    }

    /// Notes that the batch at `offset`, which is the next one, cannot be read.
    pub fn lose(&mut self, offset: i64) {
        let undecided = |(producer_id, first)| Aborted::undecided(producer_id, first, offset);
        self.aborted.extend(std::mem::take(&mut self.open).into_iter().map(undecided));
        self.first_offsets.clear();
    }

    /// Whether the batches from `offset` on can change nothing.
    pub fn is_settled_at(&self, offset: i64) -> bool {
        offset >= self.end_offset && self.open.is_empty()
    }

    /// The aborted and the undecided transactions, as a [`SegmentIndex`](crate::SegmentIndex) lists
    /// them. Those that are still open are undecided.
    pub fn finish(mut self) -> Vec<Aborted> {
        self.lose(i64::MAX);
        self.aborted
    }
}
