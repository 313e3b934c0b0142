//! Checks the offset index and time index of a closed segment against its batches.
//!
//! Indexes have no checksum. Comparing them with rebuilt ones byte by byte was rejected: valid
//! indexes differ with `index.interval.bytes` and with every clean stop. Instead each entry must
//! describe a batch. The rebuilt indexes are collected on the way, to replace invalid ones.

use bytes::Bytes;
use record::BatchHeader;

use super::active_segment::PendingIndexes;
use super::state::ActiveState;
use super::{offset_index, time_index};

/// Receives all batches of one segment, in order.
pub(super) struct IndexCheck {
    /// The entries that no batch has matched yet.
    index: Bytes,
    time_index: Bytes,
    has_index: bool,
    /// Timestamp of the last matched time index entry.
    indexed_timestamp: i64,
    interval_bytes: u32,
    segment: ActiveState,
    rebuilt: PendingIndexes,
}

impl IndexCheck {
    /// A missing index file counts as an empty one.
    pub fn new(base_offset: i64, index: Bytes, time_index: Bytes, interval_bytes: u32) -> Self {
        IndexCheck {
            has_index: !index.is_empty(),
            index,
            time_index,
            indexed_timestamp: -1,
            interval_bytes,
            segment: ActiveState::new(base_offset, 0),
            rebuilt: PendingIndexes::default(),
        }
    }

    pub fn accept(&mut self, header: &BatchHeader) {
        let (base_offset, position) = (self.segment.base_offset, self.segment.log_bytes);
        self.segment.add_batch(header, self.interval_bytes, &mut self.rebuilt);
        let entry = ((header.last_offset() - base_offset) as i32, position);
        if self.index.len() >= offset_index::ENTRY_BYTES
            && offset_index::entry(&self.index, 0) == entry
        {
            self.index = self.index.slice(offset_index::ENTRY_BYTES..);
        }
        let largest = self.segment.max_timestamp;
        let entry = (largest.timestamp, (largest.offset - base_offset) as i32);
        if self.time_index.len() >= time_index::ENTRY_BYTES
            && time_index::entry(&self.time_index, 0) == entry
        {
            self.time_index = self.time_index.slice(time_index::ENTRY_BYTES..);
            self.indexed_timestamp = largest.timestamp;
        }
    }

    /// Returns the rebuilt indexes if the stored ones are invalid.
    pub fn finish(mut self) -> Option<PendingIndexes> {
        self.segment.add_time_entry(&mut self.rebuilt);
        let is_valid = self.index.is_empty()
            && self.time_index.is_empty()
            && (self.has_index || self.rebuilt.index.is_empty())
            && self.indexed_timestamp == self.segment.max_timestamp.timestamp;
        (!is_valid).then_some(self.rebuilt)
    }
}
