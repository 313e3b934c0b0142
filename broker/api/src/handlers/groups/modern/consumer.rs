//! ConsumerGroupHeartbeat (key 68) and ConsumerGroupDescribe (key 69; KIP-848).

use std::sync::Arc;

use group_coordinator::{
    GroupHeartbeatRequest, GroupType, JOIN_EPOCH, MemberDescription, Source, Units,
};
use protocol::Uuid;
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse, consumer_group_describe_response as described,
    consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions,
    consumer_group_heartbeat_response::{Assignment, TopicPartitions},
};

use super::calls::{self, Failure};
use crate::handlers::groups::convert::{
    distinct, group_id, nullable_text, nullable_wire, query_each, text, topic_name, wire,
};
use crate::request_context::RequestContext;

/// First version in which members generate their own ids (KIP-1082).
const OWN_MEMBER_ID_FROM: i16 = 1;
/// First version that reports the protocol of each member.
const MEMBER_TYPE_FROM: i16 = 1;

/// Handles a ConsumerGroupHeartbeat request.
pub async fn heartbeat(
    ctx: RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let units = |topic: OwnedPartitions| {
        let source = Source::Topic(topic.topic_id.into_bytes());
        topic.partitions.into_iter().map(move |partition| source.unit(partition))
    };
    let mut heartbeat = GroupHeartbeatRequest {
        member_epoch: request.member_epoch,
        instance_id: nullable_text(&request.instance_id),
        rack_id: nullable_text(&request.rack_id),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: calls::subscribed_topics(request.subscribed_topic_names),
        regex: nullable_text(&request.subscribed_topic_regex),
        assignor: nullable_text(&request.server_assignor),
        owned: request.topic_partitions.map(|topics| topics.into_iter().flat_map(units).collect()),
        ..calls::new_heartbeat(&ctx, GroupType::Consumer, &request.group_id, &request.member_id)
    };
    let may_lack_id = ctx.version() < OWN_MEMBER_ID_FROM && request.member_epoch == JOIN_EPOCH;
    if may_lack_id && request.member_id.is_empty() {
        heartbeat.member_id = text(&Uuid::from_bytes(runtime::random::uuid_bytes()).to_string());
    }
    let assignment = |units: &Units| {
        let topic = |(id, partitions)| {
            TopicPartitions::default().with_topic_id(id).with_partitions(partitions)
        };
        Assignment::default().with_topic_partitions(calls::by_topic_id(units).map(topic).collect())
    };
    let response = ConsumerGroupHeartbeatResponse::default();
    match calls::heartbeat(&ctx, heartbeat).await {
        Ok(member) => response
            .with_member_id(Some(wire(&member.member_id)))
            .with_member_epoch(member.member_epoch)
            .with_heartbeat_interval_ms(member.heartbeat_interval_ms)
            .with_assignment(member.assignment.as_ref().map(assignment)),
        Err(Failure { code, message }) => {
            response.with_error_code(code).with_error_message(message)
        }
    }
}

/// Handles a ConsumerGroupDescribe request.
pub async fn describe(
    ctx: RequestContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let describe_group = async |id: Arc<str>| {
        let response = described::DescribedGroup::default().with_group_id(group_id(&id));
        match calls::describe(&ctx, &id, GroupType::Consumer).await {
            Ok(group) => response
                .with_group_state(wire(group.state.name()))
                .with_group_epoch(group.group_epoch)
                .with_assignment_epoch(group.assignment_epoch)
                .with_assignor_name(wire(&group.assignor))
                .with_members(group.members.iter().map(|it| describe_member(&ctx, it)).collect())
                .with_authorized_operations(calls::operations(
                    &ctx,
                    &id,
                    request.include_authorized_operations,
                )),
            Err(Failure { code, message }) => {
                response.with_error_code(code).with_error_message(message)
            }
        }
    };
    let groups = query_each(distinct(&request.group_ids), describe_group).await;
    ConsumerGroupDescribeResponse::default().with_groups(groups)
}

fn describe_member(ctx: &RequestContext, member: &MemberDescription) -> described::Member {
    let assignment = |units: &Units| {
        let topic = |(id, name, partitions)| {
            let topic = described::TopicPartitions::default();
            topic.with_topic_id(id).with_topic_name(name).with_partitions(partitions)
        };
        let topics = calls::by_topic(ctx, units).into_iter().map(topic);
        described::Assignment::default().with_topic_partitions(topics.collect())
    };
    let (metadata, subscription) = (&member.metadata, &member.metadata.subscription);
    let is_typed = ctx.version() >= MEMBER_TYPE_FROM;
    described::Member::default()
        .with_member_id(wire(&member.member_id))
        .with_instance_id(nullable_wire(&metadata.instance_id))
        .with_rack_id(nullable_wire(&metadata.rack_id))
        .with_member_epoch(member.member_epoch)
        .with_client_id(wire(&metadata.client_id))
        .with_client_host(wire(&metadata.client_host))
        .with_subscribed_topic_names(subscription.topics.iter().map(|it| topic_name(it)).collect())
        .with_subscribed_topic_regex(Some(wire(&subscription.regex)))
        .with_assignment(assignment(&member.assignment))
        .with_target_assignment(assignment(&member.target))
        .with_member_type(if is_typed { i8::from(metadata.classic.is_none()) } else { -1 })
}
