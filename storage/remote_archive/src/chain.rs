//! Chooses among a partition's uploads, which may overlap and have gaps. Pure.
//!
//! A leader begins an upload where the committed ones end. So everything was once in the bucket up
//! to the end of every upload that has an index object, and up to the beginning of every other. A
//! gap before that offset is a loss. A gap after it is an interrupted upload, and a gap before the
//! first upload may be retention that the catalog has not reported yet.

use std::ops::Range;
use std::sync::Arc;

use remote_log::{SegmentIndex, SegmentName};

/// Consecutive offsets whose records one upload holds.
#[derive(Clone, Debug)]
pub(crate) struct Run {
    /// The directory of the remote segments, or of a generation.
    pub dir: Arc<str>,
    pub name: SegmentName,
    pub offsets: Range<i64>,
    /// The index, if the bucket has no valid one.
    pub rebuilt: Option<Arc<SegmentIndex>>,
    /// That of the [`BackupNote`](remote_log::BackupNote) in its index.
    pub compacted_end: Option<i64>,
}

impl Run {
    /// The runs between the lost blocks of an index.
    pub fn all_of(
        dir: &Arc<str>,
        index: &SegmentIndex,
        rebuilt: Option<&Arc<SegmentIndex>>,
    ) -> Vec<Run> {
        let (name, mut start) = (index.name, index.name.base_offset);
        let stops = index.lost().chain(std::iter::once(name.end_offset..name.end_offset));
        let before = |stop: Range<i64>| std::mem::replace(&mut start, stop.end)..stop.start;
        let run = |offsets| Run {
            dir: dir.clone(),
            name,
            offsets,
            rebuilt: rebuilt.cloned(),
            compacted_end: None,
        };
        stops.map(before).filter(|offsets| !offsets.is_empty()).map(run).collect()
    }

    /// Where runs overlap, a stored index wins, and then the latest leader. Of several rebuilt ones,
    /// all but the longest are likely to be interrupted uploads.
    fn rank(&self) -> (Option<i32>, i64) {
        (self.rebuilt.is_none().then_some(self.name.leader_epoch), self.offsets.end)
    }
}

/// Runs that follow each other, with the gaps between them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Chain {
    pub runs: Vec<Run>,
    pub lost: Vec<Range<i64>>,
    pub end_offset: i64,
}

impl Chain {
    /// Chains runs from the start of `uploaded`, the offsets that were once in the bucket.
    pub fn of(mut runs: Vec<Run>, uploaded: Range<i64>) -> Chain {
        runs.sort_by_key(|run| (run.offsets.start, run.name));
        let (mut chain, mut offset, mut rest) = (Chain::default(), uploaded.start, &runs[..]);
        loop {
            rest = &rest[rest.iter().take_while(|it| it.offsets.end <= offset).count()..];
            let holders = rest.iter().take_while(|it| it.offsets.start <= offset);
            let best = holders.filter(|it| it.offsets.end > offset).max_by_key(|it| it.rank());
            let end = match best {
                Some(best) => {
                    chain.runs.push(Run { offsets: offset..best.offsets.end, ..best.clone() });
                    best.offsets.end
                }
                None if offset < uploaded.end => {
                    let end =
                        rest.first().map_or(i64::MAX, |it| it.offsets.start).min(uploaded.end);
                    chain.lost.push(offset..end);
                    end
                }
                None => return Chain { end_offset: offset, ..chain },
            };
            offset = end;
        }
    }

    /// The number of offsets that it holds.
    pub fn offset_count(&self) -> i64 {
        self.runs.iter().map(|run| run.offsets.end - run.offsets.start).sum()
    }

    /// Whether any of these offsets is lost, or after the chain's end.
    pub fn lacks_any(&self, offsets: Range<i64>) -> bool {
        let next = self.lost.get(self.lost.partition_point(|it| it.end <= offsets.start));
        offsets.end > self.end_offset || next.is_some_and(|it| it.start < offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The offsets taken from each upload with its epoch, the lost offsets, and the end.
    fn chain(uploads: &[(i64, i64, i32)], uploaded: Range<i64>) -> String {
        let run = |&(base_offset, end_offset, leader_epoch)| Run {
            name: SegmentName { base_offset, end_offset, leader_epoch, id: 0 },
            offsets: base_offset..end_offset,
            rebuilt: None,
            dir: "d".into(),
            compacted_end: None,
        };
        let chain = Chain::of(uploads.iter().map(run).collect(), uploaded);
        let taken = Vec::from_iter(chain.runs.iter().map(|it| (&it.offsets, it.name.leader_epoch)));
        format!("{taken:?} {:?} {}", chain.lost, chain.end_offset)
    }

    #[test]
    fn overlapping_uploads_are_chained_and_gaps_among_the_uploaded_offsets_are_lost() {
        assert_eq!(chain(&[], 5..5), "[] [] 5");
        let rivals = [(0, 10, 1), (10, 18, 2), (10, 20, 1), (18, 30, 2)];
        assert_eq!(chain(&rivals, 4..30), "[(4..10, 1), (10..18, 2), (18..30, 2)] [] 30");
        assert_eq!(chain(&rivals, 25..30), "[(25..30, 2)] [] 30");
        let gaps = [(10, 20, 1), (30, 40, 1)];
        assert_eq!(chain(&gaps, 0..45), "[(10..20, 1), (30..40, 1)] [0..10, 20..30, 40..45] 45");
        assert_eq!(chain(&gaps, 10..10), "[(10..20, 1)] [] 20", "an interrupted upload");
    }
}
