//! The partitions whose last extents may never be committed.
//!
//! A batch that replaces an extent discards it (`Log::batch_committed`). If none comes, the extent
//! would keep its segment from rolling, so it is also discarded when an entry of a later term is
//! applied: no entry of its own term can follow that.

use std::cell::RefCell;
use std::collections::BTreeMap;

use metadata::{PartitionId, RaftGroupId};
use raft_group::Term;

/// The partitions of one group, each with the term of its last extent.
struct OfGroup {
    terms: BTreeMap<PartitionId, Term>,
    term_min: Term,
}

/// The terms of the extents that a shard has written for groups with several voters.
#[derive(Default)]
pub(crate) struct ExtentTerms(RefCell<BTreeMap<RaftGroupId, OfGroup>>);

impl ExtentTerms {
    /// Records that a partition's last extent belongs to an entry of `term`.
    pub fn written(&self, group: RaftGroupId, partition: PartitionId, term: Term) {
        let mut groups = self.0.borrow_mut();
        let empty = || OfGroup { terms: BTreeMap::new(), term_min: term };
        let group = groups.entry(group).or_insert_with(empty);
        group.terms.insert(partition, term);
        group.term_min = group.term_min.min(term);
    }

    /// Removes and returns the partitions whose last extent is of an earlier term than `term`.
    pub fn take_before(&self, group: RaftGroupId, term: Term) -> Vec<PartitionId> {
        let mut groups = self.0.borrow_mut();
        let Some(group) = groups.get_mut(&group).filter(|it| it.term_min < term) else {
            return Vec::new();
        };
        group.term_min = term;
        group.terms.extract_if(.., |_, own| *own < term).map(|(id, _)| id).collect()
    }

    pub fn forget(&self, group: RaftGroupId, partition: PartitionId) {
        let mut groups = self.0.borrow_mut();
        let is_empty = |it: &mut OfGroup| {
            it.terms.remove(&partition);
            it.terms.is_empty()
        };
        if groups.get_mut(&group).is_some_and(is_empty) {
            groups.remove(&group);
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;

    use super::*;

    #[test]
    fn only_extents_of_earlier_terms_of_the_same_group_are_taken_and_each_once() {
        let id = |index| PartitionId { topic: TopicId([1; 16]), index };
        let (terms, group) = (ExtentTerms::default(), RaftGroupId(1));
        for (index, term) in [(0, 2), (1, 2), (1, 3), (2, 4), (3, 2)] {
            terms.written(group, id(index), Term(term));
        }
        terms.forget(group, id(3));
        assert_eq!(terms.take_before(RaftGroupId(2), Term(9)), []);
        assert_eq!(terms.take_before(group, Term(2)), []);
        assert_eq!(terms.take_before(group, Term(3)), [id(0)]);
        assert_eq!(terms.take_before(group, Term(3)), []);
        assert_eq!(terms.take_before(group, Term(5)), [id(1), id(2)]);
    }
}
