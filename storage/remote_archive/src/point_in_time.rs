//! Ends partitions at a point in time, and keeps transactions whole across them.
//!
//! At a restore point, partitions end at its offsets (`in_flight.rs`). At any other time, a partition
//! ends before its first batch with a later timestamp. Producers choose timestamps, so a transaction
//! that committed in time may still reach past that end in one partition. It is then aborted in all
//! others, and so are its producer's later transactions, which may depend on it. The markers of one
//! transaction are recognized by their common timestamp (format version 9).

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use record::{BatchHeader, BatchView, Decompressor, EndTxnMarker};
use remote_log::{ObjectStore, encode_object};

use crate::archive::Archive;
use crate::chain::Chain;
use crate::in_flight::InFlight;
use crate::objects::ArchiveError;
use crate::partition::ArchivedPartition;
use crate::pieces::{Batch, Piece, Pieces, index_of};

/// The records of a larger batch are not counted one by one.
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;

/// A time, and what it means for the transactions of the partitions that were cut at it.
#[derive(Clone, Debug)]
pub struct PointInTime {
    until_ms: i64,
    /// For each producer, the timestamp of its first commit that is in time and after a partition's end.
    torn: BTreeMap<i64, i64>,
    in_flight: InFlight,
}

/// The uploads of a partition that follow a cut by timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// From the cut to the end of the uploads.
    pub offsets: Range<i64>,
    /// The number of their records.
    pub records: u64,
    /// The number of those whose own timestamp is in time.
    pub in_time: u64,
}

impl PointInTime {
    /// Records with exactly this timestamp are restored.
    pub fn new(until_ms: i64) -> PointInTime {
        PointInTime { until_ms, torn: BTreeMap::new(), in_flight: InFlight::default() }
    }

    /// Ends a partition at this time. A cut by timestamp reads all later records, and returns what it
    /// leaves out. Every partition is cut before any is restored.
    pub fn cut(
        &mut self,
        archive: &Archive,
        partition: &mut ArchivedPartition,
    ) -> Result<Option<LeftOut>, ArchiveError> {
        if let Some(point) = partition.point {
            if partition.end_offset == point.then.end_offset {
                self.in_flight.scan(archive, partition, point, self.until_ms)?;
            }
            return Ok(None);
        }
        let Some(end) = first_later(&*archive.store, &partition.chain, self.until_ms)? else {
            if partition.compacted_end == i64::MAX {
                skip_compacted(archive, partition)?;
            }
            return Ok(None);
        };
        let mut left_out = LeftOut { offsets: end..partition.end_offset, records: 0, in_time: 0 };
        let (mut pieces, mut decompressor) =
            (archive.pieces(partition, end), Decompressor::new(DECOMPRESSED_BYTES_MAX));
        while let Some(piece) = pieces.next_piece()? {
            match piece {
                Piece::Batch(batch) => {
                    let BatchHeader { producer_id, max_timestamp, .. } = batch.header;
                    if max_timestamp <= self.until_ms && is_commit(&batch.bytes) {
                        let first = self.torn.entry(producer_id).or_insert(max_timestamp);
                        *first = max_timestamp.min(*first);
                    }
                    left_out.records += batch.header.data_records();
                    left_out.in_time += self.count_in_time(&batch, &mut decompressor);
                }
                Piece::Lost { offsets, error: Some(error) } => {
                    archive.skip(partition.describe(&offsets), error)?;
                }
                Piece::Lost { error: None, .. } => {}
            }
        }
        if end < partition.compacted_end {
            skip_compacted(archive, partition)?;
        }
        partition.end_at(end);
        partition.missing.retain(|offsets| offsets.start < end);
        partition.expired.retain(|offsets| offsets.start < end);
        Ok(Some(left_out))
    }

    /// A producer's batch may hold the records of devices with different clocks.
    fn count_in_time(&self, batch: &Batch, decompressor: &mut Decompressor) -> u64 {
        if batch.header.is_control() || self.includes(batch.header.max_timestamp) {
            return batch.header.data_records();
        }
        let records = BatchView::parse(&batch.bytes).and_then(|it| it.plain_records(decompressor));
        let (Ok(mut records), mut count) = (records, 0) else { return 0 };
        while let Some(Ok(record)) = records.next() {
            count += u64::from(self.includes(records.timestamp_of(&record)));
        }
        count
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
        let checksum = record::crc32c(&encode_object(&(self.until_ms, &self.torn)));
        let aborted = self.in_flight.decided_by(self.until_ms);
        aborted.iter().fold(checksum, |all, next| record::crc32c_append(all, &encode_object(next)))
    }

    /// The batch as it is to be restored.
    pub fn adjust(&self, batch: Bytes) -> Bytes {
        let is_torn = |header: &BatchHeader| {
            self.torn.get(&header.producer_id).is_some_and(|first| header.max_timestamp >= *first)
                || self.in_flight.has(header)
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

/// The offset before the first batch with a timestamp after `ms`.
pub(crate) fn first_later(
    store: &dyn ObjectStore,
    chain: &Chain,
    ms: i64,
) -> Result<Option<i64>, ArchiveError> {
    for run in &chain.runs {
        let index = index_of(store, run)?;
        let mut blocks = index.block_of(run.offsets.start)..index.block_of(run.offsets.end);
        let Some(nth) = blocks.find(|nth| index.blocks[*nth].max_timestamp > ms) else { continue };
        let mut pieces =
            Pieces::new(store, chain, index.offsets_of(nth).start.max(run.offsets.start));
        while let (offset, Some(piece)) = (pieces.offset(), pieces.next_piece()?) {
            // The later batch may be among lost ones.
            if !matches!(piece, Piece::Batch(it) if it.header.max_timestamp <= ms) {
                return Ok(Some(offset));
            }
        }
        break;
    }
    Ok(None)
}

fn skip_compacted(archive: &Archive, partition: &ArchivedPartition) -> Result<(), ArchiveError> {
    archive.skip(format!("{} as it was at that time", partition.name), ArchiveError::Compacted)
}

fn is_commit(batch: &[u8]) -> bool {
    EndTxnMarker::of(batch).is_some_and(|marker| marker.commit)
}
