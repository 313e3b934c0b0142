//! Prepares batches of another cluster for a log that keeps their offsets.
//!
//! Records, timestamps and compression stay as they are. Producer ids do not: they would collide
//! with ids that this cluster hands out, and a new producer's batch could pass for a duplicate. A
//! batch outside a transaction loses its producer fields. Transactional batches and markers need an
//! id, which moves to a range that no cluster reaches. Discarding the producers' state at promotion
//! instead would need a replicated barrier that catch-up and rebuilds would have to reproduce.

use bytes::Bytes;

use crate::builder::{BatchBuilder, BuildError, ProducerFields};
use crate::codec::Decompressor;
use crate::control::{ControlType, EndTxnMarker};
use crate::error::BatchError;
use crate::header::{BatchHeader, BatchView, TimestampType, validate};
use crate::layout;

/// The bits of a producer id above these count how often its batches were copied.
const PRODUCER_ID_BITS: u32 = 56;
/// The lowest producer id of a copied batch.
pub const PRODUCER_ID_MIN: i64 = 1 << PRODUCER_ID_BITS;
/// Offsets of copied batches are below this, so that no sum of offsets overflows.
const OFFSET_END: i64 = 1 << 62;

/// Why batches of another cluster cannot be stored.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MirroredBatchError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error(transparent)]
    Build(#[from] BuildError),
    #[error("the batch at offset {found} does not follow offset {after}")]
    Order { after: i64, found: i64 },
    #[error("the transactional batch at offset {offset} is malformed")]
    Transaction { offset: i64 },
}

/// Checks the batch at the start of `bytes`, which must begin at `offset_min` or later.
pub fn check(bytes: &[u8], offset_min: i64) -> Result<BatchHeader, MirroredBatchError> {
    let header = validate(bytes)?;
    let offset = header.base_offset;
    if !(offset_min..OFFSET_END).contains(&offset) {
        return Err(MirroredBatchError::Order { after: offset_min - 1, found: offset });
    }
    let is_valid = match (header.is_transactional(), header.is_control()) {
        _ if header.records_count == 0 => true,
        (false, _) => true,
        (true, false) => header.has_producer_id(),
        (true, true) => {
            header.has_producer_id()
                && header.last_offset_delta == 0
                && (EndTxnMarker::of(bytes).is_some() || has_unknown_control_type(bytes))
        }
    };
    if is_valid { Ok(header) } else { Err(MirroredBatchError::Transaction { offset }) }
}

fn has_unknown_control_type(batch: &[u8]) -> bool {
    let key = || BatchView::parse(batch).ok()?.records().ok()?.next()?.ok()?.key;
    matches!(key().and_then(ControlType::parse), Some(ControlType::Unknown(_)))
}

/// Whether a checked batch holds nothing for consumers, so that its offsets count as a gap.
pub fn is_gap(header: &BatchHeader, batch: &[u8]) -> bool {
    let is_marker = || header.is_transactional() && EndTxnMarker::of(batch).is_some();
    header.records_count == 0 || (header.is_control() && !is_marker())
}

/// The id under which a transactional producer of another cluster is stored. Copies of copies get
/// ranges of their own, so they stay distinct from the producers of the cluster in between.
pub fn stored_producer_id(producer_id: i64) -> i64 {
    let copies = (producer_id >> PRODUCER_ID_BITS) % i64::from(i8::MAX) + 1;
    copies << PRODUCER_ID_BITS | producer_id & (PRODUCER_ID_MIN - 1)
}

/// The header of a checked batch as it is stored, except for the checksum and the leader epoch.
pub fn stored_header(header: &BatchHeader) -> BatchHeader {
    match header.is_transactional() {
        true => BatchHeader { producer_id: stored_producer_id(header.producer_id), ..*header },
        false if !header.has_producer_id() => *header,
        false => BatchHeader {
            producer_id: layout::NO_PRODUCER_ID,
            producer_epoch: layout::NO_PRODUCER_EPOCH,
            base_sequence: layout::NO_SEQUENCE,
            ..*header
        },
    }
}

/// The header bytes with which a checked batch is stored, except for the leader epoch.
pub fn stored_head(batch: &BatchView<'_>) -> [u8; layout::RECORDS] {
    head_with(batch, producer_of(&stored_header(&batch.header)))
}

fn producer_of(header: &BatchHeader) -> (i64, i16, i32) {
    (header.producer_id, header.producer_epoch, header.base_sequence)
}

fn head_with(batch: &BatchView<'_>, producer: (i64, i16, i32)) -> [u8; layout::RECORDS] {
    let mut head: [u8; layout::RECORDS] = layout::array(batch.bytes(), 0);
    if producer != producer_of(&batch.header) {
        let (id, epoch, sequence) = producer;
        let mut put = |at: usize, field: &[u8]| head[at..at + field.len()].copy_from_slice(field);
        put(layout::PRODUCER_ID, &id.to_be_bytes());
        put(layout::PRODUCER_EPOCH, &epoch.to_be_bytes());
        put(layout::BASE_SEQUENCE, &sequence.to_be_bytes());
        let crc = ::crc32c::crc32c(&head[layout::ATTRIBUTES..]);
        let crc = ::crc32c::crc32c_append(crc, batch.records_bytes());
        head[layout::CRC..layout::ATTRIBUTES].copy_from_slice(&crc.to_be_bytes());
    }
    head
}

/// Whether `batch` and the batch with the header `other` differ in nothing but their producer. Either
/// may be a copy of the other, by any number of hops.
pub fn is_same_but_for_producer(batch: &BatchView<'_>, other: &BatchHeader) -> bool {
    layout::u32_at(&head_with(batch, producer_of(other)), layout::CRC) == other.crc
}

/// A checksum of a batch that every copy of it has too.
pub fn fingerprint(batch: &BatchView<'_>) -> u32 {
    let none = (layout::NO_PRODUCER_ID, layout::NO_PRODUCER_EPOCH, layout::NO_SEQUENCE);
    layout::u32_at(&head_with(batch, none), layout::CRC)
}

/// Rebuilds a data batch so that it begins at `offset`, which lies inside it.
pub fn trim(batch: &BatchView<'_>, offset: i64) -> Result<Bytes, MirroredBatchError> {
    let header = batch.header;
    let BatchHeader { producer_id, producer_epoch, base_sequence, .. } = header;
    let is_stamped = header.timestamp_type() == TimestampType::LogAppendTime;
    let mut builder = BatchBuilder::new()
        .codec(header.attributes.codec()?)
        .producer(ProducerFields { producer_id, producer_epoch, base_sequence })
        .transactional(header.is_transactional())
        .log_append_time(is_stamped.then_some(header.max_timestamp))
        .base_offset(offset);
    let mut decompressor = Decompressor::default();
    let mut records = batch.plain_records(&mut decompressor)?;
    while let Some(record) = records.next() {
        let record = record?;
        let (at, timestamp) = (records.offset_of(&record), records.timestamp_of(&record));
        if (offset..=header.last_offset()).contains(&at) {
            let delta = (at - offset) as i32;
            builder.push_raw_headers(delta, timestamp, record.key, record.value, record.headers)?;
        }
    }
    builder.set_last_offset_delta((header.last_offset() - offset) as i32);
    Ok(Bytes::copy_from_slice(builder.finish()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Codec;

    fn batch(is_transactional: bool) -> Vec<u8> {
        let producer = ProducerFields { producer_id: 7, producer_epoch: 2, base_sequence: 30 };
        let builder = BatchBuilder::new().base_offset(100).codec(Codec::Lz4).producer(producer);
        let mut builder = builder.transactional(is_transactional);
        for delta in [0, 2, 5] {
            builder.push_at(delta, 1_000 + i64::from(delta), None, Some(b"v"), &[]).unwrap();
        }
        builder.finish().unwrap().to_vec()
    }

    fn stored(source: &[u8]) -> BatchHeader {
        let view = BatchView::parse(source).unwrap();
        validate(&[&stored_head(&view)[..], view.records_bytes()].concat()).unwrap()
    }

    #[test]
    fn a_stored_batch_has_a_valid_checksum_and_no_id_of_this_cluster() {
        let (plain, transactional) = (stored(&batch(false)), stored(&batch(true)));
        assert_eq!((plain.producer_id, plain.producer_epoch, plain.base_sequence), (-1, -1, -1));
        assert_eq!(transactional.producer_id, PRODUCER_ID_MIN + 7);
        assert_eq!(stored_producer_id(PRODUCER_ID_MIN + 7), 2 * PRODUCER_ID_MIN + 7);
        assert!(stored_producer_id(i64::MAX) >= PRODUCER_ID_MIN);
    }

    #[test]
    fn a_batch_and_its_copy_are_recognized_as_the_same() {
        for is_transactional in [false, true] {
            let (original, other) = (batch(is_transactional), batch(!is_transactional));
            let [original, other] = [&original, &other].map(|it| BatchView::parse(it).unwrap());
            let copy = [&stored_head(&original)[..], original.records_bytes()].concat();
            let copy = BatchView::parse(&copy).unwrap();
            assert!(is_same_but_for_producer(&copy, &original.header));
            assert!(is_same_but_for_producer(&original, &copy.header));
            assert!(!is_same_but_for_producer(&copy, &other.header));
            assert_eq!(fingerprint(&copy), fingerprint(&original));
            assert_ne!(fingerprint(&copy), fingerprint(&other));
        }
    }

    #[test]
    fn a_trimmed_batch_keeps_the_offsets_and_timestamps_of_its_later_records() {
        let trimmed = trim(&BatchView::parse(&batch(false)).unwrap(), 101).unwrap();
        let header = check(&trimmed, 101).unwrap();
        assert_eq!((header.base_offset, header.last_offset()), (101, 105));
        let mut decompressor = Decompressor::default();
        let records = BatchView::parse(&trimmed).unwrap().plain_records(&mut decompressor).unwrap();
        let found = records.clone().map(Result::unwrap);
        let found: Vec<_> =
            found.map(|it| (records.offset_of(&it), records.timestamp_of(&it))).collect();
        assert_eq!(found, [(102, 1_002), (105, 1_005)]);
    }

    #[test]
    fn batches_out_of_order_and_transactions_without_a_producer_are_rejected() {
        assert_eq!(
            check(&batch(false), 101),
            Err(MirroredBatchError::Order { after: 100, found: 100 })
        );
        let mut builder = BatchBuilder::new().transactional(true);
        builder.push(1, None, None, &[]).unwrap();
        assert_eq!(
            check(builder.finish().unwrap(), 0),
            Err(MirroredBatchError::Transaction { offset: 0 })
        );
    }
}
