//! Frees unused WAL space at startup, before anything needs space.
//!
//! Oversized files remain after the file size was lowered, or from a release that did not size the
//! WAL from the volume, and may be what fills the disk. Startup on a full disk also needs a few
//! blocks. Only bytes that hold no needed frame are removed, so a crash at any point leaves the
//! same log.

use runtime::fs::{self, File, OpenOptions};

use super::file_list::FileList;
use super::file_pool::file_path;
use super::file_supply::{remove_if_present, remove_unfinished_files};
use super::{WalError, WalPosition, WalReader};

/// Free space that startup needs for the stream's identity file, with a wide margin.
const START_BYTES: u64 = 256 << 10;

impl WalReader {
    /// Deletes or truncates the unused parts of files above `file_bytes`. If the log ends in such a
    /// file, it continues in the next one, so that the next checkpoint can release the large file.
    ///
    /// Panics if the reader has not reached the end.
    pub async fn shrink_files(&mut self, file_bytes: u64) -> Result<(), WalError> {
        self.shrink_oversized(file_bytes).await?;
        self.free_start_bytes().await
    }

    /// On a full disk, frees the space for startup by truncating the unused end of a WAL file, or
    /// else by deleting the unfinished ones.
    async fn free_start_bytes(&mut self) -> Result<(), WalError> {
        if !self.is_a_copy_full().await {
            return Ok(());
        }
        let end = self.next;
        for (number, used) in [(end.file + 1, 0), (end.file, end.offset)] {
            if let Some(&bytes) = self.files.get(&number)
                && bytes >= used + 2 * START_BYTES
            {
                self.make_durable().await?;
                return self.truncate(number, bytes - START_BYTES).await;
            }
        }
        remove_unfinished_files(&self.dir).await
    }

    /// A mirror would drop a copy in which a write finds no space.
    async fn is_a_copy_full(&self) -> bool {
        let copies = fs::mirror_at(&self.dir).map(|mirror| mirror.copies());
        for dir in copies.unwrap_or_else(|| vec![self.dir.clone()]) {
            let space = fs::disk_space(&fs::path_of_copy(&dir)).await;
            if space.is_ok_and(|space| space.available < START_BYTES) {
                return true;
            }
        }
        false
    }

    async fn shrink_oversized(&mut self, file_bytes: u64) -> Result<(), WalError> {
        let is_oversized = |(number, bytes): (&u64, &u64)| (*bytes > file_bytes).then_some(*number);
        let oversized: Vec<u64> = self.files.iter().filter_map(is_oversized).collect();
        if oversized.is_empty() {
            return Ok(());
        }
        // This includes the name of the checkpoint that released the older files.
        self.make_durable().await?;
        remove_unfinished_files(&self.dir).await?;
        let end = self.next;
        for number in oversized {
            if number < self.from.file || number > end.file + 1 {
                self.files.remove(&number);
                self.list_files().await?;
                remove_if_present(&file_path(&self.dir, number)).await?;
            } else if number == end.file {
                self.truncate(number, end.offset + file_bytes).await?;
            } else if number == end.file + 1 {
                self.truncate(number, file_bytes).await?;
            }
        }
        let ends_in_oversized = self.files.get(&end.file).is_some_and(|bytes| *bytes > file_bytes);
        if ends_in_oversized && self.can_have_file(end.file + 1, file_bytes).await {
            self.next = WalPosition { file: end.file + 1, offset: 0, ..end };
        }
        Ok(())
    }

    async fn can_have_file(&self, number: u64, file_bytes: u64) -> bool {
        self.files.contains_key(&number)
            || fs::disk_space(&self.dir).await.is_ok_and(|space| space.available >= 2 * file_bytes)
    }

    async fn truncate(&mut self, number: u64, bytes: u64) -> Result<(), WalError> {
        if self.files[&number] <= bytes {
            return Ok(());
        }
        self.files.insert(number, bytes);
        self.list_files().await?;

        let path = file_path(&self.dir, number);
        let truncated = async {
            let file =
                File::open(&path, &OpenOptions { write: true, ..OpenOptions::default() }).await?;
            file.set_len(bytes).await?;
            file.sync_data().await
        };
        truncated.await.map_err(WalError::io("truncate", &path))
    }

    /// Lists the files as they are about to be.
    async fn list_files(&self) -> Result<(), WalError> {
        let Some(identity) = self.identity else { return Ok(()) };
        let needed = self.files.range(self.from.file..=self.next.file + 1);
        let list = FileList(needed.map(|(number, bytes)| (*number, *bytes)).collect());
        list.store(&self.dir, identity).await
    }
}
