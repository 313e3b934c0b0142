//! Reads groups and their offsets for metrics, one step at a time, so that the caller can yield.

use std::ops::Bound;
use std::sync::Arc;

use crate::group::Group;
use crate::{CommittedOffset, GroupCoordinator, GroupState, GroupType, Notice};

/// The state of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    pub id: Arc<str>,
    pub group_type: GroupType,
    pub state: GroupState,
    pub members: usize,
    /// Counted by the stored generation or epoch, so the count survives a change of coordinator.
    pub rebalances: u64,
}

impl GroupCoordinator {
    /// The first group with an id after `after`.
    pub fn next_group(&self, after: Option<&str>) -> Option<GroupSummary> {
        let (id, group) = self.groups.range::<str, _>(following(after)).next()?;
        // A modern group begins in epoch 1.
        let rebalances = group.epoch().saturating_sub(i32::from(group.modern.is_some()));
        Some(GroupSummary {
            id: id.clone(),
            group_type: group.group_type(),
            state: group.state(),
            members: group.members(),
            rebalances: rebalances.max(0) as u64,
        })
    }

    /// The first topic after `after` for which a group has offsets.
    pub fn next_topic(&self, group_id: &str, after: Option<&str>) -> Option<Arc<str>> {
        self.groups.get(group_id)?.offsets.first_topic_in(following(after)).cloned()
    }

    /// The partitions and offsets that a group has committed for this incarnation of a topic.
    pub fn committed_offsets(&self, group_id: &str, topic: &str, id: [u8; 16]) -> Vec<(i32, i64)> {
        self.commits(group_id, topic, id).map(|(index, it)| (index, it.offset)).collect()
    }

    /// The same, with everything that was committed.
    pub fn commits(
        &self,
        group_id: &str,
        topic: &str,
        id: [u8; 16],
    ) -> impl Iterator<Item = (i32, &CommittedOffset)> {
        let offsets = self.groups.get(group_id).and_then(|group| group.offsets.topic(topic));
        let current = offsets.into_iter().flatten().filter(move |(_, it)| it.is_of_topic(&id));
        current.map(|(index, committed)| (*index, committed))
    }

    /// Takes the notices of the changes since the last call.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices.pending)
    }
}

fn following(name: Option<&str>) -> (Bound<&str>, Bound<&str>) {
    (name.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}

impl Group {
    /// The generation of a classic group, or the group epoch.
    pub(crate) fn epoch(&self) -> i32 {
        self.modern.as_ref().map_or(self.classic.generation, |modern| modern.epoch().epoch)
    }

    pub(crate) fn members(&self) -> usize {
        self.modern.as_ref().map_or(self.classic.members.len(), |modern| modern.members.len())
    }
}
