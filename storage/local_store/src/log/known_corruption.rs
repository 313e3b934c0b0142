//! Remembers the segments that reads have found corrupt, until they are replaced or deleted.
//!
//! Code that deletes a replica's files for another reason than expiry consults this: other replicas
//! may lack the same records. It is in memory only; after a restart, a reader or the scrubber finds
//! the corruption again. What must outlast a restart is in `unrepairable.rs`.

use std::ops::Range;

use super::partition_log::Log;

/// What is known about a corrupt segment. Of several, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Corruption {
    /// Some of its offsets cannot be read here.
    Found,
    /// No other replica could supply them to a repair, a copy or an upload either.
    Everywhere,
}

impl Log {
    /// Records corruption in the segment with this base offset.
    pub fn note_corruption(&self, base_offset: i64, corruption: Corruption) {
        let mut inner = self.inner.borrow_mut();
        // A placeholder has no records to lose, and its size identifies it.
        if !inner.closed_segment(base_offset).is_some_and(|it| it.is_placeholder()) {
            let known = inner.known_corruption.entry(base_offset).or_insert(corruption);
            *known = corruption.max(*known);
        }
    }

    /// The offsets of the segments with at least this corruption, in order. An idle log may report
    /// a later end.
    pub fn segments_with(&self, least: Corruption) -> Vec<Range<i64>> {
        let inner = self.inner.borrow();
        let offsets = |base| base..inner.segment_after(base).unwrap_or(inner.state.end_offset);
        let known = inner.known_corruption.iter().filter(|(_, it)| **it >= least);
        known.map(|(base, _)| offsets(*base)).collect()
    }

    /// The base offset of the first segment that is known to be corrupt or missing.
    pub fn first_known_hole(&self) -> Option<i64> {
        let found = self.inner.borrow().known_corruption.keys().next().copied();
        found.into_iter().chain(self.corrupt_segment()).min()
    }
}
