//! The rule for a hanging transaction, which `millrace txn` and the console share.
//!
//! A transaction hangs only if every coordinator has responded, and none will end it. An id that the
//! user may not describe still ends its transaction, so the caller must count all ids.

use std::collections::BTreeSet;

/// What the transaction coordinators have reported.
#[derive(Debug, Default)]
pub struct CoordinatorSurvey {
    /// The leader of each partition of `__transaction_state`, as seen by several nodes or at several
    /// times. A coordinator that moves between two requests can be missing from both responses.
    pub leaders: Vec<Vec<Option<i32>>>,
    /// The nodes that have listed their ids.
    pub responded: BTreeSet<i32>,
}

impl CoordinatorSurvey {
    /// Whether an open transaction hangs; `None` if a coordinator that could know it is unavailable.
    pub fn hangs(&self, is_covered: bool) -> Option<bool> {
        if is_covered {
            return Some(false);
        }
        let has_responded = |it: &Option<i32>| it.is_some_and(|id| self.responded.contains(&id));
        let is_complete =
            |view: &Vec<_>| *view == self.leaders[0] && view.iter().all(has_responded);
        (!self.responded.is_empty() && self.leaders.iter().all(is_complete)).then_some(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hangs(leaders: &[&[Option<i32>]], responded: &[i32], is_covered: bool) -> Option<bool> {
        let leaders = leaders.iter().map(|view| view.to_vec()).collect();
        CoordinatorSurvey { leaders, responded: responded.iter().copied().collect() }
            .hangs(is_covered)
    }

    #[test]
    fn a_transaction_hangs_only_if_every_coordinator_has_responded_and_none_has_moved() {
        let both = &[Some(1), Some(2)][..];
        assert_eq!(hangs(&[both, both], &[1, 2], false), Some(true));
        assert_eq!(hangs(&[&[]], &[1], false), Some(true), "there has never been a coordinator");
        assert_eq!(hangs(&[both], &[1], true), Some(false));
        assert_eq!(hangs(&[both], &[1], false), None);
        assert_eq!(hangs(&[&[Some(1), None]], &[1, 2], false), None);
        assert_eq!(hangs(&[both, &[Some(1), Some(1)]], &[1, 2], false), None);
        assert_eq!(hangs(&[], &[], false), None);
    }
}
