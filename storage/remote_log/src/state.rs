//! The uploaded segments of a partition: replicated state, changed only by committed entries.
//!
//! A replica may apply entries again on top of newer state, after a restart or a catch-up. Every
//! change therefore has a version or is monotonic.
//!
//! Invariants:
//! - Segments are ordered by offset and do not overlap, and each ends after `start`.
//! - `version` counts the uploads, replacements, clearings and rewinds that were ever committed.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::segment::{RemoteSegment, SegmentName};

/// The body of an entry item that concerns the remote log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteChange {
    /// A segment is completely in the bucket.
    Add {
        /// The version after this change.
        version: u64,
        /// The partition's log start offset at this point of the Raft log.
        log_start: i64,
        /// The segment.
        segment: RemoteSegment,
    },
    /// Tiering was turned off, and the remote segments are given up.
    Clear {
        /// The version after this change.
        version: u64,
    },
    /// Local retention: the replicas delete their uploaded records before this offset.
    LocalStart(i64),
    /// The store has lost records that are still local. The segments from `offset` on are dropped,
    /// so that they are uploaded again. From format version 7 on.
    Rewind {
        /// The version after this change.
        version: u64,
        /// The base offset of the first segment to drop.
        offset: i64,
    },
    /// Uploads of the records before this offset may begin. The leader has marked the segments of
    /// other histories before. From format version 7 on.
    Begin(i64),
    /// A purge has copied the first segment without its deleted records. From format version 15 on.
    ReplaceFirst {
        /// The version after this change.
        version: u64,
        /// The copy. It has the same end, and begins at a committed log start offset.
        segment: RemoteSegment,
    },
}

/// The remote segments of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteLog {
    version: u64,
    start: i64,
    bytes: u64,
    segments: VecDeque<RemoteSegment>,
    /// Stored and sent apart from the other fields, which keep the bytes of format version 5.
    #[serde(skip)]
    begun_end: Option<i64>,
}

/// What a lagging replica lacks of another replica's [`RemoteLog`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteUpdate {
    version: u64,
    start: i64,
    /// The receiver's last segment, if the source has it too; `segments` follow it.
    after: Option<SegmentName>,
    segments: Vec<RemoteSegment>,
}

impl RemoteLog {
    /// The number of versioned changes so far.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The log start offset, provided that there are segments.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// The offset after the last segment, if there is one.
    pub fn end(&self) -> Option<i64> {
        self.segments.back().map(|last| last.name.end_offset)
    }

    /// The offset of the latest [`RemoteChange::Begin`]. No upload of this history ends after it.
    pub fn begun_end(&self) -> Option<i64> {
        self.begun_end
    }

    /// Applies a [`RemoteChange::Begin`].
    pub fn begin(&mut self, end: i64) {
        self.begun_end = self.begun_end.max(Some(end));
    }

    /// The size of all segments.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The segments, oldest first.
    pub fn segments(&self) -> &VecDeque<RemoteSegment> {
        &self.segments
    }

    /// Grows whenever a segment is dropped.
    pub fn dropped(&self) -> u64 {
        self.version - self.segments.len() as u64
    }

    /// The segments that end after `offset`.
    pub fn segments_from(&self, offset: i64) -> impl Iterator<Item = &RemoteSegment> + Clone {
        self.segments.range(self.segments.partition_point(|it| it.name.end_offset <= offset)..)
    }

    /// The segment that holds `offset`.
    pub fn find(&self, offset: i64) -> Option<&RemoteSegment> {
        self.segments_from(offset).next().filter(|it| it.name.base_offset <= offset)
    }

    /// Whether this upload is committed and not deleted.
    pub fn contains(&self, name: SegmentName) -> bool {
        self.find(name.end_offset - 1).is_some_and(|it| it.name == name)
    }

    /// Applies a committed change. Returns the offset before which local records may be deleted
    /// now, if the change is about that.
    pub fn apply(&mut self, change: RemoteChange) -> Option<i64> {
        match change {
            RemoteChange::Add { version, log_start, segment } if version > self.version => {
                self.version = version;
                let first = self.end().map_or(segment.name.base_offset, |_| log_start);
                self.push(segment);
                self.advance_start(log_start.max(first));
            }
            RemoteChange::Clear { version } if version > self.version => {
                (self.version, self.segments, self.bytes) = (version, VecDeque::new(), 0);
            }
            RemoteChange::Rewind { version, offset } if version > self.version => {
                self.version = version;
                while let Some(last) = self.segments.pop_back_if(|it| it.name.base_offset >= offset)
                {
                    self.bytes -= u64::from(last.bytes);
                }
            }
            RemoteChange::ReplaceFirst { version, segment } if version > self.version => {
                self.version = version;
                self.advance_start(segment.name.base_offset);
                if let Some(first) = self.segments.front_mut()
                    && first.name.end_offset == segment.name.end_offset
                {
                    self.bytes = self.bytes - u64::from(first.bytes) + u64::from(segment.bytes);
                    *first = segment;
                }
            }
            RemoteChange::Add { .. }
            | RemoteChange::Clear { .. }
            | RemoteChange::Rewind { .. }
            | RemoteChange::ReplaceFirst { .. } => {}
            RemoteChange::Begin(end) => self.begin(end),
            RemoteChange::LocalStart(offset) => return self.end().map(|end| offset.min(end)),
        }
        None
    }

    fn push(&mut self, segment: RemoteSegment) {
        if self.segments.len() == self.segments.capacity() {
            // Doubling would waste up to half of the memory.
            self.segments.reserve_exact(self.segments.len() / 4 + 1);
        }
        self.bytes += u64::from(segment.bytes);
        self.segments.push_back(segment);
    }

    /// Applies a log start offset, and drops the segments before it.
    pub fn advance_start(&mut self, to: i64) {
        self.start = self.start.max(to);
        let start = self.start;
        while let Some(first) = self.segments.pop_front_if(|it| it.name.end_offset <= start) {
            self.bytes -= u64::from(first.bytes);
        }
        if self.segments.capacity() > 2 * self.segments.len() {
            self.segments.shrink_to_fit();
        }
    }

    /// The update for a replica whose last segment is `last`.
    pub fn update_after(&self, last: Option<SegmentName>) -> RemoteUpdate {
        let after = last.filter(|last| self.contains(*last));
        let segments = self.segments_from(after.map_or(i64::MIN, |last| last.end_offset));
        let (version, start) = (self.version, self.start);
        RemoteUpdate { version, start, after, segments: segments.copied().collect() }
    }

    /// Adopts another replica's state if it is newer. Returns false if only the whole list will do: this
    /// state has changed since the update was requested, or an earlier segment may have been replaced.
    pub fn adopt(&mut self, update: RemoteUpdate) -> bool {
        if update.version > self.version {
            let has_only_added = update.version - self.version == update.segments.len() as u64;
            match update.after {
                None => (self.segments, self.bytes) = (VecDeque::new(), 0),
                last if has_only_added && last == self.segments.back().map(|it| it.name) => {}
                Some(_) => return false,
            }
            self.version = update.version;
            update.segments.into_iter().for_each(|segment| self.push(segment));
        }
        self.advance_start(update.start);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(version: u64, offsets: std::ops::Range<i64>, log_start: i64) -> RemoteChange {
        let (base_offset, end_offset) = (offsets.start, offsets.end);
        let name = SegmentName { base_offset, end_offset, leader_epoch: 1, id: version };
        let segment =
            RemoteSegment { name, bytes: 100, index_bytes: 9, max_timestamp: 5, largest_ms: 5 };
        RemoteChange::Add { version, log_start, segment }
    }

    /// Uploads, local retention, a clearing, uploads that overlap the cleared ones, a rewind and a purge.
    fn history() -> Vec<RemoteChange> {
        let (local, clear) = (RemoteChange::LocalStart(10), RemoteChange::Clear { version: 4 });
        let early = [add(1, 0..10, 0), add(2, 10..20, 0), local, add(3, 20..30, 0), clear];
        let later = [add(5, 10..25, 10), add(6, 25..40, 25), add(7, 40..50, 25)];
        let again = [RemoteChange::Rewind { version: 8, offset: 40 }, add(9, 40..45, 25)];
        let RemoteChange::Add { version, segment, .. } = add(10, 30..40, 30) else { panic!() };
        let purge = [RemoteChange::ReplaceFirst { version, segment }];
        [&early[..], &later, &again, &purge].concat()
    }

    fn after(changes: &[RemoteChange]) -> RemoteLog {
        let mut log = RemoteLog::default();
        changes.iter().for_each(|change| _ = log.apply(*change));
        log
    }

    #[test]
    fn replaying_any_suffix_changes_nothing() {
        let whole = after(&history());
        assert_eq!((whole.start(), whole.end(), whole.bytes()), (30, Some(45), 200));
        assert_eq!(whole.segments()[0].name.base_offset, 30);
        for from in 0..history().len() {
            assert_eq!(after(&[&history()[..], &history()[from..]].concat()), whole);
        }
    }

    #[test]
    fn a_replica_at_any_point_adopts_any_later_state() {
        for newer in 0..=history().len() {
            let source = after(&history()[..newer]);
            for older in 0..=newer {
                let mut replica = after(&history()[..older]);
                let last = replica.segments().back().map(|it| it.name);
                let fits = replica.adopt(source.update_after(last));
                assert!(fits || newer > 8, "only a rewind or a purge takes the whole list");
                assert!(fits || replica.adopt(source.update_after(None)));
                assert_eq!(replica, source, "from {older} to {newer}");
            }
        }
    }

    #[test]
    fn the_end_of_the_begun_uploads_outlives_their_segments_and_never_goes_back() {
        let begun = [RemoteChange::Begin(50), RemoteChange::Begin(10)];
        let mut log = after(&[&begun[..], &history()[..]].concat());
        log.advance_start(99);
        assert_eq!((log.end(), log.begun_end()), (None, Some(50)));
    }

    #[test]
    fn local_records_are_released_only_as_far_as_they_are_uploaded() {
        let release = RemoteChange::LocalStart(99);
        assert_eq!(after(&[]).apply(release), None);
        assert_eq!(after(&history()[..2]).apply(release), Some(20));
        assert_eq!(after(&history()[..5]).apply(release), None, "the segments were cleared");
    }
}
