//! The difference between two images.
//!
//! Each shard computes the delta from its own image to the one that it installs. The comparison
//! skips every subtree that both share, so it costs what changed, however many images lie between
//! them. A log of changes would instead have to be kept until the slowest shard has read it, and
//! could not describe an image that came from a snapshot.
//!
//! A delta is the net change: a topic that was created and deleted in between does not appear.
//!
//! Source: Kafka's `MetadataDelta`.

use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use crate::ids::{PartitionId, RaftGroupId, TopicId};
use crate::image::{Image, Topic};
use crate::record::{ConfigResource, PartitionRecord};

/// What changed from one image to another. All lists are sorted by id.
#[derive(Debug)]
pub struct ImageDelta<'a> {
    /// The image that was installed until now.
    pub before: &'a Image,
    /// The new image.
    pub image: &'a Image,
    /// Topics that were created, deleted or changed.
    pub topics: Vec<TopicChange<'a>>,
    /// Partitions whose reassignment began, advanced or ended.
    pub reassignments: Vec<PartitionId>,
    /// Raft groups that were created or whose voters changed.
    pub groups: Vec<RaftGroupId>,
    /// Other Raft groups, whose leader or term changed. A change of the ISR alone is in neither
    /// list: it is read from the image where it is needed.
    pub leaders: Vec<RaftGroupId>,
    /// Resources other than topics whose dynamic configs changed.
    pub configs: Vec<&'a ConfigResource>,
}

/// A topic in two images.
#[derive(Clone, Copy, Debug)]
pub struct TopicChange<'a> {
    /// The topic's id.
    pub id: TopicId,
    /// Absent if the topic was created.
    pub before: Option<&'a Arc<Topic>>,
    /// Absent if the topic was deleted.
    pub after: Option<&'a Arc<Topic>>,
}

impl<'a> ImageDelta<'a> {
    /// Compares two images.
    pub fn between(before: &'a Image, image: &'a Image) -> ImageDelta<'a> {
        let (mut groups, mut leaders) = (Vec::new(), Vec::new());
        for (id, old, new) in changed_entries(&before.groups, &image.groups) {
            match old.zip(new).filter(|(old, new)| old.voters == new.voters) {
                None => groups.push(*id),
                Some((old, new)) if (old.leader, old.term) == (new.leader, new.term) => {}
                Some(_) => leaders.push(*id),
            }
        }
        let reassignments = changed_entries(&before.reassignments, &image.reassignments);
        ImageDelta {
            before,
            image,
            topics: image.topics.changes_since(&before.topics).collect(),
            reassignments: reassignments.map(|(id, ..)| *id).collect(),
            groups,
            leaders,
            configs: changed_entries(&before.configs, &image.configs).map(|(id, ..)| id).collect(),
        }
    }

    /// The topics that were deleted, as they last were.
    pub fn deleted_topics(&self) -> impl Iterator<Item = &'a Arc<Topic>> {
        let deleted = self.topics.iter().filter(|change| change.after.is_none());
        deleted.filter_map(|change| change.before)
    }

    /// Whether the topic of this name was created, deleted or changed, or the replicas, leader or
    /// reassignment of one of its partitions changed.
    pub fn affects_topic(&self, name: &str) -> bool {
        let topic = match (self.before.topic(name), self.image.topic(name)) {
            (Some(old), Some(new)) if Arc::ptr_eq(old, new) => new.id,
            (old, new) => return old.or(new).is_some(),
        };
        let has_topic = |group: &RaftGroupId| self.image.partitions().has_topic(*group, topic);
        self.groups.iter().chain(&self.leaders).any(has_topic)
            || self.reassignments.iter().any(|id| id.topic == topic)
    }

    /// The partitions in which a replica has begun or ceased to lag.
    pub fn lagging_changes(&self) -> Vec<PartitionId> {
        self.image.lagging.changes_since(&self.before.lagging)
    }

    /// Whether a node registered, was removed, or was fenced or unfenced.
    pub fn nodes_changed(&self) -> bool {
        self.before.nodes != self.image.nodes
    }

    /// Whether the dynamic broker configs that apply to this node changed.
    pub fn defaults_changed(&self) -> bool {
        !Arc::ptr_eq(self.before.defaults(), self.image.defaults())
    }
}

impl<'a> TopicChange<'a> {
    /// The partitions of the new version that were added, moved or reconfigured.
    pub fn changed_partitions(self) -> Vec<PartitionId> {
        let Some(after) = self.after else { return Vec::new() };
        let id = |index| PartitionId { topic: self.id, index };
        match self.before.is_some_and(|before| Arc::ptr_eq(&before.config, &after.config)) {
            true => self.changed_records().map(|(index, ..)| id(index)).collect(),
            false => (0..after.partitions.len() as i32).map(id).collect(),
        }
    }

    /// The index and both records of each partition whose record differs.
    pub fn changed_records(
        self,
    ) -> impl Iterator<Item = (i32, Option<&'a PartitionRecord>, Option<&'a PartitionRecord>)> {
        let [old, new] = [self.before, self.after]
            .map(|topic| topic.map_or(&[][..], |topic| &topic.partitions[..]));
        let count = if std::ptr::eq(old, new) { 0 } else { old.len().max(new.len()) };
        let pairs = (0..count).map(move |index| (index as i32, old.get(index), new.get(index)));
        pairs.filter(|(_, old, new)| old != new)
    }
}

/// The key and both values of each entry that differs between two versions of a map.
pub(crate) fn changed_entries<'a, K: Ord, V: PartialEq>(
    before: &'a OrdMap<K, V>,
    after: &'a OrdMap<K, V>,
) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)> {
    before.diff(after).map(|item| match item {
        DiffItem::Add(key, value) => (key, None, Some(value)),
        DiffItem::Update { old, new } => (new.0, Some(old.1), Some(new.1)),
        DiffItem::Remove(key, value) => (key, Some(value), None),
    })
}

#[cfg(test)]
mod tests;
