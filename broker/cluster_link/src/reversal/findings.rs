//! The fate of each committed batch in a comparison, and the lost offsets that follow. Pure.

use std::ops::Range;

/// A partition's last range also takes all later losses, with the copied records between them.
const RANGES_MAX: usize = 100;

/// What became of a committed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Copied,
    /// It was copied if a later batch proves that the logs were the same.
    Unproved,
    Lost,
}

/// The fates of batches, in the order of their offsets.
#[derive(Default)]
pub(super) struct Findings {
    /// A run also spans the markers, aborted batches and gaps between its batches.
    runs: Vec<(Range<i64>, Fate)>,
    /// The source has copied our log up to here; 0 until a batch proves that.
    pub proved_end: i64,
}

impl Findings {
    pub(super) fn add(&mut self, offsets: Range<i64>, fate: Fate) {
        match self.runs.last_mut() {
            _ if offsets.is_empty() => {}
            Some((run, last)) if *last == fate => run.end = offsets.end,
            _ => self.runs.push((offsets, fate)),
        }
    }

    /// The lost offsets of a log that begins at `log_start`.
    pub(super) fn lost(&self, log_start: i64) -> Vec<Range<i64>> {
        let (mut lost, mut follows_loss) = (Vec::<Range<i64>>::new(), false);
        for (run, fate) in self.runs.iter().filter(|(run, _)| run.end > log_start) {
            let is_lost = match fate {
                Fate::Copied => false,
                Fate::Unproved => run.end > self.proved_end,
                Fate::Lost => true,
            };
            let is_joined = follows_loss || lost.len() == RANGES_MAX;
            match lost.last_mut() {
                _ if !is_lost => {}
                Some(last) if is_joined => last.end = run.end,
                _ => lost.push(run.start.max(log_start)..run.end),
            }
            follows_loss = is_lost;
        }
        lost
    }
}

/// The parts of `all` that lie outside the ordered `ranges`.
pub(super) fn without(all: Range<i64>, ranges: &[Range<i64>]) -> Vec<Range<i64>> {
    let starts = [all.start].into_iter().chain(ranges.iter().map(|it| it.end));
    let ends = ranges.iter().map(|it| it.start).chain([all.end]);
    let between = starts.zip(ends).map(|(start, end)| start..end.min(all.end));
    between.filter(|it| !it.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_range_takes_the_losses_that_exceed_the_limit() {
        let mut findings = Findings::default();
        for (offset, fate) in (0..1_000).zip([Fate::Copied, Fate::Lost].into_iter().cycle()) {
            findings.add(offset..offset + 1, fate);
        }
        let lost = findings.lost(0);
        assert_eq!((lost.len(), lost.first()), (RANGES_MAX, Some(&(1..2))));
        assert_eq!(lost.last(), Some(&(2 * RANGES_MAX as i64 - 1..1_000)));
    }
}
