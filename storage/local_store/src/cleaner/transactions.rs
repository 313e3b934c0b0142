//! Tracks transactions during one pass of the cleaner (Kafka's `CleanedTransactionMetadata`).

use std::collections::{BTreeMap, BTreeSet};

use record::BatchHeader;
use runtime::Mutant;

use crate::log::AbortedTransaction;

/// Finds the batches of aborted transactions.
#[derive(Debug, Default)]
pub struct AbortedBatches {
    /// The first offset of each transaction, by producer id and marker offset.
    first_offsets: BTreeMap<(i64, i64), i64>,
}

impl AbortedBatches {
    /// `aborted` must list all aborted transactions of the batches that will be looked up.
    pub fn new(aborted: &[AbortedTransaction]) -> AbortedBatches {
        let entry = |it: &AbortedTransaction| ((it.producer_id, it.last_offset), it.first_offset);
        AbortedBatches { first_offsets: aborted.iter().map(entry).collect() }
    }

    /// Whether this is a data batch of an aborted transaction.
    pub fn contains(&self, header: &BatchHeader) -> bool {
        let (id, offset) = (header.producer_id, header.base_offset);
        let mut later = self.first_offsets.range((id, offset)..=(id, i64::MAX));
        header.is_transactional()
            && !header.is_control()
            && !Mutant::CleanerKeepsAborted.is_on()
            && later.next().is_some_and(|(_, first_offset)| *first_offset <= offset)
    }
}

/// Finds the markers of transactions that had no batch left when the pass began.
#[derive(Debug, Default)]
pub(super) struct UnusedMarkers {
    /// The producers with a transactional batch since their last marker.
    in_transaction: BTreeSet<i64>,
}

impl UnusedMarkers {
    /// Accepts the next data batch.
    pub fn accept_data(&mut self, header: &BatchHeader) {
        if header.is_transactional() {
            self.in_transaction.insert(header.producer_id);
        }
    }

    /// Accepts the next marker, and returns whether it is unused.
    pub fn accept_marker(&mut self, header: &BatchHeader) -> bool {
        !self.in_transaction.remove(&header.producer_id)
    }
}
