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
use std::rc::Rc;

use bytes::Bytes;
use record::layout;
use runtime::fs::{self, File, OpenOptions};

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::{FileKind, SWAP_SUFFIX, with_suffix};
use super::offset_index;
use super::partition_log::Log;
use super::prepare::{Listing, REBUILD_READ_BYTES};
use super::read::SEARCH_BYTES;
use super::segment_scan::SegmentScan;
use super::state::ActiveState;
use super::txn_index::{ENTRY_BYTES, NO_ENTRY};

impl Log {
    /// Pads the active segment from `found` bytes to the length that the checkpoint records.
    pub(super) async fn pad_segment(
        &self,
        base: i64,
        expected: u64,
        found: u64,
    ) -> Result<(), LogError> {
        let file = self.path(base, FileKind::Log);
        tracing::error!(
            file = %file.display(), expected, found,
            "segment is truncated; reads of the lost records fail with CORRUPT_MESSAGE"
        );
        self.write(base, FileKind::Log, 0, Vec::new()).await?;
        self.truncate_file(base, FileKind::Log, expected).await
    }

    /// Whether the batch headers from the last index entry on lead to the end of the active
    /// segment. If they do not, batches appended later could not be found.
    pub(super) async fn leads_to_end(
        &self,
        active: &ActiveState,
        end_offset: i64,
    ) -> Result<bool, LogError> {
        let (base, limit) = (active.base_offset, u64::from(active.log_bytes));
        let index_bytes = Some(u64::from(active.index_bytes));
        let position = match limit {
            0 => return Ok(true),
            _ => self.index_position(base, index_bytes, end_offset - 1).await?,
        };
        let position = if position < limit { position } else { 0 };
        let path = self.path(base, FileKind::Log);
        let file = self.store.files.open((self.id, base, FileKind::Log), &path, false).await?;
        let mut scan = SegmentScan::new(file, path, position, limit, SEARCH_BYTES);
        loop {
            match scan.header().await {
                Ok(Some(header)) => scan.skip(&header),
                Ok(None) => return Ok(true),
                Err(error) if error.is_corruption() => {
                    tracing::error!(
                        %error,
                        "segment tail is corrupt; reads of lost records fail with CORRUPT_MESSAGE"
                    );
                    return Ok(false);
                }
                Err(error) => return Err(error),
            }
            runtime::task::yield_if_needed().await;
        }
    }

    /// Pads the active segment's transaction index to the length that the checkpoint records.
    pub(super) async fn pad_txn_index(
        &self,
        base: i64,
        expected: u64,
        found: u64,
    ) -> Result<(), LogError> {
        let file = self.path(base, FileKind::TxnIndex);
        tracing::warn!(file = %file.display(), expected, found, "transaction index is truncated");
        let entries = found - found % ENTRY_BYTES as u64;
        let mark = vec![Bytes::from_static(&NO_ENTRY)];
        self.write(base, FileKind::TxnIndex, entries, mark).await?;
        self.truncate_file(base, FileKind::TxnIndex, expected).await
    }

    /// Returns the offset after the last in-order batch of a `.log.swap`, and the file's size. If
    /// no segment begins at that offset, writes an invalid header there so that reads fail.
    pub(super) async fn end_of_swap(
        &self,
        base: i64,
        path: &Path,
        bytes: u64,
        listing: &Listing,
    ) -> Result<(i64, u64), LogError> {
        let active = self.inner.borrow().state.active.base_offset;
        let file = File::open(path, &OpenOptions { write: true, ..OpenOptions::READ }).await;
        let file = Rc::new(file.map_err(LogError::io("open", path))?);
        let read_bytes = REBUILD_READ_BYTES;
        let mut scan = SegmentScan::new(file.clone(), path.to_owned(), 0, bytes, read_bytes);
        let mut end_offset = base;
        let reason = loop {
            match scan.header().await {
                Ok(Some(header)) if header.base_offset < end_offset => break "offset goes back",
                Ok(Some(header)) if header.next_offset() > active => break "offset too high",
                Ok(Some(header)) => {
                    end_offset = header.next_offset();
                    scan.skip(&header);
                }
                Ok(None) if end_offset > base && is_boundary(end_offset, active, listing) => {
                    return Ok((end_offset, bytes));
                }
                Ok(None) => break "unexpected end of file",
                Err(error) if error.is_corruption() => break "corrupt batch",
                Err(error) => return Err(error),
            }
        };
        let position = scan.position;
        tracing::error!(
            file = %path.display(), position, reason,
            "compacted segment is corrupt; reads past this position fail with CORRUPT_MESSAGE"
        );
        let mark = Bytes::from_static(&[0; layout::BATCH_OVERHEAD]);
        file.write_all_at(position, mark).await.map_err(LogError::io("write", path))?;
        self.truncate_swap_index(base, bytes).await?;
        Ok((end_offset, bytes.max(position + layout::BATCH_OVERHEAD as u64)))
    }

    /// Removes the index entries that point past the end of a `.log.swap`.
    async fn truncate_swap_index(&self, base: i64, log_bytes: u64) -> Result<(), LogError> {
        let path = with_suffix(&self.path(base, FileKind::Index), SWAP_SUFFIX);
        // The index already has its final name, or does not exist.
        let Some(bytes) = read_small(&path).await? else { return Ok(()) };
        let count = bytes.len() / offset_index::ENTRY_BYTES;
        let is_within = |at| u64::from(offset_index::entry(&bytes, at).1) < log_bytes;
        let within = offset_index::partition_point(count, is_within) * offset_index::ENTRY_BYTES;
        let file = File::open(&path, &OpenOptions { write: true, ..OpenOptions::default() }).await;
        let file = file.map_err(LogError::io("open", &path))?;
        file.set_len(within as u64).await.map_err(LogError::io("truncate", &path))
    }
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

/// Whether a segment begins at `offset`, so that a compacted group may end there.
fn is_boundary(offset: i64, active: i64, listing: &Listing) -> bool {
    offset == active || listing.contains_key(&(offset, FileKind::Log))
}

/// Rebuilds a segment's index entries, up to its end or the first corrupt batch. Returns the
/// resulting state, the entries, and whether corruption was found.
pub(super) async fn index_batches(
    scan: &mut SegmentScan,
    active: &ActiveState,
    interval_bytes: u32,
) -> Result<(ActiveState, PendingIndexes, bool), LogError> {
    let mut rebuilt = ActiveState::new(active.base_offset, active.created_ms);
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
    Ok((rebuilt, indexes, is_corrupt))
}
