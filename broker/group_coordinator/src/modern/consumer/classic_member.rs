//! JoinGroup, SyncGroup, Heartbeat and LeaveGroup in a consumer group.
//!
//! A classic member is a follower in a rebalance of its own: JoinGroup reconciles it and returns
//! its member epoch as the generation, and SyncGroup returns its current assignment. Heartbeat
//! responds REBALANCE_IN_PROGRESS whenever another join would make progress.
//!
//! Source: `classicGroup*ToConsumerGroup` in Kafka's `GroupMetadataManager`.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::embedded::{read_subscription, write_assignment};
use super::migration::maybe_downgrade;
use crate::group::{Context, Group};
use crate::modern::heartbeat::{admit, check_memory, update_member};
use crate::modern::liveness::Rebalance;
use crate::modern::operation::Operation;
use crate::modern::reconcile::{is_unreleased, reconcile, subscribed_target};
use crate::modern::{ClassicMember, GroupType, MemberMetadata, MemberState, ModernGroup, target};
use crate::request::is_too_long;
use crate::{
    GroupError, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeftMember, MemberIdentity,
    Protocol, Rejection, SyncGroupRequest, SyncGroupResponse,
};

const CONSUMER: GroupType = GroupType::Consumer;

pub(crate) fn join(
    group: &mut Group,
    request: &JoinGroupRequest,
    cx: &mut Context<'_>,
) -> JoinGroupResponse {
    let joined = match group.group_type() {
        CONSUMER => group.operate(CONSUMER, cx, |operation| join_member(operation, request)),
        _ => Err(GroupError::InconsistentGroupProtocol.into()),
    };
    joined.unwrap_or_else(|rejection| {
        let id = match rejection.error {
            GroupError::MemberIdRequired => &request.uuid,
            _ => &request.member_id,
        };
        JoinGroupResponse::failed(id.clone(), rejection.error)
    })
}

fn join_member(
    operation: &mut Operation<'_, '_>,
    request: &JoinGroupRequest,
) -> Result<JoinGroupResponse, Rejection> {
    let settings = operation.cx.settings;
    let is_allowed = settings.allows_upgrade || settings.allows_downgrade;
    let first =
        request.protocols.first().filter(|_| is_allowed && supports(operation.group, request));
    let first = first.ok_or(GroupError::InconsistentGroupProtocol)?;
    let embedded = read_subscription(&first.metadata, operation.cx.metadata)
        .map_err(|_| GroupError::InconsistentGroupProtocol)?;
    let is_new = request.member_id.is_empty();
    let id = if is_new { &request.uuid } else { &request.member_id };
    let bytes_before = operation.group.bytes;
    match &request.instance_id {
        _ if is_too_long(id) => return Err(GroupError::UnknownMemberId.into()),
        None if is_new && request.requires_known_member_id => {
            return Err(GroupError::MemberIdRequired.into());
        }
        Some(instance_id) if !is_new => {
            operation.group.validate_member(id, Some(instance_id))?;
        }
        instance_id => admit(operation, id, instance_id.as_ref(), true)?,
    }
    // A slice of the metadata would pin the whole request buffer.
    let copy = |it: &Protocol| Protocol {
        name: it.name.clone(),
        metadata: Bytes::copy_from_slice(&it.metadata),
    };
    let member = MemberMetadata {
        instance_id: request.instance_id.clone(),
        rack_id: embedded.rack_id,
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        subscription: Arc::new(embedded.subscription),
        classic: Some(Arc::new(ClassicMember {
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols.iter().map(copy).collect(),
        })),
        ..MemberMetadata::default()
    };
    let is_changed = update_member(operation, id, member).subscription;
    check_memory(operation, bytes_before)?;
    target::update_epoch(operation, is_changed);
    target::update_target(operation);
    reconcile(operation, id, Some(&embedded.owned), is_changed);
    // The rebalance timeout starts again, for the SyncGroup.
    operation.group.update_timer(id, Rebalance::Stop, operation.cx);
    operation.group.update_timer(id, Rebalance::Start, operation.cx);
    operation.group.refresh_session(id, operation.cx);
    let generation = operation.group.current(id).epoch;
    maybe_downgrade(operation, false);
    let chosen = operation.successor.as_ref().and_then(|classic| classic.protocol_name.clone());
    Ok(JoinGroupResponse {
        error: None,
        generation,
        protocol_type: Some(request.protocol_type.clone()),
        protocol_name: chosen.or(Some(first.name.clone())),
        leader: Arc::default(),
        skip_assignment: false,
        member_id: id.clone(),
        members: Vec::new(),
    })
}

/// All classic members must have a protocol in common, which a downgrade needs.
fn supports(group: &ModernGroup, request: &JoinGroupRequest) -> bool {
    let mut common: BTreeSet<&str> = request.protocols.iter().map(|it| &*it.name).collect();
    for other in group.members.values().filter_map(|member| member.classic.as_ref()) {
        let names = other.protocols.iter().map(|protocol| &*protocol.name);
        common = names.filter(|name| common.contains(name)).collect();
    }
    &*request.protocol_type == CONSUMER.name() && !common.is_empty()
}

pub(crate) fn sync(
    group: &mut Group,
    request: &SyncGroupRequest,
    cx: &mut Context<'_>,
) -> SyncGroupResponse {
    let id = &request.member_id;
    let synced = group.operate(CONSUMER, cx, |Operation { group, cx, .. }| {
        let member = validate(group, id, request.instance_id.as_deref(), request.generation)?;
        let protocol = &member.protocols[0];
        if request.protocol_type.as_deref().is_some_and(|name| name != CONSUMER.name())
            || request.protocol_name.as_ref().is_some_and(|name| *name != protocol.name)
        {
            return Err(GroupError::InconsistentGroupProtocol.into());
        }
        let current = group.current(id);
        if current.epoch < group.target_epoch().epoch && current.state != MemberState::Unrevoked {
            return Err(GroupError::RebalanceInProgress.into());
        }
        let assignment = write_assignment(current.assigned.keys(), &protocol.metadata, cx.metadata);
        group.update_timer(id, Rebalance::Stop, cx);
        group.refresh_session(id, cx);
        let (protocol_type, protocol_name) =
            (request.protocol_type.clone(), request.protocol_name.clone());
        Ok(SyncGroupResponse { error: None, protocol_type, protocol_name, assignment })
    });
    synced.unwrap_or_else(|rejection| SyncGroupResponse::failed(rejection.error))
}

pub(crate) fn heartbeat(
    group: &mut Group,
    request: &HeartbeatRequest,
    cx: &mut Context<'_>,
) -> Result<(), GroupError> {
    let id = &request.member_id;
    let must_rejoin = group.operate(CONSUMER, cx, |operation| {
        validate(operation.group, id, request.instance_id.as_deref(), request.generation)?;
        // The group may have no other members whose heartbeats would do this.
        target::update_epoch(operation, false);
        target::update_target(operation);
        let Operation { group, cx, .. } = operation;
        let must_rejoin = match group.current(id).state {
            _ if request.generation < group.target_epoch().epoch => true,
            MemberState::Stable => false,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => {
                let target = subscribed_target(group, id, cx.metadata);
                !target.iter().any(|unit| is_unreleased(group, id, unit))
            }
        };
        group.refresh_session(id, cx);
        if must_rejoin {
            group.update_timer(id, Rebalance::Start, cx);
        }
        Ok(must_rejoin)
    });
    match must_rejoin.map_err(|rejection| rejection.error)? {
        true => Err(GroupError::RebalanceInProgress),
        false => Ok(()),
    }
}

/// Removes members of either protocol; administrators use this request too.
pub(crate) fn leave(
    group: &mut Group,
    members: &[MemberIdentity],
    cx: &mut Context<'_>,
) -> Vec<LeftMember> {
    let left = group.operate(CONSUMER, cx, |operation| {
        let (group, mut leaving) = (&*operation.group, BTreeSet::new());
        let leave_one = |MemberIdentity { member_id, instance_id }: &MemberIdentity| {
            let owner = instance_id.as_ref().and_then(|id| group.static_members.get(id));
            let id = owner.filter(|_| member_id.is_empty()).unwrap_or(member_id);
            let error = group.validate_member(id, instance_id.as_deref()).err().map(|it| it.error);
            leaving.extend(error.is_none().then(|| id.clone()));
            LeftMember { member_id: member_id.clone(), instance_id: instance_id.clone(), error }
        };
        let left = members.iter().map(leave_one).collect();
        operation.fence(&leaving);
        Ok(left)
    });
    left.unwrap_or_default()
}

fn validate(
    group: &ModernGroup,
    id: &str,
    instance_id: Option<&str>,
    generation: i32,
) -> Result<Arc<ClassicMember>, Rejection> {
    let classic = group.validate_member(id, instance_id)?.classic.clone();
    let classic = classic.ok_or(GroupError::UnknownMemberId)?;
    match group.current(id).epoch == generation {
        true => Ok(classic),
        false => Err(GroupError::IllegalGeneration.into()),
    }
}
