//! Finds the segments that compaction must skip: corrupt closed segments and all before them.
//!
//! The keys of lost records are unknown, and with a corrupt transaction index it is unknown which
//! earlier records were aborted. Those segments are left unchanged, so that reads keep reporting
//! the corruption (`corruption.rs`). Later segments are compacted among themselves, or the log
//! would grow without bound. Their tombstones are retained, since the records they delete may
//! precede the corruption. Normal compaction resumes when the corrupt segment is repaired
//! (`repair.rs`) or deleted. After a restart the corruption is detected again.
//!
//! A transaction index has no checksum and no end marker, so a missing entry can only be detected
//! from the abort marker in the log. Kafka stops cleaning the whole partition (`LogCleanerManager`,
//! uncleanable partitions), and does not check the markers.

use std::collections::{BTreeMap, BTreeSet};

use record::{BatchHeader, BatchView, ControlType};

use super::compaction::Compactor;
use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{ClosedSegment, Inner, Log};
use super::segment_check::OffsetCheck;
use super::txn_index::AbortedTransaction;

impl Log {
    /// The base offset of an existing closed segment that compaction or recovery found corrupt.
    pub fn corrupt_segment(&self) -> Option<i64> {
        let inner = self.inner.borrow();
        inner.first_placeholder().or(inner.corrupted.filter(|base| inner.is_closed(*base)))
    }
}

impl Compactor<'_> {
    /// Returns the last batch of each producer active since `active_since_ms`; compaction keeps its
    /// header to preserve the sequence. An abort that is missing from `aborted` is reported as
    /// corruption. So is a segment that ends before the next one begins: merging the two would hide
    /// the missing records permanently.
    pub(super) async fn scan_producers(
        self,
        segments: &[ClosedSegment],
        aborted: &[AbortedTransaction],
        active_since_ms: i64,
    ) -> Result<BTreeMap<i64, i64>, LogError> {
        let (mut last, mut open) = (BTreeMap::new(), BTreeSet::new());
        for segment in segments {
            let mut scan = self.scan_closed(segment).await?;
            let end_offset = self.log.inner.borrow().end_of(segment);
            let mut offsets = OffsetCheck::new(segment.base_offset..end_offset);
            while let Some(header) = scan.header().await? {
                offsets.accept(&header).map_err(|reason| scan.corrupt(reason))?;
                if header.is_control() {
                    let end = end_of_transaction(&scan.peek(header.size).await?);
                    // A producer that wrote no records here has a marker but no index entry.
                    let has_written = end.is_some() && open.remove(&header.producer_id);
                    if end == Some(ControlType::Abort)
                        && has_written
                        && !is_listed(&header, aborted)
                    {
                        return Err(LogError::Corrupt {
                            file: self.log.path(segment.base_offset, FileKind::TxnIndex),
                            position: 0,
                            reason: format!("missing the abort at offset {}", header.base_offset),
                        });
                    }
                } else if header.has_producer_id() {
                    if header.max_timestamp >= active_since_ms {
                        last.insert(header.producer_id, header.base_offset);
                    }
                    if header.is_transactional() {
                        open.insert(header.producer_id);
                    }
                }
                scan.skip(&header);
                runtime::task::yield_if_needed().await;
            }
            offsets.finish().map_err(|reason| scan.corrupt(reason))?;
        }
        Ok(last)
    }

    /// Marks the closed segment named by `error` as corrupt. Returns false if the error names no
    /// closed segment, or if compaction already skips that segment.
    pub(super) fn mark_uncleanable(self, error: &LogError) -> bool {
        let mut inner = self.log.inner.borrow_mut();
        let Some(base) = error.corrupt_segment().filter(|base| inner.is_closed(*base)) else {
            return false;
        };
        let is_new = inner.corrupted.is_none_or(|known| known < base);
        if is_new {
            tracing::error!(%error, "compaction skips corrupt segment and all earlier segments");
            inner.corrupted = Some(base);
        }
        is_new
    }
}

impl Inner {
    /// Returns the segments after the last corrupt one, and whether any records at or above the log
    /// start offset are skipped.
    pub(super) fn after_corruption(
        &self,
        segments: Vec<ClosedSegment>,
    ) -> (Vec<ClosedSegment>, bool) {
        match self.corrupted.filter(|base| self.is_closed(*base)) {
            None => (segments, false),
            Some(base) => {
                let later = segments.into_iter().filter(|segment| segment.base_offset > base);
                let next = self.segment_after(base);
                (later.collect(), next.is_none_or(|next| next > self.state.log_start_offset))
            }
        }
    }

    fn is_closed(&self, base: i64) -> bool {
        let closed = self.closed.as_deref().unwrap_or_default();
        closed.iter().any(|segment| segment.base_offset == base)
    }
}

/// Whether a control batch commits or aborts a transaction.
fn end_of_transaction(bytes: &[u8]) -> Option<ControlType> {
    let record = BatchView::parse(bytes).ok()?.records().ok()?.next()?.ok()?;
    let control = ControlType::parse(record.key?)?;
    matches!(control, ControlType::Abort | ControlType::Commit).then_some(control)
}

fn is_listed(marker: &BatchHeader, aborted: &[AbortedTransaction]) -> bool {
    aborted.iter().any(|entry| {
        entry.producer_id == marker.producer_id && entry.last_offset == marker.base_offset
    })
}
