//! What is left of a fetch response, and whether it is full.
//!
//! A response is rarely full to the byte, and finding out that a batch does not fit means opening
//! its segment. So a response counts as full at the first batch that exceeds the rest of the
//! request's limit. Kafka tries every remaining partition instead. The partitions that were not
//! read come first in the next fetch, because sessions and clients rotate the order (KIP-74).

use crate::read::part::{Read, ReadOutcome};

/// A response is also full after this many partitions whose next batch exceeded their own limit.
const MISSES_MAX: u32 = 8;

/// The room in one response. It can be sent to other shards.
#[derive(Clone, Copy, Debug)]
pub struct ReadBudget {
    bytes_left: usize,
    is_empty: bool,
    misses_left: u32,
}

impl ReadBudget {
    /// The budget of an empty response.
    pub fn new(bytes_max: usize) -> ReadBudget {
        ReadBudget { bytes_left: bytes_max, is_empty: true, misses_left: MISSES_MAX }
    }

    /// This budget, for reads from the tail cache only.
    pub fn cached_only(self) -> ReadBudget {
        ReadBudget { misses_left: 0, ..self }
    }

    /// This budget, with at most `bytes_max` left.
    pub fn at_most(self, bytes_max: usize) -> ReadBudget {
        ReadBudget { bytes_left: self.bytes_left.min(bytes_max), ..self }
    }

    /// The record bytes that still fit.
    pub fn bytes_left(self) -> usize {
        self.bytes_left
    }

    /// Whether the response has no records yet, so that the next batch may exceed the limits.
    pub fn is_empty(self) -> bool {
        self.is_empty
    }

    /// Whether another read from files is worth its cost.
    pub fn reads_files(self) -> bool {
        self.misses_left > 0 && (self.bytes_left > 0 || self.is_empty)
    }

    /// Accounts for the read of a partition whose own limit is `bytes_max`.
    pub fn spend(&mut self, bytes_max: usize, read: &Read) {
        if read.bytes > 0 {
            self.bytes_left = self.bytes_left.saturating_sub(read.bytes);
            self.is_empty = false;
        } else if read.outcome == ReadOutcome::HasMore && !self.is_empty {
            let is_full = self.bytes_left <= bytes_max;
            self.misses_left = if is_full { 0 } else { self.misses_left.saturating_sub(1) };
        }
    }

    /// Like [`ReadBudget::spend`] for a read under another budget. Drops records that do not fit.
    pub fn admit(&mut self, bytes_max: usize, read: &mut Read) {
        if !self.is_empty && read.bytes > bytes_max.min(self.bytes_left) {
            read.drop_records();
            read.aborted = Vec::new();
            read.outcome = ReadOutcome::HasMore;
        }
        self.spend(bytes_max, read);
    }
}
