//! A consumer's walk over the batches of one partition in a fetch response.

use crate::{AbortFilter, BatchError, BatchView};

/// A verified batch that ends after the consumer's position. It may begin before it.
#[derive(Debug, Clone, Copy)]
pub struct FetchedBatch<'a> {
    pub batch: BatchView<'a>,
    /// False for a marker, an aborted batch and an empty one, which only move the position.
    pub has_records: bool,
}

/// Yields the batches in order, and ends after the first error.
#[derive(Debug)]
pub struct FetchedBatches<'a> {
    rest: &'a [u8],
    next_offset: i64,
    filter: AbortFilter,
}

impl<'a> FetchedBatches<'a> {
    /// Walks `records`, which were fetched from `offset`. `aborted` is as in [`AbortFilter::new`].
    pub fn new(
        records: &'a [u8],
        offset: i64,
        aborted: impl IntoIterator<Item = (i64, i64)>,
    ) -> FetchedBatches<'a> {
        FetchedBatches { rest: records, next_offset: offset, filter: AbortFilter::new(aborted) }
    }

    #[inline]
    fn find(&mut self) -> Result<Option<FetchedBatch<'a>>, BatchError> {
        loop {
            let rest = std::mem::take(&mut self.rest);
            let batch = match BatchView::parse(rest) {
                // The end, or a last batch that the size limit has cut.
                Err(BatchError::Truncated { .. }) => return Ok(None),
                batch => batch?,
            };
            batch.verify_crc()?;
            let header = &batch.header;
            // The checksum does not cover the base offset.
            if !(0..header.next_offset()).contains(&header.base_offset) || header.records_count < 0
            {
                return Err(BatchError::Negative);
            }
            self.rest = &rest[header.size..];
            let has_records = self.filter.is_visible(&batch) && header.records_count > 0;
            if header.next_offset() > self.next_offset {
                self.next_offset = header.next_offset();
                return Ok(Some(FetchedBatch { batch, has_records }));
            }
        }
    }
}

impl<'a> Iterator for FetchedBatches<'a> {
    type Item = Result<FetchedBatch<'a>, BatchError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.find().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Codec, EndTxnMarker, ProducerFields};

    /// Takes two offsets, whatever the number of its records.
    fn batch(builder: BatchBuilder, offset: i64, records: usize) -> Vec<u8> {
        let mut builder = builder.base_offset(offset);
        (0..records).for_each(|_| builder.push(0, None, None, &[]).unwrap());
        builder.set_last_offset_delta(1);
        builder.finish().unwrap().to_vec()
    }

    fn plain(offset: i64) -> Vec<u8> {
        batch(BatchBuilder::new(), offset, 2)
    }

    fn walk(log: &[u8], offset: i64) -> Vec<Result<(i64, bool), BatchError>> {
        let all = FetchedBatches::new(log, offset, [(7, 0)]);
        all.map(|it| it.map(|it| (it.batch.header.base_offset, it.has_records))).collect()
    }

    #[test]
    fn earlier_and_repeated_batches_and_a_cut_one_are_left_out() {
        let log = [0, 2, 2, 4, 6].map(plain).concat();
        for cut in 1..=plain(6).len() {
            assert_eq!(walk(&log[..log.len() - cut], 3), [Ok((2, true)), Ok((4, true))]);
        }
    }

    #[test]
    fn markers_and_aborted_and_empty_batches_have_no_records() {
        let producer = ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence: 0 };
        let in_transaction =
            |offset| batch(BatchBuilder::new().producer(producer).transactional(true), offset, 2);
        let marker = EndTxnMarker { commit: false, coordinator_epoch: 0 };
        let mut marker = marker.batch(7, 0, 0).unwrap();
        crate::stamp(&mut marker, 2, 0);
        let empty = batch(BatchBuilder::new().codec(Codec::Lz4), 3, 0);
        let log = [in_transaction(0), marker, empty, in_transaction(5)].concat();
        assert_eq!(walk(&log, 0), [(0, false), (2, false), (3, false), (5, true)].map(Ok));
        // A marker before the position still ends its transaction.
        assert_eq!(walk(&log, 5), [Ok((5, true))]);
    }

    #[test]
    fn an_invalid_batch_ends_the_walk_after_those_before_it() {
        let mut flipped = plain(2);
        flipped[crate::layout::RECORDS] ^= 1;
        let walked = walk(&[plain(0), flipped, plain(4)].concat(), 0);
        assert!(matches!(walked[..], [Ok((0, true)), Err(BatchError::Crc { .. })]), "{walked:?}");
        for offset in [-2, i64::MAX - 1, i64::MAX] {
            let mut moved = plain(2);
            crate::stamp(&mut moved, offset, 0);
            let walked = walk(&[plain(0), moved, plain(4)].concat(), 0);
            assert_eq!(walked, [Ok((0, true)), Err(BatchError::Negative)]);
        }
    }
}
