//! Keeps corrupt segments as strays before the log deletes them for another reason than expiry.
//!
//! A corrupt header hides the batches after it from every read, although their bytes are intact.

use std::io;
use std::ops::Range;
use std::path::Path;

use runtime::fs::{self, File, OpenOptions};

use super::error::LogError;
use super::file_names::{FileKind, PARTITION_METADATA, STRAY_DIR_SUFFIX, segment_path};
use super::partition_log::Log;
use super::readable::read_with_zeros;
use super::removal::path_with_id;
use super::surplus::finish_stray;

const COPY_BYTES: usize = 1 << 20;

/// Durably copies each closed segment that has some of these offsets to a stray of its own. A
/// repeated call copies nothing again.
pub async fn keep_segments(log: &Log, offsets: Range<i64>) -> Result<(), LogError> {
    log.load_holes().await?;
    let bases: Vec<i64> = {
        let inner = log.inner.borrow();
        let stored = inner.segments.closed_and_ends().filter(|(it, _)| !it.is_placeholder());
        let ranges = stored.map(|(it, end)| it.base_offset..end);
        ranges
            .filter(|it| it.start < offsets.end && offsets.start < it.end)
            .map(|it| it.start)
            .collect()
    };
    for base in bases {
        let id = u128::from_be_bytes(log.topic_id()) ^ base as u128;
        let stray = path_with_id(&log.dir(), id, STRAY_DIR_SUFFIX);
        let finished = stray.join(PARTITION_METADATA);
        if fs::exists(&finished).await.map_err(LogError::io("stat", &finished))? {
            continue;
        }
        let path = log.dir.file(base, FileKind::Log);
        let source = match File::open(&path, &OpenOptions::READ).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            opened => opened.map_err(LogError::io("open", &path))?,
        };
        log.dir.store.create_log_dir(&stray).await?;
        let target = segment_path(&stray, base, FileKind::Log);
        if let Err(error) = copy_readable(&source, &target).await {
            let _ = fs::remove_dir_all(&stray).await;
            return Err(LogError::io("write", &target)(error));
        }
        finish_stray(&stray, &log.topic_id()).await?;
        log.dir.store.report_stray(&stray);
    }
    Ok(())
}

/// Copies a file, with zeros in the place of unreadable sectors.
async fn copy_readable(source: &File, target: &Path) -> io::Result<()> {
    let target = File::open(target, &OpenOptions::REPLACE).await?;
    let len = source.len().await?;
    for position in (0..len).step_by(COPY_BYTES) {
        let wanted = COPY_BYTES.min((len - position) as usize);
        let (bytes, _) = read_with_zeros(source, position, wanted).await?;
        target.write_all_at(position, bytes).await?;
    }
    target.sync_data().await
}
