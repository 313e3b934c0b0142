//! Keeps the group epoch in step with the topics, and computes the target assignment.
//!
//! Both happen in heartbeats, so an idle group costs nothing when topics change. Assignments are at
//! least `*.assignment.interval.ms` apart (KIP-1263), so a join storm needs few of them.
//!
//! A new share group begins with an empty assignment, or its first member would acquire the whole
//! backlog before those that start with it have joined. Kafka has that pause because it assigns
//! only share partitions whose state it has initialized.
//!
//! A small group is assigned within the heartbeat. A large one would hold the shard for too long, so
//! the heartbeat copies the input into a [`Call::Assign`], and its result is stored later.

use std::hash::Hasher;
use std::sync::Arc;

use coordinator_core::{ClusterMetadata, TopicMetadata, mutant};

use super::assignment_input::{Assigned, AssignmentInput};
use super::operation::Operation;
use super::{Change, GroupEpoch, GroupType, ModernGroup, TargetEpoch, Units};
use crate::group::Context;
use crate::{Call, Settings};

/// The assignors of consumer groups.
pub(super) const CONSUMER_ASSIGNORS: [&str; 2] = ["uniform", "range"];
const ASSIGNING_HEARTBEAT_INTERVAL_MS: i32 = 500;

/// A target assignment that is being computed. A group has at most one.
#[derive(Debug)]
pub(super) struct PendingTarget {
    input: Arc<AssignmentInput>,
    /// The members have changed in a way that no later epoch will correct.
    is_obsolete: bool,
}

impl ModernGroup {
    /// Makes the group ignore the target assignment that is being computed.
    pub(crate) fn discard_pending_target(&mut self) {
        self.pending_target.iter_mut().for_each(|pending| pending.is_obsolete = true);
    }
}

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
    let elapsed_ms = cx.clock.wall_ms.saturating_sub(last.timestamp_ms);
    // A wall clock that went backwards delays nothing.
    if (0..interval_ms).contains(&elapsed_ms) || group.pending_target.is_some() {
        return false;
    }
    let is_new = group.stored_target_epoch.is_none();
    if group.group_type == GroupType::Share && is_new && interval_ms > 0 {
        let timestamp_ms = cx.clock.wall_ms;
        operation.write(Change::TargetEpoch(Some(TargetEpoch { timestamp_ms, ..last })));
        return false;
    }
    let input = AssignmentInput::new(group, cx.settings, cx.metadata);
    if is_large(group, cx) {
        let input = Arc::new(input);
        operation.cx.effects.calls.push(Call::Assign(input.clone()));
        operation.group.pending_target = Some(PendingTarget { input, is_obsolete: false });
        return false;
    }
    store_target(operation, &input, input.assign());
    true
}

/// Stores the result of a [`Call::Assign`]. If it is obsolete, the next heartbeat starts another.
pub(super) fn finish_target(
    operation: &mut Operation<'_, '_>,
    input: &Arc<AssignmentInput>,
    targets: Vec<Units>,
) {
    let pending = operation.group.pending_target.take_if(|it| Arc::ptr_eq(&it.input, input));
    if pending.is_some_and(|pending| !pending.is_obsolete) {
        store_target(operation, input, targets);
        // The topics may have changed since the input was copied.
        operation.group.checked_version = None;
    }
}

/// The group's epoch may have passed the input's. Its target then remains out of date.
fn store_target(operation: &mut Operation<'_, '_>, input: &AssignmentInput, targets: Vec<Units>) {
    let epoch = operation.group.epoch();
    if let Assigned::Partitions(partitions) = &input.assigned {
        // Hashing only here keeps the cost of a join independent of the group's topics.
        let metadata_hash = hash_topics(&partitions.topics);
        if epoch.epoch == input.epoch && metadata_hash != epoch.metadata_hash {
            operation.write(Change::GroupEpoch(Some(GroupEpoch { metadata_hash, ..epoch })));
        }
    }
    for (member, target) in input.members.iter().zip(targets) {
        let (group, id) = (&*operation.group, &member.id);
        if group.members.contains_key(id) && group.targets.get(id) != Some(&target) {
            operation.write(Change::Target(id.clone(), Some(target)));
            // Until the target epoch follows, the assignment counts as out of date.
            operation.allow_split();
        }
    }
    let timestamp_ms = operation.cx.clock.wall_ms;
    operation.write(Change::TargetEpoch(Some(TargetEpoch { epoch: input.epoch, timestamp_ms })));
}

/// Whether the group's assignment is computed away from the shard.
fn is_large(group: &ModernGroup, cx: &Context<'_>) -> bool {
    let size_max = cx.settings.inline_assignment_size_max;
    let units = || match group.group_type {
        GroupType::Streams => group.streams.tasks(),
        _ => {
            let topics = group.topics.keys().filter_map(|name| cx.metadata.topic(name));
            topics.map(|topic| topic.partitions as usize).sum()
        }
    };
    let size = group.members.len() * group.topics.len().max(1);
    size > size_max || size + units() > size_max
}

/// The time until a member's next heartbeat. A large group cannot assign within a heartbeat, so its
/// members return early for a target that is on its way.
pub(super) fn heartbeat_interval_ms(group: &ModernGroup, cx: &Context<'_>) -> i32 {
    let interval_ms = cx.config(group).heartbeat_interval_ms;
    match group.target_epoch().epoch < group.epoch().epoch && is_large(group, cx) {
        true => interval_ms.min(ASSIGNING_HEARTBEAT_INTERVAL_MS),
        false => interval_ms,
    }
}

/// Hashes the ids and partition counts of the topics that exist. Zero if none does.
pub(super) fn metadata_hash<'a>(
    names: impl Iterator<Item = &'a Arc<str>>,
    metadata: &dyn ClusterMetadata,
) -> i64 {
    hash_topics(&Vec::from_iter(names.filter_map(|name| metadata.topic(name))))
}

fn hash_topics(topics: &[TopicMetadata]) -> i64 {
    let mut hasher = StableHasher::default();
    for topic in topics {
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
