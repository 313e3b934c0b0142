//! Rewrites a corrupt segment and its indexes from another replica's batches.
//!
//! The steps are [`Log::begin_repair`], a checkpoint, and [`Repair::run`]. The new file is swapped
//! in like a compacted one (`replacement.rs`): reads and appends continue, and a crash leaves
//! either the old or the new file. Patching bytes in place was rejected: it fixes neither an
//! unreadable sector nor an index, and replicas of a compacted topic have different bytes.
//!
//! Replicas compact independently, so their segments must not be mixed: one may still have a record
//! whose tombstone the other has dropped. For a compacted log all closed segments are therefore
//! rewritten, the corrupt one last. As long as the log is a mixture it is also corrupt, so it is
//! repaired again after a crash.
//!
//! One segment may cover the offsets of many missing ones. Whenever a rewritten segment is full, a
//! placeholder (`missing.rs`) covers the rest, so an interrupted repair resumes from there.

use std::ops::Range;

use bytes::Bytes;
use record::BatchHeader;
use runtime::sync::Permit;

use super::error::LogError;
use super::missing::write_placeholder;
use super::partition_log::Log;
use super::replacement::{Cleaned, drop_cleaned};
use super::segments::ClosedSegment;
use super::txn_index::AbortedTransaction;

/// Consecutive batches from another replica.
#[derive(Debug, Default)]
pub struct RepairChunk {
    /// One batch per buffer.
    pub batches: Vec<Bytes>,
    /// The transactions that markers among the batches abort, in order.
    pub aborted: Vec<AbortedTransaction>,
}

/// A repair in progress. Until it is dropped, compaction waits and retention skips the log.
#[must_use]
pub struct Repair<'a> {
    log: &'a Log,
    /// The segments to rewrite, in order, each with its end offset.
    segments: Vec<(ClosedSegment, i64)>,
    _maintenance: Permit,
}

impl Log {
    /// Begins the repair of the segment with this base offset ([`LogError::corrupt_segment`]),
    /// rolling it first if it is active. Waits for a running compaction. Returns `None` if the
    /// segment no longer exists.
    ///
    /// # Errors
    /// Errors from listing the directory and from rolling the segment, which extents may delay.
    pub async fn begin_repair(&self, base_offset: i64) -> Result<Option<Repair<'_>>, LogError> {
        let _maintenance = self.maintenance.acquire(1).await;
        let _permit = self.lock().await?;
        if !self.dir.exists().await? {
            self.forget_listing();
        }
        self.prepare().await?;
        let active = self.state().active;
        if active.base_offset == base_offset && active.log_bytes > 0 {
            self.roll_now().await?;
        }
        let mut inner = self.inner.borrow_mut();
        let mut segments: Vec<_> =
            inner.segments.closed_and_ends().map(|(it, end)| (*it, end)).collect();
        segments.retain(|(_, end)| *end > inner.segments.state().log_start_offset);
        // A missing file drops out of a new listing: its predecessor covers its offsets then.
        let covers =
            |(it, end): &(ClosedSegment, i64)| (it.base_offset..*end).contains(&base_offset);
        let Some(nth) = segments.iter().position(covers) else {
            return Ok(None);
        };
        let corrupted = segments.remove(nth);
        if !inner.config.compact {
            segments.clear();
        }
        segments.push(corrupted);
        // The other replica may have compacted less.
        inner.segments.set_cleaned_offset(0);
        Ok(Some(Repair { log: self, segments, _maintenance }))
    }
}

impl Repair<'_> {
    /// The offset range of all segments to rewrite.
    pub fn offsets(&self) -> Range<i64> {
        let ranges = self.segments.iter().map(|(segment, end)| segment.base_offset..*end);
        ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).expect("one is corrupt")
    }

    /// Rewrites the segments, durably on return, and returns the bytes written. A checkpoint must
    /// have been written since [`Log::begin_repair`] ([`Log::mark_checkpointed`]).
    ///
    /// `source` returns the first batches of an offset range: at least one, one per buffer,
    /// verified and without gaps. Only the batch that contains the log start offset may begin
    /// before the range.
    ///
    /// # Errors
    /// Errors from `source` or from file operations, and [`LogError::Gap`] if `source` returns
    /// other batches. Segments that were not rewritten remain corrupt.
    ///
    /// # Panics
    /// If that checkpoint is missing: recovery would treat a replaced segment as the active one.
    pub async fn run<E: From<LogError>>(
        self,
        mut source: impl AsyncFnMut(Range<i64>) -> Result<RepairChunk, E>,
    ) -> Result<u64, E> {
        let (log, mut bytes) = (self.log, 0);
        for (segment, end_offset) in &self.segments {
            // A checkpoint leaves out a log that has gone offline.
            log.dir.check()?;
            let (base, checkpointed) = (segment.base_offset, log.inner.borrow().checkpointed);
            assert!(
                checkpointed.has_closed(base),
                "cannot repair segment {base}: the checkpoint's active segment is {}",
                checkpointed.active_base()
            );
            let mut offsets = base.max(checkpointed.log_start_offset())..*end_offset;
            let mut segment = *segment;
            while !offsets.is_empty() {
                let written = self.rewrite_segment(&segment, &mut offsets, &mut source).await;
                if written.is_err() {
                    drop_cleaned(&log.dir, segment.base_offset).await;
                }
                let (replaced, written) = (segment, written?);
                let _permit = log.lock().await?;
                if !offsets.is_empty() {
                    segment = write_placeholder(&log.dir, offsets.start).await?;
                    log.replace_segments(&[], segment);
                }
                log.swap_in(&[replaced], written).await?;
                log.inner.borrow_mut().indexes.distrust_before(*end_offset);
                bytes += written.bytes;
            }
            log.inner.borrow_mut().corruption.mark_repaired(base);
        }
        Ok(bytes)
    }

    /// The size limit for a segment's replacement. A compacted segment may grow, because the other
    /// replica may have compacted less.
    fn bytes_max(&self, segment: &ClosedSegment) -> u64 {
        let config = self.log.config();
        match config.compact && !segment.is_placeholder() {
            true => u64::MAX,
            false => segment.bytes.max(config.segment_bytes.into()),
        }
    }

    /// Writes as many of `offsets` as fit into one segment, and advances the range past them.
    async fn rewrite_segment<E: From<LogError>>(
        &self,
        segment: &ClosedSegment,
        offsets: &mut Range<i64>,
        source: &mut impl AsyncFnMut(Range<i64>) -> Result<RepairChunk, E>,
    ) -> Result<ClosedSegment, E> {
        let (log, base) = (self.log, segment.base_offset);
        let mut fresh = Cleaned::create(&log.dir, base).await?;
        let mut written_to = base;
        'segment: while !offsets.is_empty() {
            let RepairChunk { batches, aborted } = source(offsets.clone()).await?;
            let mut aborted = aborted.into_iter().peekable();
            if batches.is_empty() {
                return Err(LogError::Gap { expected: offsets.start, found: offsets.end }.into());
            }
            for batch in batches {
                let expected = offsets.start;
                let header = BatchHeader::parse(&batch)
                    .map_err(|source| LogError::BadBatch { offset: expected, source })?;
                let follows = (written_to..=expected).contains(&header.base_offset);
                if !follows || !offsets.contains(&header.last_offset()) {
                    return Err(LogError::Gap { expected, found: header.base_offset }.into());
                }
                if header.base_offset > base && !fresh.takes(&header, self.bytes_max(segment)) {
                    offsets.start = header.base_offset;
                    break 'segment;
                }
                fresh.push(&batch, log.config().index_interval_bytes).await?;
                // A placeholder at the log's end may have stood for batches of a later epoch.
                log.raise_latest_epoch(&header).await?;
                written_to = header.next_offset();
                while let Some(entry) = aborted.next_if(|entry| entry.last_offset < written_to) {
                    entry.push_to(&mut fresh.indexes.txn_index);
                }
                offsets.start = written_to;
            }
        }
        Ok(fresh.finish(&log.dir, segment.written_ms).await?)
    }
}
