//! Finds the committed records of a partition that the source lacks. Pure.
//!
//! Below the promotion point the source's log is a copy of ours, unless we have lost our tail and
//! written those offsets again. A data batch there that is the same on both sides therefore proves
//! everything before it. The comparison begins at the last copied batch, and goes back in growing
//! steps until it has such a proof. From the point on, a batch counts as copied only if the source
//! has the same one. Whatever is not proved copied counts as lost.

use std::ops::Range;

use metadata::BatchSummary;

use super::findings::{Fate, Findings, without};
use super::listing::{Listing, READ_BYTES_MAX};
use super::promoted::PromotedPartition;
use super::summary::{Relation, relation};

const FIRST_READ_BYTES: u32 = 16 << 10;
/// The rest of a partition counts as lost after so many listings.
const ROUNDS_MAX: u32 = 32;
/// Each pass goes back this many times further than the one before.
const STRIDE_FACTOR: i64 = 4;

/// The comparison of one partition with its promoted copy.
pub(super) struct Comparison {
    point: PromotedPartition,
    is_compacted: bool,
    rounds: u32,
    /// How far the next pass goes back.
    stride: i64,
    pass: Pass,
}

/// One walk towards the end of our log.
#[derive(Default)]
struct Pass {
    start: i64,
    /// Everything from `start` up to it is compared.
    offset: i64,
    /// The end of the last batch that the source has too.
    same_end: i64,
    has_other_batches: bool,
    findings: Findings,
}

/// How a partition differs from the source's.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    /// The offsets with committed records that the source may lack, in order.
    pub lost: Vec<Range<i64>>,
    /// The first record that the source may lack is in a transaction that has not ended.
    pub is_open: bool,
    /// The other offsets that we still have, and that the source has deleted.
    pub expired: Vec<Range<i64>>,
    /// The source's log continues ours, so a mirror can append to it.
    pub is_continued: bool,
    /// The source's log is longer.
    pub is_behind: bool,
}

impl Pass {
    fn at(offset: i64) -> Pass {
        Pass { start: offset.max(0), offset: offset.max(0), ..Pass::default() }
    }
}

impl Comparison {
    pub(super) fn new(point: PromotedPartition, is_compacted: bool) -> Comparison {
        // The promotion may have aborted any transaction after the stable offset.
        let last_stable = point.stable.min(point.end) - 1;
        let pass = Pass::at(point.last_batch.map_or(last_stable, |it| it.last.min(last_stable)));
        Comparison { point, is_compacted, rounds: 0, stride: STRIDE_FACTOR, pass }
    }

    /// The offset and the bytes to list next.
    pub(super) fn next_read(&self) -> (i64, u32) {
        (self.pass.offset, READ_BYTES_MAX.min(FIRST_READ_BYTES << (2 * self.rounds.min(4))))
    }

    /// Whether the source has yet to abort the transactions that were open at the promotion.
    pub(super) fn must_wait(&self, theirs: &Listing) -> bool {
        theirs.stable < self.point.end.min(theirs.end)
    }

    /// Compares our next listing with the source's from the same offset. `None` asks for another.
    pub(super) fn step(&mut self, ours: &Listing, theirs: &Listing) -> Option<Difference> {
        self.rounds += 1;
        let has_ended = self.walk(ours, theirs) || self.pass.offset >= ours.stable;
        let Pass { start, offset, has_other_batches, .. } = self.pass;
        let is_last_round = self.rounds >= ROUNDS_MAX;
        if self.pass.findings.proved_end > 0 || start <= ours.start {
            return (has_ended || is_last_round).then(|| self.finish(ours, theirs));
        }
        if is_last_round {
            self.pass = Pass::at(ours.start);
            return Some(self.finish(ours, theirs));
        }
        // No later batch can prove what precedes this pass.
        if has_ended || has_other_batches || offset >= self.point.end {
            self.pass = Pass::at(start - self.stride);
            self.stride = self.stride.saturating_mul(STRIDE_FACTOR);
        }
        None
    }

    /// Advances the pass. Returns whether it has stopped at a committed batch where the logs part.
    fn walk(&mut self, ours: &Listing, theirs: &Listing) -> bool {
        let known_end = if theirs.next >= theirs.stable { i64::MAX } else { theirs.next };
        (self.pass.start, self.pass.offset) = (self.pass.start.min(ours.from), ours.next);
        for batch in &ours.batches {
            let is_known = batch.base < known_end;
            if !is_known || !self.compare(batch, ours, theirs) {
                self.pass.offset = batch.base;
                return is_known;
            }
        }
        false
    }

    /// Notes the fate of a batch. Returns false instead if the logs part there.
    fn compare(&mut self, batch: &BatchSummary, ours: &Listing, theirs: &Listing) -> bool {
        let was_copied = batch.last < self.point.end.min(theirs.end);
        let overlaps = |it: &&BatchSummary| it.last >= batch.base && it.base <= batch.last;
        let relation_to = |other| relation(batch, other, ours.start.max(theirs.start));
        let copy = theirs.batches.iter().find(overlaps);
        let found = match copy {
            Some(copy) => relation_to(copy),
            None if batch.last < theirs.start || self.is_compacted => Relation::Unknown,
            None => Relation::Different,
        };
        let found = match (found, self.point.last_batch.as_ref().filter(overlaps)) {
            (Relation::Unknown, _) if !was_copied => Relation::Different,
            (Relation::Unknown, Some(last_batch)) => relation_to(last_batch),
            (found, _) => found,
        };
        let pass = &mut self.pass;
        pass.has_other_batches |= found == Relation::Different;
        if found == Relation::Same {
            pass.same_end = batch.last + 1;
        }
        // A marker proves nothing: after a lost tail its coordinator may write an equal one again.
        if !batch.is_visible {
            return true;
        }
        // The promotion may have aborted a transaction that was committed here.
        let may_be_aborted = batch.is_transactional && batch.base >= self.point.stable;
        let fate = match found {
            Relation::Different => return false,
            _ if copy.map_or(may_be_aborted, |it| !it.is_visible) => Fate::Lost,
            Relation::Same => Fate::Copied,
            Relation::Unknown => Fate::Unproved,
        };
        // After the point, a producer may have sent the same batch to both sites.
        if found == Relation::Same && was_copied && !pass.has_other_batches {
            pass.findings.proved_end = batch.last + 1;
        }
        pass.findings.add(batch.base..batch.last + 1, fate);
        true
    }

    /// Counts everything after the pass as lost.
    fn finish(&mut self, ours: &Listing, theirs: &Listing) -> Difference {
        let pass = &mut self.pass;
        pass.findings.add(pass.offset.min(ours.stable)..ours.end, Fate::Lost);
        let lost = pass.findings.lost(ours.start);
        let is_prefix = ours.end <= self.point.end.min(theirs.end) || pass.same_end == ours.end;
        Difference {
            is_open: lost.first().is_some_and(|it| it.start >= ours.stable),
            expired: without(ours.start..theirs.start.min(ours.end), &lost),
            is_continued: lost.is_empty()
                && !pass.has_other_batches
                && is_prefix
                && (theirs.start <= ours.end || ours.end == 0),
            is_behind: theirs.end > ours.end,
            lost,
        }
    }
}

#[cfg(test)]
mod tests;
