//! The steps that the three group protocols share: the feature gate, the access checks and the call
//! to the coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use group_coordinator::{
    GroupDescription, GroupHeartbeatRequest, GroupHeartbeatResponse, GroupType, Rejection, Request,
    Response, Source, Units, by_source,
};
use metadata::FormatVersion;
use protocol::messages::TopicName;
use protocol::{ErrorCode, StrBytes, Uuid};

use super::regex;
use crate::error_codes::KafkaCode;
use crate::handlers::groups::convert::{text, topic_name, unexpected_response};
use crate::request_context::{Denied, Operation, RequestContext, Resource, TopicError};

/// The `error_code` and `error_message` of a response.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) code: i16,
    pub(super) message: Option<StrBytes>,
}

impl Failure {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Failure {
        Failure { code: code.code(), message: Some(StrBytes::from_string(message.into())) }
    }
}

impl From<Rejection> for Failure {
    fn from(Rejection { error, message }: Rejection) -> Failure {
        Failure { code: error.code().code(), message: message.map(StrBytes::from_string) }
    }
}

impl From<Denied> for Failure {
    fn from(denied: Denied) -> Failure {
        Failure { code: denied.code().code(), message: None }
    }
}

/// Checks that a protocol is enabled. Nodes of older formats would ignore its records.
fn check_enabled(ctx: &RequestContext, group_type: GroupType) -> Result<(), Failure> {
    let name = group_type.name();
    let is_listed = || ctx.config().group_protocols.iter().any(|listed| listed == name);
    let reason = if ctx.metadata().format_version() < FormatVersion::V3 {
        "until every node is upgraded"
    } else if group_type != GroupType::Share && !is_listed() {
        "in group.coordinator.rebalance.protocols"
    } else {
        return Ok(());
    };
    let message = format!("The {name} group protocol is disabled {reason}.");
    Err(Failure::new(ErrorCode::UnsupportedVersion, message))
}

/// A heartbeat with the fields that come from the connection.
pub(super) fn new_heartbeat(
    ctx: &RequestContext,
    group_type: GroupType,
    group_id: &str,
    member_id: &str,
) -> GroupHeartbeatRequest {
    GroupHeartbeatRequest {
        group_type,
        group_id: text(group_id),
        member_id: text(member_id),
        client_id: text(ctx.header.client_id.as_deref().unwrap_or_default()),
        client_host: text(&format!("/{}", ctx.connection.peer.ip())),
        ..GroupHeartbeatRequest::default()
    }
}

pub(super) fn subscribed_topics(names: Option<Vec<TopicName>>) -> Option<BTreeSet<Arc<str>>> {
    names.map(|names| names.iter().map(|name| text(name)).collect())
}

/// Sends a heartbeat. The member needs READ on the group and DESCRIBE on every topic that it names.
pub(super) async fn heartbeat(
    ctx: &RequestContext,
    mut request: GroupHeartbeatRequest,
) -> Result<Box<GroupHeartbeatResponse>, Failure> {
    check_enabled(ctx, request.group_type)?;
    let group_id = request.group_id.clone();
    let group = ctx.group(Operation::Read, &group_id)?;
    let subtopologies = request.streams.topology.iter().flat_map(|it| &it.subtopologies);
    for name in request.topics.iter().flatten().chain(subtopologies.flat_map(|it| it.topics())) {
        ctx.authorize(Operation::Describe, Resource::topic(name), ())?;
    }
    loop {
        let response = group.call(Request::GroupHeartbeat(Box::new(request.clone()))).await;
        match response.map_err(Rejection::from)? {
            Response::GroupHeartbeat(response) => return Ok(response?),
            // The coordinator never asks twice.
            Response::ResolveRegex(query) => {
                request.matches = Some(regex::resolve(ctx, query).await?)
            }
            other => unexpected_response(&other),
        }
    }
}

/// Describes a group. The client needs DESCRIBE on the group and on every topic that is assigned or
/// in the topology.
pub(super) async fn describe(
    ctx: &RequestContext,
    id: &Arc<str>,
    group_type: GroupType,
) -> Result<GroupDescription, Failure> {
    check_enabled(ctx, group_type)?;
    let group = ctx.group(Operation::Describe, id)?;
    let response = group.call(Request::DescribeGroup(id.clone(), group_type)).await;
    let group = match response.map_err(Rejection::from)? {
        Response::DescribeGroup(group) => group?,
        other => unexpected_response(&other),
    };
    if has_hidden_topics(ctx, &group) {
        let message = "The group uses topics that the client may not describe.";
        return Err(Failure::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(group)
}

fn has_hidden_topics(ctx: &RequestContext, group: &GroupDescription) -> bool {
    let view = ctx.metadata();
    let units = group.members.iter().flat_map(|it| it.assignment.iter().chain(&it.target));
    let sources: BTreeSet<&Source> = units.map(|unit| &unit.source).collect();
    let is_denied =
        |id| matches!(view.topic_by_id(Operation::Describe, id), Err(TopicError::Denied));
    let subtopologies = group.topology.iter().flat_map(|topology| &topology.subtopologies);
    let mut names = subtopologies.flat_map(|subtopology| subtopology.topics());
    sources.into_iter().filter_map(topic_id).any(is_denied)
        || names.any(|name| view.authorize_topic(Operation::Describe, name, ()).is_err())
}

/// The `authorized_operations` field of a described group.
pub(super) fn operations(ctx: &RequestContext, id: &str, is_requested: bool) -> i32 {
    if is_requested { ctx.authorized_operations(Resource::group(id)) } else { i32::MIN }
}

fn topic_id(source: &Source) -> Option<Uuid> {
    match source {
        Source::Topic(id) => Some(Uuid::from_bytes(*id)),
        Source::Tasks(..) => None,
    }
}

/// Partition lists by topic id.
pub(super) fn by_topic_id(units: &Units) -> impl Iterator<Item = (Uuid, Vec<i32>)> {
    let topics = by_source(units).into_iter();
    topics.filter_map(|(source, partitions)| Some((topic_id(source)?, partitions)))
}

/// Partition lists by topic id and name, without deleted topics.
pub(super) fn by_topic(ctx: &RequestContext, units: &Units) -> Vec<(Uuid, TopicName, Vec<i32>)> {
    let view = ctx.metadata();
    let named = |(id, partitions)| {
        let topic = view.topic_by_id(Operation::Describe, id).ok()?;
        Some((id, topic_name(&topic.name), partitions))
    };
    by_topic_id(units).filter_map(named).collect()
}
