//! Builds a consumer's response from segments, leaving out batches without records.
//!
//! Compaction and catch-up leave such batches; a whole segment may consist of nothing else.
//! kafkajs never advances past a response without records, and kafka-go misparses adjacent empty
//! batches. So the read continues, across segments, until it finds records. Only if none follow
//! is the last empty batch returned, as by Kafka: it moves a consumer to the end of the log.

use std::ops::Range;

use bytes::Bytes;
use local_store::log::{ReadBatches, ReadRequest};
use runtime::buffer_pool::detach_if_sparse;

/// Minimum size of the reads that follow one without records.
const SKIP_BYTES_MIN: usize = 64 << 10;

/// The batches collected for one partition of a fetch.
pub struct StoredRead {
    /// The consumer's limits; `offset` advances with the batches that were accepted or skipped.
    request: ReadRequest,
    records: Vec<Bytes>,
    bytes: usize,
    last_empty: Option<Bytes>,
    is_done: bool,
}

impl StoredRead {
    /// A read that has no batches yet.
    pub fn new(request: ReadRequest) -> StoredRead {
        StoredRead { request, records: Vec::new(), bytes: 0, last_empty: None, is_done: false }
    }

    /// What to read next; `None` once the response is complete.
    pub fn next_request(&self) -> Option<ReadRequest> {
        if self.is_done {
            return None;
        }

        let bytes_min = if self.last_empty.is_some() { SKIP_BYTES_MIN } else { 0 };
        let bytes_max = self.request.bytes_max.max(bytes_min);
        Some(ReadRequest { bytes_max, ..self.request })
    }

    /// Takes the result of [`StoredRead::next_request`]: whole batches, already verified.
    pub fn accept(&mut self, read: &ReadBatches) {
        // The batches with records since the last empty one.
        let mut run = 0..0;
        self.is_done = read.bytes.is_empty();

        for header in record::batches(&read.bytes).map_while(Result::ok).map(|it| it.header) {
            let end = run.end + header.size;
            if header.records_count == 0 {
                self.last_empty = Some(read.bytes.slice(run.end..end));
                self.push(&read.bytes, run);
                run = end..end;
            } else if self.fits(header.size) {
                self.bytes += header.size;
                run.end = end;
            } else {
                self.is_done = true;
                break;
            }
            self.request.offset = header.next_offset();
        }

        self.is_done |= run.end == 0 || self.bytes > 0 || !self.has_more();
        self.push(&read.bytes, run);

        detach_if_sparse(&mut self.records, read.bytes.len());
        detach_if_sparse(self.last_empty.as_mut_slice(), read.bytes.len());
    }

    /// Like [`StoredRead::accept`], for a result in consecutive pieces.
    pub fn accept_all(&mut self, pieces: &[ReadBatches]) {
        self.is_done = true;
        for piece in pieces {
            self.accept(piece);
            if self.request.offset < piece.next_offset {
                break;
            }
        }
    }

    fn push(&mut self, bytes: &Bytes, run: Range<usize>) {
        if !run.is_empty() {
            self.records.push(bytes.slice(run));
        }
    }

    fn fits(&self, size: usize) -> bool {
        self.bytes + size <= self.request.bytes_max
            || (self.bytes == 0 && self.request.min_one_batch)
    }

    /// Whether the partition has offsets after those that were read.
    pub fn has_more(&self) -> bool {
        self.request.offset < self.request.offset_end
    }

    /// The record bytes of the response.
    pub fn finish(mut self) -> Vec<Bytes> {
        debug_assert!(
            self.request.min_one_batch || self.bytes <= self.request.bytes_max,
            "{} bytes of records exceed the limit of {}",
            self.bytes,
            self.request.bytes_max
        );

        if self.bytes == 0 && !self.has_more() {
            let last = self.last_empty.take().filter(|batch| self.fits(batch.len()));
            self.records.extend(last);
        }
        self.records
    }
}

#[cfg(test)]
mod tests {
    use record::BatchBuilder;

    use super::*;

    /// One batch per character, at consecutive offsets: `r` has a record, `e` is empty.
    fn batches(first_offset: i64, kinds: &str) -> ReadBatches {
        let mut bytes = Vec::new();
        for (offset, kind) in (first_offset..).zip(kinds.chars()) {
            let mut batch = BatchBuilder::new().base_offset(offset);
            match kind {
                'r' => batch.push(0, None, Some(&[0; 30]), &[]).map(drop).unwrap(),
                _ => batch.set_last_offset_delta(0),
            }
            bytes.extend_from_slice(batch.finish().unwrap());
        }
        ReadBatches { bytes: bytes.into(), next_offset: first_offset + kinds.len() as i64 }
    }

    /// The base offsets that a consumer at offset 0 gets from these segments.
    fn fetch(segments: &[&str], bytes_max: usize, min_one_batch: bool) -> Vec<i64> {
        let offset_end = segments.concat().len() as i64;
        let request = ReadRequest { offset: 0, bytes_max, min_one_batch, offset_end };
        let (mut read, mut segments) = (StoredRead::new(request), segments.iter());
        while let Some(request) = read.next_request() {
            read.accept(&batches(request.offset, segments.next().unwrap()));
        }
        let bytes = read.finish().concat();
        record::batches(&bytes).map(|batch| batch.unwrap().header.base_offset).collect()
    }

    #[test]
    fn empty_batches_are_left_out_and_the_read_continues_until_it_finds_records() {
        assert_eq!(fetch(&["rrr", "r"], 1 << 20, true), [0, 1, 2]);
        assert_eq!(fetch(&["ereerre", "r"], 1 << 20, true), [1, 4, 5]);
        assert_eq!(fetch(&["e", "ee", "err", "r"], 1 << 20, true), [4, 5]);
    }

    #[test]
    fn a_response_keeps_the_buffer_only_if_it_uses_half_of_it() {
        for (kinds, is_kept) in [("rrer", true), ("eere", false), ("eeee", false)] {
            let request =
                ReadRequest { offset: 0, bytes_max: 1 << 20, min_one_batch: true, offset_end: 4 };
            let (mut read, buffer) = (StoredRead::new(request), batches(0, kinds));
            read.accept(&buffer);
            let response = read.finish();
            assert!(!response.is_empty());
            assert_eq!(!buffer.bytes.is_unique(), is_kept, "{kinds}");
        }
    }

    #[test]
    fn the_last_empty_batch_is_returned_only_at_the_end_of_the_log() {
        assert_eq!(fetch(&["e", "ee"], 1 << 20, true), [2]);
        assert_eq!(fetch(&["ee"], 1, false), [0; 0]);
    }

    #[test]
    fn the_consumers_limits_apply_to_the_batches_with_records() {
        assert_eq!(fetch(&["e", "errr"], 1, true), [2]);
        assert_eq!(fetch(&["e", "errr"], 200, false), [2, 3]);
        assert_eq!(fetch(&["e", "errr"], 70, false), [0; 0]);
    }
}
