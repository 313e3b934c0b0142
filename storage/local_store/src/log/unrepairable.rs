//! Marks the corrupt segments that no replica could make up for, in a repair, copy or upload.
//!
//! A corrupt header hides intact batches, which then exist only in this segment. The replica is
//! released later, perhaps after a restart, so the mark is a file: `<base>.unrepairable`. It is
//! durable before the offsets are skipped, and is deleted or replaced with its segment.

use runtime::fs::{File, OpenOptions};

use super::error::LogError;
use super::file_names::FileKind;
use super::known_corruption::Corruption;
use super::partition_log::Log;

impl Log {
    /// Durably marks the segment with this base offset, if it is known as
    /// [`Corruption::Everywhere`].
    ///
    /// # Errors
    /// The file cannot be written.
    pub async fn mark_unrepairable(&self, base_offset: i64) -> Result<(), LogError> {
        let _permit = self.lock_prepared().await?;
        let known = self.inner.borrow().corruption.of(base_offset);
        if known != Some(Corruption::Everywhere) {
            return Ok(());
        }
        let path = self.dir.file(base_offset, FileKind::Unrepairable);
        let file = File::open(&path, &OpenOptions::READ_WRITE_CREATE).await;
        let file = file.map_err(LogError::io("create", &path))?;
        file.sync_data().await.map_err(LogError::io("sync", &path))?;
        self.dir.sync_renames().await
    }
}
