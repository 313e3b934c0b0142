//! The consumer's side of `read_committed`: skips the aborted batches of a fetch response, as
//! Kafka's `CompletedFetch` does.

use std::collections::BTreeSet;

use crate::control::EndTxnMarker;
use crate::header::BatchView;

/// Filters the batches of one partition in one response.
#[derive(Debug)]
pub struct AbortFilter {
    /// First offset and producer id of the aborted transactions not reached yet, last one first.
    ahead: Vec<(i64, i64)>,
    /// The producers that are within an aborted transaction.
    aborting: BTreeSet<i64>,
}

impl AbortFilter {
    /// `aborted` has the producer id and first offset of each aborted transaction in the response.
    pub fn new(aborted: impl IntoIterator<Item = (i64, i64)>) -> AbortFilter {
        let mut ahead: Vec<_> = aborted.into_iter().map(|(id, offset)| (offset, id)).collect();
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        AbortFilter { ahead, aborting: BTreeSet::new() }
    }

    /// Takes the next batch, and returns whether an application gets its records.
    pub fn is_visible(&mut self, batch: &BatchView<'_>) -> bool {
        let header = &batch.header;
        while let Some((_, id)) = self.ahead.pop_if(|(offset, _)| *offset <= header.last_offset()) {
            self.aborting.insert(id);
        }
        if EndTxnMarker::of(batch.bytes()).is_some_and(|marker| !marker.commit) {
            self.aborting.remove(&header.producer_id);
        }
        let is_aborted = header.is_transactional() && self.aborting.contains(&header.producer_id);
        !header.is_control() && !is_aborted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, ProducerFields};

    #[test]
    fn only_the_batches_from_the_first_offset_to_the_abort_marker_are_skipped() {
        let data = |producer_id| {
            let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
            let mut batch = BatchBuilder::new().producer(producer).transactional(true);
            batch.push(0, None, None, &[]).unwrap();
            batch.finish().unwrap().to_vec()
        };
        let end = |commit| EndTxnMarker { commit, coordinator_epoch: 0 }.batch(1, 0, 0).unwrap();
        let log = [data(1), end(true), data(1), data(2), data(1), end(false), data(1)];
        let mut filter = AbortFilter::new([(1, 2)]);
        let mut visible = Vec::new();
        for (offset, mut batch) in (0..).zip(log) {
            crate::stamp(&mut batch, offset, 0);
            visible.extend(filter.is_visible(&BatchView::parse(&batch).unwrap()).then_some(offset));
        }
        assert_eq!(visible, [0, 3, 6]);
    }
}
