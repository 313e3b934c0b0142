//! Erases old frames from a stream's files, which recycling alone may keep for ever.
//!
//! One task of the stream's owner calls these steps in order:
//!
//! 1. [`Wal::mark_for_erasure`] makes all present frames *stale*. A busy stream now overwrites most
//!    of them by recycling, at no cost.
//! 2. After [`Wal::begin_erasure`], a released file has its stale bytes zeroed before it is reused.
//! 3. While [`Wal::leave_stale_file`] returns true, the owner writes a frame. Recovery and the
//!    comparison of copies then find the end of the log in the new file.
//! 4. A checkpoint releases the files that were left, and [`Wal::finish_erasure`] waits for their
//!    zeros.
//!
//! Invariant: zeros go only to released files and to staged frames that no recovery reads, so a
//! crash at any point leaves the same log. A start takes all contents for stale, so the zeros need
//! no sync.

use runtime::Mutant;
use runtime::recorder::Timer;

use super::new_file::PIECE_BYTES_MAX;
use super::{Wal, WalError};

impl Wal {
    /// Makes all frames stale that have been sealed. Returns the sequence of the next frame.
    pub async fn mark_for_erasure(&self) -> u64 {
        self.wait_for_preparation().await;
        self.state.borrow_mut().pool.mark();
        self.next_sequence()
    }

    /// Zeroes the stale bytes of released files from now on, until the next mark.
    pub fn begin_erasure(&self) {
        self.state.borrow_mut().pool.spares.begin_erasure();
        self.supply.wake();
    }

    /// The bytes by which the stream's files grow if [`Wal::leave_stale_file`] is called now. First
    /// prepares the next file, which the stream needs in any case.
    pub async fn bytes_to_leave_stale_file(&self) -> Result<u64, WalError> {
        if !self.state.borrow().pool.writes_to_stale_file() {
            return Ok(0);
        }

        self.prepare_next_file().await?;
        Ok(self.state.borrow().pool.bytes_to_leave_file())
    }

    /// If the current or the next file has stale bytes, lets the next frame begin the next file, and
    /// returns true.
    pub async fn leave_stale_file(&self) -> Result<bool, WalError> {
        if !self.state.borrow().pool.writes_to_stale_file() {
            return Ok(false);
        }

        self.prepare_next_file().await?;
        self.state.borrow_mut().pool.leave_file();
        Ok(true)
    }

    /// Waits until no released file has stale bytes, and zeroes the staged frames that are not needed.
    /// Returns whether all stale frames are gone; those that no checkpoint has released are not.
    pub async fn finish_erasure(&self) -> Result<bool, WalError> {
        self.wait_for_preparation().await;
        while self.state.borrow().pool.spares.has_bytes_to_erase() {
            self.supply.wake();
            self.supply.prepared.notified().await;
            self.wait_for_preparation().await;
        }

        let is_erased = !self.state.borrow().pool.has_stale_open_file();
        if !Mutant::StagedFramesNotErased.is_on() {
            self.erase_staged().await?;
        }
        Ok(is_erased)
    }

    /// Zeroes one piece of a released file's stale bytes. Returns false if there are none.
    pub(super) async fn zero_stale_piece(&self) -> bool {
        let Some(mut file) = self.state.borrow_mut().pool.spares.take_to_zero() else {
            return false;
        };
        let handle = file.handle.clone().expect("a reusable file is open");
        let stale = file.residue.stale();
        let bytes = PIECE_BYTES_MAX.min(stale.end - stale.start);
        let offset = stale.end - bytes;

        let timer = Timer::background("zeroing a WAL file");
        let written = match Mutant::WalFilesNotErased.is_on() {
            true => Ok(()),
            false => handle.write_zeros(offset, bytes).await,
        };
        timer.stop(bytes);

        let spares = &mut self.state.borrow_mut().pool.spares;
        match written {
            Ok(()) => {
                file.residue.zeroed_from(offset);
                spares.release(file);
            }
            Err(error) => {
                tracing::warn!(file = %file.path.display(), %error, "failed to zero a released WAL file; deleting it");
                spares.schedule_deletion(file);
            }
        }
        true
    }
}
