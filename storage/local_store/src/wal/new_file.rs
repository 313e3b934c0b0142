//! A file that is reserved under a temporary name, and is zeroed while the current file fills.
//!
//! A small write is fast only in blocks that were written before. The zeros follow the stream's
//! own writes, at most one small piece after each, so a stream that stops writing stops zeroing.
//!
//! Invariant: a file joins the stream only while no piece of it is being written, and gets no zeros
//! afterwards. Zeros therefore never overwrite a frame, and no frame waits for them.

use std::io;
use std::rc::Rc;

use runtime::fs::DirectFile;
use runtime::recorder::Timer;

use super::file_pool::WalFile;

/// A commit may meet one piece in the drive: a tenth of a millisecond at 2.5 GB/s.
pub(super) const PIECE_BYTES_MAX: u64 = 256 << 10;

pub(super) struct NewFile {
    file: WalFile,
    zeroed_bytes: u64,
    is_being_zeroed: bool,
}

/// Zeros that are due.
pub(super) struct Piece {
    file: Rc<DirectFile>,
    offset: u64,
    bytes: u64,
}

impl Piece {
    /// Waits in the drive's queue, and writes the zeros.
    pub async fn write(self) -> io::Result<()> {
        let timer = Timer::background("zeroing a WAL file");
        self.file.write_zeros(self.offset, self.bytes).await?;
        timer.stop(self.bytes);
        Ok(())
    }
}

impl NewFile {
    pub fn new(file: WalFile) -> NewFile {
        NewFile { file, zeroed_bytes: 0, is_being_zeroed: false }
    }

    pub fn bytes(&self) -> u64 {
        self.file.bytes
    }

    pub fn is_zeroed(&self) -> bool {
        self.zeroed_bytes == self.file.bytes
    }

    pub fn is_being_zeroed(&self) -> bool {
        self.is_being_zeroed
    }

    pub fn can_begin_piece(&self) -> bool {
        !self.is_being_zeroed && !self.is_zeroed()
    }

    /// Whether the next piece is due at `position`, if all are to be written by `deadline`.
    pub fn is_piece_due(&self, position: u64, deadline: u64) -> bool {
        if !self.can_begin_piece() {
            return false;
        }

        let zeroed = u128::from(self.zeroed_bytes) * u128::from(deadline);
        zeroed <= u128::from(self.file.bytes) * u128::from(position)
    }

    /// The next piece. [`NewFile::end_piece`] must follow its write.
    pub fn begin_piece(&mut self) -> Piece {
        assert!(self.can_begin_piece(), "no piece can begin at {}", self.zeroed_bytes);
        self.is_being_zeroed = true;

        let file = self.file.handle.clone().expect("a new file is open");
        Piece { file, offset: self.zeroed_bytes, bytes: self.piece_bytes() }
    }

    pub fn end_piece(&mut self) {
        self.zeroed_bytes += self.piece_bytes();
        self.is_being_zeroed = false;
    }

    /// The file as far as it is zeroed.
    pub fn finish(self) -> WalFile {
        assert!(!self.is_being_zeroed, "zeros are being written at {}", self.zeroed_bytes);
        WalFile { is_unwritten: counts_as_unwritten(self.zeroed_bytes, self.bytes()), ..self.file }
    }

    fn piece_bytes(&self) -> u64 {
        PIECE_BYTES_MAX.min(self.file.bytes - self.zeroed_bytes)
    }
}

/// Whether a file of `bytes` counts as unwritten. A full file may end in a gap, where the next frame
/// did not fit.
pub(super) fn counts_as_unwritten(written_bytes: u64, bytes: u64) -> bool {
    written_bytes < bytes - bytes / 4
}
