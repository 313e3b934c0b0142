//! Sorts the remote segments with a marker by history. Pure.
//!
//! The uploads of one history adjoin, and their leader epochs never decrease. An abandoned history
//! consists of segments with a marker, after those that it shares with the cluster.

use std::collections::{BTreeMap, BTreeSet};

use crate::segment::SegmentName;

/// The abandoned histories of one partition that are examined.
const CHAINS_MAX: usize = 16;

/// The segments of each abandoned history, last first. `own` are those without a marker.
pub(crate) fn kept_chains(own: &[SegmentName], kept: &[SegmentName]) -> Vec<Vec<SegmentName>> {
    let mut by_end = BTreeMap::<i64, Vec<(SegmentName, bool)>>::new();
    for (names, is_kept) in [(own, false), (kept, true)] {
        for &name in names.iter().filter(|it| it.base_offset < it.end_offset) {
            by_end.entry(name.end_offset).or_default().push((name, is_kept));
        }
    }

    let mut unused = BTreeSet::from_iter(kept.iter().copied());
    let mut chains = Vec::new();
    while chains.len() < CHAINS_MAX
        && let Some(last) = unused.pop_last()
    {
        let mut chain = vec![last];
        let mut later = last;
        while let Some((earlier, is_kept)) = predecessor(&by_end, later) {
            if !is_kept {
                let shared = own.iter().rev().filter(|it| it.end_offset <= earlier.end_offset);
                chain.extend(shared);
                break;
            }
            unused.remove(&earlier);
            chain.push(earlier);
            later = earlier;
        }
        chains.push(chain);
    }
    chains
}

/// `None` also if segments of several histories may precede `later`.
fn predecessor(
    by_end: &BTreeMap<i64, Vec<(SegmentName, bool)>>,
    later: SegmentName,
) -> Option<(SegmentName, bool)> {
    let mut candidates = by_end.get(&later.base_offset)?.clone();
    candidates.retain(|(it, _)| it.leader_epoch <= later.leader_epoch);
    if candidates.len() > 1 && candidates.iter().any(|(_, is_kept)| *is_kept) {
        candidates.retain(|(it, is_kept)| *is_kept && it.leader_epoch == later.leader_epoch);
        if candidates.len() > 1 {
            return None;
        }
    }
    candidates.pop()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each segment is its base offset, end offset and leader epoch.
    fn chains(own: &[(i64, i64, i32)], kept: &[(i64, i64, i32)]) -> Vec<Vec<(i64, i32)>> {
        let name = |&(base_offset, end_offset, leader_epoch): &(i64, i64, i32)| SegmentName {
            base_offset,
            end_offset,
            leader_epoch,
            id: 0,
        };
        let [own, kept] = [own, kept].map(|all| Vec::from_iter(all.iter().map(name)));
        let describe = |chain: &Vec<SegmentName>| {
            Vec::from_iter(chain.iter().map(|it| (it.base_offset, it.leader_epoch)))
        };
        kept_chains(&own, &kept).iter().map(describe).collect()
    }

    #[test]
    fn an_abandoned_history_shares_only_the_segments_before_its_fork() {
        let own = [(0, 5, 0), (5, 10, 0), (10, 20, 1001)];
        let found = chains(&own, &[(10, 20, 0), (20, 30, 1)]);
        assert_eq!(found, [[(20, 1), (10, 0), (5, 0), (0, 0)]]);
    }

    #[test]
    fn a_chain_ends_where_two_histories_may_precede_it() {
        let found = chains(&[(0, 10, 0), (10, 20, 2)], &[(10, 20, 1), (20, 30, 3)]);
        assert_eq!(found, [vec![(20, 3)], vec![(10, 1), (0, 0)]]);
    }
}
