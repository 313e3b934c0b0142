//! The files that a stream has released: kept for reuse, or waiting to be deleted.
//!
//! Pure bookkeeping. No file here holds a frame that is still needed.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::file_pool::WalFile;
use super::residue::Residue;

#[derive(Default)]
pub(super) struct SpareFiles {
    released: Vec<WalFile>,
    to_delete: Vec<WalFile>,
    /// Stale bytes are zeroed before their file is reused (`erasure.rs`).
    is_erasing: bool,
}

impl SpareFiles {
    /// Keeps a file for reuse, unless it is unwritten.
    pub fn release(&mut self, mut file: WalFile) {
        if file.is_unwritten {
            file.handle = None;
        }
        self.released.push(file);
    }

    /// Adds a file that is partly truncated, or for another reason will not be reused.
    pub fn keep_rest(&mut self, path: PathBuf, bytes: u64) {
        let residue = Residue::unknown(bytes);
        self.released.push(WalFile { path, bytes, handle: None, is_unwritten: false, residue });
    }

    /// Takes the largest reusable file with one of these sizes. A file that awaits zeros is taken only
    /// if the need `is_urgent`, and there is no other.
    pub fn take_largest(
        &mut self,
        sizes: &RangeInclusive<u64>,
        is_urgent: bool,
    ) -> Option<WalFile> {
        let released = self.released.iter().enumerate();
        let fitting = released
            .filter(|(_, file)| file.handle.is_some() && sizes.contains(&file.bytes))
            .filter(|(_, file)| is_urgent || !self.awaits_zeros(file));
        let (at, _) = fitting.max_by_key(|(_, file)| (!self.awaits_zeros(file), file.bytes))?;
        Some(self.released.swap_remove(at))
    }

    /// Makes the contents of all files stale, and ends the erasure.
    pub fn mark(&mut self) {
        self.is_erasing = false;
        self.released.iter_mut().for_each(|file| file.residue.mark());
    }

    pub fn begin_erasure(&mut self) {
        self.is_erasing = true;
    }

    fn awaits_zeros(&self, file: &WalFile) -> bool {
        self.is_erasing && file.handle.is_some() && file.residue.is_stale()
    }

    pub fn has_file_to_zero(&self) -> bool {
        self.released.iter().any(|file| self.awaits_zeros(file))
    }

    /// Whether a file awaits zeros or its deletion.
    pub fn has_bytes_to_erase(&self) -> bool {
        self.has_file_to_zero()
            || self.released.iter().any(|file| file.handle.is_none())
            || !self.to_delete.is_empty()
    }

    /// Takes the file that awaits the fewest zeros.
    pub fn take_to_zero(&mut self) -> Option<WalFile> {
        let stale_bytes = |file: &WalFile| file.residue.stale().end - file.residue.stale().start;
        let waiting = self.released.iter().enumerate().filter(|(_, file)| self.awaits_zeros(file));
        let (at, _) = waiting.min_by_key(|(_, file)| stale_bytes(file))?;
        Some(self.released.swap_remove(at))
    }

    /// Takes a file that is not worth keeping: it cannot be reused, has none of these sizes, or is
    /// the smallest while all exceed `bytes_max`.
    pub fn take_surplus(&mut self, sizes: &RangeInclusive<u64>, bytes_max: u64) -> Option<WalFile> {
        let worth =
            |file: &WalFile| (file.handle.is_some() && sizes.contains(&file.bytes), file.bytes);
        let ((is_reusable, _), at) = self.released.iter().map(worth).zip(0..).min()?;
        if is_reusable && self.bytes() <= bytes_max {
            return None;
        }
        Some(self.released.swap_remove(at))
    }

    /// Queues all released files for deletion but `kept` of them.
    pub fn delete_all_but(&mut self, kept: usize) {
        let others = self.released.split_off(kept.min(self.released.len()));
        self.to_delete.extend(others);
    }

    pub fn schedule_deletion(&mut self, file: WalFile) {
        self.to_delete.push(file);
    }

    pub fn next_to_delete(&mut self) -> Option<WalFile> {
        self.to_delete.pop()
    }

    /// Bytes of the released files.
    pub fn bytes(&self) -> u64 {
        self.released.iter().map(|file| file.bytes).sum()
    }
}
