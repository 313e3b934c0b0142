//! Moves a member's current assignment towards its target.
//!
//! A member first revokes the units that are not in its target, and keeps its epoch until it
//! confirms that. It then advances to the target epoch and receives each missing unit as soon as no
//! other member holds it. Source: Kafka's `CurrentAssignmentBuilder`.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator_core::{ClusterMetadata, mutant};

use super::liveness::Rebalance;
use super::operation::Operation;
use super::unit::differences;
use super::{
    Change, CurrentAssignment, GroupType, MemberState, ModernGroup, Source, TaskRole, Unit, Units,
    by_source,
};

/// Reconciles one member that reports to be using `owned`. Returns true if its assignment changed.
pub(super) fn reconcile(
    operation: &mut Operation<'_, '_>,
    id: &Arc<str>,
    owned: Option<&Units>,
    is_subscription_changed: bool,
) -> bool {
    let group = &*operation.group;
    let current = group.current(id);
    let is_settled = match current.state {
        MemberState::Stable => {
            current.epoch == group.target_epoch().epoch && !is_subscription_changed
        }
        MemberState::Unrevoked => {
            may_own_any(owned, &current.revoking) && !mutant!(RevocationNotAwaited)
        }
        MemberState::Unreleased => false,
    };
    if is_settled {
        return false;
    }
    let next = next_assignment(group, id, owned, operation.cx.metadata);
    let is_changed = !next.assigned.keys().eq(current.assigned.keys());
    if is_changed || (next.epoch, next.state) != (current.epoch, current.state) {
        operation.write(Change::Current(id.clone(), Some(next)));
        operation.group.update_timer(id, Rebalance::Stop, operation.cx);
    }
    is_changed
}

/// A member that does not report its units may still be using all of them.
fn may_own_any(owned: Option<&Units>, units: &BTreeMap<Unit, i32>) -> bool {
    units.keys().any(|unit| owned.is_none_or(|owned| owned.contains(unit)))
}

fn next_assignment(
    group: &ModernGroup,
    id: &Arc<str>,
    owned: Option<&Units>,
    metadata: &dyn ClusterMetadata,
) -> CurrentAssignment {
    let current = group.current(id);
    let subscribed;
    let target = match group.targets.get(id) {
        Some(target) if is_target_current(group) => target,
        _ => {
            subscribed = subscribed_target(group, id, metadata);
            &subscribed
        }
    };
    // Merging sorted lists and building each map once is several times faster than lookups.
    let (unwanted, missing) = differences(current.assigned.keys(), target.iter());
    let mut unwanted = unwanted.into_iter().peekable();
    let entries = current.assigned.iter().map(|(unit, epoch)| (unit.clone(), *epoch));
    let (mut assigned, revoking): (Vec<_>, Vec<_>) =
        entries.partition(|(unit, _)| unwanted.next_if(|next| *next == unit).is_none());
    let (previous_epoch, revoking) = (current.epoch, BTreeMap::from_iter(revoking));
    if group.group_type != GroupType::Share && may_own_any(owned, &revoking) {
        let (epoch, state) = (current.epoch, MemberState::Unrevoked);
        let assigned = BTreeMap::from_iter(assigned);
        return CurrentAssignment { epoch, previous_epoch, state, assigned, revoking };
    }
    let epoch = group.target_epoch().epoch;
    let mut state = MemberState::Stable;
    for unit in missing {
        if !is_unreleased(group, id, unit) || mutant!(UnreleasedPartitionAssigned) {
            assigned.push((unit.clone(), epoch));
        } else if !mutant!(UnreleasedPartitionForgotten) {
            state = MemberState::Unreleased;
        }
    }
    let assigned = BTreeMap::from_iter(assigned);
    CurrentAssignment { epoch, previous_epoch, state, assigned, revoking: BTreeMap::new() }
}

/// Whether an assignor computed the target for the present subscriptions and topics. The target of
/// an upgraded classic group has no timestamp.
fn is_target_current(group: &ModernGroup) -> bool {
    let target = group.target_epoch();
    target.epoch == group.epoch().epoch && target.timestamp_ms != 0
}

/// The member's target without the topics that it has unsubscribed from, or that were deleted,
/// since the target was computed.
pub(super) fn subscribed_target(
    group: &ModernGroup,
    id: &str,
    metadata: &dyn ClusterMetadata,
) -> Units {
    let (Some(member), Some(target)) = (group.members.get(id), group.targets.get(id)) else {
        return Units::new();
    };
    let matches = group.regexes.get(&member.subscription.regex);
    let is_subscribed = |source: &Source| match source {
        Source::Tasks(..) => true,
        Source::Topic(id) => metadata.topic_by_id(id).is_some_and(|topic| {
            member.subscription.topics.contains(&topic.name)
                || matches.is_some_and(|matches| matches.topics.contains(&topic.name))
        }),
    };
    let sources = by_source(target).into_iter().filter(|(source, _)| is_subscribed(source));
    sources
        .flat_map(|(source, all)| all.into_iter().map(|partition| source.unit(partition)))
        .collect()
}

/// Whether another member is in the way: it holds the partition or active task, or it runs the task
/// in any role in the same process, whose threads share one state directory.
pub(super) fn is_unreleased(group: &ModernGroup, id: &Arc<str>, unit: &Unit) -> bool {
    let Source::Tasks(role, subtopology) = &unit.source else {
        return group.holders_of(unit).any(|holder| holder != id);
    };
    let process = |id: &Arc<str>| Some(&group.members.get(id)?.streams.as_ref()?.process_id);
    TaskRole::ALL.into_iter().any(|held_as| {
        let is_exclusive = (*role, held_as) == (TaskRole::Active, TaskRole::Active);
        let held = Source::Tasks(held_as, subtopology.clone()).unit(unit.partition);
        let mut others = group.holders_of(&held).filter(|holder| *holder != id);
        others.any(|holder| is_exclusive || process(holder) == process(id))
    })
}
