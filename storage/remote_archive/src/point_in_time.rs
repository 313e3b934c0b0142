//! Ends partitions at a point in time, and keeps transactions whole across them.
//!
//! A partition ends before its first batch with a later timestamp. Producers choose timestamps, so a
//! transaction that committed in time may still reach past that end in one partition. It is then
//! aborted in all others, and so are its producer's later transactions, which may depend on it. The
//! markers of one transaction are recognized by their common timestamp (format version 9).

use std::collections::BTreeMap;

use bytes::Bytes;
use record::{BatchHeader, EndTxnMarker};
use remote_log::encode_object;

use crate::archive::{Archive, ArchivedPartition};
use crate::objects::ArchiveError;
use crate::pieces::Piece;

/// A time, and what it means for the transactions of the partitions that were cut at it.
#[derive(Clone, Debug)]
pub struct PointInTime {
    until_ms: i64,
    /// For each producer, the timestamp of its first commit that is in time and after a partition's end.
    torn: BTreeMap<i64, i64>,
}

impl PointInTime {
    /// Records with exactly this timestamp are restored.
    pub fn new(until_ms: i64) -> PointInTime {
        PointInTime { until_ms, torn: BTreeMap::new() }
    }

    /// Moves the end of a partition back, and returns whether it had later records. Reads all of
    /// those. Every partition is cut before any is restored.
    pub fn cut(
        &mut self,
        archive: &Archive,
        partition: &mut ArchivedPartition,
    ) -> Result<bool, ArchiveError> {
        let Some(block) = archive.first_block_after(partition, self.until_ms)? else {
            return Ok(false);
        };
        let (mut pieces, mut end) = (archive.pieces(partition, block), None);
        while let (offset, Some(piece)) = (pieces.offset(), pieces.next_piece()?) {
            match piece {
                Piece::Batch(batch) => {
                    if batch.header.max_timestamp > self.until_ms {
                        end.get_or_insert(offset);
                    } else if end.is_some() && is_commit(&batch.bytes) {
                        let BatchHeader { producer_id, max_timestamp, .. } = batch.header;
                        let first = self.torn.entry(producer_id).or_insert(max_timestamp);
                        *first = max_timestamp.min(*first);
                    }
                }
                Piece::Lost { offsets, error } => {
                    error.map_or(Ok(()), |error| {
                        archive.skip(partition.describe(&offsets), error)
                    })?;
                    // The later batch may be among them.
                    end.get_or_insert(offset);
                }
            }
        }
        let Some(end) = end else { return Ok(false) };
        if end < partition.compacted_end {
            let what = format!("{} as it was at that time", partition.name);
            archive.skip(what, ArchiveError::Compacted { offset: partition.compacted_end })?;
        }
        let share = (end - partition.start_offset) as f64
            / (partition.end_offset - partition.start_offset) as f64;
        (partition.end_offset, partition.bytes) = (end, (partition.bytes as f64 * share) as u64);
        partition.missing.retain(|offsets| offsets.start < end);
        Ok(true)
    }

    pub(crate) fn includes(&self, time_ms: i64) -> bool {
        time_ms <= self.until_ms
    }

    /// Whether a transaction that had committed by that time is aborted.
    pub(crate) fn tears_by(&self, time_ms: i64) -> bool {
        self.torn.values().any(|first_ms| *first_ms <= time_ms)
    }

    /// The number of producers with a transaction that committed in time and is aborted.
    pub fn torn_producers(&self) -> usize {
        self.torn.len()
    }

    /// A restore must not continue one with another value.
    pub fn checksum(&self) -> u32 {
        record::crc32c(&encode_object(&(self.until_ms, &self.torn)))
    }

    /// The batch as it is to be restored.
    pub fn adjust(&self, batch: Bytes) -> Bytes {
        let is_torn = |header: &BatchHeader| {
            self.torn.get(&header.producer_id).is_some_and(|first| header.max_timestamp >= *first)
        };
        let Some(header) = BatchHeader::parse(&batch).ok().filter(is_torn) else { return batch };
        let Some(marker) = EndTxnMarker::of(&batch) else { return batch };
        let mut abort = EndTxnMarker { commit: false, ..marker }
            .batch(header.producer_id, header.producer_epoch, header.max_timestamp)
            .expect("a marker is small");
        record::stamp(&mut abort, header.base_offset, header.partition_leader_epoch);
        abort.into()
    }
}

fn is_commit(batch: &[u8]) -> bool {
    EndTxnMarker::of(batch).is_some_and(|marker| marker.commit)
}
