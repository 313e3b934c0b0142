//! Writes what compaction retains, and merges segments into groups.
//!
//! Nothing is written for a segment until one of its batches changes; the batches before that one
//! are then copied. An unchanged segment stays as it is, unless it is small and fits into a group.
//!
//! A segment must end at the offset where the next one begins, or a missing segment could not be
//! detected (`segment_check.rs`). So if a group's last batch is removed and no segment joins the
//! group, that batch is kept as an empty batch, as in Kafka.

use record::BatchHeader;
use runtime::Mutant;

use super::compaction::Compacted;
use super::error::LogError;
use super::partition_log::Log;
use super::replacement::{Cleaned, drop_cleaned};
use super::segments::ClosedSegment;
use super::txn_index::AbortedTransaction;

/// Leaves room below the format's limit of 2 GiB for batches that grow when they are rewritten.
const MERGED_BYTES_MAX: u64 = 7 << 28;
/// An unchanged segment is merged only up to this size, and half of `segment.bytes`.
const SMALL_BYTES_MAX: u64 = 4 << 20;

/// Replaces groups of consecutive segments, oldest first.
pub(super) struct CleanerOutput<'a> {
    log: &'a Log,
    aborted: &'a [AbortedTransaction],
    /// The segments of the open group.
    group: Vec<ClosedSegment>,
    /// The group's replacement. Until it exists, the group is one unchanged segment.
    cleaned: Option<Cleaned>,
    /// The leading bytes of the group's first segment that the replacement starts with.
    retained_bytes: u64,
    /// The empty batch that ends the group, unless another segment joins it.
    last_batch: Option<Vec<u8>>,
    /// The base offset of the `.cleaned` files that may exist.
    unfinished: Option<i64>,
    pub compacted: Compacted,
}

impl<'a> CleanerOutput<'a> {
    pub fn new(log: &'a Log, aborted: &'a [AbortedTransaction]) -> CleanerOutput<'a> {
        CleanerOutput {
            log,
            aborted,
            group: Vec::new(),
            cleaned: None,
            retained_bytes: 0,
            last_batch: None,
            unfinished: None,
            compacted: Compacted::default(),
        }
    }

    /// Starts to rewrite the next segment, whose first `retained_bytes` are unchanged.
    pub async fn begin_changed(
        &mut self,
        segment: &ClosedSegment,
        retained_bytes: u64,
    ) -> Result<(), LogError> {
        self.add(segment, retained_bytes).await?;
        self.create_replacement().await
    }

    /// Accepts the next segment, which has not changed. Only an empty batch follows its first
    /// `retained_bytes`.
    pub async fn accept_unchanged(
        &mut self,
        segment: &ClosedSegment,
        retained_bytes: u64,
    ) -> Result<(), LogError> {
        match segment.bytes <= SMALL_BYTES_MAX.min(u64::from(self.log.config().segment_bytes) / 2) {
            true => self.add(segment, retained_bytes).await,
            false => self.finish_group().await,
        }
    }

    /// Ends the current segment. `last_batch` is the empty form of its last batch, if that was
    /// removed.
    pub fn end_segment(&mut self, last_batch: Option<Vec<u8>>) {
        self.last_batch = last_batch.filter(|_| !self.group.is_empty());
    }

    /// Appends a retained batch of a segment that is being rewritten.
    pub async fn push(&mut self, batch: &[u8]) -> Result<(), LogError> {
        let cleaned = self.cleaned.as_mut().expect("the segment is being rewritten");
        // An entry lives as long as its marker: consumers need both or neither.
        if let Ok(header) = BatchHeader::parse_prefix(batch)
            && header.is_control()
            && header.records_count > 0
            && let Ok(at) =
                self.aborted.binary_search_by_key(&header.base_offset, |it| it.last_offset)
        {
            self.aborted[at].push_to(&mut cleaned.indexes.txn_index);
        }
        cleaned.push(batch, self.log.config().index_interval_bytes).await
    }

    /// Swaps in the replacement of the open group, if it has one.
    pub async fn finish_group(&mut self) -> Result<(), LogError> {
        if let Some(last_batch) = self.last_batch.take().filter(|_| self.cleaned.is_some()) {
            self.push(&last_batch).await?;
        }
        let group = std::mem::take(&mut self.group);
        let Some(cleaned) = self.cleaned.take() else { return Ok(()) };
        let cleaned = cleaned.finish(&self.log.dir, group[0].written_ms).await?;
        self.unfinished = None;
        self.compacted.segments_before += group.len();
        self.compacted.segments_after += 1;
        self.compacted.bytes_before += group.iter().map(|segment| segment.bytes).sum::<u64>();
        self.compacted.bytes_after += cleaned.bytes;
        let _permit = self.log.lock().await?;
        self.log.swap_in(&group, cleaned).await
    }

    /// Removes the files of the open group, after an error.
    pub async fn discard(self) {
        if let Some(base) = self.unfinished {
            drop_cleaned(&self.log.dir, base).await;
        }
    }

    async fn add(&mut self, segment: &ClosedSegment, retained_bytes: u64) -> Result<(), LogError> {
        if !self.joins(segment) {
            self.finish_group().await?;
            self.group.push(*segment);
            self.retained_bytes = retained_bytes;
            return Ok(());
        }
        self.create_replacement().await?;
        self.group.push(*segment);
        self.last_batch = None;
        self.copy(segment, retained_bytes).await
    }

    /// Whether `next` joins the open group. A group that lacks its last batch may exceed
    /// `segment.bytes` for it.
    fn joins(&self, next: &ClosedSegment) -> bool {
        let Some(first) = self.group.first() else { return false };
        let inner = self.log.inner.borrow();
        let segment_bytes = u64::from(inner.config.segment_bytes);
        let kept_bytes = self.cleaned.as_ref().map_or(self.retained_bytes, Cleaned::bytes);
        let bytes = kept_bytes + next.bytes;
        (bytes <= segment_bytes || (self.last_batch.is_some() && kept_bytes < segment_bytes))
            && bytes <= MERGED_BYTES_MAX
            && inner.segments.end_of(next.base_offset) - first.base_offset <= i64::from(i32::MAX)
    }

    async fn create_replacement(&mut self) -> Result<(), LogError> {
        if self.cleaned.is_some() {
            return Ok(());
        }
        let first = self.group[0];
        self.unfinished = Some(first.base_offset);
        self.cleaned = Some(Cleaned::create(&self.log.dir, first.base_offset).await?);
        self.copy(&first, self.retained_bytes).await
    }

    /// Appends the first `bytes` of a segment to the replacement.
    async fn copy(&mut self, segment: &ClosedSegment, bytes: u64) -> Result<(), LogError> {
        if bytes == 0 || Mutant::CleanerDropsUnchangedBatches.is_on() {
            return Ok(());
        }
        let mut scan = segment.scan(&self.log.dir).await?;
        while scan.position < bytes
            && let Some((_, batch)) = scan.next_verified().await?
        {
            self.push(&batch).await?;
            runtime::task::yield_if_needed().await;
        }
        Ok(())
    }
}
