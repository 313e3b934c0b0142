//! Keeps the group epoch in step with the topics, and computes the target assignment.
//!
//! Both happen in heartbeats, so an idle group costs nothing when topics change. Assignments are at
//! least `*.assignment.interval.ms` apart (KIP-1263), so a join storm needs few of them.

use std::collections::BTreeMap;
use std::hash::Hasher;
use std::sync::Arc;

use coordinator_core::{ClusterMetadata, TopicMetadata, mutant};

use super::operation::Operation;
use super::{Change, GroupEpoch, GroupType, ModernGroup, Source, TargetEpoch, Units, streams};
use crate::Settings;
use crate::assignor::{self, MemberSpec, Partition, Spec};

/// The assignors of consumer groups.
pub(super) const CONSUMER_ASSIGNORS: [&str; 2] = ["uniform", "range"];

/// Increments the epoch of a consumer or share group if `is_changed`, or if its topics changed.
pub(super) fn update_epoch(operation: &mut Operation<'_, '_>, is_changed: bool) {
    let (group, cx) = (&mut *operation.group, &*operation.cx);
    let mut next = group.epoch();
    let checked = group.checked_version.replace(cx.topics_version);
    if checked != Some(cx.topics_version) && !(checked.is_some() && mutant!(NewPartitionsIgnored)) {
        next.metadata_hash = metadata_hash(group.topics.keys(), cx.metadata);
    }
    if is_changed || next != group.epoch() {
        operation.bump_epoch(next);
    } else if group.stored_epoch.is_none() {
        operation.write(Change::GroupEpoch(Some(next)));
    }
}

/// Computes the target assignment if it is out of date. Returns false if that has to wait.
pub(super) fn update_target(operation: &mut Operation<'_, '_>) -> bool {
    let (group, cx) = (&*operation.group, &*operation.cx);
    let (epoch, last) = (group.epoch(), group.target_epoch());
    if last.epoch >= epoch.epoch {
        return true;
    }
    let interval_ms = i64::from(cx.config(group).assignment_interval_ms);
    let timestamp_ms = cx.clock.wall_ms;
    // A wall clock that went backwards delays nothing.
    if (0..interval_ms).contains(&timestamp_ms.saturating_sub(last.timestamp_ms)) {
        return false;
    }
    let targets = match group.group_type {
        GroupType::Streams => streams::assign_tasks(group),
        _ => {
            // Hashing only here keeps the cost of a join independent of the group's topics.
            let metadata_hash = metadata_hash(group.topics.keys(), cx.metadata);
            let targets = assign_partitions(group, cx.settings, cx.metadata);
            if metadata_hash != epoch.metadata_hash {
                operation.write(Change::GroupEpoch(Some(GroupEpoch { metadata_hash, ..epoch })));
            }
            targets
        }
    };
    for (id, target) in Vec::from_iter(operation.group.members.keys().cloned().zip(targets)) {
        if operation.group.targets.get(&id) != Some(&target) {
            operation.write(Change::Target(id, Some(target)));
            // Until the target epoch follows, the assignment counts as out of date.
            operation.allow_split();
        }
    }
    operation.write(Change::TargetEpoch(Some(TargetEpoch { epoch: epoch.epoch, timestamp_ms })));
    true
}

/// Hashes the ids and partition counts of the topics that exist. Zero if none does.
pub(super) fn metadata_hash<'a>(
    names: impl Iterator<Item = &'a Arc<str>>,
    metadata: &dyn ClusterMetadata,
) -> i64 {
    let mut hasher = StableHasher::default();
    for topic in names.filter_map(|name| metadata.topic(name)) {
        hasher.write(&topic.id);
        hasher.write(&topic.partitions.to_be_bytes());
    }
    hasher.finish() as i64
}

/// FNV-1a from a zero state. Unlike the standard library's hasher, it is the same in every release.
#[derive(Default)]
pub(super) struct StableHasher(u64);

impl Hasher for StableHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// The group's assignor. In a consumer group that is the one that most members ask for.
pub(super) fn assignor_name(group: &ModernGroup, settings: &Settings) -> &'static str {
    match group.group_type {
        GroupType::Share => return "simple",
        GroupType::Streams => return "sticky",
        GroupType::Classic | GroupType::Consumer => {}
    }
    let votes = |name: &&str| {
        group.members.values().filter(|member| member.assignor.as_deref() == Some(*name)).count()
    };
    // The last maximum wins, so a tie goes to the first configured assignor.
    enabled_assignors(settings).rev().max_by_key(votes).unwrap_or(CONSUMER_ASSIGNORS[0])
}

/// The assignors in `group.consumer.assignors`, which may name them by Kafka's class names.
pub(super) fn enabled_assignors(
    settings: &Settings,
) -> impl DoubleEndedIterator<Item = &'static str> {
    settings.consumer_assignors.iter().filter_map(|configured| {
        let name = configured.rsplit('.').next()?.trim_end_matches("Assignor");
        CONSUMER_ASSIGNORS.into_iter().find(|known| known.eq_ignore_ascii_case(name))
    })
}

/// Returns the target of each member, in the order of their ids.
fn assign_partitions(
    group: &ModernGroup,
    settings: &Settings,
    metadata: &dyn ClusterMetadata,
) -> Vec<Units> {
    let topics: Vec<_> = group.topics.keys().filter_map(|name| metadata.topic(name)).collect();
    let spec = spec(group, &topics);
    let assigned = match assignor_name(group, settings) {
        "simple" => assignor::simple(&spec),
        "range" => assignor::range(&spec),
        _ => assignor::uniform(&spec),
    };
    let unit = |(topic, partition): Partition| Source::Topic(topics[topic].id).unit(partition);
    assigned.into_iter().map(|partitions| partitions.into_iter().map(unit).collect()).collect()
}

/// Translates a group for the assignors. `topics` is sorted by name.
fn spec(group: &ModernGroup, topics: &[TopicMetadata]) -> Spec {
    let index_of = |name: &Arc<str>| topics.binary_search_by(|topic| topic.name.cmp(name)).ok();
    let mut spec = Spec::default();
    spec.partitions.extend(topics.iter().map(|topic| topic.partitions));
    // Members share the allocation of equal subscriptions, so its address identifies one.
    let mut subscriptions = BTreeMap::new();
    for subscription in group.subscriptions.keys() {
        let indexes = match group.regexes.get(&subscription.regex) {
            Some(matches) => {
                subscription.topics.union(&matches.topics).filter_map(index_of).collect()
            }
            None => subscription.topics.iter().filter_map(index_of).collect(),
        };
        subscriptions.insert(Arc::as_ptr(subscription), spec.subscriptions.len());
        spec.subscriptions.push(indexes);
    }
    let sources: BTreeMap<Source, usize> =
        topics.iter().enumerate().map(|(index, topic)| (Source::Topic(topic.id), index)).collect();
    for (id, member) in &group.members {
        let target = group.targets.get(id).into_iter().flatten();
        spec.members.push(MemberSpec {
            subscription: subscriptions[&Arc::as_ptr(&member.subscription)],
            previous: target
                .filter_map(|unit| Some((*sources.get(&unit.source)?, unit.partition)))
                .collect(),
        });
    }
    spec
}
