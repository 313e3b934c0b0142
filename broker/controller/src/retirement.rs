//! Retires Raft groups that have no partitions.
//!
//! Every ordered replica list that ever had partitions is a group of its own, which sends
//! heartbeats and holds elections for as long as it exists. A group that no new partition would be
//! placed in ([`left_over_groups`]) is retired after two consecutive checks find it unused, so a
//! brief node outage changes nothing.

use std::collections::BTreeSet;

use metadata::{Image, MetadataRecord, RaftGroupId, left_over_groups};

use crate::Change;

/// The groups that the previous check found unused.
#[derive(Default)]
pub struct GroupRetirement(BTreeSet<RaftGroupId>);

impl GroupRetirement {
    /// Returns the groups that are due.
    pub fn check(&mut self, image: &Image) -> BTreeSet<RaftGroupId> {
        let before = std::mem::replace(&mut self.0, BTreeSet::from_iter(left_over_groups(image)));
        &before & &self.0
    }
}

/// Retires those of the `due` groups that are still unused.
pub fn retire_groups(image: &Image, due: &BTreeSet<RaftGroupId>) -> Change<()> {
    let due = left_over_groups(image).into_iter().filter(|group| due.contains(group));
    let end = |group| MetadataRecord::ChangeRaftGroup { group, voters: Vec::new() };
    Change { records: due.map(end).collect(), response: () }
}
