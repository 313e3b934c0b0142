//! Finds the bytes of a partition directory that may hold records from an offset on, valid or not.

use std::ops::Range;
use std::path::{Path, PathBuf};

use runtime::fs;

use super::dir_batches::{end_of_data, scan};
use super::error::LogError;
use super::file_names::{self, FileKind, segment_path};

/// A part of a segment, up to its trailing zeros.
#[derive(Clone, Debug)]
pub struct SegmentBytes {
    /// The segment's file.
    pub path: PathBuf,
    /// The offset at which the batch at the first of `bytes` would begin.
    pub offset: i64,
    /// Positions in the file; never empty.
    pub bytes: Range<u64>,
}

/// All data of a directory but the segments and valid batches that end by `start`, in order.
///
/// # Errors
/// Corruption if the batches before `start` cannot be told from the later ones, or a read fails.
pub async fn bytes_from(dir: &Path, start: i64) -> Result<Vec<SegmentBytes>, LogError> {
    let listed = fs::read_dir(dir).await.map_err(LogError::io("list", dir))?;
    let names = listed.iter().filter_map(|entry| file_names::parse(&entry.name));
    let bases = Vec::from_iter(names.filter(|it| it.1 == FileKind::Log).map(|it| it.0));
    let mut found = Vec::new();
    for &base in &bases[bases.partition_point(|base| *base <= start).saturating_sub(1)..] {
        let end = end_of_data(dir, base).await?;
        let (mut cursor, mut offset, mut position) = (scan(dir, base, 0).await?, base, 0);
        while offset < start && position < end {
            let Some((header, _)) = cursor.next_verified().await? else { break };
            // No checksum covers the base offset.
            if header.base_offset < offset {
                return Err(cursor.corrupt("the batches are out of order".to_owned()));
            }
            if header.next_offset() > start {
                offset = start;
                break;
            }
            (offset, position) = (header.next_offset(), cursor.position);
            runtime::task::yield_if_needed().await;
        }
        if position < end {
            let path = segment_path(dir, base, FileKind::Log);
            found.push(SegmentBytes { path, offset, bytes: position..end });
        }
    }
    Ok(found)
}
