//! Fits the size of a stream's files to its load.
//!
//! Each file costs a rename and a sync of the directory, so it should take many writes. A
//! larger one gains nothing: the stream would grow by more than it needs between two checkpoints,
//! and would have to zero that.

use super::{FRAME_ALIGNMENT, WalOptions};

/// A new file takes this many writes.
const WRITES_PER_FILE: u64 = 1_024;
/// The size for writes of one page.
const TARGET_BYTES_MIN: u64 = WRITES_PER_FILE * FRAME_ALIGNMENT as u64;
/// A new file is at least this part of the frames that are still needed, which bounds the number of
/// open files.
const LIVE_BYTES_DIVISOR: u64 = 4;
/// A released file is reused if it has this part of the target size.
const REUSE_DIVISOR: u64 = 4;

pub(super) struct FileSizes {
    bytes_min: u64,
    bytes_max: u64,
    /// The size that suits the writes to the previous file.
    target_bytes: u64,
    /// The writes to the current file.
    writes: u64,
    written_bytes: u64,
}

impl FileSizes {
    pub fn new(options: &WalOptions) -> FileSizes {
        FileSizes {
            bytes_min: options.first_file_bytes,
            bytes_max: options.file_bytes,
            target_bytes: TARGET_BYTES_MIN,
            writes: 0,
            written_bytes: 0,
        }
    }

    pub fn count_write(&mut self, bytes: u64) {
        self.writes += 1;
        self.written_bytes += bytes;
    }

    /// Learns from a file that is full. The stream still needs `live_bytes`.
    pub fn file_filled(&mut self, live_bytes: u64) {
        if let Some(write_bytes) = self.written_bytes.checked_div(self.writes) {
            self.target_bytes = write_bytes * WRITES_PER_FILE;
        }
        self.target_bytes = self.target_bytes.max(live_bytes / LIVE_BYTES_DIVISOR);

        self.writes = 0;
        self.written_bytes = 0;
    }

    /// The size of a new file that follows one of `previous_bytes`. It at most doubles, because it
    /// is zeroed while that one fills.
    pub fn next_bytes(&self, previous_bytes: u64) -> u64 {
        let bytes = self.target_bytes.min(previous_bytes.saturating_mul(2));
        (bytes - bytes % self.bytes_min).clamp(self.bytes_min, self.bytes_max)
    }

    /// The size of the smallest file that is worth reusing.
    pub fn reusable_bytes_min(&self) -> u64 {
        (self.target_bytes / REUSE_DIVISOR).clamp(self.bytes_min, self.bytes_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The size of a new file after one of 64 MiB, and of the smallest reusable one, in MiB.
    fn sizes_after(write_bytes: u64, live_bytes: u64) -> (u64, u64) {
        let mut sizes = FileSizes::new(&WalOptions::default());
        sizes.count_write(write_bytes);
        sizes.file_filled(live_bytes);
        (sizes.next_bytes(64 * MIB) / MIB, sizes.reusable_bytes_min() / MIB)
    }

    #[test]
    fn files_grow_with_the_writes_and_with_the_frames_that_are_needed() {
        assert_eq!(sizes_after(5 << 10, MIB), (4, 4));
        assert_eq!(sizes_after(32 << 10, MIB), (32, 8));
        assert_eq!(sizes_after(MIB, MIB), (64, 64));
        assert_eq!(sizes_after(4 << 10, 128 * MIB), (32, 8));
    }
}
