//! Recovers a log whose files are shorter than the checkpoint records, or are corrupt.
//!
//! Lost or changed bytes affect only the records stored in them. The log keeps accepting appends at
//! its end offset; otherwise it would block the checkpoint of every other log on the shard. Lost
//! records are never skipped silently: reading them fails with [`LogError::Corrupt`] until
//! retention or [`Log::delete_before`] moves the log start offset past them, or they are repaired
//! from another replica (`repair.rs`).
//!
//! - A truncated segment is padded with zeros, which do not parse as a batch, and rolled. New
//!   batches go to a new segment, whose index does not lead through the corruption. A missing
//!   directory is recreated and handled the same way.
//! - A segment with the right length but corrupt batches at its end is rolled as well. Only the end
//!   is checked here; other corruption is detected when it is read.
//! - Indexes are rebuilt up to the corruption. Producer state is rebuilt without the batches that
//!   follow the corruption in the same segment.
//! - A truncated transaction index is padded with an invalid entry, and its segment is rolled. The
//!   next lookup or scrub rebuilds it (`txn_index_rebuild.rs`).
//! - A corrupt compacted segment that waits to be swapped in (`.log.swap`) is swapped in as a
//!   corrupt segment. Remaining old segments that begin after the corruption are kept.
//! - An unreadable leader epoch checkpoint is reset.
//!
//! An unreadable sector is treated as corruption ([`LogError::read`]).
//!
//! Kafka truncates a corrupt segment during crash recovery, and does not check after a clean
//! shutdown.

use std::path::Path;

use bytes::Bytes;
use runtime::fs;

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::FileKind;
use super::index_search::index_position;
use super::log_dir::LogDir;
use super::prepare::REBUILD_READ_BYTES;
use super::segment_scan::SegmentScan;
use super::state::{ActiveState, LogState};
use super::txn_index::{ENTRY_BYTES, NO_ENTRY};

/// The read size for the batches after the last index entry.
const TAIL_READ_BYTES: usize = 256 << 10;

/// Pads the active segment from `found` bytes to the length that the checkpoint records.
pub(super) async fn pad_segment(
    dir: &LogDir,
    base: i64,
    expected: u64,
    found: u64,
) -> Result<(), LogError> {
    let file = dir.file(base, FileKind::Log);
    tracing::error!(
        file = %file.display(), expected, found,
        "segment is truncated; reads of the lost records fail with CORRUPT_MESSAGE"
    );
    dir.write(base, FileKind::Log, 0, Vec::new()).await?;
    dir.truncate(base, FileKind::Log, expected).await
}

/// Walks the active segment from its last index entry on. Returns the entries that these batches
/// call for, and the segment with them. `None` means that the headers do not lead to the segment's
/// end, so that batches appended later could not be found.
pub(super) async fn index_tail(
    dir: &LogDir,
    state: &LogState,
    interval_bytes: u32,
) -> Result<Option<(ActiveState, PendingIndexes)>, LogError> {
    let (active, mut entries) = (state.active, PendingIndexes::default());
    let (base, limit) = (active.base_offset, u64::from(active.log_bytes));
    let index_bytes = Some(u64::from(active.index_bytes));
    let position = match limit {
        0 => return Ok(Some((active, entries))),
        _ => index_position(dir, base, index_bytes, state.end_offset - 1).await?,
    };
    let position = if position < limit { position } else { 0 };
    let (file, path) = dir.open(base, FileKind::Log, false).await?;
    let mut scan = SegmentScan::new(file, path, position, limit, TAIL_READ_BYTES);
    let (log_bytes, max_timestamp) = (position as u32, active.last_time_entry);
    let mut indexed = ActiveState { log_bytes, max_timestamp, bytes_since_index: 0, ..active };
    let (mut is_valid, mut next_offset) = (log_bytes == active.last_indexed_position(), None);
    loop {
        match scan.header().await {
            Ok(Some(header)) => {
                is_valid &= (base..state.end_offset).contains(&header.base_offset)
                    && next_offset.is_none_or(|next| next == header.base_offset);
                if is_valid {
                    next_offset = Some(header.next_offset());
                    indexed.add_batch(&header, interval_bytes, &mut entries);
                }
                scan.skip(&header);
            }
            Ok(None) => break,
            Err(error) if error.is_corruption() => {
                tracing::error!(
                    %error,
                    "segment tail is corrupt; reads of lost records fail with CORRUPT_MESSAGE"
                );
                return Ok(None);
            }
            Err(error) => return Err(error),
        }
        runtime::task::yield_if_needed().await;
    }
    // No checksum has covered the headers. If they contradict the state, the indexes keep their gap.
    is_valid &= (next_offset, indexed.first_timestamp, indexed.max_timestamp)
        == (Some(state.end_offset), active.first_timestamp, active.max_timestamp);
    Ok(Some(if is_valid { (indexed, entries) } else { (active, PendingIndexes::default()) }))
}

/// Pads the active segment's transaction index to the length that the checkpoint records.
pub(super) async fn pad_txn_index(
    dir: &LogDir,
    base: i64,
    expected: u64,
    found: u64,
) -> Result<(), LogError> {
    let file = dir.file(base, FileKind::TxnIndex);
    tracing::warn!(file = %file.display(), expected, found, "transaction index is truncated");
    let entries = found - found % ENTRY_BYTES as u64;
    let mark = vec![Bytes::from_static(&NO_ENTRY)];
    dir.write(base, FileKind::TxnIndex, entries, mark).await?;
    dir.truncate(base, FileKind::TxnIndex, expected).await
}

/// Reads a small file, if it exists. An unreadable file is returned as empty. A valid file is never
/// empty, so callers treat it as corrupt.
pub(super) async fn read_small(path: &Path) -> Result<Option<Bytes>, LogError> {
    match fs::read(path).await.map_err(LogError::read(path, 0)) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) if error.is_corruption() => {
            tracing::error!(%error, "failed to read file; treating it as corrupt");
            Ok(Some(Bytes::new()))
        }
        Err(error) => Err(error),
    }
}

/// Rebuilds both indexes of the active segment, up to its end or the first corrupt batch (Kafka's
/// `LogSegment.recover`). Returns the resulting state, and whether corruption was found.
pub(super) async fn rebuild_indexes(
    dir: &LogDir,
    active: &ActiveState,
    interval_bytes: u32,
) -> Result<(ActiveState, bool), LogError> {
    let base = active.base_offset;
    let (file, path) = dir.open(base, FileKind::Log, false).await?;
    let mut scan = SegmentScan::new(file, path, 0, active.log_bytes.into(), REBUILD_READ_BYTES);
    let mut rebuilt = ActiveState::new(base, active.created_ms);
    let (mut indexes, mut is_corrupt) = (PendingIndexes::default(), false);
    loop {
        match scan.header().await {
            Ok(Some(header)) => {
                rebuilt.add_batch(&header, interval_bytes, &mut indexes);
                scan.skip(&header);
            }
            Ok(None) => break,
            Err(error) if error.is_corruption() => {
                is_corrupt = true;
                tracing::error!(%error, "segment is corrupt; indexes rebuilt up to the corruption");
                rebuilt = ActiveState {
                    index_bytes: rebuilt.index_bytes,
                    time_index_bytes: rebuilt.time_index_bytes,
                    last_time_entry: rebuilt.last_time_entry,
                    ..*active
                };
                break;
            }
            Err(error) => return Err(error),
        }
        runtime::task::yield_if_needed().await;
    }
    rebuilt.txn_index_bytes = active.txn_index_bytes;
    for (kind, bytes) in
        [(FileKind::Index, indexes.index), (FileKind::TimeIndex, indexes.time_index)]
    {
        let len = bytes.len() as u64;
        dir.write(base, kind, 0, vec![bytes.into()]).await?;
        dir.truncate(base, kind, len).await?;
    }
    Ok((rebuilt, is_corrupt))
}
