//! The unsent responses of one connection.
//!
//! Responses that are ready together are sent in one vectored write. A write is capped at
//! `WRITE_BYTES_MAX`, so that a slow client's progress is visible after each piece.

use std::{borrow::Cow, collections::VecDeque};

use bytes::Bytes;

use crate::service::Outcome;

const WRITE_BYTES_MAX: usize = 1 << 20;
const WRITE_SEGMENTS_MAX: usize = 256;

/// The bytes to write, in order, and whether the connection closes after them.
#[derive(Debug, Default)]
pub struct ResponseQueue {
    segments: VecDeque<Bytes>,
    /// How many segments at the front have been copied out of shared buffers.
    detached: usize,
    end: Option<Cow<'static, str>>,
}

impl ResponseQueue {
    /// Queues the next response and returns its size. Responses after a `Close` are dropped.
    pub fn push(&mut self, outcome: Outcome) -> usize {
        if self.end.is_some() {
            return 0;
        }

        match outcome {
            Outcome::Frame(frame) => {
                let bytes = frame.len();
                self.segments.push_back(frame);
                bytes
            }
            Outcome::Segments(segments) => {
                let bytes = segments.iter().map(Bytes::len).sum();
                self.segments.extend(segments);
                bytes
            }
            Outcome::Nothing => 0,
            Outcome::Close(reason) => {
                self.end = Some(reason);
                0
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.segments.is_empty()
    }

    /// The reason, once a reply has requested that the connection be closed.
    pub fn end(&self) -> Option<&Cow<'static, str>> {
        self.end.as_ref()
    }

    /// Copies the next segment out of its backing buffer, which may be a thousand times larger.
    /// Returns false if no segment is left to copy.
    pub fn detach_next(&mut self) -> bool {
        let Some(segment) = self.segments.get_mut(self.detached) else {
            return false;
        };
        *segment = Bytes::copy_from_slice(segment);
        self.detached += 1;
        true
    }

    fn pop_front(&mut self) {
        self.detached = self.detached.saturating_sub(1);
        self.segments.pop_front();
    }

    /// Moves the segments of the next write into `batch` and returns their size.
    pub fn take_batch(&mut self, batch: &mut Vec<Bytes>) -> usize {
        let mut bytes = 0;
        while batch.len() < WRITE_SEGMENTS_MAX && bytes < WRITE_BYTES_MAX {
            let Some(segment) = self.segments.front_mut() else {
                break;
            };

            let room = WRITE_BYTES_MAX - bytes;
            let part = if segment.len() > room {
                segment.split_to(room)
            } else {
                let whole = std::mem::take(segment);
                self.pop_front();
                whole
            };

            bytes += part.len();
            batch.push(part);
        }
        assert!(bytes <= WRITE_BYTES_MAX, "a write of {bytes} bytes exceeds {WRITE_BYTES_MAX}");

        if self.segments.is_empty() {
            self.segments.shrink_to(16);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_response_is_sent_completely_in_bounded_writes() {
        let mut responses = ResponseQueue::default();
        let large: Vec<u8> = (0..3 * WRITE_BYTES_MAX / 2).map(|i| i as u8).collect();
        let small = vec![Bytes::from_static(b"x"); WRITE_SEGMENTS_MAX];
        responses.push(Outcome::Frame(Bytes::from(large.clone())));
        responses.push(Outcome::Segments(small.clone()));
        let (mut written, mut batch) = (Vec::new(), Vec::new());
        while !responses.is_empty() {
            let bytes = responses.take_batch(&mut batch);
            assert!((1..=WRITE_BYTES_MAX).contains(&bytes));
            assert!(batch.len() <= WRITE_SEGMENTS_MAX);
            assert_eq!(bytes, batch.iter().map(Bytes::len).sum::<usize>());
            batch.drain(..).for_each(|part| written.extend_from_slice(&part));
        }
        assert_eq!(written, [large, small.concat()].concat());
    }

    #[test]
    fn each_segment_is_copied_out_of_its_backing_buffer_once() {
        let slab = Bytes::from(vec![5; 4 * WRITE_BYTES_MAX]);
        let mut responses = ResponseQueue::default();
        let count = |responses: &mut ResponseQueue| {
            std::iter::from_fn(|| responses.detach_next().then_some(())).count()
        };
        responses.push(Outcome::Segments(vec![slab.slice(..WRITE_BYTES_MAX + 1), slab.slice(..1)]));
        assert!(!slab.is_unique());
        assert_eq!(count(&mut responses), 2);
        assert!(slab.is_unique());
        let mut batch = Vec::new();
        assert_eq!(responses.take_batch(&mut batch), WRITE_BYTES_MAX);
        responses.push(Outcome::Frame(slab.slice(..2)));
        assert_eq!(count(&mut responses), 1);
        assert_eq!(responses.take_batch(&mut Vec::new()), 1 + 1 + 2);
        responses.push(Outcome::Frame(slab.slice(..2)));
        assert_eq!(count(&mut responses), 1);
    }

    #[test]
    fn nothing_follows_a_close() {
        let mut responses = ResponseQueue::default();
        responses.push(Outcome::Frame(Bytes::from_static(b"before")));
        responses.push(Outcome::Close("acks=0".into()));
        assert_eq!(responses.push(Outcome::Frame(Bytes::from_static(b"after"))), 0);
        let mut batch = Vec::new();
        responses.take_batch(&mut batch);
        assert_eq!(batch, [Bytes::from_static(b"before")]);
        assert_eq!(responses.end().map(AsRef::as_ref), Some("acks=0"));
    }
}
