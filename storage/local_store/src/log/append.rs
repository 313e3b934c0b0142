//! Appends committed batches in three steps: plan the write, write, then publish the new state.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use record::{BatchHeader, BatchView};

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{ClosedSegment, Inner, Log};
use super::state::ActiveState;
use super::time_index::TimestampOffset;
use super::txn_index::AbortedTransaction;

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
    end_offset: i64,
    /// Leader epochs that start in these batches, with their start offsets.
    epochs: Vec<(i32, i64)>,
}

impl Log {
    /// Appends committed batches, one per buffer, stamped with offset and leader epoch, in order.
    ///
    /// Issues one vectored write per segment touched and syncs nothing ([`Log::sync`]). Batches
    /// that are already in the log are skipped, so the WAL may be replayed from an earlier point.
    /// `aborted` lists the transactions whose abort markers are among the batches. After an error,
    /// such as a full disk, the log is unchanged (except that the first of several segments may be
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
            let _permit = self.lock().await?;
            self.prepare().await?;
            if source == Source::Copied && !batches.is_empty() {
                let end_offset = self.end_offset();
                self.inner.borrow_mut().discard_ahead_from(end_offset);
            }
            let mut appended = Appended::default();
            let mut rest = self.inner.borrow().skip_known(batches)?;
            appended.skipped = batches.len() - rest.len();
            if self.inner.borrow().has_new_epoch(rest)? {
                self.load_epochs().await?;
            }
            let now_ms = runtime::time::wall_clock_ms();
            while !rest.is_empty() {
                let plan = self.inner.borrow().plan(rest, aborted, now_ms)?;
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
        let before = self.inner.borrow().state.active;
        let position = u64::from(before.log_bytes);
        let mut bufs = std::mem::take(&mut plan.bufs);
        if self.inner.borrow().ahead.as_ref().is_some_and(|ahead| ahead.is_in_file) {
            bufs.clear();
        }
        self.write(before.base_offset, FileKind::Log, position, bufs).await?;
        let flush = self.inner.borrow_mut().commit(plan, batches)?;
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
            if self.inner.borrow().ahead.is_some() {
                self.inner.borrow_mut().needs_roll = true;
                return Ok(());
            }
            let (base, end_offset) = {
                let mut inner = self.inner.borrow_mut();
                let inner = &mut *inner;
                inner.state.active.add_time_entry(&mut inner.pending);
                (inner.state.active.base_offset, inner.state.end_offset)
            };
            assert!(end_offset > base, "cannot roll empty segment {base}");
            self.truncate_failed_write(base).await?;
            self.flush_indexes().await?;
            for kind in [FileKind::Index, FileKind::TimeIndex] {
                self.write(base, kind, 0, Vec::new()).await?;
            }
            self.write_snapshot(end_offset, now_ms).await?;
            self.remove_loose_snapshot(end_offset).await?;
            let mut inner = self.inner.borrow_mut();
            let active = inner.state.active;
            let closed = ClosedSegment {
                base_offset: base,
                bytes: u64::from(active.log_bytes),
                max_timestamp: Some(active.last_time_entry),
                written_ms: now_ms,
                txn_index_bytes: active.txn_index_bytes.into(),
            };
            inner.closed.as_mut().expect("the log is prepared").push(closed);
            inner.state.closed_bytes += closed.bytes;
            inner.state.active = ActiveState::new(end_offset, now_ms);
            inner.needs_roll = false;
            inner.has_discarded = false;
            inner.is_full_for_extents = false;
            inner.is_active_name_synced = false;
            Ok(())
        })
    }

    /// Truncates any partial write that a full disk left after the end of the active segment.
    pub(super) async fn truncate_failed_write(&self, base: i64) -> Result<(), LogError> {
        let expected = u64::from(self.inner.borrow().state.active.log_bytes);
        let path = self.path(base, FileKind::Log);
        let file = self.store.files.open((self.id, base, FileKind::Log), &path, true).await?;
        match file.len().await.map_err(LogError::io("stat", &path))? > expected {
            true => self.truncate_file(base, FileKind::Log, expected).await,
            false => Ok(()),
        }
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

impl Inner {
    /// Skips the batches that are already in the log.
    fn skip_known<'a>(&self, batches: &'a [Bytes]) -> Result<&'a [Bytes], LogError> {
        let mut rest = batches;
        while let Some(first) = rest.first() {
            let header = parse(first, self.state.end_offset)?;
            if header.base_offset >= self.state.end_offset {
                break;
            }
            if header.last_offset() >= self.state.end_offset {
                let (expected, found) = (self.state.end_offset, header.base_offset);
                return Err(LogError::Gap { expected, found });
            }
            rest = &rest[1..];
        }
        Ok(rest)
    }

    fn has_new_epoch(&self, batches: &[Bytes]) -> Result<bool, LogError> {
        let Some(last) = batches.last() else { return Ok(false) };
        let header = parse(last, self.state.end_offset)?;
        Ok(header.partition_leader_epoch > self.state.latest_epoch)
    }

    /// Plans the write of as many batches as fit into the active segment.
    fn plan(
        &self,
        batches: &[Bytes],
        aborted: &[AbortedTransaction],
        now_ms: i64,
    ) -> Result<AppendPlan, LogError> {
        let mut plan = AppendPlan {
            taken: 0,
            bufs: Vec::with_capacity(batches.len()),
            bytes: 0,
            active: self.state.active,
            pending: PendingIndexes::default(),
            end_offset: self.state.end_offset,
            epochs: Vec::new(),
        };
        let mut latest_epoch = self.state.latest_epoch;
        for bytes in batches {
            let header = parse(bytes, plan.end_offset)?;
            if header.base_offset != plan.end_offset || header.last_offset_delta < 0 {
                let (expected, found) = (plan.end_offset, header.base_offset);
                return Err(LogError::Gap { expected, found });
            }
            if header.size as u64 + u64::from(plan.active.log_bytes) > i32::MAX as u64
                && plan.active.log_bytes == 0
            {
                return Err(LogError::BatchTooLarge { bytes: header.size });
            }
            // Batches that were written ahead stay where they are, and get a plan of their own.
            let ends_plan = match &self.ahead {
                Some(ahead) => header.base_offset >= ahead.end_offset,
                None => plan.active.should_roll(&header, &self.config, now_ms),
            };
            if ends_plan {
                break;
            }
            if header.partition_leader_epoch > latest_epoch {
                latest_epoch = header.partition_leader_epoch;
                plan.epochs.push((latest_epoch, header.base_offset));
            }
            plan.active.add_batch(&header, self.config.index_interval_bytes, &mut plan.pending);
            plan.taken += 1;
            plan.bytes += header.size as u64;
            plan.bufs.push(bytes.clone());
            plan.end_offset = header.next_offset();
        }
        let written = self.state.end_offset..plan.end_offset;
        for entry in aborted.iter().filter(|entry| written.contains(&entry.last_offset)) {
            let before = plan.pending.txn_index.len();
            entry.push_to(&mut plan.pending.txn_index);
            plan.active.txn_index_bytes += (plan.pending.txn_index.len() - before) as u32;
        }
        Ok(plan)
    }

    /// Publishes the written batches. Returns whether the pending index bytes should be written.
    fn commit(&mut self, plan: AppendPlan, batches: &[Bytes]) -> Result<bool, LogError> {
        for bytes in batches {
            let offset = self.state.end_offset;
            BatchView::parse(bytes)
                .and_then(|batch| self.producers.apply(&batch))
                .map_err(|source| LogError::BadBatch { offset, source })?;
        }
        self.state.active = plan.active;
        self.state.end_offset = plan.end_offset;
        self.release_ahead();
        self.pending.extend(&plan.pending);
        if let Some(epochs) = &mut self.epochs {
            for (epoch, start_offset) in plan.epochs {
                self.epochs_dirty |= epochs.assign(epoch, start_offset);
                self.state.latest_epoch = self.state.latest_epoch.max(epoch);
            }
        }
        Ok(self.pending.index.len() + self.pending.txn_index.len() > PENDING_BYTES_MAX)
    }

    /// The largest timestamp of the active segment.
    pub fn active_max_timestamp(&self) -> TimestampOffset {
        self.state.active.max_timestamp
    }
}
