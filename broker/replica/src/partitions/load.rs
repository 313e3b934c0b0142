//! Counts the bytes that each replica takes in and serves.

use std::cell::Cell;

/// The traffic of one replica since it was last taken.
#[derive(Default)]
pub struct PartitionLoad {
    bytes_in: Cell<u64>,
    bytes_out: Cell<u64>,
}

impl PartitionLoad {
    /// Counts bytes that were appended on the leader.
    pub(crate) fn count_in(&self, bytes: usize) {
        self.bytes_in.update(|count| count + bytes as u64);
    }

    /// Counts bytes that were read for a consumer.
    pub fn count_out(&self, bytes: usize) {
        self.bytes_out.update(|count| count + bytes as u64);
    }

    /// Returns the bytes in and out, and resets both.
    pub fn take(&self) -> (u64, u64) {
        (self.bytes_in.take(), self.bytes_out.take())
    }
}
