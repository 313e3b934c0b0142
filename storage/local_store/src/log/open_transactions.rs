//! The transactions that are open at one position of a log, and the index entries of aborted ones.
//!
//! Pure. Source: `ongoingTxns` and `completeTxn` of Kafka's `ProducerStateManager`. Batches without
//! records, which compaction leaves, neither open nor end a transaction.

use std::collections::BTreeMap;

use record::BatchHeader;

use super::txn_index::AbortedTransaction;

/// The first offset of each open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenTransactions {
    first_offsets: BTreeMap<i64, i64>,
    /// The inverse of `first_offsets`.
    producer_ids: BTreeMap<i64, i64>,
}

impl OpenTransactions {
    /// Applies the next batch of the log. Returns the index entry if it aborts a transaction that
    /// has records in this log.
    pub fn apply(&mut self, header: &BatchHeader, batch: &[u8]) -> Option<AbortedTransaction> {
        if !header.is_transactional() || !header.has_producer_id() || header.records_count == 0 {
            return None;
        }
        let producer_id = header.producer_id;
        if !header.is_control() {
            self.begin(producer_id, header.base_offset);
            return None;
        }
        let marker = record::EndTxnMarker::of(batch)?;
        let first_offset = self.first_offsets.remove(&producer_id)?;
        self.producer_ids.remove(&first_offset);
        (!marker.commit).then(|| AbortedTransaction {
            producer_id,
            first_offset,
            last_offset: header.base_offset,
            last_stable_offset: self.first_unstable_offset().unwrap_or(header.next_offset()),
        })
    }

    /// Opens a transaction unless the producer has one.
    pub fn begin(&mut self, producer_id: i64, first_offset: i64) {
        let first_offset = *self.first_offsets.entry(producer_id).or_insert(first_offset);
        self.producer_ids.insert(first_offset, producer_id);
    }

    /// The first offset of the oldest open transaction.
    pub fn first_unstable_offset(&self) -> Option<i64> {
        self.producer_ids.keys().next().copied()
    }

    /// The producer of the oldest open transaction.
    pub fn oldest_producer(&self) -> Option<i64> {
        self.producer_ids.values().next().copied()
    }

    /// The highest producer id with an open transaction.
    pub fn highest_producer(&self) -> Option<i64> {
        self.first_offsets.keys().next_back().copied()
    }

    /// The number of open transactions.
    pub fn len(&self) -> usize {
        self.first_offsets.len()
    }

    /// Whether no transaction is open.
    pub fn is_empty(&self) -> bool {
        self.first_offsets.is_empty()
    }
}
