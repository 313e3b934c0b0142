//! Appends committed batches in three steps: plan the write, write, then publish the new state.

use std::ops::Range;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use record::{BatchHeader, BatchView};
use runtime::Mutant;

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{Inner, Log};
use super::producers::Rebuild;
use super::state::{ActiveState, LogState};
use super::txn_index::AbortedTransaction;

/// The most batches in one write, which are indexed without a check of the time slice.
pub const WRITE_BATCHES_MAX: usize = 1024;
/// Pending index bytes above this size are written out with the append.
const PENDING_BYTES_MAX: usize = 4096;

/// The result of an append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Appended {
    pub batches: usize,
    pub bytes: u64,
    /// Batches that were already in the log, because the WAL is replayed from an earlier point.
    pub skipped: usize,
    /// Segments that were closed.
    pub rolled: usize,
}

/// Where appended batches come from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The Raft log, like the extents.
    Committed,
    /// Another replica, which may have compacted them.
    Copied,
}

/// Batches that go to the active segment in one write, and the state after it.
struct AppendPlan {
    taken: usize,
    bufs: Vec<Bytes>,
    bytes: u64,
    active: ActiveState,
    pending: PendingIndexes,
    offsets: Range<i64>,
}

impl Log {
    /// Appends committed batches, one per buffer, stamped with offset and leader epoch, in order.
    ///
    /// Writes [`WRITE_BATCHES_MAX`] at a time and syncs nothing ([`Log::sync`]). Batches
    /// that are already in the log are skipped, so the WAL may be replayed from an earlier point.
    /// `aborted` lists the transactions whose abort markers are among the batches. After an error,
    /// such as a full disk, the log is unchanged (except that a prefix of the batches may be
    /// written) and the call may be retried.
    pub fn append<'a>(
        &'a self,
        batches: &'a [Bytes],
        aborted: &'a [AbortedTransaction],
    ) -> LocalBoxFuture<'a, Result<Appended, LogError>> {
        self.append_from(Source::Committed, batches, aborted)
    }

    fn append_from<'a>(
        &'a self,
        source: Source,
        batches: &'a [Bytes],
        aborted: &'a [AbortedTransaction],
    ) -> LocalBoxFuture<'a, Result<Appended, LogError>> {
        Box::pin(async move {
            let _permit = self.lock_prepared().await?;
            if source == Source::Copied && !batches.is_empty() {
                let state = self.state();
                self.inner.borrow_mut().extents.discard_from(state.end_offset, &state);
            }
            let mut appended = Appended::default();
            let mut rest = skip_known(batches, self.end_offset())?;
            appended.skipped = batches.len() - rest.len();
            if let Some(last) = rest.last()
                && parse(last, self.end_offset())?.partition_leader_epoch
                    > self.state().listed_epoch()
            {
                self.load_epochs().await?;
            }
            let now_ms = runtime::time::wall_clock_ms();
            while !rest.is_empty() {
                let next = &rest[..rest.len().min(WRITE_BATCHES_MAX)];
                let plan = self.inner.borrow().plan(next, aborted, now_ms)?;
                if plan.taken == 0 {
                    self.roll_segment(now_ms).await?;
                    appended.rolled += 1;
                    continue;
                }
                let taken = &rest[..plan.taken];
                rest = &rest[plan.taken..];
                appended.batches += plan.taken;
                appended.bytes += plan.bytes;
                self.execute_append(plan, taken).await?;
                if !rest.is_empty() {
                    runtime::task::yield_if_slice_used().await;
                }
            }
            self.truncate_discarded().await?;
            Ok(appended)
        })
    }
}

/// Like [`Log::append`], for batches from another replica. A copy may have skipped batches,
/// so `aborted` is verified before a lookup relies on it.
pub async fn append_copied(
    log: &Log,
    batches: &[Bytes],
    aborted: &[AbortedTransaction],
) -> Result<Appended, LogError> {
    if let Some(last) = batches.last() {
        let end_offset = parse(last, log.end_offset())?.next_offset();
        log.inner.borrow_mut().indexes.distrust_before(end_offset);
    }
    log.append_from(Source::Copied, batches, aborted).await
}

impl Log {
    async fn execute_append(
        &self,
        mut plan: AppendPlan,
        batches: &[Bytes],
    ) -> Result<(), LogError> {
        let before = self.state().active;
        let position = u64::from(before.log_bytes);
        if self.inner.borrow().extents.are_synced() {
            self.dir.update_dirty(|dirty| dirty.mark_durable_append(before.base_offset));
        } else {
            let mut bufs = std::mem::take(&mut plan.bufs);
            if self.inner.borrow().extents.are_in_file() {
                bufs.clear();
            }
            self.dir.write(before.base_offset, FileKind::Log, position, bufs).await?;
        }

        let bytes_min = self.dir.store.extent_batch_bytes_min.get().unwrap_or(usize::MAX);
        let may_be_extents = self.inner.borrow().extents.end_offset().is_some()
            || batches.iter().any(|batch| batch.len() >= bytes_min);
        let flush = self.inner.borrow_mut().commit(plan, batches)?;
        if may_be_extents && !Mutant::LargeBatchIndexedLate.is_on() {
            // Only an index entry distinguishes them from uncommitted extents (`surplus.rs`).
            self.inner.borrow_mut().segments.require_index_entries();
        }
        if flush {
            self.flush_indexes().await?;
        }
        Ok(())
    }

    /// Closes the active segment and begins a new one at the end of the log. The segment must not
    /// be empty. With batches written ahead, the roll is deferred until they are appended. The
    /// caller holds the lock.
    pub(super) fn roll_segment(&self, now_ms: i64) -> LocalBoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            if self.inner.borrow().extents.end_offset().is_some() {
                self.inner.borrow_mut().segments.request_roll();
                return Ok(());
            }
            self.inner.borrow_mut().segments.finish_time_index();
            let LogState { end_offset, active, .. } = self.state();
            let base = active.base_offset;
            assert!(end_offset > base, "cannot roll empty segment {base}");
            self.dir.truncate_after(&active).await?;
            self.flush_indexes().await?;
            for kind in [FileKind::Index, FileKind::TimeIndex] {
                self.dir.write(base, kind, 0, Vec::new()).await?;
            }
            self.write_snapshot(now_ms, Rebuild::IfCheap).await?;
            let mut inner = self.inner.borrow_mut();
            inner.extents.begin_segment();
            inner.segments.roll(now_ms);
            Ok(())
        })
    }
}

fn parse(bytes: &Bytes, offset: i64) -> Result<BatchHeader, LogError> {
    let header =
        BatchHeader::parse(bytes).map_err(|source| LogError::BadBatch { offset, source })?;
    if header.size != bytes.len() {
        let source = record::BatchError::TrailingBytes { left: bytes.len() - header.size };
        return Err(LogError::BadBatch { offset, source });
    }
    Ok(header)
}

/// Skips the batches that are already in the log.
fn skip_known(batches: &[Bytes], end_offset: i64) -> Result<&[Bytes], LogError> {
    let mut rest = batches;
    while let Some(first) = rest.first() {
        let header = parse(first, end_offset)?;
        if header.base_offset >= end_offset {
            break;
        }
        if header.last_offset() >= end_offset {
            return Err(LogError::Gap { expected: end_offset, found: header.base_offset });
        }
        rest = &rest[1..];
    }
    Ok(rest)
}

impl Inner {
    /// Plans the write of as many batches as fit into the active segment.
    fn plan(
        &self,
        batches: &[Bytes],
        aborted: &[AbortedTransaction],
        now_ms: i64,
    ) -> Result<AppendPlan, LogError> {
        let state = self.segments.state();
        let mut plan = AppendPlan {
            taken: 0,
            bufs: Vec::with_capacity(batches.len()),
            bytes: 0,
            active: state.active,
            pending: PendingIndexes::default(),
            offsets: state.end_offset..state.end_offset,
        };
        for bytes in batches {
            let header = parse(bytes, plan.offsets.end)?;
            if header.base_offset != plan.offsets.end || header.last_offset_delta < 0 {
                let (expected, found) = (plan.offsets.end, header.base_offset);
                return Err(LogError::Gap { expected, found });
            }
            if header.size as u64 + u64::from(plan.active.log_bytes) > i32::MAX as u64
                && plan.active.log_bytes == 0
            {
                return Err(LogError::BatchTooLarge { bytes: header.size });
            }
            // Batches that were written ahead stay where they are, and get a plan of their own.
            let ends_plan = match self.extents.end_offset() {
                Some(end_offset) => header.base_offset >= end_offset,
                None => plan.active.should_roll(&header, &self.config, now_ms),
            };
            if ends_plan {
                break;
            }
            plan.active.add_batch(&header, self.config.index_interval_bytes, &mut plan.pending);
            plan.taken += 1;
            plan.bytes += header.size as u64;
            plan.bufs.push(bytes.clone());
            plan.offsets.end = header.next_offset();
        }

        for entry in aborted.iter().filter(|entry| plan.offsets.contains(&entry.last_offset)) {
            let before = plan.pending.txn_index.len();
            entry.push_to(&mut plan.pending.txn_index);
            plan.active.txn_index_bytes += (plan.pending.txn_index.len() - before) as u32;
        }
        Ok(plan)
    }

    /// Publishes the written batches. Returns whether the pending index bytes should be written.
    fn commit(&mut self, plan: AppendPlan, batches: &[Bytes]) -> Result<bool, LogError> {
        let offset = plan.offsets.start;
        let (mut listed, mut epochs) = (self.segments.state().listed_epoch(), Vec::new());
        for bytes in batches {
            let header = BatchView::parse(bytes)
                .and_then(|batch| self.producers.apply(&batch).map(|_| batch.header))
                .map_err(|source| LogError::BadBatch { offset, source })?;
            if header.partition_leader_epoch > listed {
                listed = header.partition_leader_epoch;
                epochs.push((listed, header.base_offset));
            }
        }
        self.segments.append(plan.offsets, plan.bytes, plan.active, &plan.pending);
        self.extents.release(self.segments.state());
        // The batches may have been deleted before they were flushed.
        let LogState { log_start_offset, end_offset, .. } = *self.segments.state();
        for (epoch, start_offset) in epochs {
            if self.epochs.update(|epochs| {
                epochs.assign(epoch, start_offset)
                    | epochs.truncate_to(log_start_offset..end_offset)
            }) {
                self.segments.note_epoch(epoch);
            }
        }
        let pending = self.segments.pending();
        Ok(pending.index.len() + pending.txn_index.len() > PENDING_BYTES_MAX)
    }
}
