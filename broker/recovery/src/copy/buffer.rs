//! Buffers the batches that were copied from another replica until they are written.

use std::ops::Range;

use bytes::Bytes;
use local_store::log::{AbortedTransaction, OpenTransactions, TxnIndexCheck};
use partition::PartitionState;
use record::{BatchError, BatchHeader, BatchView, EndTxnMarker};
use replica::{GAP_MAX, without_records};

/// The buffer is written at this size: such writes bypass the page cache and reuse their memory.
const ENOUGH_BYTES: usize = 256 << 10;

/// Copied batches of one partition that are not written yet: whole, contiguous and validated.
pub(crate) struct CopyBuffer {
    /// Offset after the last batch.
    pub end: i64,
    /// Offset after the last batch that was drained.
    pub written: i64,
    /// Leader epoch of the last batch.
    epoch: i32,
    batches: Vec<(BatchHeader, Bytes)>,
    bytes: usize,
    /// The transactions that are known to be open at `written`.
    open: OpenTransactions,
}

impl CopyBuffer {
    /// An empty buffer that starts at the partition's high watermark.
    pub fn after(state: &PartitionState) -> CopyBuffer {
        let epoch = state.epochs().latest().map_or(0, |latest| latest.epoch);
        let open = state.transactions().open().clone();
        CopyBuffer { open, ..CopyBuffer::at(state.high_watermark(), epoch) }
    }

    /// An empty buffer that starts at offset `end`, in leader epoch `epoch`.
    pub fn at(end: i64, epoch: i32) -> CopyBuffer {
        let (batches, open) = Default::default();
        CopyBuffer { end, written: end, epoch, batches, bytes: 0, open }
    }

    /// Appends the whole batches of `bytes` that are below `limit` and not yet present.
    ///
    /// # Errors
    /// A batch is malformed or corrupt. The batches before it are appended.
    pub fn take(&mut self, bytes: &Bytes, limit: i64) -> Result<(), BatchError> {
        let mut rest = bytes.clone();
        while !rest.is_empty() {
            let view = BatchView::parse(&rest)?;
            view.verify_crc()?;
            let header = view.header;
            let batch = rest.split_to(header.size);
            if header.last_offset() >= limit {
                break;
            }
            if header.records_count == 0 && header.base_offset < self.end {
                // The batch covers a gap on the source, and this replica already has part of that
                // range.
                self.fill_gap(header.next_offset());
            } else if header.last_offset() >= self.end {
                self.fill_gap(header.base_offset);
                self.put(header, batch);
            }
        }
        Ok(())
    }

    /// Covers the offsets up to `to`, which compaction removed, with batches without records.
    pub fn fill_gap(&mut self, to: i64) {
        while self.end < to {
            let batch = without_records(self.end, (to - self.end).min(GAP_MAX), self.epoch);
            let header = BatchHeader::parse(&batch).expect("a batch that was just built");
            self.put(header, batch);
        }
    }

    fn put(&mut self, header: BatchHeader, batch: Bytes) {
        self.end = header.last_offset() + 1;
        self.epoch = header.partition_leader_epoch;
        self.bytes += batch.len();
        self.batches.push((header, batch));
    }

    /// The offsets from the first to the last abort marker among the batches.
    pub(crate) fn abort_markers(&self) -> Option<Range<i64>> {
        let is_abort = |(header, batch): &&(BatchHeader, Bytes)| {
            header.is_control() && EndTxnMarker::of(batch).is_some_and(|marker| !marker.commit)
        };
        let (first, _) = self.batches.iter().find(is_abort)?;
        let (last, _) = self.batches.iter().rfind(is_abort)?;
        Some(first.base_offset..last.next_offset())
    }

    /// The index entries of those markers. `listed`, from another replica, adds where transactions
    /// began before the copy did. It does not decide: that replica may hold other batches.
    pub(crate) fn index_entries(&self, listed: &[AbortedTransaction]) -> Vec<AbortedTransaction> {
        let mut check = TxnIndexCheck::after(self.open.clone());
        check.list(listed);
        self.batches.iter().filter_map(|(header, batch)| check.entry_for(header, batch)).collect()
    }

    /// Leader epoch of the last batch.
    pub fn epoch(&self) -> i32 {
        self.epoch
    }

    /// Whether enough bytes have accumulated for a write.
    pub fn is_enough(&self) -> bool {
        self.bytes >= ENOUGH_BYTES
    }

    /// Removes and returns the batches to write.
    pub fn drain(&mut self) -> Vec<(BatchHeader, Bytes)> {
        (self.bytes, self.written) = (0, self.end);
        self.batches.iter().for_each(|(header, batch)| _ = self.open.apply(header, batch));
        std::mem::take(&mut self.batches)
    }
}

#[cfg(test)]
mod tests {
    use record::BatchBuilder;

    use super::*;

    #[test]
    fn the_index_entries_describe_the_copied_batches_whatever_another_replica_lists() {
        let producer =
            record::ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence: 0 };
        let mut data = BatchBuilder::new().base_offset(10).producer(producer).transactional(true);
        data.push(0, None, Some(b"v"), &[]).unwrap();
        let mut abort =
            EndTxnMarker { commit: false, coordinator_epoch: 0 }.batch(7, 0, 0).unwrap();
        record::stamp(&mut abort, 11, 0);
        let mut copied = CopyBuffer::at(10, 0);
        copied.take(&Bytes::copy_from_slice(data.finish().unwrap()), 12).unwrap();
        copied.drain();
        copied.take(&Bytes::from(abort), 12).unwrap();
        let from = |first_offset| AbortedTransaction {
            producer_id: 7,
            first_offset,
            last_offset: 11,
            last_stable_offset: 12,
        };
        assert_eq!(copied.index_entries(&[]), [from(10)]);
        assert_eq!(copied.index_entries(&[from(11)]), [from(10)]);
        assert_eq!(copied.index_entries(&[from(4)]), [from(4)], "it began before the copy");
    }

    #[test]
    fn a_gap_that_overlaps_the_end_is_trimmed() {
        let mut copied = CopyBuffer::at(15, 1);
        copied.take(&without_records(10, 10, 1), 30).unwrap();
        let [(taken, _)] = copied.drain()[..] else { panic!("one batch") };
        assert_eq!((taken.base_offset, taken.next_offset()), (15, 20));
    }

    #[test]
    fn batches_are_appended_once_without_gaps_and_below_the_limit() {
        let mut copied = CopyBuffer::at(12, 1);
        let sent = [(10, 2), (12, 3), (20, 5), (25, 5)].map(|(at, n)| without_records(at, n, 3));
        let sent = Bytes::from(sent.concat());
        copied.take(&sent, 28).unwrap();
        copied.take(&sent, 28).unwrap();
        copied.fill_gap(28);
        let ranges: Vec<_> = copied
            .drain()
            .iter()
            .map(|(header, _)| {
                (header.base_offset, header.last_offset(), header.partition_leader_epoch)
            })
            .collect();
        assert_eq!(ranges, [(12, 14, 3), (15, 19, 3), (20, 24, 3), (25, 27, 3)]);
        assert_eq!((copied.end, copied.is_enough(), copied.drain().len()), (28, false, 0));
        let mut corrupt = sent.to_vec();
        *corrupt.last_mut().unwrap() ^= 1;
        assert!(copied.take(&Bytes::from(corrupt), 100).is_err());
    }
}
