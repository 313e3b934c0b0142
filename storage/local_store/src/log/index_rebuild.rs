//! Rebuilds the offset index and the time index of a closed segment when it is first used.
//!
//! Kafka does so at startup. Here that would be the first write, and every other log of the shard
//! would wait for it. The indexes of the active segment are rebuilt in `prepare.rs`.

use std::collections::BTreeSet;

use futures_util::future::LocalBoxFuture;
use record::BatchView;
use runtime::fs;

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::FileKind;
use super::index_search::index_position;
use super::partition_log::{Inner, Log};
use super::prepare::REBUILD_READ_BYTES;
use super::read::SEARCH_BYTES;
use super::segment_check::OffsetCheck;
use super::segments::ClosedSegment;
use super::segments::LargestTimestamp::{self, AtLeast, Exact};
use super::state::ActiveState;
use super::time_index::TimestampOffset;
use super::txn_index_check::TxnIndexCheck;
use super::txn_index_rebuild::Replay;
use super::txn_verification::TxnIndexTrust;

/// What a log has learned about its index files since it listed its directory.
pub(super) struct IndexState {
    pub trust: TxnIndexTrust,
    /// The base offsets of closed segments without an offset index or a time index.
    unindexed: BTreeSet<i64>,
    /// Where the last rebuild of a transaction index ended.
    pub last_rebuild: Option<Box<Replay>>,
    /// The offset at which the last scrub ended within a transaction, and its state there.
    pub last_scrub: Option<Box<(i64, TxnIndexCheck)>>,
}

impl IndexState {
    /// The state of a log that ends at `end_offset`, none of whose files were verified.
    pub fn new(end_offset: i64) -> IndexState {
        let (trust, unindexed) = (TxnIndexTrust::new(end_offset), BTreeSet::new());
        IndexState { trust, unindexed, last_rebuild: None, last_scrub: None }
    }

    pub fn note_unindexed(&mut self, bases: impl Iterator<Item = i64>) {
        self.unindexed.extend(bases);
    }

    /// Records that segment `base` was written anew, with its indexes.
    pub fn note_replaced(&mut self, base: i64) {
        self.unindexed.remove(&base);
        self.last_rebuild = None;
    }

    /// Voids what is known about the transaction indexes before `offset`.
    pub fn distrust_before(&mut self, offset: i64) {
        self.trust.distrust_before(offset);
        self.last_rebuild = None;
    }
}

impl Inner {
    /// Forgets what is known about the index files, which may have been changed or removed.
    pub(super) fn forget_indexes(&mut self) {
        // Includes a copy that is being appended.
        let end_offset = self.segments.state().end_offset.max(self.indexes.trust.verified_from());
        self.indexes = IndexState::new(end_offset);
    }
}

/// Rebuilds the indexes of segment `base` if the listing showed that it lacks one. Concurrent
/// readers walk the segment meanwhile.
pub(super) async fn rebuild_if_unindexed(log: &Log, base: i64) -> Result<(), LogError> {
    if log.inner.borrow().indexes.unindexed.contains(&base) {
        rebuild(log, base).await?;
    }
    Ok(())
}

/// The largest timestamp of closed segment `base`, whose time index ends with `indexed`. The index
/// is rebuilt if the segment's last batches show that it is truncated: retention would delete the
/// segment early.
pub(super) async fn verified_largest_timestamp(
    log: &Log,
    base: i64,
    indexed: TimestampOffset,
) -> Result<LargestTimestamp, LogError> {
    let Some((segment, end)) = closed_segment(log, base) else { return Ok(Exact(indexed)) };
    let tail = index_position(&log.dir, base, None, end - 1).await;
    let rebuilt = match async { scan_tail(log, &segment, tail?).await }.await {
        Ok((end_offset, _)) if end_offset != end => None,
        Ok((_, timestamp)) if timestamp <= indexed.timestamp => Some(indexed),
        Ok(_) => rebuild(log, base).await?,
        Err(error) if error.is_corruption() => None,
        Err(error) => return Err(error),
    };
    if let Some(largest) = rebuilt {
        return Ok(Exact(largest));
    }
    let mut largest = indexed;
    // The second scan starts after a corrupt header that ends the first.
    for offset in [indexed.offset, end - 1] {
        match raise_to_valid_batches(log, &segment, offset, &mut largest).await {
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(()) | Err(_) => {}
        }
    }
    // An entry for the last batch is the last entry that the index ever had.
    let is_complete = indexed.timestamp >= 0 && indexed.offset == end - 1;
    Ok(if is_complete { Exact(largest) } else { AtLeast(largest) })
}

/// The end offset and the largest timestamp of the batches from `position` on.
async fn scan_tail(
    log: &Log,
    segment: &ClosedSegment,
    position: u64,
) -> Result<(i64, i64), LogError> {
    let mut scan = log.dir.scan(segment.base_offset, position..segment.bytes, SEARCH_BYTES).await?;
    let (mut end_offset, mut timestamp) = (segment.base_offset, -1);
    while let Some(header) = scan.header().await? {
        (end_offset, timestamp) = (header.next_offset(), timestamp.max(header.max_timestamp));
        scan.skip(&header);
        runtime::task::yield_if_needed().await;
    }
    Ok((end_offset, timestamp))
}

/// Raises `largest` to the batches from about `offset` on, up to a corrupt header. Only valid
/// batches count: a corrupt timestamp could keep the segment forever.
async fn raise_to_valid_batches(
    log: &Log,
    segment: &ClosedSegment,
    offset: i64,
    largest: &mut TimestampOffset,
) -> Result<(), LogError> {
    let base = segment.base_offset;
    let position = index_position(&log.dir, base, None, offset).await?;
    let mut scan = log.dir.scan(base, position..segment.bytes, REBUILD_READ_BYTES).await?;
    while let Some((header, bytes)) = scan.next().await? {
        if header.max_timestamp > largest.timestamp
            && BatchView::parse(&bytes).and_then(|batch| batch.verify_crc()).is_ok()
        {
            (largest.timestamp, largest.offset) = (header.max_timestamp, header.last_offset());
        }
        runtime::task::yield_if_needed().await;
    }
    Ok(())
}

fn closed_segment(log: &Log, base: i64) -> Option<(ClosedSegment, i64)> {
    let inner = log.inner.borrow();
    inner.segments.get(base).map(|segment| (*segment, inner.segments.end_of(segment.base_offset)))
}

/// Returns the segment's largest timestamp, unless it is corrupt or gone. The files of a corrupt
/// segment stay: only its offset index leads past the corruption.
fn rebuild(log: &Log, base: i64) -> LocalBoxFuture<'_, Result<Option<TimestampOffset>, LogError>> {
    Box::pin(async move {
        log.inner.borrow_mut().indexes.unindexed.remove(&base);
        let generation = log.inner.borrow().segments.generation();
        let Some((segment, end)) = closed_segment(log, base) else { return Ok(None) };
        let (largest, indexes) = match index_segment(log, &segment, end).await {
            Err(error) if error.is_corruption() => return Ok(None),
            indexed => indexed?,
        };
        let is_current = || {
            generation.is_multiple_of(2) && log.inner.borrow().segments.generation() == generation
        };
        let dir = log.dir();
        match replace_indexes(log, base, indexes, is_current).await {
            Ok(true) => tracing::warn!(dir = %dir.display(), base, "rebuilt a segment's indexes"),
            Ok(false) => {}
            // Reads do not depend on these files, and must work on a full disk.
            Err(error) => tracing::warn!(%error, "failed to write a segment's rebuilt indexes"),
        }
        Ok(Some(largest))
    })
}

async fn index_segment(
    log: &Log,
    segment: &ClosedSegment,
    end_offset: i64,
) -> Result<(TimestampOffset, PendingIndexes), LogError> {
    let mut scan = segment.scan(&log.dir).await?;
    let mut offsets = OffsetCheck::new(segment.base_offset..end_offset);
    let (mut state, mut indexes) = (ActiveState::new(segment.base_offset, 0), Default::default());
    let interval_bytes = log.config().index_interval_bytes;
    while let Some((header, _)) = scan.next_verified().await? {
        offsets.accept(&header).map_err(|reason| scan.corrupt(reason))?;
        state.add_batch(&header, interval_bytes, &mut indexes);
        runtime::task::yield_if_needed().await;
    }
    state.add_time_entry(&mut indexes);
    Ok((state.last_time_entry, indexes))
}

/// Replaces both indexes of a closed segment, if `is_current` confirms under the lock that they
/// still describe it. Returns whether it did.
pub(super) async fn replace_indexes(
    log: &Log,
    base: i64,
    rebuilt: PendingIndexes,
    is_current: impl FnOnce() -> bool,
) -> Result<bool, LogError> {
    let _permit = log.lock().await?;
    // After a crash a segment that no checkpoint knows as closed is the active one again.
    let is_final = log.inner.borrow().checkpointed.has_closed(base);
    if !is_final || !is_current() || closed_segment(log, base).is_none() {
        return Ok(false);
    }
    for (kind, bytes) in
        [(FileKind::Index, rebuilt.index), (FileKind::TimeIndex, rebuilt.time_index)]
    {
        let path = log.dir.file(base, kind);
        fs::write_atomic(&path, &bytes).await.map_err(LogError::io("write", &path))?;
    }
    log.dir.close_segment(base);
    let mut inner = log.inner.borrow_mut();
    inner.indexes.unindexed.remove(&base);
    inner.segments.set_max_timestamp(base, None);
    Ok(true)
}
