//! The heartbeat of a member: how it joins, updates its metadata, is assigned units, and leaves.
//!
//! Source: `consumerGroupHeartbeat`, `shareGroupHeartbeat` and `streamsGroupHeartbeat` in Kafka's
//! `GroupMetadataManager`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::consumer::{migration, regex};
use super::operation::Operation;
use super::reconcile::reconcile;
use super::{
    Change, CurrentAssignment, GroupHeartbeatRequest, GroupHeartbeatResponse, GroupType,
    JOIN_EPOCH, LEAVE_EPOCH, MemberMetadata, MemberState, ModernGroup, STATIC_LEAVE_EPOCH,
    Subscription, streams, target,
};
use crate::{GroupError, Rejection};

/// Handles a valid heartbeat.
pub(super) fn heartbeat(
    operation: &mut Operation<'_, '_>,
    mut request: GroupHeartbeatRequest,
) -> Result<GroupHeartbeatResponse, Rejection> {
    let id = request.member_id.clone();
    let bytes_before = operation.group.bytes;
    if request.member_epoch == JOIN_EPOCH {
        migration::maybe_upgrade(operation)?;
        admit(operation, &id, request.instance_id.as_ref(), false)?;
        streams::resume_static_member(operation, &request);
    } else {
        operation.group.validate_member(&id, request.instance_id.as_deref())?;
        if request.member_epoch <= LEAVE_EPOCH {
            return Ok(leave(operation, &request));
        }
        validate_epoch(operation.group.current(&id), &request)?;
    }
    // A member that missed a response repeats its previous epoch.
    let is_behind = request.member_epoch == JOIN_EPOCH
        || request.member_epoch != operation.group.current(&id).epoch;
    let is_full_request = match request.group_type {
        GroupType::Share => request.topics.is_some(),
        _ => {
            let has_subscription = request.topics.is_some() || request.regex.is_some();
            has_subscription && request.rebalance_timeout_ms.is_some() && request.owned.is_some()
        }
    };
    let member = updated_member(operation.group, &mut request);
    let updated = update_member(operation, &id, member);
    let mut response = GroupHeartbeatResponse::default();
    let are_matches_changed = regex::store_matches(operation, &id, request.matches.take());
    let is_subscription_changed = updated.subscription || are_matches_changed;
    if request.group_type == GroupType::Streams {
        streams::update_topology(operation, &request)?;
        check_memory(operation, bytes_before)?;
        keep_task_offsets(operation, &request, bytes_before);
        response.streams = streams::update_target(operation, &request, updated.task_inputs)?;
    } else {
        check_memory(operation, bytes_before)?;
        target::update_epoch(operation, is_subscription_changed || updated.assignor);
        target::update_target(operation);
    }
    let is_changed = reconcile(operation, &id, request.owned.as_ref(), is_subscription_changed);
    let group = &mut *operation.group;
    group.refresh_session(&id, operation.cx);
    let current = group.current(&id);
    let has_other_tasks = request.group_type == GroupType::Streams
        && request.owned.as_ref().is_some_and(|owned| !owned.iter().eq(current.assigned.keys()));
    if is_changed || is_full_request || is_behind || has_other_tasks {
        response.assignment = Some(current.assigned.keys().cloned().collect());
    }
    response.member_epoch = current.epoch;
    response.member_id = id;
    response.heartbeat_interval_ms = target::heartbeat_interval_ms(group, operation.cx);
    if request.group_type == GroupType::Streams {
        streams::add_endpoints(group, &request, operation.cx.metadata, &mut response.streams);
    }
    Ok(response)
}

/// Keeps a member's task offsets if there is memory. They only save restores, so a lack of memory
/// does not fail the heartbeat.
fn keep_task_offsets(
    operation: &mut Operation<'_, '_>,
    request: &GroupHeartbeatRequest,
    bytes_before: usize,
) {
    let Some(offsets) = &request.streams.task_offsets else { return };
    operation.group.set_task_offsets(request.member_id.clone(), Some(offsets.clone()));
    if check_memory(operation, bytes_before).is_err() {
        operation.group.set_task_offsets(request.member_id.clone(), None);
    }
}

/// Makes room for a joining member. A static member takes over its predecessor's assignment, which
/// must have left unless one of the two uses the classic protocol.
pub(super) fn admit(
    operation: &mut Operation<'_, '_>,
    id: &Arc<str>,
    instance_id: Option<&Arc<str>>,
    is_classic: bool,
) -> Result<(), Rejection> {
    let group = &*operation.group;
    let Some(old_id) = instance_id.and_then(|id| group.static_members.get(id)).cloned() else {
        let size_max = operation.cx.config(group).size_max;
        if group.members.len() >= size_max && !group.members.contains_key(id) {
            let message = format!("The group has reached its maximum of {size_max} members.");
            return Err(GroupError::GroupMaxSizeReached.because(message));
        }
        return Ok(());
    };
    if old_id == *id {
        return Ok(());
    }
    let (member, current) = (group.member(&old_id)?.clone(), group.current(&old_id).clone());
    let has_left = current.epoch == STATIC_LEAVE_EPOCH;
    if group.members.contains_key(id) || !(has_left || is_classic || member.classic.is_some()) {
        let message = format!("Member {old_id} still owns the instance id.");
        return Err(GroupError::UnreleasedInstanceId.because(message));
    }
    let target = group.targets.get(&old_id).cloned().unwrap_or_default();
    let current = CurrentAssignment { epoch: JOIN_EPOCH, previous_epoch: JOIN_EPOCH, ..current };
    // The successor has another id, and the group epoch stays the same.
    operation.group.discard_pending_target();
    operation.write(Change::Current(old_id.clone(), None));
    operation.write(Change::Target(old_id.clone(), None));
    operation.write(Change::Member(old_id, None));
    operation.write(Change::Member(id.clone(), Some(member)));
    operation.write(Change::Target(id.clone(), Some(target)));
    operation.write(Change::Current(id.clone(), Some(current)));
    Ok(())
}

/// Accepts the member's epoch, or its previous epoch if it can only have missed a response.
fn validate_epoch(
    current: &CurrentAssignment,
    request: &GroupHeartbeatRequest,
) -> Result<(), Rejection> {
    let (received, expected) = (request.member_epoch, current.epoch);
    let owns_no_more = || match &request.owned {
        Some(owned) => owned.iter().all(|unit| current.assigned.contains_key(unit)),
        None => request.group_type == GroupType::Share,
    };
    let is_previous = received < expected && received == current.previous_epoch;
    if received == expected || (is_previous && owns_no_more()) {
        return Ok(());
    }
    Err(GroupError::FencedMemberEpoch.because(format!(
        "The member's epoch is {expected}, not {received}. It must abandon its assignment and rejoin."
    )))
}

fn leave(
    operation: &mut Operation<'_, '_>,
    request: &GroupHeartbeatRequest,
) -> GroupHeartbeatResponse {
    let (member_id, member_epoch) = (request.member_id.clone(), request.member_epoch);
    operation.group.streams.note_shutdown(request);
    if member_epoch == STATIC_LEAVE_EPOCH {
        let current = operation.group.current(&member_id);
        let away = CurrentAssignment {
            epoch: STATIC_LEAVE_EPOCH,
            previous_epoch: current.previous_epoch,
            state: MemberState::Stable,
            // The successor starts at epoch 0.
            assigned: current.assigned.keys().map(|unit| (unit.clone(), 0)).collect(),
            revoking: BTreeMap::new(),
        };
        operation.write(Change::Current(member_id.clone(), Some(away)));
    } else {
        operation.fence([&member_id]);
    }
    GroupHeartbeatResponse { member_id, member_epoch, ..GroupHeartbeatResponse::default() }
}

/// The member's metadata with the fields of the request, which gives up its subscription.
fn updated_member(group: &ModernGroup, request: &mut GroupHeartbeatRequest) -> MemberMetadata {
    let old = group.members.get(&request.member_id).cloned().unwrap_or_default();
    let subscription = match (request.topics.take(), request.regex.take()) {
        (None, None) => old.subscription,
        (topics, regex) => Arc::new(Subscription {
            topics: topics.unwrap_or_else(|| old.subscription.topics.clone()),
            regex: regex.unwrap_or_else(|| old.subscription.regex.clone()),
        }),
    };
    MemberMetadata {
        instance_id: request.instance_id.clone().or(old.instance_id),
        rack_id: request.rack_id.clone().or(old.rack_id),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout_ms: request.rebalance_timeout_ms.unwrap_or(old.rebalance_timeout_ms),
        subscription,
        assignor: request.assignor.clone().or(old.assignor),
        classic: None,
        streams: (request.group_type == GroupType::Streams)
            .then(|| streams::updated_member(old.streams, request)),
    }
}

/// The parts of a member's metadata that changed.
#[derive(Default)]
pub(super) struct Updated {
    /// A streams group needs a new epoch.
    pub(super) task_inputs: bool,
    pub(super) subscription: bool,
    pub(super) assignor: bool,
}

/// Stores a member's metadata if it is new or has changed.
pub(super) fn update_member(
    operation: &mut Operation<'_, '_>,
    id: &Arc<str>,
    member: MemberMetadata,
) -> Updated {
    let old = operation.group.members.get(id);
    if old == Some(&member) {
        return Updated::default();
    }
    let task_inputs = !old.is_some_and(|old| streams::is_same_instance(old, &member));
    let assignor = old.is_some_and(|old| old.assignor != member.assignor);
    let old = old.map(|old| old.subscription.clone()).unwrap_or_default();
    let subscription = old != member.subscription;
    operation.write(Change::Member(id.clone(), Some(member)));
    operation.remove_regex_if_unused(old.regex.clone());
    Updated { task_inputs, subscription, assignor }
}

/// Rejects an operation that has grown the group beyond the memory limits, which Kafka lacks.
pub(super) fn check_memory(
    operation: &Operation<'_, '_>,
    bytes_before: usize,
) -> Result<(), Rejection> {
    let (bytes, cx) = (operation.group.bytes, &*operation.cx);
    let has_room = bytes <= cx.settings.members_bytes_max
        && cx.may_grow_members(&operation.group.id, bytes.saturating_sub(bytes_before));
    match bytes <= bytes_before || has_room {
        true => Ok(()),
        false => Err(GroupError::GroupMaxSizeReached
            .because("The coordinator has reached its memory limit for group members.")),
    }
}
