//! Recovers a log's directory on first use after startup, so that it matches the [`LogState`].
//!
//! Writes after the last checkpoint may have left longer files, newer segments and unfinished
//! renames. All such data is removed, because the WAL replays it, except the bytes that the WAL
//! refers to (`extents.rs`) and records that it lacks (`surplus.rs`, `lost_batches.rs`). Segments may
//! also be missing at the front (`missing.rs`).

use futures_util::future::LocalBoxFuture;
use runtime::sync::Permit;

use super::corruption::{index_tail, pad_segment, pad_txn_index, read_small, rebuild_indexes};
use super::error::LogError;
use super::file_names::FileKind;
use super::listing::Listing;
use super::lost_batches::keep_protected;
use super::missing::write_placeholder_before;
use super::partition_log::Log;
use super::retention::was_freed_in_place;
use super::state::LogState;

/// Read size when indexes are rebuilt.
pub(super) const REBUILD_READ_BYTES: usize = 1 << 20;

impl Log {
    /// Takes the write lock, and then calls [`Log::prepare`].
    pub(super) async fn lock_prepared(&self) -> Result<Permit, LogError> {
        let permit = self.lock().await?;
        self.prepare().await?;
        Ok(permit)
    }

    /// Reconciles the directory with the state, once. The caller holds the lock.
    pub(super) async fn prepare(&self) -> Result<(), LogError> {
        if !self.inner.borrow().segments.is_listed() {
            self.reconcile_dir().await?;
        }
        if self.inner.borrow().segments.needs_roll() {
            self.roll_segment(runtime::time::wall_clock_ms()).await?;
        }
        Ok(())
    }

    fn reconcile_dir(&self) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.inner.borrow_mut().segments.rewind_indexes();
            let (dir, state) = (&self.dir, self.state());
            let base = state.active.base_offset;
            self.inner.borrow_mut().extents.forget_name_sync();
            dir.claim(self.bytes() == 0).await?;
            let mut listing = Listing::read(dir, base).await?;
            self.inner.borrow_mut().is_tidied = true;
            keep_protected(self, &listing).await?;
            self.set_surplus_aside(&mut listing).await?;
            listing.remove_beyond(&state).await?;
            // Padding hides the truncation, so record it now in case a later step fails.
            if self.truncate_active(&state, &listing).await? {
                let mut inner = self.inner.borrow_mut();
                inner.segments.request_roll();
                inner.corruption.mark_uncleanable(base);
            } else if was_freed_in_place(dir, &state).await? {
                self.inner.borrow_mut().segments.request_roll();
            }
            if listing.contains(state.end_offset, FileKind::Snapshot) {
                let bytes = read_small(&dir.file(state.end_offset, FileKind::Snapshot)).await?;
                let bytes = bytes.unwrap_or_default();
                self.inner.borrow_mut().producers.adopt_snapshot(&bytes, &state);
            }
            let mut closed = listing.closed_segments();
            let first = closed.first().map_or(base, |segment| segment.base_offset);
            let placeholder = write_placeholder_before(dir, self.log_start_offset(), first).await?;
            closed.splice(..0, placeholder);
            let mut inner = self.inner.borrow_mut();
            inner.forget_indexes();
            let bases = closed.iter().map(|segment| segment.base_offset);
            inner.indexes.note_unindexed(bases.filter(|base| !listing.has_indexes(*base)));
            for (marked, _) in listing.of_kind(FileKind::Unrepairable) {
                if listing.bytes(marked, FileKind::Log) >= record::layout::BATCH_OVERHEAD as u64
                    && (marked < base || state.active.log_bytes > 0)
                {
                    inner.corruption.adopt_mark(marked);
                }
            }
            inner.segments.adopt(closed);
            Ok(())
        })
    }

    /// Truncates or pads the active segment's files to the checkpointed sizes, and derives the index
    /// entries that they lack. Returns whether the segment is corrupt.
    async fn truncate_active(
        &self,
        state: &LogState,
        listing: &Listing<'_>,
    ) -> Result<bool, LogError> {
        let active = &state.active;
        let base = active.base_offset;
        let (mut rebuild, mut is_corrupt) = (false, false);
        for (kind, bytes) in [
            (FileKind::Log, active.log_bytes),
            (FileKind::Index, active.index_bytes),
            (FileKind::TimeIndex, active.time_index_bytes),
            (FileKind::TxnIndex, active.txn_index_bytes),
        ] {
            let expected = u64::from(bytes);
            let found = listing.bytes(base, kind);
            let kept = match kind {
                FileKind::Log => {
                    self.inner.borrow_mut().extents.reconcile(found).unwrap_or(expected)
                }
                _ => expected,
            };
            if found > kept {
                self.dir.truncate(base, kind, kept).await?;
            } else if found < expected {
                match kind {
                    FileKind::Log => {
                        pad_segment(&self.dir, base, expected, found).await?;
                        is_corrupt = true;
                    }
                    FileKind::TxnIndex => {
                        self.inner.borrow_mut().segments.request_roll();
                        pad_txn_index(&self.dir, base, expected, found).await?;
                    }
                    _ => {
                        let file = self.dir.file(base, kind);
                        tracing::warn!(file = %file.display(), expected, found, "rebuilding index");
                        rebuild = true;
                    }
                }
            }
        }
        let interval_bytes = self.config().index_interval_bytes;
        if rebuild {
            let (rebuilt, has_corrupt_batch) =
                rebuild_indexes(&self.dir, active, interval_bytes).await?;
            self.inner.borrow_mut().segments.reindex_active(rebuilt);
            return Ok(is_corrupt || has_corrupt_batch);
        }
        if is_corrupt {
            return Ok(true);
        }
        let Some((indexed, entries)) = index_tail(&self.dir, state, interval_bytes).await? else {
            return Ok(true);
        };
        self.inner.borrow_mut().segments.extend_indexes(indexed, &entries);
        Ok(false)
    }
}
