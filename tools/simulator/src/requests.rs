//! Builds the requests to a group coordinator, including the group leader's assignment.

use crate::shared::{TopicPartition, text, topic_name};
use protocol::StrBytes;
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::leave_group_request::MemberIdentity;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use protocol::messages::*;

/// The session timeout and the rebalance timeout.
const SESSION_MS: i32 = 6_000;

/// A JoinGroup request; an empty member id requests a new one.
pub fn join(group: &str, member: &StrBytes) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(b"meta".as_slice().into());
    JoinGroupRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_session_timeout_ms(SESSION_MS)
        .with_rebalance_timeout_ms(SESSION_MS)
        .with_member_id(member.clone())
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

/// A SyncGroup request. The group leader includes a round-robin assignment for all members.
pub fn sync(
    group: &str,
    joined: &JoinGroupResponse,
    partitions: &[TopicPartition],
) -> SyncGroupRequest {
    let members = joined.members.len().max(1);
    let assignments = joined.members.iter().enumerate().map(|(nth, member)| {
        let share = partitions.iter().skip(nth).step_by(members);
        let lines: Vec<String> = share.map(|(topic, index)| format!("{topic} {index}")).collect();
        SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(lines.join("\n").into())
    });
    SyncGroupRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("range")))
        .with_assignments(assignments.collect())
}

/// The partitions that an assignment names.
pub fn assigned(response: &SyncGroupResponse) -> Vec<TopicPartition> {
    let lines = String::from_utf8_lossy(&response.assignment).into_owned();
    let owned = lines.lines().filter_map(|line| {
        let (topic, index) = line.split_once(' ')?;
        Some((topic.to_owned(), index.parse().ok()?))
    });
    owned.collect()
}

pub fn heartbeat(group: &str, generation: i32, member: &StrBytes) -> HeartbeatRequest {
    HeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id(generation)
        .with_member_id(member.clone())
}

pub fn leave(group: &str, member: &StrBytes) -> LeaveGroupRequest {
    let leaving = MemberIdentity::default().with_member_id(member.clone());
    LeaveGroupRequest::default().with_group_id(GroupId(text(group))).with_members(vec![leaving])
}

/// An OffsetCommit request; generation -1 and an empty member id make it a standalone commit.
pub fn commit(
    group: &str,
    generation: i32,
    member: &StrBytes,
    at: &TopicPartition,
    offset: i64,
) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(at.1)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(-1);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(&at.0))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(member.clone())
        .with_topics(vec![topic])
}

pub fn delete_offset(group: &str, at: &TopicPartition) -> OffsetDeleteRequest {
    let partition = OffsetDeleteRequestPartition::default().with_partition_index(at.1);
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(&at.0))
        .with_partitions(vec![partition]);
    OffsetDeleteRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic])
}

/// An OffsetFetch request for stable offsets, which no open transaction can change.
pub fn committed(group: &str, of: &[TopicPartition]) -> OffsetFetchRequest {
    let topics = of.iter().map(|(topic, index)| {
        OffsetFetchRequestTopics::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![*index])
    });
    let requested = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(text(group)))
        .with_member_epoch(-1)
        .with_topics(Some(topics.collect()));
    OffsetFetchRequest::default().with_groups(vec![requested]).with_require_stable(true)
}
