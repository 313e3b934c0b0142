//! The class of a Raft group, which is that of its partitions' topics (`millrace.class`).
//!
//! A log commits in order, so a small record waits for every large batch before it in its group.
//! Latency topics therefore have groups of their own. Like its shard, a group's class follows from
//! its number: it never changes, and sending a message needs no lookup.

use std::sync::Arc;

use config::TopicClass;

use crate::ids::{METADATA_GROUP, RaftGroupId};
use crate::image::{Image, Topic};

/// The class of the topics that are placed in `group`.
pub fn class_of(group: RaftGroupId) -> TopicClass {
    match group > numbered_after(TopicClass::Latency) {
        true => TopicClass::Latency,
        false => TopicClass::Standard,
    }
}

/// The number after which those of a class begin. An image keeps every group that has ever existed,
/// so it cannot hold enough standard groups to reach the others.
pub(crate) fn numbered_after(class: TopicClass) -> RaftGroupId {
    match class {
        TopicClass::Standard => METADATA_GROUP,
        TopicClass::Latency => RaftGroupId(1_000_000_000),
    }
}

impl Image {
    /// The topics with a partition that has yet to move to a group of their class, by id. A
    /// standalone node replicates nothing, and has only standard groups.
    pub fn topics_changing_class(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let is_cluster = self.nodes.values().any(|node| node.peering.is_some());
        self.topics.in_other_class().take_while(move |_| is_cluster)
    }
}
