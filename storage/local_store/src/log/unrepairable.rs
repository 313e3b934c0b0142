//! Marks the corrupt segments that no replica could make up for, in a repair, copy or upload.
//!
//! A corrupt header hides intact batches, which then exist only in this segment. The replica is
//! released later, perhaps after a restart, so the mark is a file: `<base>.unrepairable`. It is
//! durable before the offsets are skipped, and is deleted or replaced with its segment.

use std::io;
use std::ops::Range;
use std::path::Path;

use runtime::fs::{self, File, OpenOptions};

use super::error::LogError;
use super::file_names::{self, FileKind};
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

    /// The offsets of the closed segments that are marked, and of all segments that are known as
    /// [`Corruption::Everywhere`].
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub async fn unrepairable_segments(&self) -> Result<Vec<Range<i64>>, LogError> {
        let mut segments = self.segments_with(Corruption::Everywhere);
        if self.state().closed_bytes > 0 {
            let _permit = self.lock_prepared().await?;
            let dir = self.dir();
            let marked = marked_segments_in(&dir).await.map_err(LogError::io("list", &dir))?;
            let inner = self.inner.borrow();
            let closed = inner.segments.closed_and_ends().map(|(it, end)| it.base_offset..end);
            segments.extend(closed.filter(|it| marked.contains(&it.start)));
        }
        Ok(segments)
    }
}

/// The base offsets of the marked segments in a directory, which need not exist.
///
/// # Errors
/// The directory cannot be listed.
pub async fn marked_segments_in(dir: &Path) -> io::Result<Vec<i64>> {
    let entries = match fs::read_dir(dir).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed?,
    };
    let files = entries.iter().filter_map(|entry| file_names::parse(&entry.name));
    Ok(files.filter(|(_, kind)| *kind == FileKind::Unrepairable).map(|(base, _)| base).collect())
}
