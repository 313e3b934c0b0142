//! What is fetched and not yet read, in the order of arrival, for all partitions.
//!
//! A batch is verified and decompressed when its first record is wanted, not during a poll.
//! The entries of a paused partition are parked as reading reaches them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use record::records::parse_record;
use record::{
    AbortFilter, BatchHeader, Codec, Decompressor, FetchedBatch, FetchedBatches, TimestampType,
};

use super::cursor::{Cursor, Cursors, Fetching, Position};
use super::frames::{Frames, Span};
use crate::{ConsumerRecord, Error, Options, TopicPartition};

/// Paused partitions may keep this many full fetch responses beyond the size of the buffer.
const PARKED_FETCHES_MAX: usize = 16;

pub(super) enum Item {
    /// Complete batches. Those that have been read are cut from the span.
    Batches(Span, AbortFilter),
    /// The position was not in the log, and this one has been looked up instead.
    Reset(Position),
    Stop(Box<Error>),
}

struct Entry {
    partition: TopicPartition,
    generation: u64,
    item: Item,
    /// The batch that a pause or a resume has interrupted, with its decompressed records.
    interrupted: Option<Box<(Reading, Vec<u8>)>>,
}

impl Entry {
    fn release(self, frames: &mut Frames) {
        if let Item::Batches(span, _) = self.item {
            frames.release(span);
        }
    }
}

/// The first entry's first batch, while it is being read.
struct Reading {
    header: BatchHeader,
    is_compressed: bool,
    /// The position of the next record among the record bytes.
    at: usize,
    records_left: i32,
}

pub(super) struct Buffer {
    entries: VecDeque<Entry>,
    parked: BTreeMap<TopicPartition, Vec<Entry>>,
    pub frames: Frames,
    bytes_max: usize,
    parked_bytes_max: usize,
    reading: Option<Reading>,
    decompressor: Decompressor,
    decompressed: Vec<u8>,
}

impl Buffer {
    pub fn new(options: &Options) -> Buffer {
        Buffer {
            entries: VecDeque::new(),
            parked: BTreeMap::new(),
            frames: Frames::default(),
            bytes_max: options.receive_buffer_bytes,
            parked_bytes_max: options.fetch_bytes_max.saturating_mul(PARKED_FETCHES_MAX),
            reading: None,
            decompressor: Decompressor::new(options.decompressed_bytes_max),
            decompressed: Vec::new(),
        }
    }

    pub fn entry_count(&self) -> usize {
        self.entries.len()
    }

    /// Parked entries alone do not fill it, or they would stop the other partitions.
    pub fn is_full(&self) -> bool {
        !self.entries.is_empty()
            && self.frames.held_bytes() + self.entries.len() * size_of::<Entry>() >= self.bytes_max
    }

    pub fn push(&mut self, partition: TopicPartition, cursor: &Cursor, item: Item) {
        self.entries.push_back(Entry {
            partition,
            generation: cursor.generation,
            item,
            interrupted: None,
        });
    }

    /// Stops fetching. The application gets the error after the records before it.
    pub fn stop(&mut self, partition: TopicPartition, cursor: &mut Cursor, cause: Error) {
        (cursor.fetching, cursor.pending) = (Fetching::Stopped, None);
        self.push(partition, cursor, Item::Stop(Box::new(cause)));
    }

    fn pop(&mut self) {
        if let Some(Entry { item: Item::Batches(span, _), .. }) = self.entries.pop_front() {
            self.frames.release(span);
        }
        self.reading = None;
    }

    fn interrupt(&mut self) {
        if let (Some(reading), Some(first)) = (self.reading.take(), self.entries.front_mut()) {
            first.interrupted = Some(Box::new((reading, std::mem::take(&mut self.decompressed))));
        }
    }

    #[cold]
    fn park(&mut self, partition: TopicPartition) {
        self.interrupt();
        self.parked.entry(partition).or_default().extend(self.entries.pop_front());
    }

    /// Puts the partition's parked entries first.
    pub fn unpark(&mut self, partition: TopicPartition) {
        if let Some(parked) = self.parked.remove(&partition) {
            self.interrupt();
            parked.into_iter().rev().for_each(|entry| self.entries.push_front(entry));
        }
    }

    /// Frees the parked entries that their cursors have discarded, and those beyond the limit,
    /// which are fetched again after a resume.
    pub fn trim_parked(&mut self, cursors: &mut Cursors) {
        self.drop_discarded(cursors);
        while self.frames.held_bytes().saturating_sub(self.bytes_max) > self.parked_bytes_max
            && let Some((partition, entries)) = self.parked.pop_last()
        {
            _ = cursors.discard(partition);
            entries.into_iter().for_each(|entry| entry.release(&mut self.frames));
        }
    }

    fn drop_discarded(&mut self, cursors: &Cursors) {
        self.parked.retain(|partition, entries| {
            let generation = cursors.all.get(partition).map(|it| it.generation);
            let count = entries.partition_point(|it| Some(it.generation) != generation);
            entries.drain(..count).for_each(|entry| entry.release(&mut self.frames));
            !entries.is_empty()
        });
    }

    #[inline]
    pub fn next_record(
        &mut self,
        cursors: &mut Cursors,
    ) -> Result<Option<ConsumerRecord<'_>>, Error> {
        let Some(partition) = self.find_record(cursors)? else { return Ok(None) };
        let (Some(reading), Some(cursor)) = (&mut self.reading, cursors.all.get_mut(&partition))
        else {
            return Ok(None);
        };
        let header = &reading.header;
        let records = match self.entries.front() {
            Some(Entry { item: Item::Batches(span, _), .. }) if !reading.is_compressed => {
                &self.frames.get(span)[record::layout::RECORDS..header.size]
            }
            _ => &self.decompressed[..],
        };
        let record = match parse_record(records, &mut reading.at) {
            Ok(record) => record,
            Err(fault) => return Err(stop(cursors, partition, Error::corrupt(fault))),
        };
        let offset = header.base_offset.wrapping_add(record.offset_delta.into());
        let first_offset = cursor.position.map_or(0, |it| it.offset).max(header.base_offset);
        if !(first_offset..=header.last_offset()).contains(&offset) {
            let cause = Error::corrupt(format_args!("offset {offset} is out of order"));
            return Err(stop(cursors, partition, cause));
        }
        reading.records_left -= 1;
        cursors.progress.on_record(cursor);
        cursor.position =
            Some(Position { offset: offset + 1, epoch: header.partition_leader_epoch });
        let timestamp_ms = match header.timestamp_type() {
            TimestampType::CreateTime => header.base_timestamp.wrapping_add(record.timestamp_delta),
            TimestampType::LogAppendTime => header.max_timestamp,
        };
        let record::Record { key, value, headers, .. } = record;
        Ok(Some(ConsumerRecord { partition, offset, timestamp_ms, key, value, headers }))
    }

    /// Works off entries until the first is a batch with a record to read.
    #[inline]
    pub fn find_record(&mut self, cursors: &mut Cursors) -> Result<Option<TopicPartition>, Error> {
        while let Some(&mut Entry { partition, generation, ref mut item, .. }) =
            self.entries.front_mut()
        {
            let cursor = cursors.all.get_mut(&partition).filter(|it| it.generation == generation);
            match (cursor, item, &self.reading) {
                (None, ..) => {}
                (Some(Cursor { is_paused: true, .. }), ..) => {
                    self.park(partition);
                    continue;
                }
                (Some(_), Item::Batches(..), Some(Reading { records_left: 1.., .. })) => {
                    return Ok(Some(partition));
                }
                (Some(cursor), Item::Batches(span, _), Some(Reading { header, .. })) => {
                    if cursor.position.is_none_or(|it| it.offset < header.next_offset()) {
                        cursor.position = Some(Position::after(header));
                    }
                    span.range.start += header.size;
                    self.reading = None;
                    continue;
                }
                (Some(cursor), Item::Batches(..), None) => {
                    match self.open(cursor.position.map_or(0, |position| position.offset)) {
                        Ok(None) => self.pop(),
                        Ok(reading) => self.reading = reading,
                        Err(cause) => return Err(stop(cursors, partition, cause)),
                    }
                    continue;
                }
                (Some(cursor), Item::Reset(position), _) => cursor.position = Some(*position),
                (Some(_), Item::Stop(cause), _) => {
                    return Err(stop(cursors, partition, Error::clone(cause)));
                }
            }
            self.pop();
        }
        Ok(None)
    }

    /// Verifies and decompresses the first entry's next batch, and skips its records before
    /// `offset`.
    fn open(&mut self, offset: i64) -> Result<Option<Reading>, Error> {
        let Some(Entry { item: Item::Batches(span, filter), interrupted, .. }) =
            self.entries.front_mut()
        else {
            return Ok(None);
        };
        if let Some((reading, decompressed)) = interrupted.take().map(|it| *it) {
            self.decompressed = decompressed;
            return Ok(Some(reading));
        }
        let Some(fetched) = FetchedBatches::new(self.frames.get(span), 0, []).next() else {
            return Ok(None);
        };
        let FetchedBatch { batch, has_records } = fetched.map_err(Error::corrupt)?;
        let (header, mut records) = (batch.header, batch.records_bytes());
        if !filter.is_visible(&batch) || !has_records || header.next_offset() <= offset {
            return Ok(Some(Reading { header, is_compressed: false, at: 0, records_left: 0 }));
        }
        let codec = header.attributes.codec().map_err(Error::corrupt)?;
        if codec != Codec::None {
            let plain = self.decompressor.decompress(codec, records).map_err(Error::corrupt)?;
            self.decompressed.clear();
            self.decompressed.extend_from_slice(plain);
            records = &self.decompressed;
        }
        let (mut at, mut records_left) = (0, header.records_count);
        while records_left > 0 && header.base_offset < offset {
            let mut next = at;
            let record = parse_record(records, &mut next).map_err(Error::corrupt)?;
            if i64::from(record.offset_delta) >= offset - header.base_offset {
                break;
            }
            (at, records_left) = (next, records_left - 1);
        }
        Ok(Some(Reading { header, is_compressed: codec != Codec::None, at, records_left }))
    }
}

/// Pauses the partition at its position, which discards its entries.
#[cold]
fn stop(cursors: &mut Cursors, partition: TopicPartition, cause: Error) -> Error {
    if let Ok(cursor) = cursors.discard(partition) {
        cursor.is_paused = true;
        cursor.is_paused_by_error = true;
        if cursor.rewind_check.is_some() {
            cursor.after_replay = None;
        }
    }
    Error::Stopped { partition, cause: Arc::new(cause) }
}
