//! Settings of one WAL stream.

use runtime::fs::WriteBackend;

use super::FRAME_ALIGNMENT;

/// How a stream lays out its files. Sizes are multiples of 4 KiB.
#[derive(Clone, Debug)]
pub struct WalOptions {
    /// The runtime backend that performs the durable writes.
    pub backend: WriteBackend,
    /// Size of a file under a heavy load. A larger frame gets a file of its own size.
    pub file_bytes: u64,
    /// Size of the first file, and the step in which later ones grow with the load. A node that
    /// writes little starts at once and stays small.
    pub first_file_bytes: u64,
    /// Released files are kept for recycling up to this many times `file_bytes`; more are deleted.
    /// Should cover what one checkpoint frees under load, or new files are needed after each
    /// checkpoint.
    pub spare_files_max: usize,
}

impl Default for WalOptions {
    fn default() -> WalOptions {
        WalOptions {
            backend: WriteBackend::default(),
            file_bytes: 64 << 20,
            first_file_bytes: 4 << 20,
            spare_files_max: 4,
        }
    }
}

impl WalOptions {
    /// Panics when the sizes are not usable: they are constants of the program, not input.
    pub(crate) fn check(&self) {
        let unit = FRAME_ALIGNMENT as u64;
        for bytes in [self.file_bytes, self.first_file_bytes] {
            assert!(bytes > 0 && bytes % unit == 0, "WAL file size {bytes} is not 4 KiB aligned");
        }
        assert!(
            self.first_file_bytes <= self.file_bytes,
            "the first WAL file ({}) is larger than the others ({})",
            self.first_file_bytes,
            self.file_bytes
        );
    }
}
