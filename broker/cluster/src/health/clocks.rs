//! Compares this node's wall clock with those of its neighbours. No I/O.
//!
//! Without a majority either way, the last verdict stands. Of two nodes that disagree, the one whose
//! clock has not jumped therefore goes on deleting.

use std::ops::RangeInclusive;

use context::{CheckedClock, period};
use metadata::NodeId;

/// Far more than synchronized clocks differ by.
const WARNING_SKEW_MS: u64 = 5_000;

/// The comparisons of one round.
pub(super) struct Clocks {
    /// The origin of this node's clock, as [`CheckedClock`] defines it.
    pub origin_ms: i64,
    /// By how much this node's clock is ahead of each other one, at least.
    skews_ms: Vec<(i64, NodeId)>,
    /// Nodes that are not fenced and did not respond.
    pub silent: usize,
}

impl Clocks {
    pub fn new(origin_ms: i64) -> Clocks {
        Clocks { origin_ms, skews_ms: Vec::new(), silent: 0 }
    }

    /// Adds a clock whose origin is known to within a round trip, so that a delay is never a skew.
    pub fn add(&mut self, node: NodeId, origin_ms: RangeInclusive<i64>) {
        let nearest_ms = self.origin_ms.clamp(*origin_ms.start(), *origin_ms.end());
        self.skews_ms.push((self.origin_ms.saturating_sub(nearest_ms), node));
    }

    fn beyond(&self, skew_ms: u64) -> impl Iterator<Item = &(i64, NodeId)> {
        self.skews_ms.iter().filter(move |(it, _)| it.unsigned_abs() > skew_ms)
    }

    /// Whether the majority, which includes this node, agrees with its clock; `None` without one.
    pub fn is_confirmed(&self) -> Option<bool> {
        let (known, against) =
            (1 + self.skews_ms.len(), self.beyond(CheckedClock::SKEW_MS_MAX).count());
        let votes = against.max(known - against);
        (2 * votes > known + self.silent).then_some(votes != against)
    }

    /// The warning of a node whose clock is not trusted, or differs from half of the known ones.
    pub fn warning(&self, is_trusted: bool) -> Option<String> {
        let differing = || self.beyond(WARNING_SKEW_MS);
        if is_trusted && 2 * differing().count() <= self.skews_ms.len() {
            return None;
        }
        let (skew_ms, node) = differing().max_by_key(|(it, _)| it.unsigned_abs() / 1000)?;
        Some(format!(
            "its clock is {} {} that of node {}{}; synchronize the clocks with NTP",
            period((skew_ms.saturating_abs() / 500 + 1) / 2),
            if *skew_ms > 0 { "ahead of" } else { "behind" },
            node.0,
            if is_trusted { "" } else { ", so it neither deletes by time nor compacts" }
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MONTH_MS: i64 = 30 * 86_400_000;

    fn clocks(others_ms: &[i64], silent: usize) -> Clocks {
        let mut clocks = Clocks { silent, ..Clocks::new(0) };
        (2..).zip(others_ms).for_each(|(id, ms)| clocks.add(NodeId(id), ms - 1..=ms + 1));
        clocks
    }

    #[test]
    fn only_a_majority_confirms_or_rejects_a_clock() {
        assert_eq!(clocks(&[], 0).is_confirmed(), Some(true));
        assert_eq!(clocks(&[0], 1).is_confirmed(), Some(true));
        assert_eq!(clocks(&[0, MONTH_MS], 0).is_confirmed(), Some(true));
        assert_eq!(clocks(&[-MONTH_MS, MONTH_MS], 0).is_confirmed(), Some(false));
        assert_eq!(clocks(&[MONTH_MS], 0).is_confirmed(), None);
        assert_eq!(clocks(&[], 2).is_confirmed(), None);
    }

    #[test]
    fn the_node_that_differs_warns_before_it_stops_deleting() {
        assert_eq!(clocks(&[0, MONTH_MS], 0).warning(true), None);
        let slow = clocks(&[10_000; 2], 0);
        assert_eq!(slow.is_confirmed(), Some(true));
        assert!(slow.warning(true).unwrap().contains("10 s behind that of node 3;"));
        let warning = clocks(&[-MONTH_MS; 2], 0).warning(false).unwrap();
        assert!(warning.contains("30 days ahead of that of node 3, so it"), "{warning}");
    }

    #[test]
    fn a_slow_response_is_no_skew() {
        let mut clocks = Clocks::new(0);
        clocks.add(NodeId(2), -100_000..=1);
        assert_eq!((clocks.is_confirmed(), clocks.warning(true)), (Some(true), None));
    }
}
