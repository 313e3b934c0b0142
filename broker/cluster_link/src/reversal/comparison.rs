//! Finds the first committed record of a partition that the source lacks. Pure.
//!
//! Below the promotion point the source's log is a copy of ours, so one batch is compared there, to
//! notice a log that lost its tail and was written again. From the point on, a batch counts as
//! copied only if the source has the identical one. Whatever is not proved copied counts as lost.
//!
//! If the source has trimmed or compacted that one batch away, only a later identical batch proves
//! the records before it. Without one they count as lost as soon as the reversal would delete them.

use std::ops::Range;

use metadata::PartitionPoint;

use super::listing::{Listing, READ_BYTES_MAX, Summary};

const FIRST_READ_BYTES: u32 = 16 << 10;
/// The rest of a partition counts as lost after so many listings.
const ROUNDS_MAX: u32 = 32;

/// The comparison of one partition with its promoted copy.
pub(super) struct Comparison {
    point: PartitionPoint,
    is_compacted: bool,
    /// Everything before it is compared.
    offset: i64,
    rounds: u32,
    /// The end of the last batch that the source has too.
    same_end: i64,
    /// From here on, nothing shows that what the source has removed were our records.
    unproved_start: Option<i64>,
    has_other_batches: bool,
}

/// How a partition differs from the source's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    /// From the first record that the source may lack to the end of our log; empty if there is none.
    pub lost: Range<i64>,
    /// The first record that the source is known to lack is in a transaction that has not ended.
    pub is_open: bool,
    /// Offsets that we still have, and that the source has deleted.
    pub expired: Range<i64>,
    /// The source's log continues ours, so a mirror can append to it.
    pub is_continued: bool,
    /// The source's log is longer.
    pub is_behind: bool,
    /// From here on the source may have compacted other records than ours away.
    pub unproved_start: Option<i64>,
}

impl Difference {
    /// Counts the unproved records as lost, for a topic that is to be deleted.
    pub(super) fn lose_unproved(&mut self) {
        if let Some(start) = self.unproved_start {
            self.lost.start = self.lost.start.min(start);
        }
    }
}

enum Verdict {
    Fine,
    Lost,
    /// The logs differ below the promotion point.
    PointIsWrong,
}

impl Comparison {
    pub(super) fn new(point: PartitionPoint, is_compacted: bool) -> Comparison {
        let offset = (point.stable.min(point.end) - 1).max(0);
        Comparison {
            point,
            is_compacted,
            offset,
            rounds: 0,
            same_end: 0,
            unproved_start: None,
            has_other_batches: false,
        }
    }

    /// The offset and the bytes to list next.
    pub(super) fn next_read(&self) -> (i64, u32) {
        (self.offset, READ_BYTES_MAX.min(FIRST_READ_BYTES << (2 * self.rounds.min(4))))
    }

    /// Whether the source has yet to abort the transactions that were open at the promotion.
    pub(super) fn must_wait(&self, theirs: &Listing) -> bool {
        theirs.stable < self.point.end.min(theirs.end)
    }

    /// Compares our next listing with the source's from the same offset. `None` asks for another.
    pub(super) fn step(&mut self, ours: &Listing, theirs: &Listing) -> Option<Difference> {
        let known_end = if theirs.next >= theirs.stable { i64::MAX } else { theirs.next };
        (self.offset, self.rounds) = (ours.next, self.rounds + 1);
        for batch in &ours.batches {
            if batch.base >= known_end {
                self.offset = batch.base;
                break;
            }
            match self.compare(batch, ours, theirs) {
                Verdict::Fine => {}
                Verdict::Lost => return Some(self.difference(batch.base, ours, theirs)),
                Verdict::PointIsWrong => {
                    *self = Comparison::new(PartitionPoint::default(), self.is_compacted);
                    return None;
                }
            }
        }
        let is_over = self.offset >= ours.stable || self.rounds >= ROUNDS_MAX;
        is_over.then(|| self.difference(self.offset.min(ours.stable), ours, theirs))
    }

    fn compare(&mut self, batch: &Summary, ours: &Listing, theirs: &Listing) -> Verdict {
        let was_copied = batch.last < self.point.end.min(theirs.end);
        let copy = theirs.batches.iter().find(|it| it.last >= batch.base && it.base <= batch.last);
        let is_same = |copy: &Summary| {
            // Each side compacts at its own time, and a mirror rebuilds its first batch.
            let may_be_rewritten = match copy.base == batch.base {
                true => copy.is_compacted || batch.is_compacted,
                false => copy.base.max(batch.base) <= ours.start.max(theirs.start),
            };
            let is_identical = (copy.base, copy.fingerprint) == (batch.base, batch.fingerprint);
            copy.last == batch.last && (is_identical || (was_copied && may_be_rewritten))
        };
        // Before the first match, an invisible batch stands for the unlisted records before it too.
        if copy.is_none() && was_copied && (batch.is_visible || self.same_end == 0) {
            self.unproved_start = self.unproved_start.or(Some(self.same_end));
        }
        let is_kept = match copy {
            Some(copy) if is_same(copy) => {
                self.same_end = batch.last + 1;
                if batch.is_visible && copy.fingerprint == batch.fingerprint {
                    self.unproved_start = None;
                }
                // The promotion may have aborted a transaction that was committed here.
                copy.is_visible
            }
            None if was_copied && batch.last < theirs.start => true,
            // Compaction also removes the records of a transaction that the promotion aborted.
            None if was_copied && self.is_compacted => {
                !batch.is_transactional || batch.base < self.point.stable
            }
            _ if was_copied => return Verdict::PointIsWrong,
            _ => {
                self.has_other_batches = true;
                false
            }
        };
        if batch.is_visible && !is_kept { Verdict::Lost } else { Verdict::Fine }
    }

    fn difference(&self, first_lost: i64, ours: &Listing, theirs: &Listing) -> Difference {
        let unproved_start = self.unproved_start.map(|start| start.max(ours.start));
        // Even a topic that continues in place follows the source's log start.
        let trimmed = unproved_start.filter(|start| *start < theirs.start);
        let first_lost = trimmed.map_or(first_lost, |start| start.min(first_lost));
        let lost = first_lost.max(ours.start)..ours.end;
        let is_prefix = ours.end <= self.point.end.min(theirs.end) || self.same_end == ours.end;
        Difference {
            is_open: !lost.is_empty() && lost.start >= ours.stable,
            expired: ours.start..theirs.start.min(lost.start).max(ours.start),
            is_continued: lost.is_empty()
                && !self.has_other_batches
                && is_prefix
                && (theirs.start <= ours.end || ours.end == 0),
            is_behind: theirs.end > ours.end,
            unproved_start,
            lost,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log with one batch per offset, of which two are listed at a time. A lowercase letter is a
    /// plain record, an uppercase one a committed transactional record, and `!` before it makes that
    /// aborted. `#` is a marker, `.` a gap, `_` a deleted offset, and `|` the last stable offset.
    fn list(log: &str, offset: i64) -> Listing {
        let (mut batches, mut start, mut stable, mut end) = (Vec::new(), 0, None, 0);
        let mut is_aborted = false;
        for symbol in log.chars() {
            match symbol {
                '!' => is_aborted = true,
                '|' => stable = Some(end),
                '_' => (start, end) = (end + 1, end + 1),
                '.' => end += 1,
                _ => {
                    batches.push(Summary {
                        base: end,
                        last: end,
                        fingerprint: symbol.into(),
                        is_visible: !std::mem::take(&mut is_aborted) && symbol != '#',
                        is_transactional: !symbol.is_lowercase(),
                        is_compacted: false,
                    });
                    end += 1;
                }
            }
        }
        let stable = stable.unwrap_or(end);
        let from = offset.min(stable - 1).max(start);
        let next = (from + 2).min(stable).max(from);
        batches.retain(|it| (from..next).contains(&it.base));
        Listing { start, stable, end, from, next, is_read_only: false, batches }
    }

    fn compare(ours: &str, theirs: &str, (stable, end): (i64, i64)) -> Difference {
        let is_compacted = ours.contains('.') || theirs.contains('.');
        let mut comparison = Comparison::new(PartitionPoint { end, stable }, is_compacted);
        loop {
            let ours = list(ours, comparison.next_read().0);
            if let Some(difference) = comparison.step(&ours, &list(theirs, ours.from)) {
                return difference;
            }
        }
    }

    #[test]
    fn a_log_that_the_source_continues_is_kept() {
        for (ours, theirs, point) in [
            ("", "", (0, 0)),
            ("", "__x", (0, 0)),
            ("abc", "abc", (3, 3)),
            ("abc", "abcxy", (3, 3)),
            // Batches were copied after the point was read, or no point was read.
            ("abcde", "abcdexy", (1, 1)),
            ("abcde", "abcdexy", (0, 0)),
            // We lost a tail that the source had copied.
            ("a", "abcx", (3, 3)),
            ("abc", "a..x", (3, 3)),
            ("a..", "abcx", (3, 3)),
            ("abc", "__cx", (3, 3)),
            ("A#!B#", "A#!B#x", (2, 3)),
        ] {
            let difference = compare(ours, theirs, point);
            assert!(difference.is_continued && difference.lost.is_empty(), "{ours} {theirs}");
        }
    }

    #[test]
    fn the_loss_begins_at_the_first_committed_record_that_the_source_lacks() {
        for (ours, theirs, point, lost) in [
            ("abcde", "abc", (3, 3), 3..5),
            ("abcde", "abcxyz", (3, 3), 3..5),
            ("abcde", "abcdx", (1, 1), 4..5),
            // The promotion aborted a transaction that we committed.
            ("aBc#", "a!Bc#x", (1, 3), 1..4),
            ("aBc#", "a.c#x", (1, 3), 1..4),
            ("a!B#c", "axy", (1, 1), 3..4),
            // We lost our tail, and wrote other records at offsets that had been copied.
            ("apq", "abcx", (3, 3), 1..3),
            // Nothing shows that the source ever had them.
            ("abc", "____x", (1, 1), 0..3),
            ("apq", "___x", (3, 3), 0..3),
            ("ab", "___x", (2, 2), 0..2),
            ("abc", "a..x", (1, 1), 1..3),
        ] {
            let difference = compare(ours, theirs, point);
            assert_eq!(
                (difference.lost, difference.is_continued),
                (lost, false),
                "{ours} {theirs}"
            );
            assert!(!difference.is_open);
        }
    }

    #[test]
    fn a_log_that_differs_without_a_committed_record_loses_nothing_but_is_not_continued() {
        for (ours, theirs, point) in
            [("a!B#", "axy", (1, 1)), ("a#", "a", (1, 1)), ("a..", "axy", (1, 1))]
        {
            let difference = compare(ours, theirs, point);
            assert!(difference.lost.is_empty() && !difference.is_continued, "{ours} {theirs}");
        }
        assert_eq!(compare("_bc", "__cx", (3, 3)).expired, 1..2);
    }

    #[test]
    fn a_replacement_loses_what_the_source_compacted_away_unless_a_later_batch_matches() {
        for (ours, theirs, point, lost) in [
            ("apq", "a..x", (3, 3), 0..3),
            ("apq", "a..x", (1, 3), 1..3),
            ("abc", "a.cx", (1, 3), 3..3),
            ("abcd", "a..dx", (3, 3), 4..4),
        ] {
            let mut difference = compare(ours, theirs, point);
            assert!(difference.lost.is_empty(), "{ours} {theirs}");
            difference.lose_unproved();
            assert_eq!(difference.lost, lost, "{ours} {theirs}");
        }
    }

    #[test]
    fn an_open_transaction_counts_as_lost_even_if_its_records_were_copied() {
        let difference = compare("a|Bc", "a!Bc#", (1, 3));
        assert_eq!((difference.lost, difference.is_open), (1..3, true));
        let comparison = Comparison::new(PartitionPoint { end: 3, stable: 1 }, false);
        assert!(comparison.must_wait(&list("a|Bc", 0)));
        assert!(!comparison.must_wait(&list("a!Bc#|X", 0)));
    }

    #[test]
    fn what_the_rounds_did_not_reach_counts_as_lost() {
        let log = "a".repeat(100);
        assert_eq!(compare(&log, &log, (0, 0)).lost, i64::from(2 * ROUNDS_MAX)..100);
    }
}
