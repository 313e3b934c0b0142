//! Online migration between classic groups and consumer groups.
//!
//! The first member of the consumer protocol upgrades a classic group, and the last one to leave
//! downgrades it again. Members keep their ids and partitions, and the generation and the group
//! epoch continue each other. `group.consumer.migration.policy` permits each direction.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::embedded::{read_assignment, read_subscription, write_assignment};
use crate::group::{ClassicGroup, Group};
use crate::member::Member;
use crate::modern::operation::Operation;
use crate::modern::{
    Change, ClassicMember, CurrentAssignment, GroupEpoch, GroupType, MemberMetadata, TargetEpoch,
    Unit, Units,
};
use crate::record::MemberValue;
use crate::{GroupError, GroupState, Record, Rejection};

/// Copies the members of the classic group, if it has any, into the new consumer group.
pub(in crate::modern) fn maybe_upgrade(operation: &mut Operation<'_, '_>) -> Result<(), Rejection> {
    let classic = operation.classic;
    if classic.members.is_empty() {
        return Ok(());
    }
    let reject = |reason: &str| {
        let id = &classic.id;
        GroupError::GroupIdNotFound
            .because(format!("Classic group {id} cannot become a consumer group: {reason}."))
    };
    if !operation.cx.settings.allows_upgrade {
        return Err(reject("group.consumer.migration.policy does not allow it"));
    } else if !classic.uses_consumer_protocol() {
        return Err(reject("its members are not consumers"));
    } else if classic.members.len() > operation.cx.config(operation.group).size_max {
        return Err(reject("it has more members than group.consumer.max.size"));
    }
    let epoch = classic.generation.max(1);
    operation.write(Change::GroupEpoch(Some(GroupEpoch { epoch, ..GroupEpoch::default() })));
    for (id, member) in &classic.members {
        let metadata = operation.cx.metadata;
        let malformed = |_| reject("a member's subscription or assignment is malformed");
        let is_chosen = |it: &&crate::Protocol| Some(&it.name) == classic.protocol_name.as_ref();
        let protocol = member.protocols.iter().find(is_chosen).or(member.protocols.first());
        let subscription = protocol.map_or(&[][..], |protocol| &protocol.metadata);
        let embedded = read_subscription(subscription, metadata).map_err(malformed)?;
        let (mut units, has_user_data) =
            read_assignment(&member.assignment, metadata).map_err(malformed)?;
        if has_user_data {
            return Err(reject("its assignor stores user data, which would be lost"));
        }
        // During a rebalance the stored assignment may be gone while a cooperative member still
        // consumes its partitions.
        if classic.state != GroupState::Stable && units.is_empty() {
            units = embedded.owned;
        }
        units.retain(|unit| operation.group.holders_of(unit).next().is_none());
        let protocols = member.protocols.clone();
        let converted = MemberMetadata {
            instance_id: member.instance_id.clone(),
            rack_id: embedded.rack_id,
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            subscription: Arc::new(embedded.subscription),
            classic: Some(Arc::new(ClassicMember {
                session_timeout_ms: member.session_timeout_ms,
                protocols,
            })),
            ..MemberMetadata::default()
        };
        operation.write(Change::Member(id.clone(), Some(converted)));
        operation.write(Change::Current(id.clone(), Some(stable(&units, classic.generation))));
        operation.write(Change::Target(id.clone(), Some(units)));
    }
    operation.write(Change::TargetEpoch(Some(TargetEpoch { epoch, timestamp_ms: 0 })));
    if classic.state != GroupState::Stable {
        operation.bump_epoch(operation.group.epoch());
    }
    Ok(())
}

fn stable(units: &Units, epoch: i32) -> CurrentAssignment {
    let assigned: BTreeMap<Unit, i32> = units.iter().map(|unit| (unit.clone(), epoch)).collect();
    CurrentAssignment { epoch, previous_epoch: epoch, assigned, ..CurrentAssignment::default() }
}

/// Turns a consumer group that has only classic members into a classic group. That group
/// rebalances if a member `has_left`, or if the consumer group was not stable.
pub(in crate::modern) fn maybe_downgrade(
    operation: &mut Operation<'_, '_>,
    has_left: bool,
) -> bool {
    let (group, cx) = (&*operation.group, &*operation.cx);
    let is_possible = group.group_type == GroupType::Consumer
        && group.classic_members == group.members.len()
        && (1..=cx.settings.group_size_max).contains(&group.members.len());
    if !is_possible || !cx.settings.allows_downgrade {
        return false;
    }
    let mut classic = Group::new(group.id.clone(), Some(cx.clock.wall_ms)).classic;
    let protocol_type = Arc::from(GroupType::Consumer.name());
    for (id, member) in &group.members {
        let Some(ClassicMember { session_timeout_ms, protocols }) = member.classic.as_deref()
        else {
            continue;
        };
        let subscription = protocols[0].metadata.clone();
        let value = MemberValue {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: *session_timeout_ms,
            assignment: write_assignment(
                group.current(id).assigned.keys(),
                &subscription,
                cx.metadata,
            ),
            subscription,
        };
        let member = Member::from_value(&value, &protocols[0].name);
        classic.add(Member { protocols: protocols.clone(), ..member }, &protocol_type);
    }
    classic.protocol_name = classic.select_protocol();
    if classic.protocol_name.is_none() {
        return false;
    }
    classic.subscribed_topics = classic.read_subscribed_topics();
    classic.generation = group.epoch().epoch;
    classic.state = GroupState::Stable;
    classic.needs_rebalance = has_left || group.state() != GroupState::Stable;
    operation.remove_group();
    operation.successor = Some(classic);
    true
}

/// The record of a downgraded group. If the group must rebalance, the record names no leader, so
/// that the next coordinator also starts the rebalance.
pub(in crate::modern) fn downgrade_record(classic: &ClassicGroup) -> Vec<Record> {
    let mut value = classic.to_value(|member| member.assignment.clone());
    value.leader.take_if(|_| classic.needs_rebalance);
    classic.group_record(&value)
}
