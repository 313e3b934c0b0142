//! Fetched batches on their way into the receive buffer.
//!
//! The next fetch starts after the last complete batch, which only a walk over the headers finds. A
//! response can have tens of thousands, so the walk is spread over polls, and no fetch leaves
//! meanwhile. Checksums are verified later, as each batch is read.

use std::collections::VecDeque;
use std::ops::Range;

use record::{AbortFilter, BatchError, BatchHeader};

use super::buffer::{Buffer, Item};
use super::cursor::{Cursor, Cursors, Fetching, Position};
use super::frames::Span;
use crate::network::Input;
use crate::{Error, Options, TopicPartition};

/// Visiting a header, which may miss the CPU's cache, costs about as much as receiving these bytes.
const HEADER_COST_BYTES: usize = 256;

/// One partition's batches in one response.
struct Arrival {
    partition: TopicPartition,
    generation: u64,
    filter: AbortFilter,
    walked_bytes: usize,
}

pub(super) struct Arrivals {
    /// Of the response that is being handled, with their ranges in its frame.
    announced: Vec<(Arrival, Range<usize>)>,
    kept: VecDeque<(Arrival, Span)>,
    headers_max: usize,
}

impl Arrivals {
    pub fn new(options: &Options) -> Arrivals {
        let headers_max = options.poll_bytes_max.div_ceil(HEADER_COST_BYTES);
        Arrivals { announced: Vec::new(), kept: VecDeque::new(), headers_max }
    }

    pub fn announce(
        &mut self,
        partition: TopicPartition,
        cursor: &Cursor,
        range: Range<usize>,
        filter: AbortFilter,
    ) {
        let arrival = Arrival { partition, generation: cursor.generation, filter, walked_bytes: 0 };
        self.announced.push((arrival, range));
    }

    /// Takes the announced bytes from the input, once their response no longer borrows it.
    pub fn keep(&mut self, input: &mut Input, buffer: &mut Buffer) {
        if !self.announced.is_empty() {
            let (chunk, start) = buffer.frames.keep(input, self.announced.len());
            self.kept.extend(self.announced.drain(..).map(|(arrival, range)| {
                (arrival, Span { chunk, range: start + range.start..start + range.end })
            }));
        }
    }

    /// Advances the fetch positions within the budget. Returns whether all batches are buffered.
    pub fn walk(&mut self, cursors: &mut Cursors, buffer: &mut Buffer) -> bool {
        let mut headers_left = self.headers_max;
        while let Some((mut arrival, mut span)) = self.kept.pop_front() {
            let cursor = cursors.all.get_mut(&arrival.partition);
            let Some(cursor) = cursor.filter(|it| it.generation == arrival.generation) else {
                buffer.frames.release(span);
                continue;
            };
            let Some(end) = arrival.walk(buffer.frames.get(&span), cursor, &mut headers_left)
            else {
                self.kept.push_front((arrival, span));
                return false;
            };
            span.range.end = span.range.start + arrival.walked_bytes;
            buffer.push(arrival.partition, cursor, Item::Batches(span, arrival.filter));
            // The size limit may cut the last batch.
            if !matches!(end, BatchError::Truncated { .. }) {
                buffer.stop(arrival.partition, cursor, Error::corrupt(end));
            }
        }
        true
    }
}

impl Arrival {
    /// Returns why there is no further batch, unless the budget ends first.
    fn walk(
        &mut self,
        bytes: &[u8],
        cursor: &mut Cursor,
        headers_left: &mut usize,
    ) -> Option<BatchError> {
        loop {
            let header = match BatchHeader::parse(&bytes[self.walked_bytes..]) {
                Ok(header) => header,
                Err(end) => return Some(end),
            };
            *headers_left = headers_left.checked_sub(1)?;
            if !(0..header.next_offset()).contains(&header.base_offset) {
                return Some(BatchError::Negative);
            }
            self.walked_bytes += header.size;
            if matches!(cursor.fetching, Fetching::From(from) if from.offset < header.next_offset())
            {
                cursor.fetching = Fetching::From(Position::after(&header));
            }
        }
    }
}
