//! [`ModernGroup`]: the state of a consumer, share or streams group.
//!
//! The stored state has one map per record type, so the records of a compacted log apply in any
//! order. [`ModernGroup::apply`] is its only writer, and maintains the indexes.
//!
//! Invariants, between operations:
//! - every target and current assignment belongs to a member, and every member has a timer;
//! - target epoch <= group epoch;
//! - a partition of a consumer group, or an active task, is held by at most one member.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};

use super::change::names_bytes;
use super::liveness::MemberTimer;
use super::streams::StreamsState;
use super::target::PendingTarget;
use super::unit::differences;
use super::{
    Change, CurrentAssignment, GroupEpoch, GroupType, MemberMetadata, MemberState, ResolvedRegex,
    Subscription, TargetEpoch, TaskOffset, TaskRole, Topology, Unit, Units,
};
use crate::{GroupError, GroupState, Rejection};

/// The assignment of a member that has just joined.
static UNASSIGNED: LazyLock<CurrentAssignment> = LazyLock::new(CurrentAssignment::default);

#[derive(Debug, Default)]
pub(crate) struct ModernGroup {
    pub(crate) id: Arc<str>,
    pub(crate) group_type: GroupType,

    pub(super) stored_epoch: Option<GroupEpoch>,
    pub(super) stored_target_epoch: Option<TargetEpoch>,
    pub(crate) members: BTreeMap<Arc<str>, MemberMetadata>,
    pub(super) targets: BTreeMap<Arc<str>, Units>,
    pub(super) currents: BTreeMap<Arc<str>, CurrentAssignment>,
    pub(super) regexes: BTreeMap<Arc<str>, ResolvedRegex>,
    pub(super) topology: Option<Arc<Topology>>,

    /// Member ids by instance id.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// The number of members that use the classic protocol.
    pub(super) classic_members: usize,
    /// The number of members per distinct subscription. Members share these allocations.
    pub(super) subscriptions: BTreeMap<Arc<Subscription>, usize>,
    /// The number of distinct subscriptions per regular expression.
    pub(super) regex_users: BTreeMap<Arc<str>, usize>,
    /// The topics that the group reads, each with the number of subscriptions, regular expressions
    /// and subtopologies that name it.
    pub(super) topics: BTreeMap<Arc<str>, usize>,
    /// Every held unit with its member. Empty in share groups, whose partitions are not exclusive.
    pub(super) holders: BTreeSet<(Unit, Arc<str>)>,
    /// Memory, as counted against [`crate::Settings::members_bytes_max`].
    pub(crate) bytes: usize,

    pub(super) timers: BTreeMap<Arc<str>, MemberTimer>,
    /// The topics version at which the metadata hash was last checked.
    pub(super) checked_version: Option<i64>,
    /// The topics version and monotonic time at which each regular expression was last resolved.
    pub(super) regex_checks: BTreeMap<Arc<str>, (i64, i64)>,
    pub(super) pending_target: Option<PendingTarget>,
    pub(super) streams: StreamsState,
    /// The last report of each member of a streams group. It is not stored, but counts in `bytes`.
    pub(super) task_offsets: BTreeMap<Arc<str>, Arc<[TaskOffset]>>,
}

impl ModernGroup {
    pub(crate) fn new(id: Arc<str>, group_type: GroupType) -> Self {
        ModernGroup { id, group_type, ..ModernGroup::default() }
    }

    /// Whether the group has no records, and therefore does not exist.
    pub(crate) fn is_void(&self) -> bool {
        (self.stored_epoch.is_none() && self.stored_target_epoch.is_none())
            && (self.members.is_empty() && self.targets.is_empty() && self.currents.is_empty())
            && (self.regexes.is_empty() && self.topology.is_none())
    }

    pub(crate) fn epoch(&self) -> GroupEpoch {
        self.stored_epoch.unwrap_or_default()
    }

    pub(super) fn target_epoch(&self) -> TargetEpoch {
        self.stored_target_epoch.unwrap_or_default()
    }

    pub(super) fn current(&self, member_id: &str) -> &CurrentAssignment {
        self.currents.get(member_id).unwrap_or(&UNASSIGNED)
    }

    pub(super) fn member(&self, member_id: &str) -> Result<&MemberMetadata, Rejection> {
        let unknown = || format!("Member {member_id} is not a member of group {}.", self.id);
        self.members.get(member_id).ok_or_else(|| GroupError::UnknownMemberId.because(unknown()))
    }

    /// Finds a member and, if an instance id is given, checks that the member owns it.
    pub(super) fn validate_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<&MemberMetadata, Rejection> {
        let Some(instance_id) = instance_id else { return self.member(member_id) };
        match self.static_members.get(instance_id) {
            Some(owner) if **owner == *member_id => self.member(member_id),
            Some(owner) => Err(GroupError::FencedInstanceId
                .because(format!("Member {owner} has taken over instance id {instance_id}."))),
            None => Err(GroupError::UnknownMemberId
                .because(format!("Instance id {instance_id} is unknown."))),
        }
    }

    /// The members that hold a unit.
    pub(super) fn holders_of<'a>(&'a self, unit: &'a Unit) -> impl Iterator<Item = &'a Arc<str>> {
        let from = self.holders.range((unit.clone(), Arc::default())..);
        from.take_while(move |(held, _)| held == unit).map(|(_, member)| member)
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.topics.contains_key(topic)
    }

    pub(crate) fn state(&self) -> GroupState {
        let target_epoch = self.target_epoch().epoch;
        let is_reconciled = |id: &Arc<str>| {
            let current = self.current(id);
            current.state == MemberState::Stable && current.epoch == target_epoch
        };
        match self.group_type {
            _ if self.members.is_empty() => GroupState::Empty,
            GroupType::Share => GroupState::Stable,
            GroupType::Streams if self.epoch().validated_topology_epoch < 0 => GroupState::NotReady,
            _ if self.epoch().epoch > target_epoch => GroupState::Assigning,
            _ if self.members.keys().all(is_reconciled) => GroupState::Stable,
            _ => GroupState::Reconciling,
        }
    }

    /// Applies a change and returns its inverse.
    pub(crate) fn apply(&mut self, change: Change) -> Change {
        self.bytes += change.memory_bytes();
        let inverse = match change {
            Change::GroupEpoch(new) => {
                Change::GroupEpoch(std::mem::replace(&mut self.stored_epoch, new))
            }
            Change::TargetEpoch(new) => {
                Change::TargetEpoch(std::mem::replace(&mut self.stored_target_epoch, new))
            }
            Change::Member(id, new) => Change::Member(id.clone(), self.set_member(id, new)),
            Change::Target(id, new) => Change::Target(id.clone(), set(&mut self.targets, id, new)),
            Change::Current(id, new) => Change::Current(id.clone(), self.set_current(id, new)),
            Change::Regex(regex, new) => {
                add_counts(&mut self.topics, new.iter().flat_map(|new| &new.topics));
                self.regex_checks.remove(&regex);
                let old = set(&mut self.regexes, regex.clone(), new);
                remove_counts(&mut self.topics, old.iter().flat_map(|old| &old.topics));
                Change::Regex(regex, old)
            }
            Change::Topology(new) => {
                add_counts(&mut self.topics, new.iter().flat_map(|new| new.inputs()));
                let old = std::mem::replace(&mut self.topology, new);
                remove_counts(&mut self.topics, old.iter().flat_map(|old| old.inputs()));
                self.streams = StreamsState::default();
                Change::Topology(old)
            }
        };
        self.bytes -= inverse.memory_bytes();
        inverse
    }

    /// Replaces or removes the task offsets that a member has reported.
    pub(super) fn set_task_offsets(&mut self, id: Arc<str>, new: Option<Arc<[TaskOffset]>>) {
        let bytes = |offsets: &[TaskOffset]| names_bytes(offsets.iter().map(|it| &it.subtopology));
        self.bytes += new.as_deref().map_or(0, bytes);
        let old = set(&mut self.task_offsets, id, new);
        self.bytes -= old.as_deref().map_or(0, bytes);
    }

    fn set_member(
        &mut self,
        id: Arc<str>,
        mut new: Option<MemberMetadata>,
    ) -> Option<MemberMetadata> {
        if let Some(new) = &mut new {
            new.subscription = self.subscribe(&new.subscription);
            self.classic_members += usize::from(new.classic.is_some());
        } else {
            self.set_task_offsets(id.clone(), None);
        }
        let instance_id = new.as_ref().and_then(|new| new.instance_id.clone());
        let old = set(&mut self.members, id.clone(), new);
        if let Some(old) = &old {
            self.unsubscribe(&old.subscription);
            self.classic_members -= usize::from(old.classic.is_some());
            // In a compacted log, the successor's record may precede this member's tombstone.
            let is_owner = |instance: &&Arc<str>| self.static_members.get(*instance) == Some(&id);
            if let Some(instance_id) = old.instance_id.as_ref().filter(is_owner) {
                self.static_members.remove(instance_id);
            }
        }
        self.static_members.extend(instance_id.map(|instance_id| (instance_id, id)));
        self.streams.endpoints_epoch = None;
        old
    }

    fn set_current(
        &mut self,
        id: Arc<str>,
        new: Option<CurrentAssignment>,
    ) -> Option<CurrentAssignment> {
        let old = set(&mut self.currents, id.clone(), new);
        if self.group_type != GroupType::Share {
            let new = self.currents.get(&id).unwrap_or(&UNASSIGNED);
            let before = old.as_ref().unwrap_or(&UNASSIGNED);
            let (lost, gained) = differences(before.held(), new.held());
            let entry = |unit: &Unit| (unit.clone(), id.clone());
            // One pass over the index is faster than a search for a large part of it.
            let is_large = |units: &[&Unit], all: usize| units.len() > all / 8;
            if is_large(&lost, self.holders.len()) {
                let mut lost = lost.into_iter().peekable();
                self.holders
                    .retain(|(unit, holder)| *holder != id || lost.next_if_eq(&unit).is_none());
            } else {
                for unit in lost {
                    self.holders.remove(&entry(unit));
                }
            }
            if is_large(&gained, self.holders.len()) {
                self.holders.append(&mut gained.into_iter().map(entry).collect());
            } else {
                self.holders.extend(gained.into_iter().map(entry));
            }
        }
        self.streams.endpoints_epoch = None;
        old
    }

    /// Counts a member's subscription and returns the shared allocation.
    fn subscribe(&mut self, subscription: &Arc<Subscription>) -> Arc<Subscription> {
        let entry = self.subscriptions.entry(subscription.clone());
        let shared = entry.key().clone();
        let members = entry.or_default();
        *members += 1;
        if *members == 1 {
            self.bytes += shared.memory_bytes();
            add_counts(&mut self.topics, &shared.topics);
            add_counts(&mut self.regex_users, [&shared.regex]);
        }
        shared
    }

    fn unsubscribe(&mut self, subscription: &Arc<Subscription>) {
        if remove_counts(&mut self.subscriptions, [subscription]) == 1 {
            self.bytes -= subscription.memory_bytes();
            remove_counts(&mut self.topics, &subscription.topics);
            remove_counts(&mut self.regex_users, [&subscription.regex]);
        }
    }

    /// Asserts the invariants listed at the top of this file, and that the indexes are correct.
    pub(crate) fn assert_invariants(&self) {
        let id = &self.id;
        assert!(!self.is_void(), "group {id} has no records but is still stored");
        assert!(self.timers.keys().eq(self.members.keys()), "timers of {id}");
        let mut assigned = self.targets.keys().chain(self.currents.keys());
        assert!(assigned.all(|member| self.members.contains_key(member)), "assignments of {id}");
        assert!(self.target_epoch().epoch <= self.epoch().epoch, "epochs of {id}");
        for (unit, _) in &self.holders {
            let is_exclusive = unit.source.role().is_none_or(|role| role == TaskRole::Active);
            assert!(!is_exclusive || self.holders_of(unit).count() == 1, "{unit:?} of {id}");
        }
        let mut rebuilt = ModernGroup::new(id.clone(), self.group_type);
        for change in self.records() {
            rebuilt.apply(change);
        }
        for (member, offsets) in &self.task_offsets {
            assert!(self.members.contains_key(member), "task offsets of {id}");
            rebuilt.set_task_offsets(member.clone(), Some(offsets.clone()));
        }
        let indexes = |it: &ModernGroup| {
            let counts = (it.bytes, it.classic_members, it.regex_users.clone(), it.topics.clone());
            (counts, it.static_members.clone(), it.subscriptions.clone(), it.holders.clone())
        };
        assert_eq!(indexes(self), indexes(&rebuilt), "indexes of {id}");
    }

    /// The stored state, as the changes that would create it.
    fn records(&self) -> Vec<Change> {
        let mut all = vec![
            Change::GroupEpoch(self.stored_epoch),
            Change::TargetEpoch(self.stored_target_epoch),
            Change::Topology(self.topology.clone()),
        ];
        all.extend(self.members.clone().into_iter().map(|(id, it)| Change::Member(id, Some(it))));
        all.extend(self.targets.clone().into_iter().map(|(id, it)| Change::Target(id, Some(it))));
        all.extend(self.currents.clone().into_iter().map(|(id, it)| Change::Current(id, Some(it))));
        all.extend(self.regexes.clone().into_iter().map(|(id, it)| Change::Regex(id, Some(it))));
        all
    }
}

fn set<T>(map: &mut BTreeMap<Arc<str>, T>, key: Arc<str>, value: Option<T>) -> Option<T> {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    }
}

fn add_counts<'a>(
    counts: &mut BTreeMap<Arc<str>, usize>,
    keys: impl IntoIterator<Item = &'a Arc<str>>,
) {
    for key in keys {
        *counts.entry(key.clone()).or_default() += 1;
    }
}

/// Decrements the counts and returns how many reached zero.
fn remove_counts<'a, K: Ord + 'a>(
    counts: &mut BTreeMap<K, usize>,
    keys: impl IntoIterator<Item = &'a K>,
) -> usize {
    let before = counts.len();
    for key in keys {
        match counts.get_mut(key) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(counts.remove(key)),
        }
    }
    before - counts.len()
}
