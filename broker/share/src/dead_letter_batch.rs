//! Builds a record batch of dead letters, with the headers that Kafka 4.4 writes.

use std::collections::BTreeMap;

use bytes::Bytes;
use record::BatchBuilder;
use replica::{Read, ReadError, ReadOutcome};
use share_coordinator::DeadLetters;

use crate::acquire;
use crate::dead_letters::Failure;
use crate::hosted::Hosted;

/// The limit on a batch if the topic allows larger ones.
const BATCH_BYTES_MAX: usize = 8 << 20;
/// The size of one read of source records.
const READ_BYTES_MAX: usize = 256 << 10;

/// One record that waits for the dead-letter topic.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Letter {
    pub offset: i64,
    delivery_count: i16,
    is_exhausted: bool,
}

impl Letter {
    pub fn each_of(range: DeadLetters) -> impl Iterator<Item = Letter> {
        let DeadLetters { first_offset, last_offset, delivery_count, is_exhausted } = range;
        (first_offset..=last_offset).map(move |offset| Letter {
            offset,
            delivery_count,
            is_exhausted,
        })
    }
}

/// The keys and values of source records, by offset.
type SourceRecords = BTreeMap<i64, (Option<Vec<u8>>, Option<Vec<u8>>)>;

/// Builds a batch from the first of `letters`, and truncates them to those that it contains.
pub(crate) async fn build(
    hosted: &Hosted,
    letters: &mut Vec<Letter>,
    copies_record: bool,
    bytes_max: usize,
) -> Result<Bytes, Failure> {
    let bytes_max = bytes_max.min(BATCH_BYTES_MAX);
    let mut copies = SourceRecords::new();
    if copies_record {
        match acquire::read(hosted, letters[0].offset, READ_BYTES_MAX, false).await {
            Ok(read) if read.outcome == ReadOutcome::Loading => return Err(Failure::Retriable),
            Ok(read) => copies = copy(hosted, &read, letters, bytes_max),
            // This record is gone, but the next may not be.
            Err(ReadError::OutOfRange | ReadError::Corrupt) => letters.truncate(1),
            Err(_) => return Err(Failure::Retriable),
        }
    }
    let (image, now_ms) = (hosted.shard.images.current(), runtime::time::wall_clock_ms());
    let topic = &image.topic_by_id(hosted.id.topic).ok_or(Failure::Retriable)?.name;
    let partition = hosted.id.index.to_string();
    let mut batch = BatchBuilder::new();
    for letter in letters.iter() {
        let (offset, count) = (letter.offset.to_string(), letter.delivery_count.to_string());
        let message = match letter.is_exhausted {
            true => "Offset delivery count exceeded the threshold.",
            false => "Offset rejected by client.",
        };
        let headers = [
            ("__dlq.errors.topic", &**topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", &hosted.group_id),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", message),
        ];
        let headers = headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let (mut key, mut value) = copies.remove(&letter.offset).unwrap_or_default();
        let fits = |key: Option<&[u8]>, value: Option<&[u8]>| {
            batch.size() + batch.record_size(now_ms, key, value, &headers) <= bytes_max
        };
        if !fits(key.as_deref(), value.as_deref()) {
            if !batch.is_empty() {
                break;
            }
            value = emptied(value.as_deref());
            if !fits(key.as_deref(), value.as_deref()) {
                key = None;
            }
        }
        let pushed = batch.push(now_ms, key.as_deref(), value.as_deref(), &headers);
        pushed.map_err(|error| Failure::Permanent(error.to_string()))?;
    }
    letters.truncate(batch.len());
    batch
        .finish()
        .map(Bytes::copy_from_slice)
        .map_err(|error| Failure::Permanent(error.to_string()))
}

/// Stands in for a value that is too large. In a compacted topic, null would make a tombstone.
fn emptied(value: Option<&[u8]>) -> Option<Vec<u8>> {
    value.map(|_| Vec::new())
}

/// Copies about `bytes_max` of the letters' records, and truncates the letters to those examined.
fn copy(
    hosted: &Hosted,
    read: &Read,
    letters: &mut Vec<Letter>,
    bytes_max: usize,
) -> SourceRecords {
    let (mut copies, mut bytes, mut examined) = (SourceRecords::new(), 0, letters[0].offset);
    let mut scratch = hosted.shard.scratch.borrow_mut();
    let batches =
        read.records.iter().flat_map(|chunk| record::batches(chunk).map_while(Result::ok));
    'read: for batch in batches {
        let header = batch.header;
        let next = letters.partition_point(|letter| letter.offset < header.base_offset);
        let is_wanted = letters.get(next).is_some_and(|it| it.offset <= header.last_offset());
        let records = is_wanted.then(|| batch.plain_records(scratch.decompressor()).ok()).flatten();
        for record in records.into_iter().flatten().map_while(Result::ok) {
            let offset = header.base_offset + i64::from(record.offset_delta);
            let is_letter = letters.binary_search_by_key(&offset, |it| it.offset).is_ok();
            if is_letter && record.size <= bytes_max {
                copies.insert(offset, (record.key.map(Vec::from), record.value.map(Vec::from)));
                bytes += record.size;
            } else if is_letter {
                let key = record.key.filter(|key| key.len() <= bytes_max);
                copies.insert(offset, (key.map(Vec::from), emptied(record.value)));
                bytes += key.map_or(0, <[u8]>::len);
            }
            if bytes > bytes_max {
                examined = offset;
                break 'read;
            }
        }
        examined = examined.max(header.last_offset());
    }
    letters.retain(|letter| letter.offset <= examined);
    copies
}
