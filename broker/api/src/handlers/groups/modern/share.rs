//! ShareGroupHeartbeat (key 76) and ShareGroupDescribe (key 77; KIP-932).

use std::sync::Arc;

use group_coordinator::{GroupHeartbeatRequest, GroupType, MemberDescription};
use protocol::messages::share_group_describe_response::{
    self as described, DescribedGroup, Member,
};
use protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};

use super::calls;
use crate::handlers::groups::convert::{
    distinct, group_id, nullable_text, nullable_wire, query_each, topic_name, wire,
};
use crate::request_context::RequestContext;

/// Handles a ShareGroupHeartbeat request.
pub async fn heartbeat(
    ctx: RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let heartbeat = GroupHeartbeatRequest {
        member_epoch: request.member_epoch,
        rack_id: nullable_text(&request.rack_id),
        topics: calls::subscribed_topics(request.subscribed_topic_names),
        ..calls::new_heartbeat(&ctx, GroupType::Share, &request.group_id, &request.member_id)
    };
    let mut response = ShareGroupHeartbeatResponse::default();
    match calls::heartbeat(&ctx, heartbeat).await {
        Ok(member) => {
            response.member_id = Some(wire(&member.member_id));
            response.member_epoch = member.member_epoch;
            response.heartbeat_interval_ms = member.heartbeat_interval_ms;
            response.assignment = member.assignment.map(|units| {
                let topics = calls::by_topic_id(&units).map(|(id, partitions)| {
                    TopicPartitions::default().with_topic_id(id).with_partitions(partitions)
                });
                Assignment::default().with_topic_partitions(topics.collect())
            });
        }
        Err(failure) => {
            (response.error_code, response.error_message) = (failure.code, failure.message)
        }
    }
    response
}

/// Handles a ShareGroupDescribe request.
pub async fn describe(
    ctx: RequestContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let describe = async |id| describe_group(&ctx, id, with_operations).await;
    let groups = query_each(distinct(&request.group_ids), describe).await;
    ShareGroupDescribeResponse::default().with_groups(groups)
}

async fn describe_group(
    ctx: &RequestContext,
    id: Arc<str>,
    with_operations: bool,
) -> DescribedGroup {
    let mut response = DescribedGroup::default().with_group_id(group_id(&id));
    match calls::describe(ctx, &id, GroupType::Share).await {
        Ok(group) => {
            response.group_state = wire(group.state.name());
            response.group_epoch = group.group_epoch;
            response.assignment_epoch = group.assignment_epoch;
            response.assignor_name = wire(&group.assignor);
            response.members = group.members.iter().map(|it| describe_member(ctx, it)).collect();
            response.authorized_operations = calls::operations(ctx, &id, with_operations);
        }
        Err(failure) => {
            (response.error_code, response.error_message) = (failure.code, failure.message)
        }
    }
    response
}

fn describe_member(ctx: &RequestContext, member: &MemberDescription) -> Member {
    let topics = calls::by_topic(ctx, &member.assignment).into_iter().map(|(id, name, all)| {
        described::TopicPartitions::default()
            .with_topic_id(id)
            .with_topic_name(name)
            .with_partitions(all)
    });
    let metadata = &member.metadata;
    let subscribed = metadata.subscription.topics.iter().map(|name| topic_name(name));
    Member::default()
        .with_member_id(wire(&member.member_id))
        .with_member_epoch(member.member_epoch)
        .with_rack_id(nullable_wire(&metadata.rack_id))
        .with_client_host(wire(&metadata.client_host))
        .with_client_id(wire(&metadata.client_id))
        .with_subscribed_topic_names(subscribed.collect())
        .with_assignment(described::Assignment::default().with_topic_partitions(topics.collect()))
}
