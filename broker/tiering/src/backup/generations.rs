//! The generations of a partition that match its log, and the decisions about them. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use remote_log::{BackupNote, GenerationName, SegmentName};

use crate::audit::StoredSegment;

/// A compacted partition is uploaded again when its backup exceeds twice its size by this much.
const REWRITE_BYTES_MIN: u64 = if cfg!(simulation) { 2_048 } else { 1 << 20 };
/// Any partition is, when its backup has this many segments more than its size calls for. Each upload
/// of an open segment therefore pays for at most `SEGMENT_BYTES_MIN` of a later rewrite.
const REWRITE_SEGMENTS_MIN: usize = if cfg!(simulation) { 16 } else { 1_000 };
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    pub name: GenerationName,
    /// The number of its directories, including those of interrupted uploads.
    pub segments: usize,
    /// The least end of those, or `i64::MAX`.
    pub first_end: i64,
    /// The end of its last complete segment, and that segment's note.
    pub tip: Option<(i64, BackupNote)>,
    /// The store has lost some of its objects.
    pub has_holes: bool,
}

impl Generation {
    pub fn new(name: GenerationName) -> Generation {
        Generation { name, segments: 0, first_end: i64::MAX, tip: None, has_holes: false }
    }

    pub fn set_segments(&mut self, names: &[SegmentName]) {
        self.segments = names.len();
        self.first_end = names.iter().map(|it| it.end_offset).min().unwrap_or(i64::MAX);
    }

    pub fn end(&self) -> Option<i64> {
        self.tip.map(|(end, _)| end)
    }

    pub fn is_usable(&self) -> bool {
        !self.has_holes && self.tip.is_some_and(|(_, note)| note.is_usable)
    }

    /// Whether a new generation would be much smaller than this one.
    pub fn is_wasteful(&self, log: LogSize) -> bool {
        let bytes = self.tip.map_or(0, |(_, note)| note.bytes);
        let needed = (log.bytes / SEGMENT_BYTES_MIN) as usize + 2 * log.segments;
        self.segments > needed + REWRITE_SEGMENTS_MIN
            || log.is_compacted && bytes > 2 * log.bytes + REWRITE_BYTES_MIN
    }
}

/// The local log of a partition.
#[derive(Clone, Copy)]
pub(crate) struct LogSize {
    pub bytes: u64,
    pub segments: usize,
    pub is_compacted: bool,
}

/// The end of the offsets from `start` on that `segments` hold without a gap.
pub(crate) fn reach(start: i64, segments: impl IntoIterator<Item = SegmentName>) -> i64 {
    let mut segments = Vec::from_iter(segments);
    segments.sort_unstable();
    let extend = |end: i64, it: &SegmentName| match it.base_offset <= end {
        true => end.max(it.end_offset),
        false => end,
    };
    segments.iter().fold(start, extend)
}

/// The uploads that have an index, with the size of their parts, by descending end and leader epoch.
/// The copy of a purge precedes its original, which may be half deleted.
pub(crate) fn indexed(stored: &BTreeMap<SegmentName, StoredSegment>) -> Vec<(SegmentName, u64)> {
    let indexed = stored.iter().filter(|(_, it)| it.has_index);
    let mut indexed = Vec::from_iter(indexed.map(|(name, it)| (*name, it.bytes)));
    indexed
        .sort_by_key(|(name, _)| Reverse((name.end_offset, name.leader_epoch, name.base_offset)));
    indexed
}

/// Follows [`indexed`] uploads from the first of them back to the one that holds `start`. Returns that
/// one and the size of all on the way, unless one is missing.
pub(crate) fn chain_back(indexed: &[(SegmentName, u64)], start: i64) -> Option<(SegmentName, u64)> {
    let precede = |(later, sum): (SegmentName, u64), (name, bytes): (SegmentName, u64)| {
        let is_next = later.base_offset > start && name.end_offset == later.base_offset;
        if is_next { (name, sum + bytes) } else { (later, sum) }
    };
    indexed.iter().copied().reduce(precede).filter(|(first, _)| first.base_offset <= start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_reach_up_to_their_first_gap() {
        let name = |(base_offset, end_offset)| SegmentName {
            base_offset,
            end_offset,
            leader_epoch: 0,
            id: 0,
        };
        let segments = [(10, 12), (0, 10), (10, 20), (25, 30)].map(name);
        assert_eq!([0, 15, 22, 25].map(|start| reach(start, segments)), [20, 20, 22, 30]);
    }

    #[test]
    fn a_chain_skips_rivals_and_interrupted_uploads_and_ends_at_a_gap() {
        let upload = |(base_offset, end_offset, leader_epoch, has_index)| {
            let name = SegmentName { base_offset, end_offset, leader_epoch, id: 0 };
            (name, StoredSegment { has_index, bytes: (end_offset - base_offset) as u64 })
        };
        let uploads = [
            (0, 5, 0, true),
            (5, 10, 0, false),
            (10, 20, 0, true),
            (20, 26, 0, true),
            (20, 24, 1, true),
            (24, 30, 1, true),
            (30, 40, 1, false),
        ];
        let indexed = indexed(&BTreeMap::from(uploads.map(upload)));
        let chain = |start| chain_back(&indexed, start).map(|(it, bytes)| (it.base_offset, bytes));
        assert_eq!(
            [24, 23, 10, 9].map(chain),
            [Some((24, 6)), Some((20, 10)), Some((10, 20)), None]
        );
    }

    #[test]
    fn a_rewritten_generation_is_not_wasteful_however_small_the_segments_are() {
        let name = GenerationName { number: 0, leader_epoch: 0, id: 0 };
        let of = |segments, bytes| Generation {
            segments,
            tip: Some((1, BackupNote { bytes, ..BackupNote::default() })),
            ..Generation::new(name)
        };
        let log = LogSize { bytes: 5 << 20, segments: 5_000, is_compacted: true };
        assert!(!of(5_000, 5 << 20).is_wasteful(log));
        assert!(of(12_000, 5 << 20).is_wasteful(log) && of(5_000, 12 << 20).is_wasteful(log));
        assert!(!of(5_000, 12 << 20).is_wasteful(LogSize { is_compacted: false, ..log }));
    }
}
