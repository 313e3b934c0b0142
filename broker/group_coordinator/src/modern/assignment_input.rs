//! [`AssignmentInput`]: a copy of what the assignors need from a group, so that a large assignment
//! can be computed away from the shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_core::{ClusterMetadata, TopicMetadata};

use super::target::assignor_name;
use super::{
    GroupType, ModernGroup, Source, StreamsMember, Subscription, TaskOffset, Units, streams,
};
use crate::Settings;
use crate::assignor::{self, MemberSpec, Partition, Spec};

/// A group at one epoch.
#[derive(Debug, PartialEq)]
pub struct AssignmentInput {
    pub(crate) group_id: Arc<str>,
    pub(super) epoch: i32,
    /// In the order of their ids.
    pub(super) members: Vec<MemberInput>,
    pub(super) assigned: Assigned,
}

#[derive(Debug, PartialEq)]
pub(super) struct MemberInput {
    pub(super) id: Arc<str>,
    pub(super) subscription: Arc<Subscription>,
    pub(super) streams: Option<Arc<StreamsMember>>,
    pub(super) task_offsets: Option<Arc<[TaskOffset]>>,
    /// The previous target.
    pub(super) target: Units,
}

/// What the members share.
#[derive(Debug, PartialEq)]
pub(super) enum Assigned {
    Partitions(PartitionInput),
    /// `None` while the topology's topics are not in place.
    Tasks(Option<streams::TaskInput>),
}

#[derive(Debug, PartialEq)]
pub(super) struct PartitionInput {
    assignor: &'static str,
    /// Sorted by name.
    pub(super) topics: Vec<TopicMetadata>,
    /// The topics that each regular expression matches.
    matches: BTreeMap<Arc<str>, Vec<Arc<str>>>,
}

impl AssignmentInput {
    pub(super) fn new(
        group: &ModernGroup,
        settings: &Settings,
        metadata: &dyn ClusterMetadata,
    ) -> Self {
        let members = group.members.iter().map(|(id, member)| MemberInput {
            id: id.clone(),
            subscription: member.subscription.clone(),
            streams: member.streams.clone(),
            task_offsets: group.task_offsets.get(id).cloned(),
            target: group.targets.get(id).cloned().unwrap_or_default(),
        });
        let matches = group.regexes.iter();
        let matches =
            matches.map(|(regex, it)| (regex.clone(), it.topics.iter().cloned().collect()));
        let assigned = match group.group_type {
            GroupType::Streams => Assigned::Tasks(streams::TaskInput::new(group)),
            _ => Assigned::Partitions(PartitionInput {
                assignor: assignor_name(group, settings),
                topics: group.topics.keys().filter_map(|name| metadata.topic(name)).collect(),
                matches: matches.collect(),
            }),
        };
        let (group_id, epoch) = (group.id.clone(), group.epoch().epoch);
        AssignmentInput { group_id, epoch, members: members.collect(), assigned }
    }

    /// Returns the target of each member, in the order of their ids.
    pub fn assign(&self) -> Vec<Units> {
        match &self.assigned {
            Assigned::Partitions(partitions) => partitions.assign(&self.members),
            Assigned::Tasks(Some(tasks)) => tasks.assign(&self.members),
            Assigned::Tasks(None) => vec![Units::new(); self.members.len()],
        }
    }
}

impl PartitionInput {
    fn assign(&self, members: &[MemberInput]) -> Vec<Units> {
        let spec = self.spec(members);
        let assigned = match self.assignor {
            "simple" => assignor::simple(&spec),
            "range" => assignor::range(&spec),
            _ => assignor::uniform(&spec),
        };
        let unit = |(topic, index): Partition| Source::Topic(self.topics[topic].id).unit(index);
        assigned.into_iter().map(|partitions| partitions.into_iter().map(unit).collect()).collect()
    }

    fn spec(&self, members: &[MemberInput]) -> Spec {
        let mut spec = Spec::default();
        spec.partitions.extend(self.topics.iter().map(|topic| topic.partitions));
        let sources = self.topics.iter().map(|topic| Source::Topic(topic.id));
        let sources: BTreeMap<Source, usize> = sources.zip(0..).collect();
        // Members share the allocation of equal subscriptions, so its address identifies one.
        let mut subscriptions = BTreeMap::new();
        for MemberInput { subscription, target, .. } in members {
            let subscription =
                *subscriptions.entry(Arc::as_ptr(subscription)).or_insert_with(|| {
                    spec.subscriptions.push(self.topics_of(subscription));
                    spec.subscriptions.len() - 1
                });
            let previous = target
                .iter()
                .filter_map(|unit| Some((*sources.get(&unit.source)?, unit.partition)));
            spec.members.push(MemberSpec { subscription, previous: previous.collect() });
        }
        spec
    }

    /// The positions of a subscription's topics, in ascending order.
    fn topics_of(&self, subscription: &Subscription) -> Vec<usize> {
        let position = |name: &Arc<str>| self.topics.binary_search_by(|it| it.name.cmp(name)).ok();
        let matches = self.matches.get(&subscription.regex).into_iter().flatten();
        let mut positions: Vec<usize> =
            subscription.topics.iter().chain(matches).filter_map(position).collect();
        positions.sort();
        positions.dedup();
        positions
    }
}
