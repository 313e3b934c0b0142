//! A partition's Kafka `leader_epoch`, derived from the term of its Raft group.
//!
//! Each partition stores an [`EpochBase`]: `leader_epoch = term + base`. Terms only increase, so
//! the epoch only increases while the partition stays in its group. When it moves, the new group's
//! terms are unrelated (often lower), so [`EpochBase::adopt`] picks a base that continues above the
//! last epoch that clients have seen. The base is part of the partition's replicated state, so all
//! replicas derive the same epoch without coordination.

use crate::Term;

/// No group has a leader before this term: its creation occupies term 1 (`LogStart::create`).
const FIRST_LEADER_TERM: Term = Term(2);

/// The offset added to a term to get a partition's leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochBase(pub i64);

impl EpochBase {
    /// The leader epochs that a partition skips when it continues without its group's majority,
    /// which may have held elections that the survivor has not seen.
    pub const EPOCHS_SKIPPED: i32 = 1000;

    /// For a partition that is created in `term`: its first epoch is 0, as in Kafka. In a group
    /// that has had no election yet, that is the epoch of the first leader.
    pub fn create(term: Term) -> EpochBase {
        EpochBase(-signed(term).max(signed(FIRST_LEADER_TERM)))
    }

    /// For a partition that moves into a group now in `term`: its epoch there is `last_epoch + 1`.
    pub fn adopt(last_epoch: i32, term: Term) -> EpochBase {
        EpochBase(i64::from(last_epoch) + 1 - signed(term))
    }

    /// The epoch in `term`. `None` if it would be negative, because `term` predates the partition's
    /// arrival in the group, or does not fit Kafka's 32 bits.
    pub fn leader_epoch(self, term: Term) -> Option<i32> {
        let epoch = signed(term).checked_add(self.0)?;
        i32::try_from(epoch).ok().filter(|epoch| *epoch >= 0)
    }
}

/// Saturates, so that a corrupt term cannot wrap around to a valid epoch.
fn signed(term: Term) -> i64 {
    i64::try_from(term.0).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_partition_starts_at_epoch_zero_and_follows_the_term() {
        let base = EpochBase::create(Term(7));
        assert_eq!(base.leader_epoch(Term(7)), Some(0));
        assert_eq!(base.leader_epoch(Term(9)), Some(2));
        assert_eq!(base.leader_epoch(Term(6)), None);
    }

    #[test]
    fn the_first_leader_of_a_new_group_has_epoch_zero() {
        let created = crate::group_state::LogStart::create(crate::Membership::of_voters([])).term;
        for known in [Term(0), created] {
            let epochs =
                [1, 2].map(|it| EpochBase::create(known).leader_epoch(Term(created.0 + it)));
            assert_eq!(epochs, [Some(0), Some(1)]);
        }
    }

    #[test]
    fn the_epoch_continues_when_a_partition_moves_to_a_group_with_a_lower_term() {
        let first = EpochBase::create(Term(50));
        let last = first.leader_epoch(Term(60)).unwrap();
        let second = EpochBase::adopt(last, Term(3));
        assert_eq!(second.leader_epoch(Term(3)), Some(last + 1));
        assert_eq!(second.leader_epoch(Term(4)), Some(last + 2));
    }

    #[test]
    fn an_epoch_beyond_32_bits_is_rejected() {
        assert_eq!(EpochBase::create(Term(1)).leader_epoch(Term(u64::MAX)), None);
        assert_eq!(EpochBase(0).leader_epoch(Term(1 << 31)), None);
    }
}
