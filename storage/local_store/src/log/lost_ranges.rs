//! Lost ranges: offsets whose batches a replica knows only by their headers.
//!
//! A leader assigns an offset once, so a valid batch with a range's offsets and leader epoch is the
//! lost one, wherever it is found.
//!
//! Invariant: the ranges ascend, are not empty and do not overlap. Adjacent ones differ in epoch.

use std::ops::Range;

use record::BatchHeader;

/// Consecutive lost batches of one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LostRange {
    pub base_offset: i64,
    /// The offset after the last batch.
    pub end_offset: i64,
    pub leader_epoch: i32,
}

impl LostRange {
    /// The range of one batch.
    pub fn of(batch: &BatchHeader) -> LostRange {
        (batch.base_offset, batch.next_offset(), batch.partition_leader_epoch).into()
    }

    /// The offsets of its batches.
    pub fn offsets(self) -> Range<i64> {
        self.base_offset..self.end_offset
    }

    /// Its part within `offsets`, if it has any.
    pub fn within(self, offsets: &Range<i64>) -> Option<LostRange> {
        let base_offset = self.base_offset.max(offsets.start);
        let end_offset = self.end_offset.min(offsets.end);
        (base_offset < end_offset).then_some(LostRange { base_offset, end_offset, ..self })
    }
}

/// The fields of a [`LostRange`], as they are stored and sent.
pub type StoredRange = (i64, i64, i32);

impl From<StoredRange> for LostRange {
    fn from((base_offset, end_offset, leader_epoch): StoredRange) -> LostRange {
        LostRange { base_offset, end_offset, leader_epoch }
    }
}

/// The lost ranges of one replica. Almost always empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostRanges(Box<[LostRange]>);

impl LostRanges {
    /// Whether nothing is lost.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges, in order.
    pub fn iter(&self) -> impl Iterator<Item = LostRange> {
        self.0.iter().copied()
    }

    /// The offset after the last range, or 0.
    pub fn end_offset(&self) -> i64 {
        self.0.last().map_or(0, |last| last.end_offset)
    }

    /// The parts of the ranges that lie within `offsets`.
    #[inline]
    pub fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = LostRange> {
        self.0.iter().filter_map(move |range| range.within(&offsets))
    }

    /// The rest of the range that contains `offset`.
    pub fn at(&self, offset: i64) -> Option<LostRange> {
        self.within(offset..i64::MAX).next().filter(|rest| rest.base_offset == offset)
    }

    /// [`LostRanges::within`], for a checkpoint or a peer.
    pub fn stored(&self, offsets: Range<i64>) -> Vec<StoredRange> {
        self.within(offsets).map(|it| (it.base_offset, it.end_offset, it.leader_epoch)).collect()
    }

    /// Adds a range, in the place of any others at its offsets.
    pub fn add(&mut self, range: LostRange) {
        self.replace(range.offsets(), Some(range));
    }

    /// Removes these offsets from the ranges.
    pub fn remove(&mut self, offsets: Range<i64>) {
        self.replace(offsets, None);
    }

    fn replace(&mut self, offsets: Range<i64>, by: Option<LostRange>) {
        if offsets.is_empty() {
            return;
        }
        let (before, after) = (self.within(0..offsets.start), self.within(offsets.end..i64::MAX));
        let mut ranges: Vec<LostRange> = before.chain(by).chain(after).collect();
        ranges.dedup_by(|next, kept| {
            let continues =
                kept.end_offset == next.base_offset && kept.leader_epoch == next.leader_epoch;
            if continues {
                kept.end_offset = next.end_offset;
            }
            continues
        });
        self.0 = ranges.into();
    }
}

impl<T: Into<LostRange>> FromIterator<T> for LostRanges {
    fn from_iter<I: IntoIterator<Item = T>>(ranges: I) -> LostRanges {
        let mut all = LostRanges::default();
        ranges.into_iter().for_each(|range| all.add(range.into()));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_one_epoch_merge_and_a_removal_splits_them() {
        let added: [StoredRange; 5] =
            [(20, 30, 1), (0, 10, 1), (10, 20, 1), (25, 40, 2), (9, 5, 3)];
        let mut lost = LostRanges::from_iter(added);
        assert_eq!(lost.stored(0..35), [(0, 25, 1), (25, 35, 2)]);
        lost.remove(5..10);
        assert_eq!(lost.stored(0..99), [(0, 5, 1), (10, 25, 1), (25, 40, 2)]);
        let rests = [4, 5, 25, 40].map(|offset| lost.at(offset).map(LostRange::offsets));
        assert_eq!(rests, [Some(4..5), None, Some(25..40), None]);
    }
}
