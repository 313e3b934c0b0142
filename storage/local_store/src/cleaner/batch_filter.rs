//! Filters the records of one batch during compaction.
//!
//! A batch whose records are all retained is kept byte for byte. Otherwise it is rewritten with the
//! same base offset, last offset, producer, sequence and codec. A batch with no retained records is
//! removed, unless it must mark the end of its segment or the last sequence of its producer: then
//! an empty batch is kept.
//!
//! A tombstone (null value) is retained for `delete.retention.ms` after compaction first sees it.
//! The resulting delete horizon is written into the batch, in place of its base timestamp. A
//! transaction marker expires the same way, once no batch of its transaction is left. Both stay
//! beyond their horizon unless they are below the purge offset, which the caller sets.
//!
//! A rewritten batch may be larger than the original, because the producer's compressor may be
//! stronger than the broker's. A rewrite that is too large fails with [`BatchError::Enlarged`].

use std::ops::Deref;

use encoding::varint::{write_i32, write_i64};
use record::{
    Attributes, BatchError, BatchHeader, BatchView, Codec, Compressor, Decompressor, EndTxnMarker,
    Record, TimestampType, compress_densely, layout,
};
use runtime::Mutant;

use super::OffsetMap;
use super::transactions::{AbortedBatches, UnusedMarkers};

const DELETE_HORIZON_BIT: i16 = 0x40;

/// Every client fetches a batch of this size by default, however small the original was.
const HARMLESS_BYTES_MAX: usize = 1 << 20;
/// A restore or a link can append a batch of this size: a Raft entry has at most 32 MiB.
const APPENDABLE_BYTES_MAX: usize = 30 << 20;
/// A replica can copy a batch of this size: a frame between nodes has at most 65 MiB.
const COPYABLE_BYTES_MAX: usize = 60 << 20;

/// The result of filtering a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kept {
    /// The batch is kept unchanged.
    All,
    /// The batch is replaced by these bytes.
    Rewritten(Vec<u8>),
    Nothing,
}

/// A tombstone that compaction has retained. The one that expires first is the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tombstone {
    pub horizon_ms: i64,
    pub offset: i64,
}

/// Applies the compaction rules to a sequence of batches.
pub struct BatchFilter<M, A> {
    map: M,
    aborted: A,
    markers: UnusedMarkers,
    purge_offset: i64,
    now_ms: i64,
    delete_retention_ms: i64,
    next_tombstone: Option<Tombstone>,
    decompressor: Decompressor,
    compressor: Compressor,
}

impl<M: Deref<Target = OffsetMap>, A: Deref<Target = AbortedBatches>> BatchFilter<M, A> {
    /// A filter for consecutive batches. It retains all markers and tombstones.
    pub fn new(map: M, aborted: A, now_ms: i64, delete_retention_ms: i64) -> BatchFilter<M, A> {
        BatchFilter {
            map,
            aborted,
            markers: UnusedMarkers::default(),
            purge_offset: 0,
            now_ms,
            delete_retention_ms,
            next_tombstone: None,
            decompressor: Decompressor::default(),
            compressor: Compressor::default(),
        }
    }

    /// Lets tombstones and unused markers before `offset` expire. The batches must begin at the
    /// start of the log.
    pub fn purge_before(&mut self, offset: i64) {
        self.purge_offset = offset.min(self.map.end_offset());
    }

    /// Of the tombstones that were retained so far, the one that expires first.
    pub fn next_tombstone(&self) -> Option<Tombstone> {
        self.next_tombstone
    }

    /// Filters the single batch in `bytes`. With `keep_header`, an empty batch is kept even if no
    /// record is retained.
    pub fn apply(&mut self, bytes: &[u8], keep_header: bool) -> Result<Kept, BatchError> {
        let batch = BatchView::parse(bytes)?;
        let header = batch.header;
        let is_marker = header.is_control();
        if !is_marker {
            self.markers.accept_data(&header);
        } else if header.records_count > 0 {
            let is_unused =
                EndTxnMarker::of(bytes).is_some() && self.markers.accept_marker(&header);
            if !is_unused || header.base_offset >= self.purge_offset {
                return Ok(Kept::All);
            }
        }
        let codec = header.attributes.codec()?;
        let is_aborted = self.aborted.contains(&header);
        let horizon = header.attributes.has_delete_horizon().then_some(header.base_timestamp);
        let mut kept = Vec::new();
        let mut has_tombstone = false;
        let mut records = batch.plain_records(&mut self.decompressor)?;
        while let Some(record) = records.next() {
            let record = record?;
            let is_retained = !is_aborted && {
                let offset = records.offset_of(&record);
                let is_needed =
                    offset >= self.purge_offset && !Mutant::TombstonesIgnoreReplicas.is_on();
                let retains_tombstone =
                    is_needed || horizon.is_none_or(|horizon| self.now_ms < horizon);
                match is_marker {
                    true => retains_tombstone,
                    false => is_retained(&self.map, offset, &record, retains_tombstone),
                }
            };
            if is_retained {
                has_tombstone |= is_marker || record.value.is_none();
                kept.push((record_timestamp(&header, &record), record));
            }
        }
        let new_horizon = match horizon {
            None if has_tombstone => Some(self.now_ms.saturating_add(self.delete_retention_ms)),
            horizon => horizon,
        };
        if let Some(horizon_ms) = new_horizon.filter(|_| has_tombstone && !is_marker) {
            let retained = Tombstone { horizon_ms, offset: header.last_offset() };
            self.next_tombstone = Some(self.next_tombstone.unwrap_or(retained).min(retained));
        }
        if kept.len() == header.records_count as usize
            && new_horizon == horizon
            && (header.records_count > 0 || keep_header)
        {
            return Ok(Kept::All);
        }
        if kept.is_empty() {
            return Ok(if keep_header {
                Kept::Rewritten(empty_batch(bytes, &header))
            } else {
                Kept::Nothing
            });
        }
        let mut header = BatchHeader { base_timestamp: new_horizon.unwrap_or(kept[0].0), ..header };
        if new_horizon.is_some() {
            header.attributes = Attributes(header.attributes.0 | DELETE_HORIZON_BIT);
        }

        // Keeping the batch whole is no alternative: its records would outlive their tombstones.
        let rewritten = rewrite(bytes, &header, &kept, codec, &mut self.compressor)?;
        limit_growth(bytes, rewritten, COPYABLE_BYTES_MAX).map(Kept::Rewritten)
    }
}

/// The single batch in `bytes` without its records before `offset`; `None` if it has none of them.
/// The batch keeps its offsets, producer, sequence, codec and base timestamp.
///
/// # Errors
/// The records cannot be parsed, or [`BatchError::Enlarged`]. The caller must keep the batch whole.
pub fn trimmed_batch(bytes: &[u8], offset: i64) -> Result<Option<Vec<u8>>, BatchError> {
    let batch = BatchView::parse(bytes)?;
    let header = batch.header;
    let mut decompressor = Decompressor::default();
    let mut records = batch.plain_records(&mut decompressor)?;

    let mut kept = Vec::new();
    while let Some(record) = records.next() {
        let record = record?;
        if records.offset_of(&record) >= offset {
            kept.push((record_timestamp(&header, &record), record));
        }
    }

    if kept.len() == header.records_count as usize {
        return Ok(None);
    }
    if kept.is_empty() {
        return Ok(Some(empty_batch(bytes, &header)));
    }
    let codec = header.attributes.codec()?;
    let rewritten = rewrite(bytes, &header, &kept, codec, &mut Compressor::default())?;
    limit_growth(bytes, rewritten, similar_bytes_max(bytes).max(HARMLESS_BYTES_MAX)).map(Some)
}

/// The largest rewrite that is not much larger than `original`.
fn similar_bytes_max(original: &[u8]) -> usize {
    (2 * original.len()).min(APPENDABLE_BYTES_MAX).max(original.len())
}

/// Rejects a rewrite that is larger than both `original` and `bytes_max`.
fn limit_growth(
    original: &[u8],
    rewritten: Vec<u8>,
    bytes_max: usize,
) -> Result<Vec<u8>, BatchError> {
    if rewritten.len() > bytes_max.max(original.len()) {
        return Err(BatchError::Enlarged { before: original.len(), after: rewritten.len() });
    }
    Ok(rewritten)
}

/// Whether a record is retained, ignoring transactions.
fn is_retained(map: &OffsetMap, offset: i64, record: &Record<'_>, retains_tombstone: bool) -> bool {
    if offset >= map.end_offset() {
        return true;
    }
    // Compaction removes records without a key.
    let Some(key) = record.key else { return false };
    let is_newest = map.newest(key).is_none_or(|newest| offset >= newest);
    is_newest && (record.value.is_some() || retains_tombstone)
}

/// The record's stored timestamp. With `LogAppendTime`, consumers see the batch's instead.
fn record_timestamp(header: &BatchHeader, record: &Record<'_>) -> i64 {
    header.base_timestamp.wrapping_add(record.timestamp_delta)
}

/// A batch of the `kept` records, with the attributes and the base timestamp of `header`.
fn rewrite(
    original: &[u8],
    header: &BatchHeader,
    kept: &[(i64, Record<'_>)],
    codec: Codec,
    compressor: &mut Compressor,
) -> Result<Vec<u8>, BatchError> {
    let base_timestamp = header.base_timestamp;
    let mut plain = Vec::new();
    let mut body = Vec::new();
    for (timestamp, record) in kept {
        body.clear();
        body.push(record.attributes as u8);
        write_i64(&mut body, timestamp.wrapping_sub(base_timestamp));
        write_i32(&mut body, record.offset_delta);
        for field in [record.key, record.value] {
            write_i32(&mut body, field.map_or(-1, |bytes| bytes.len() as i32));
            body.extend_from_slice(field.unwrap_or_default());
        }
        write_i32(&mut body, record.headers.len() as i32);
        body.extend_from_slice(record.headers.bytes());
        write_i32(&mut plain, body.len() as i32);
        plain.extend_from_slice(&body);
    }

    let mut out = original[..layout::RECORDS].to_vec();
    compressor.compress(codec, &plain, &mut out)?;
    if out.len() > similar_bytes_max(original)
        && let Some(dense) = compress_densely(codec, &plain)?
        && layout::RECORDS + dense.len() < out.len()
    {
        out = [&original[..layout::RECORDS], dense.as_slice()].concat();
    }

    let newest = kept.iter().map(|(timestamp, _)| *timestamp).max().unwrap_or(layout::NO_TIMESTAMP);
    let max_timestamp = match header.timestamp_type() {
        TimestampType::LogAppendTime => header.max_timestamp,
        TimestampType::CreateTime => newest,
    };
    finish(&mut out, header.attributes, base_timestamp, max_timestamp, kept.len() as i32);
    Ok(out)
}

/// An empty batch that preserves the original's offsets, producer and sequence.
pub fn empty_batch(original: &[u8], header: &BatchHeader) -> Vec<u8> {
    let mut out = original[..layout::RECORDS].to_vec();
    let attributes = Attributes(header.attributes.0 & !DELETE_HORIZON_BIT).with_codec(Codec::None);
    finish(&mut out, attributes, header.max_timestamp, header.max_timestamp, 0);
    out
}

/// Fills in the header fields that change.
fn finish(
    out: &mut [u8],
    attributes: Attributes,
    base_timestamp: i64,
    max_timestamp: i64,
    records_count: i32,
) {
    let length = (out.len() - layout::LOG_OVERHEAD) as i32;
    let mut put = |at: usize, field: &[u8]| out[at..at + field.len()].copy_from_slice(field);
    put(layout::BATCH_LENGTH, &length.to_be_bytes());
    put(layout::ATTRIBUTES, &attributes.0.to_be_bytes());
    put(layout::BASE_TIMESTAMP, &base_timestamp.to_be_bytes());
    put(layout::MAX_TIMESTAMP, &max_timestamp.to_be_bytes());
    put(layout::RECORDS_COUNT, &records_count.to_be_bytes());
    let checksum = record::crc32c(&out[layout::ATTRIBUTES..]);
    out[layout::CRC..layout::CRC + 4].copy_from_slice(&checksum.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, ProducerFields};

    use super::*;
    use crate::log::AbortedTransaction;

    type KeyValue<'a> = (&'a str, Option<&'a str>);

    fn batch(base_offset: i64, codec: Codec, records: &[KeyValue<'_>]) -> Vec<u8> {
        let producer = ProducerFields { producer_id: 5, producer_epoch: 1, base_sequence: 8 };
        let mut builder =
            BatchBuilder::new().base_offset(base_offset).codec(codec).producer(producer);
        for (at, (key, value)) in records.iter().enumerate() {
            let headers = [(b"h".as_slice(), None)];
            let timestamp = 1000 + at as i64;
            let value = value.map(str::as_bytes);
            builder.push(timestamp, Some(key.as_bytes()), value, &headers).unwrap();
        }
        builder.finish().unwrap().to_vec()
    }

    fn map(entries: &[(&str, i64)], end: i64) -> OffsetMap {
        let mut map = OffsetMap::new(1 << 20);
        for (key, offset) in entries {
            map.insert(key.as_bytes(), *offset);
        }
        map.set_end(end);
        map
    }

    fn records(bytes: &[u8]) -> Vec<(i64, i64, String, Option<String>)> {
        record::validate(bytes).unwrap();
        let batch = BatchView::parse(bytes).unwrap();
        let mut decompressor = Decompressor::default();
        let mut records = batch.plain_records(&mut decompressor).unwrap();
        let mut found = Vec::new();
        while let Some(record) = records.next() {
            let record = record.unwrap();
            assert_eq!(record.headers.len(), 1);
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            found.push((
                records.offset_of(&record),
                records.timestamp_of(&record),
                text(record.key.unwrap()),
                record.value.map(text),
            ));
        }
        found
    }

    #[test]
    fn the_newest_record_of_a_key_is_retained_and_the_batch_keeps_its_offsets_and_producer() {
        for codec in Codec::ALL {
            let bytes = batch(10, codec, &[("a", Some("1")), ("b", Some("2")), ("a", Some("3"))]);
            let map = map(&[("a", 12), ("b", 20)], 30);
            let kept = BatchFilter::new(&map, &AbortedBatches::default(), 5000, 100)
                .apply(&bytes, false)
                .unwrap();
            let Kept::Rewritten(rewritten) = kept else { panic!("{kept:?}") };
            assert_eq!(records(&rewritten), [(12, 1002, "a".to_owned(), Some("3".to_owned()))]);
            let (old, new) =
                (record::validate(&bytes).unwrap(), record::validate(&rewritten).unwrap());
            assert_eq!((new.base_offset, new.last_offset()), (10, 12));
            assert_eq!((new.base_timestamp, new.max_timestamp), (1002, 1002));
            assert_eq!(new.producer_id, old.producer_id);
            assert_eq!(new.last_sequence(), old.last_sequence());
        }
    }

    #[test]
    fn a_batch_of_newest_records_is_not_touched() {
        let bytes = batch(10, Codec::Lz4, &[("a", Some("1")), ("b", Some("2"))]);
        let map = map(&[("a", 10), ("b", 11)], 30);
        assert_eq!(
            BatchFilter::new(&map, &AbortedBatches::default(), 0, 0).apply(&bytes, false),
            Ok(Kept::All)
        );
        let nothing = map_before(10);
        assert_eq!(
            BatchFilter::new(&nothing, &AbortedBatches::default(), 0, 0).apply(&bytes, false),
            Ok(Kept::All)
        );
    }

    fn purge(map: &OffsetMap, batch: &[u8], now_ms: i64, purge_offset: i64) -> Kept {
        let aborted = AbortedBatches::default();
        let mut filter = BatchFilter::new(map, &aborted, now_ms, 100);
        filter.purge_before(purge_offset);
        filter.apply(batch, false).unwrap()
    }

    fn map_before(end: i64) -> OffsetMap {
        map(&[], end)
    }

    #[test]
    fn a_superseded_batch_is_removed_or_kept_as_an_empty_batch() {
        let bytes = batch(10, Codec::Gzip, &[("a", Some("1")), ("b", Some("2"))]);
        let map = map(&[("a", 20), ("b", 21)], 30);
        let aborted = AbortedBatches::default();
        let mut filter = BatchFilter::new(&map, &aborted, 0, 0);
        assert_eq!(filter.apply(&bytes, false), Ok(Kept::Nothing));
        let Ok(Kept::Rewritten(header)) = filter.apply(&bytes, true) else { panic!("no header") };
        let parsed = record::validate(&header).unwrap();
        assert_eq!((header.len(), parsed.records_count), (layout::RECORDS, 0));
        assert_eq!((parsed.base_offset, parsed.last_offset(), parsed.last_sequence()), (10, 11, 9));
        assert_eq!(filter.apply(&header, true), Ok(Kept::All));
        assert_eq!(filter.apply(&header, false), Ok(Kept::Nothing));
    }

    #[test]
    fn a_tombstone_is_retained_until_its_delete_horizon_and_the_purge_offset_have_passed() {
        let bytes = batch(10, Codec::None, &[("a", None), ("b", Some("2"))]);
        let map = map(&[("a", 10), ("b", 11)], 30);
        let first = BatchFilter::new(&map, &AbortedBatches::default(), 5000, 100)
            .apply(&bytes, false)
            .unwrap();
        let Kept::Rewritten(marked) = first else { panic!("{first:?}") };
        let header = record::validate(&marked).unwrap();
        assert!(header.attributes.has_delete_horizon());
        assert_eq!((header.base_timestamp, header.max_timestamp), (5100, 1001));
        let kept = records(&marked);
        assert_eq!(kept[0], (10, 1000, "a".to_owned(), None));
        assert_eq!(kept[1], (11, 1001, "b".to_owned(), Some("2".to_owned())));
        assert_eq!(purge(&map, &marked, 5099, 30), Kept::All);
        assert_eq!(purge(&map, &marked, 5100, 10), Kept::All);
        let later = purge(&map, &marked, 5100, 11);
        let Kept::Rewritten(later) = later else { panic!("{later:?}") };
        assert_eq!(records(&later), [(11, 1001, "b".to_owned(), Some("2".to_owned()))]);
    }

    #[test]
    fn a_tombstone_with_unlimited_retention_is_never_removed() {
        let bytes = batch(10, Codec::None, &[("a", None)]);
        let map = map(&[("a", 10)], 30);
        let first = BatchFilter::new(&map, &AbortedBatches::default(), 5000, i64::MAX)
            .apply(&bytes, false)
            .unwrap();
        let Kept::Rewritten(marked) = first else { panic!("{first:?}") };
        assert_eq!(records(&marked), [(10, 1000, "a".to_owned(), None)]);
        assert_eq!(purge(&map, &marked, i64::MAX - 1, 30), Kept::All);
    }

    #[test]
    fn aborted_records_are_removed_and_control_batches_retained() {
        let mut builder = BatchBuilder::new()
            .base_offset(10)
            .transactional(true)
            .producer(ProducerFields { producer_id: 5, producer_epoch: 1, base_sequence: 0 });
        builder.push(1, Some(b"a"), Some(b"1"), &[]).unwrap();
        let bytes = builder.finish().unwrap().to_vec();
        let aborted = AbortedTransaction {
            producer_id: 5,
            first_offset: 10,
            last_offset: 11,
            last_stable_offset: 12,
        };
        let map = map(&[], 30);
        let aborted = AbortedBatches::new(&[aborted]);
        let mut filter = BatchFilter::new(&map, &aborted, 0, 0);
        assert_eq!(filter.apply(&bytes, false), Ok(Kept::Nothing));
        let marker = record::EndTxnMarker { commit: false, coordinator_epoch: 1 };
        let marker = marker.batch(5, 1, 1).unwrap();
        assert_eq!(filter.apply(&marker, false), Ok(Kept::All));
    }

    /// An uncompressed batch whose records all have the same incompressible value.
    fn repeating_batch(count: usize, value_bytes: usize) -> Vec<u8> {
        let mut state = 1u64;
        let next_byte = |_| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            (state >> 32) as u8
        };
        let value: Vec<u8> = (0..value_bytes).map(next_byte).collect();

        let mut builder = BatchBuilder::new();
        for at in 0..count {
            let key = format!("{at:04}");
            builder.push(1000, Some(key.as_bytes()), Some(value.as_slice()), &[]).unwrap();
        }
        builder.finish().unwrap().to_vec()
    }

    /// The batch `plain` with these bytes in place of its records.
    fn compressed_batch(plain: &[u8], codec: Codec, compressed: &[u8]) -> Vec<u8> {
        let header = BatchHeader::parse(plain).unwrap();
        let mut out = [&plain[..layout::RECORDS], compressed].concat();
        finish(&mut out, header.attributes.with_codec(codec), 1000, 1000, header.records_count);
        out
    }

    /// A snappy batch that refers further back than the broker's compressor can.
    fn far_reaching_batch(count: usize) -> Vec<u8> {
        const LITERAL: u8 = 60 << 2;
        const COPY_OF_64_BYTES: u8 = (63 << 2) | 3;
        let batch = repeating_batch(count, 70_000);
        let view = BatchView::parse(&batch).unwrap();
        let distance = view.records().unwrap().last().unwrap().unwrap().size;
        let plain = &batch[layout::RECORDS..];

        let mut snappy = Vec::new();
        let mut length = plain.len();
        while length >= 0x80 {
            snappy.push(length as u8 | 0x80);
            length >>= 7;
        }
        snappy.push(length as u8);

        for (nth, chunk) in plain.chunks(64).enumerate() {
            let earlier = (nth * 64).checked_sub(distance).map(|at| &plain[at..at + 64]);
            if earlier == Some(chunk) {
                snappy.push(COPY_OF_64_BYTES);
                snappy.extend_from_slice(&(distance as u32).to_le_bytes());
            } else {
                snappy.extend_from_slice(&[LITERAL, chunk.len() as u8 - 1]);
                snappy.extend_from_slice(chunk);
            }
        }
        compressed_batch(&batch, Codec::Snappy, &snappy)
    }

    fn without_first_key(batch: &[u8]) -> Result<Kept, BatchError> {
        let map = map(&[("0000", 5000)], 6000);
        let aborted = AbortedBatches::default();
        let mut filter = BatchFilter::new(&map, &aborted, 0, 0);
        filter.apply(batch, false)
    }

    fn offsets(bytes: &[u8]) -> Vec<i32> {
        record::validate(bytes).unwrap();
        let batch = BatchView::parse(bytes).unwrap();
        let mut decompressor = Decompressor::default();
        let records = batch.plain_records(&mut decompressor).unwrap();
        records.map(|record| record.unwrap().offset_delta).collect()
    }

    #[test]
    fn a_trim_and_a_compaction_keep_a_densely_compressed_batch_small() {
        for (codec, count, value_bytes) in [(Codec::Zstd, 5, 2_500_000), (Codec::Lz4, 400, 8_000)] {
            let plain = repeating_batch(count, value_bytes);
            let dense = compress_densely(codec, &plain[layout::RECORDS..]).unwrap().unwrap();
            let original = compressed_batch(&plain, codec, &dense);

            let trimmed = trimmed_batch(&original, 1).unwrap().unwrap();
            let Ok(Kept::Rewritten(compacted)) = without_first_key(&original) else {
                panic!("the {codec} batch was not compacted");
            };
            for rewritten in [trimmed, compacted] {
                assert!(rewritten.len() <= 2 * original.len(), "{codec}: {}", rewritten.len());
                assert_eq!(offsets(&rewritten), Vec::from_iter(1..count as i32));
            }
        }
    }

    #[test]
    fn a_trim_fails_if_it_would_make_a_batch_much_larger_unless_the_result_is_small() {
        let small = trimmed_batch(&far_reaching_batch(8), 1).unwrap().unwrap();
        assert_eq!(offsets(&small), Vec::from_iter(1..8));

        let large = trimmed_batch(&far_reaching_batch(32), 1);
        assert!(matches!(large, Err(BatchError::Enlarged { .. })));
    }

    #[test]
    fn a_compaction_fails_only_if_no_replica_could_copy_its_batch() {
        assert!(matches!(without_first_key(&far_reaching_batch(32)), Ok(Kept::Rewritten(_))));

        let huge = without_first_key(&far_reaching_batch(950));
        assert!(matches!(huge, Err(BatchError::Enlarged { .. })));
    }
}
