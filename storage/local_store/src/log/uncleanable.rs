//! Finds the segments that compaction must skip: corrupt closed segments and all before them.
//!
//! The keys of lost records are unknown, and so is the outcome of an earlier transaction whose
//! marker was among them. Those segments are left unchanged, so that reads keep reporting
//! the corruption (`corruption.rs`). Later segments are compacted among themselves, or the log
//! would grow without bound. Their tombstones are retained, since the records they delete may
//! precede the corruption. Normal compaction resumes when the corrupt segment is repaired
//! (`repair.rs`), deleted or found valid. After a restart the corruption is detected again.
//!
//! Kafka stops cleaning the whole partition instead (`LogCleanerManager`, uncleanable partitions).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::aborted::invalid_txn_index;
use super::error::LogError;
use super::partition_log::{Inner, Log};
use super::segment_check::OffsetCheck;
use super::segments::ClosedSegment;
use super::txn_index::AbortedTransaction;
use super::txn_index_check::TxnIndexCheck;

impl Log {
    /// Ends the skipping if it is for the segment with this base offset, which the caller has found
    /// valid. The next pass checks every segment again.
    pub fn resume_compaction(&self, base_offset: i64) {
        self.inner.borrow_mut().corruption.mark_repaired(base_offset);
    }

    /// Returns the aborted transactions of `segments`, which end at `end_offset`, and the result
    /// of [`Log::scan_producers`].
    pub(super) async fn scan_transactions(
        &self,
        segments: &[ClosedSegment],
        end_offset: i64,
        now_ms: i64,
    ) -> Result<(Vec<AbortedTransaction>, BTreeMap<i64, i64>), LogError> {
        let active_since_ms = now_ms.saturating_sub(self.config().producer_id_expiration_ms);
        let scan = async || {
            let aborted = self.aborted_transactions(segments[0].base_offset, end_offset).await?;
            let producers = self.scan_producers(segments, &aborted, active_since_ms).await?;
            Ok::<_, LogError>((aborted, producers))
        };
        match scan().await {
            // If a trusted index is at fault, the second lookup rebuilds it.
            Err(error) if error.is_corruption() => self.inner.borrow_mut().forget_indexes(),
            scanned => return scanned,
        }
        scan().await
    }

    /// Returns the last batch of each producer active since `active_since_ms`; compaction keeps its
    /// header to preserve the sequence. An abort that is missing from `aborted` is reported as
    /// corruption. So is a segment that ends before the next one begins: merging the two would hide
    /// the missing records permanently.
    async fn scan_producers(
        &self,
        segments: &[ClosedSegment],
        aborted: &[AbortedTransaction],
        active_since_ms: i64,
    ) -> Result<BTreeMap<i64, i64>, LogError> {
        let (mut last, mut index) = (BTreeMap::new(), TxnIndexCheck::default());
        // The outcome of deleted records does not matter: they supersede only deleted ones.
        let log_start = self.log_start_offset();
        index.list(&aborted[aborted.partition_point(|it| it.last_offset < log_start)..]);
        for segment in segments {
            let mut scan = segment.scan(&self.dir).await?;
            let end_offset = self.inner.borrow().segments.end_of(segment.base_offset);
            let mut offsets = OffsetCheck::new(segment.base_offset..end_offset);
            while let Some(header) = scan.header().await? {
                offsets.accept(&header).map_err(|reason| scan.corrupt(reason))?;
                let marker = match header.is_control() {
                    true => scan.peek(header.size).await?,
                    false => Bytes::new(),
                };
                if header.last_offset() >= log_start {
                    index.accept(&header, &marker).map_err(|mismatch| {
                        invalid_txn_index(&self.dir, segment.base_offset, mismatch.reason())
                    })?;
                }
                if header.has_producer_id() && header.max_timestamp >= active_since_ms {
                    let known = last.entry(header.producer_id).or_insert((-1, -1));
                    // A marker matters only if it begins an epoch.
                    if !header.is_control() || header.producer_epoch > known.0 {
                        *known = (header.producer_epoch, header.base_offset);
                    }
                }
                scan.skip(&header);
                runtime::task::yield_if_needed().await;
            }
            offsets.finish().map_err(|reason| scan.corrupt(reason))?;
        }
        Ok(last.into_iter().map(|(producer_id, (_, offset))| (producer_id, offset)).collect())
    }
}

impl Inner {
    /// Returns the segments after the last corrupt one.
    pub(super) fn after_corruption(&self, mut segments: Vec<ClosedSegment>) -> Vec<ClosedSegment> {
        if let Some(base) = self.corruption.uncleanable(&self.segments) {
            segments.retain(|segment| segment.base_offset > base);
        }
        segments
    }

    /// Whether compaction skips any records at or above the log start offset.
    pub(super) fn skips_records(&self) -> bool {
        let start = self.segments.state().log_start_offset;
        let corrupt = self.corruption.uncleanable(&self.segments);
        corrupt.is_some_and(|base| self.segments.end_of(base) > start)
    }

    /// The offset from which the next pass maps keys. A pass that skips records does not apply its
    /// keys to them, so its progress counts only for as long as they are skipped.
    pub(super) fn dirty_start(&self) -> i64 {
        if self.skips_records() { self.compacted_end } else { self.segments.state().cleaned_offset }
    }

    /// Marks the closed segment named by `error` as corrupt. Returns false if the error names no
    /// closed segment, or if compaction already skips that segment.
    pub(super) fn mark_uncleanable(&mut self, error: &LogError) -> bool {
        let base = error.corrupt_segment().filter(|base| self.segments.get(*base).is_some());
        let is_new = base.is_some_and(|base| self.corruption.mark_uncleanable(base));
        if is_new {
            tracing::error!(%error, "compaction skips corrupt segment and all earlier segments");
        }
        is_new
    }
}
