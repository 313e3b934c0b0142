//! Checks of a heartbeat that need no group state, in the order of Kafka's
//! `GroupCoordinatorService`.

use super::target::enabled_assignors;
use super::{GroupHeartbeatRequest, GroupType, JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use crate::request::is_too_long;
use crate::{GroupError, Rejection, Settings};

pub(super) fn validate(
    request: &GroupHeartbeatRequest,
    settings: &Settings,
) -> Result<(), Rejection> {
    let ids = [
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_ref()),
        ("RackId", request.rack_id.as_ref()),
    ];
    for (field, id) in ids.into_iter().filter_map(|(field, id)| Some((field, id?))) {
        if id.trim().is_empty() || is_too_long(id) {
            return invalid(&format!("{field} must have 1 to 32,703 bytes and not be blank."));
        }
    }
    if request.regex.as_deref().is_some_and(is_too_long) {
        return Err(GroupError::InvalidRegularExpression.because("The expression is too long."));
    }
    match request.member_epoch {
        JOIN_EPOCH => validate_join(request)?,
        STATIC_LEAVE_EPOCH if request.instance_id.is_some() => {}
        ..=STATIC_LEAVE_EPOCH => {
            return invalid("MemberEpoch must be at least -1, or -2 with an InstanceId.");
        }
        _ if request.streams.topology.is_some() => {
            return invalid("Topology may only be set when joining.");
        }
        _ => {}
    }
    match &request.assignor {
        Some(name) if !enabled_assignors(settings).any(|enabled| enabled == &**name) => {
            let enabled = Vec::from_iter(enabled_assignors(settings)).join(", ");
            let message = format!("ServerAssignor {name} is not one of: {enabled}.");
            Err(GroupError::UnsupportedAssignor.because(message))
        }
        _ => Ok(()),
    }
}

fn validate_join(request: &GroupHeartbeatRequest) -> Result<(), Rejection> {
    match (request.group_type, &request.streams.topology) {
        (GroupType::Share, _) if request.topics.as_ref().is_none_or(|topics| topics.is_empty()) => {
            invalid("SubscribedTopicNames must name a topic when joining.")
        }
        (GroupType::Share, _) => Ok(()),
        _ if request.rebalance_timeout_ms.is_none() => {
            invalid("RebalanceTimeoutMs must be set when joining.")
        }
        _ if request.owned.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            invalid("The owned partitions or tasks must be an empty list when joining.")
        }
        (GroupType::Streams, Some(topology)) => topology.validate(),
        (GroupType::Streams, None) => invalid("Topology must be set when joining."),
        _ if request.topics.is_none() && request.regex.is_none() => {
            invalid("SubscribedTopicNames or SubscribedTopicRegex must be set when joining.")
        }
        _ => Ok(()),
    }
}

fn invalid(message: &str) -> Result<(), Rejection> {
    Err(GroupError::InvalidRequest.because(message))
}
