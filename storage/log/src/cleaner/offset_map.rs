//! The newest offset of each key, in bounded memory.

use runtime::collections::HashMap;

/// Memory overhead of an entry, excluding its key.
const ENTRY_BYTES: usize = 64;

/// Keys and their newest offsets, up to a number of bytes.
pub struct OffsetMap {
    offsets: HashMap<Box<[u8]>, i64>,
    bytes: usize,
    bytes_max: usize,
    /// The offset after the last batch that was fully added.
    end_offset: i64,
}

impl OffsetMap {
    /// An empty map that may take about `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> OffsetMap {
        OffsetMap { offsets: HashMap::default(), bytes: 0, bytes_max, end_offset: 0 }
    }

    /// Whether the map has reached its memory limit, so no further batch should be added.
    pub fn is_full(&self) -> bool {
        self.bytes >= self.bytes_max
    }

    /// Records that `key` was written at `offset`. The highest offset of a key wins.
    pub fn insert(&mut self, key: &[u8], offset: i64) {
        match self.offsets.get_mut(key) {
            Some(newest) => *newest = (*newest).max(offset),
            None => {
                self.bytes += key.len() + ENTRY_BYTES;
                self.offsets.insert(key.into(), offset);
            }
        }
    }

    /// Marks all records before `offset` as added.
    pub fn set_end(&mut self, offset: i64) {
        self.end_offset = offset;
    }

    /// The first offset that the map does not cover.
    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The newest offset of a key.
    pub fn newest(&self, key: &[u8]) -> Option<i64> {
        self.offsets.get(key).copied()
    }

    /// The number of distinct keys.
    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }
}
