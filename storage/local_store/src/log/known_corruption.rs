//! Remembers the segments that reads have found corrupt, until they are replaced or deleted.
//!
//! It is one source of `holes.rs`, and in memory only: after a restart, a reader or the scrubber
//! finds the corruption again, unless the listing has loaded its mark (`unrepairable.rs`).

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use super::partition_log::Log;
use super::segments::Segments;

/// What is known about a corrupt segment. Of several, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Corruption {
    /// Some of its offsets cannot be read here.
    Found,
    /// No other replica could supply them to a repair, a copy or an upload either.
    Everywhere,
}

/// What one log knows about corrupt segments. It ends with the segment that it is about.
#[derive(Default)]
pub(super) struct KnownCorruption {
    /// By the base offset of the segment.
    found: BTreeMap<i64, Corruption>,
    /// Base offset of the last segment that compaction or recovery found corrupt.
    uncleanable: Option<i64>,
    /// The base offset of each scrub in progress.
    scrubs: Vec<Weak<i64>>,
}

impl KnownCorruption {
    pub fn of(&self, base: i64) -> Option<Corruption> {
        self.found.get(&base).copied()
    }

    /// The base offsets of the corrupt segments, in order.
    pub fn segments(&self) -> impl Iterator<Item = (i64, Corruption)> {
        self.found.iter().map(|(base, corruption)| (*base, *corruption))
    }

    /// Records that the directory has a mark for segment `base`.
    pub fn adopt_mark(&mut self, base: i64) {
        self.found.insert(base, Corruption::Everywhere);
    }

    /// The closed segment up to which compaction skips the log.
    pub fn uncleanable(&self, segments: &Segments) -> Option<i64> {
        self.uncleanable.filter(|base| segments.get(*base).is_some())
    }

    /// Returns false if compaction already skips segment `base`.
    pub fn mark_uncleanable(&mut self, base: i64) -> bool {
        let is_new = self.uncleanable < Some(base);
        self.uncleanable = self.uncleanable.max(Some(base));
        is_new
    }

    pub fn mark_repaired(&mut self, base: i64) {
        self.uncleanable.take_if(|known| *known == base);
    }

    /// Registers a scrub of segment `base`. The result loses its weak reference with a replacement.
    pub fn begin_scrub(&mut self, base: i64) -> Rc<i64> {
        let registration = Rc::new(base);
        self.scrubs.retain(|other| other.strong_count() > 0);
        self.scrubs.push(Rc::downgrade(&registration));
        registration
    }

    pub fn forget_replaced(&mut self, bases: &[i64]) {
        self.found.retain(|base, _| !bases.contains(base));
        self.scrubs.retain(|it| it.upgrade().is_some_and(|base| !bases.contains(&base)));
    }

    /// Forgets the segments before `offset`, except the `kept` ones.
    pub fn forget_deleted(&mut self, offset: i64, kept: &[i64]) {
        self.found.retain(|base, _| *base >= offset || kept.contains(base));
    }
}

impl Log {
    /// Records corruption in the segment with this base offset.
    pub fn note_corruption(&self, base_offset: i64, corruption: Corruption) {
        let mut inner = self.inner.borrow_mut();
        // A placeholder has no records to lose, and its size identifies it.
        if !inner.segments.get(base_offset).is_some_and(|it| it.is_placeholder()) {
            let known = inner.corruption.found.entry(base_offset).or_insert(corruption);
            *known = corruption.max(*known);
        }
    }
}
