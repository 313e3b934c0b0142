//! The offsets and segments of one log. Every move of an offset is a method here.
//!
//! Owned by the log's shard. A change is published after the bytes that it describes are written.
//! Invariants:
//! - The log start offset and the end offset never fall. The start may pass the end.
//! - Closed segments ascend, and each ends where the next one or the active segment begins.
//! - Batches are appended at the end of the active segment, which is empty after a roll.
//! - A segment is removed only once it lies before the log start offset, or is replaced.
//! - The generation is odd exactly while the files of a replacement are being swapped.
//! - A state for a checkpoint counts only the index entries that are in the files.

use std::ops::Range;

use runtime::Mutant;

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::hints::{Hint, Hints};
use super::log_dir::LogDir;
use super::prepare::REBUILD_READ_BYTES;
use super::segment_scan::SegmentScan;
use super::state::{ActiveState, LogState};
use super::time_index::TimestampOffset;

/// A checkpoint leaves the index entries of fewer bytes of batches in memory. After a crash, the
/// log's first write reads those batches again.
const UNINDEXED_BYTES_MAX: u32 = 1 << 20;

/// What is known about the largest timestamp of a closed segment.
#[derive(Clone, Copy, Debug)]
pub(super) enum LargestTimestamp {
    Exact(TimestampOffset),
    /// Batches that cannot be read may have a later one.
    AtLeast(TimestampOffset),
}

impl LargestTimestamp {
    pub fn known(self) -> TimestampOffset {
        let (LargestTimestamp::Exact(known) | LargestTimestamp::AtLeast(known)) = self;
        known
    }
}

/// A segment that is no longer appended to.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClosedSegment {
    pub base_offset: i64,
    pub bytes: u64,
    /// `None` until its time index was read.
    pub max_timestamp: Option<LargestTimestamp>,
    /// The modification time, used in place of timestamps that are absent or cannot be read.
    pub written_ms: i64,
    pub txn_index_bytes: u64,
}

impl ClosedSegment {
    /// The largest timestamp, for time-based retention and compaction lag.
    pub fn largest_ms(&self, now_ms: i64) -> i64 {
        match self.max_timestamp {
            Some(LargestTimestamp::Exact(last)) if last.timestamp >= 0 => last.timestamp,
            Some(largest) => largest.known().timestamp.max(self.written_ms),
            None => now_ms,
        }
    }

    /// A cursor over all its batches.
    pub async fn scan(&self, dir: &LogDir) -> Result<SegmentScan, LogError> {
        dir.scan(self.base_offset, 0..self.bytes, REBUILD_READ_BYTES).await
    }

    /// Whether the segment is too short for a batch. Also true if it has lost all its batches.
    pub fn is_placeholder(&self) -> bool {
        self.bytes < record::layout::BATCH_OVERHEAD as u64
    }
}

/// The segments of one log.
pub(super) struct Segments {
    /// Counts pending index bytes as if they were in the files.
    state: LogState,
    pending: PendingIndexes,
    /// The position in the last entry of the active segment's `.index` file.
    written_position: u32,
    /// The last entry of its `.timeindex` file.
    written_time_entry: TimestampOffset,
    /// Syncs write the pending entries until the file has one at or after this position.
    required_position: u32,
    /// Oldest first; `None` until the directory was listed.
    closed: Option<Vec<ClosedSegment>>,
    /// Log start offset requested by retention. Takes effect once the next checkpoint records it.
    wanted_start: i64,
    /// The active segment must be rolled before the first append after its extents.
    needs_roll: bool,
    /// Changes when a segment is replaced, which invalidates reads in progress.
    generation: u64,
    /// Counts the generations that ended with a change of batches.
    rewrites: u64,
    hints: Hints,
}

impl Segments {
    pub fn new(state: LogState) -> Segments {
        Segments {
            state,
            pending: PendingIndexes::default(),
            written_position: state.active.last_indexed_position(),
            written_time_entry: state.active.last_time_entry,
            // The last batch may be a large one.
            required_position: state.active.log_bytes,
            closed: None,
            wanted_start: state.log_start_offset,
            needs_roll: false,
            generation: 0,
            rewrites: 0,
            hints: Hints::default(),
        }
    }

    /// The segments of the same log at an earlier `state`. Reads in flight retry.
    pub fn reopened_at(&self, state: LogState) -> Segments {
        let (generation, rewrites) = ((self.generation | 1) + 1, self.rewrites + 1);
        Segments { generation, rewrites, ..Segments::new(state) }
    }

    pub fn state(&self) -> &LogState {
        &self.state
    }

    /// The state that the next checkpoint will record.
    pub fn state_to_checkpoint(&self) -> LogState {
        let log_start_offset = self.state.log_start_offset.max(self.wanted_start);
        let is_claimed = Mutant::UnwrittenIndexClaimed.is_on();
        let active = if is_claimed { self.state.active } else { self.active_as_written() };
        LogState { log_start_offset, active, ..self.state }
    }

    /// The active segment without the pending entries of its offset index and time index. That is a
    /// valid segment for every release: its indexes are only sparser.
    fn active_as_written(&self) -> ActiveState {
        let active = self.state.active;
        ActiveState {
            index_bytes: active.index_bytes - self.pending.index.len() as u32,
            time_index_bytes: active.time_index_bytes - self.pending.time_index.len() as u32,
            bytes_since_index: active.log_bytes - self.written_position,
            last_time_entry: self.written_time_entry,
            ..active
        }
    }

    /// Whether a checkpoint must write the pending index bytes. The first entry is due at once, so
    /// that a missing file shows.
    pub fn are_indexes_due(&self) -> bool {
        let is_lagging = self.written_position < self.required_position.max(1)
            || self.state.active.log_bytes - self.written_position >= UNINDEXED_BYTES_MAX;
        self.has_pending_aborts() || (is_lagging && !self.pending.is_empty())
    }

    /// Every sync must write these entries, because the last batches alone do not yield them.
    pub fn has_pending_aborts(&self) -> bool {
        !self.pending.txn_index.is_empty()
    }

    /// Makes the index entries due, up to the first one after the present batches.
    pub fn require_index_entries(&mut self) {
        self.required_position = self.state.active.log_bytes;
    }

    pub fn pending(&self) -> &PendingIndexes {
        &self.pending
    }

    pub fn needs_roll(&self) -> bool {
        self.needs_roll
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub fn rewrites(&self) -> u64 {
        self.rewrites
    }

    pub fn is_listed(&self) -> bool {
        self.closed.is_some()
    }

    /// Whether the segment that holds `offset` is known.
    pub fn can_locate(&self, offset: i64) -> bool {
        self.is_listed() || offset >= self.state.active.base_offset
    }

    /// The closed segments; none until the directory is listed.
    pub fn closed(&self) -> &[ClosedSegment] {
        self.closed.as_deref().unwrap_or_default()
    }

    /// The closed segments, each with the offset where the next one begins.
    pub fn closed_and_ends(&self) -> impl Iterator<Item = (&ClosedSegment, i64)> {
        let next = self.closed().iter().skip(1).map(|segment| segment.base_offset);
        self.closed().iter().zip(next.chain([self.state.active.base_offset]))
    }

    /// The closed segment with this base offset.
    pub fn get(&self, base: i64) -> Option<&ClosedSegment> {
        let closed = self.closed();
        closed.binary_search_by_key(&base, |it| it.base_offset).ok().map(|at| &closed[at])
    }

    pub fn contains(&self, base: i64) -> bool {
        base == self.state.active.base_offset || self.get(base).is_some()
    }

    /// The offset where the segment after segment `base` begins, or the log ends.
    pub fn end_of(&self, base: i64) -> i64 {
        let after = self.closed().partition_point(|segment| segment.base_offset <= base);
        let active = self.state.active.base_offset;
        let next = self.closed().get(after).map_or(active, |it| it.base_offset);
        if next > base { next } else { self.state.end_offset }
    }

    /// The base offset of the first placeholder that ends after the log start offset.
    pub fn first_placeholder(&self) -> Option<i64> {
        let mut readable = self.closed_and_ends().filter(|it| it.1 > self.state.log_start_offset);
        readable.find(|(it, _)| it.is_placeholder()).map(|(it, _)| it.base_offset)
    }

    pub fn check_range(&self, offset: i64) -> Result<(), LogError> {
        let LogState { log_start_offset, end_offset, .. } = self.state;
        if offset < log_start_offset || offset > end_offset {
            return Err(LogError::OutOfRange { offset, log_start_offset, end_offset });
        }
        Ok(())
    }

    pub fn hint(&self, offset: i64) -> Option<Hint> {
        self.hints.get(offset)
    }

    pub fn was_read(&self, offset: i64) -> bool {
        self.hints.was_read(offset)
    }

    /// Remembers where a read has ended, unless its segment is gone.
    pub fn add_hint(&mut self, hint: Hint) {
        if self.contains(hint.base_offset) {
            self.hints.add(hint);
        }
    }

    /// Returns whether the log start offset has risen.
    pub fn advance_start(&mut self, offset: i64) -> bool {
        let has_risen = offset > self.state.log_start_offset;
        self.state.log_start_offset = self.state.log_start_offset.max(offset);
        has_risen
    }

    pub fn request_start(&mut self, offset: i64) {
        self.wanted_start = self.wanted_start.max(offset.min(self.state.end_offset));
    }

    pub fn request_roll(&mut self) {
        self.needs_roll = true;
    }

    pub fn set_cleaned_offset(&mut self, offset: i64) {
        self.state.cleaned_offset = offset;
    }

    pub fn note_epoch(&mut self, epoch: i32) {
        self.state.latest_epoch = self.state.latest_epoch.max(epoch);
    }

    /// Publishes `bytes` of batches with these offsets, after which the segment is `active`.
    pub fn append(
        &mut self,
        offsets: Range<i64>,
        bytes: u64,
        active: ActiveState,
        indexes: &PendingIndexes,
    ) {
        let LogState { end_offset, active: before, .. } = self.state;
        assert_eq!(
            (offsets.start, active.base_offset, u64::from(active.log_bytes) - bytes),
            (end_offset, before.base_offset, u64::from(before.log_bytes)),
            "the batches were not written at the end of the log"
        );
        (self.state.active, self.state.end_offset) = (active, offsets.end);
        self.pending.extend(indexes);
    }

    /// Adds the entry that ends the active segment's time index.
    pub fn finish_time_index(&mut self) {
        self.state.active.add_time_entry(&mut self.pending);
    }

    /// Records that the files have all index entries of the active segment.
    pub fn clear_pending(&mut self) {
        self.pending = PendingIndexes::default();
        self.written_position = self.state.active.last_indexed_position();
        self.written_time_entry = self.state.active.last_time_entry;
    }

    /// Forgets the pending entries of the offset index and the time index, to derive them again.
    pub fn rewind_indexes(&mut self) {
        self.state.active = self.active_as_written();
        (self.pending.index, self.pending.time_index) = Default::default();
    }

    /// Takes over the `entries` that follow those in the files, with which the segment is `active`.
    pub fn extend_indexes(&mut self, active: ActiveState, entries: &PendingIndexes) {
        let end_offset = self.state.end_offset;
        self.append(end_offset..end_offset, 0, active, entries);
    }

    /// Takes over the active segment's state after a rebuild of its index files.
    pub fn reindex_active(&mut self, rebuilt: ActiveState) {
        assert_eq!(rebuilt.base_offset, self.state.active.base_offset, "reindexed another segment");
        self.state.active = rebuilt;
        self.written_position = rebuilt.last_indexed_position();
        self.written_time_entry = rebuilt.last_time_entry;
    }

    /// Begins an active segment at the end offset.
    fn begin_active(&mut self, now_ms: i64) {
        self.state.active = ActiveState::new(self.state.end_offset, now_ms);
        self.required_position = 0;
        self.clear_pending();
    }

    /// Closes the active segment, whose indexes are written, and begins one at the end offset.
    pub fn roll(&mut self, now_ms: i64) {
        let active = self.state.active;
        let base_offset = active.base_offset;
        assert!(self.pending.is_empty(), "segment {base_offset} has unwritten index entries");
        self.closed.as_mut().expect("the log is prepared").push(ClosedSegment {
            base_offset,
            bytes: active.log_bytes.into(),
            max_timestamp: Some(LargestTimestamp::Exact(active.last_time_entry)),
            written_ms: now_ms,
            txn_index_bytes: active.txn_index_bytes.into(),
        });
        self.state.closed_bytes += u64::from(active.log_bytes);
        self.begin_active(now_ms);
        self.needs_roll = false;
    }

    /// Puts a placeholder in the place of the empty active segment, and continues at `end_offset`.
    pub fn skip_to(&mut self, end_offset: i64, placeholder: ClosedSegment, now_ms: i64) {
        let (from, end) = (placeholder.base_offset, self.state.end_offset);
        assert!(from == end && end < end_offset, "{from}..{end_offset} does not follow {end}");
        self.state.closed_bytes += placeholder.bytes;
        self.state.end_offset = end_offset;
        self.begin_active(now_ms);
        self.closed.iter_mut().for_each(|closed| closed.push(placeholder));
    }

    /// Takes over the closed segments of a listing. Offsets before the first one count as deleted.
    pub fn adopt(&mut self, closed: Vec<ClosedSegment>) {
        self.advance_start(
            closed.first().map_or(self.state.active.base_offset, |it| it.base_offset),
        );
        self.state.closed_bytes = closed.iter().map(|segment| segment.bytes).sum();
        self.closed = Some(closed);
    }

    /// Frees the pending index bytes and the hints.
    pub fn drop_caches(&mut self) {
        self.rewind_indexes();
        (self.pending, self.hints) = Default::default();
    }

    /// Forgets the closed segments. Lookups that are using them retry.
    pub fn forget_listing(&mut self) {
        self.closed = None;
        self.generation += 2;
    }

    /// Removes a deleted segment with these offsets and this size.
    pub fn remove(&mut self, offsets: Range<i64>, bytes: u64) {
        let start = self.state.log_start_offset;
        assert!(offsets.end <= start, "deleted {offsets:?}, but the log starts at {start}");
        if let Some(closed) = &mut self.closed {
            closed.retain(|other| other.base_offset != offsets.start);
        }
        self.state.closed_bytes -= bytes;
        self.hints.remove_segments_before(offsets.end);
    }

    /// Replaces the closed segments of `group`, which may be empty, with `new`.
    pub fn replace(&mut self, group: &[ClosedSegment], new: ClosedSegment) {
        let closed = self.closed.as_mut().expect("the log is prepared");
        for ClosedSegment { base_offset, bytes, .. } in group {
            let found = closed.binary_search_by_key(base_offset, |it| it.base_offset);
            closed.remove(found.unwrap_or_else(|_| panic!("segment {base_offset} is not closed")));
            self.state.closed_bytes -= bytes;
        }
        closed.insert(closed.partition_point(|it| it.base_offset < new.base_offset), new);
        self.state.closed_bytes += new.bytes;
        self.rewrites += 1;
        self.hints = Hints::default();
    }

    /// Makes readers wait until [`Segments::end_swap`], and then retry.
    pub fn begin_swap(&mut self) {
        assert!(self.generation.is_multiple_of(2), "two replacements overlap");
        self.generation += 1;
    }

    /// If only some files were swapped, the next listing completes the swap.
    pub fn end_swap(&mut self, is_complete: bool) {
        self.generation += 1;
        self.rewrites += u64::from(!is_complete);
        self.closed.take_if(|_| !is_complete);
    }

    pub fn set_max_timestamp(&mut self, base: i64, timestamp: Option<LargestTimestamp>) {
        self.get_mut(base).into_iter().for_each(|segment| segment.max_timestamp = timestamp);
    }

    pub fn set_txn_index_bytes(&mut self, base: i64, bytes: u64) {
        self.get_mut(base).into_iter().for_each(|segment| segment.txn_index_bytes = bytes);
    }

    fn get_mut(&mut self, base: i64) -> Option<&mut ClosedSegment> {
        self.closed.iter_mut().flatten().find(|segment| segment.base_offset == base)
    }
}
