//! StreamsGroupDescribe (key 89; KIP-1071) and StreamsGroupTopologyDescriptionUpdate (key 93;
//! KIP-1331). Like Kafka without a plugin, Millrace stores no descriptions of topologies.

use std::sync::Arc;

use group_coordinator::{GroupType, InternalTopic, MemberDescription, TaskRole, Units};
use protocol::ErrorCode;
use protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, Subtopology, TaskIds, TopicInfo,
    Topology,
};
use protocol::messages::{
    GroupId, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

use super::calls::{self, Failure};
use super::streams_heartbeat::task_lists;
use crate::handlers::groups::convert::{distinct, nullable_wire, query_each, wire};
use crate::request_context::{Operation, RequestContext};

/// Values of `TopologyDescriptionStatus`.
const NOT_REQUESTED: i8 = 0;
const NOT_STORED: i8 = 1;

/// Handles a StreamsGroupDescribe request.
pub async fn handle(
    ctx: RequestContext,
    request: StreamsGroupDescribeRequest,
) -> StreamsGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let status = if request.include_topology_description { NOT_STORED } else { NOT_REQUESTED };
    let describe = async |id: Arc<str>| {
        let response = DescribedGroup::default().with_group_id(wire(&id));
        match calls::describe(&ctx, &id, GroupType::Streams).await {
            Ok(group) => DescribedGroup {
                group_state: wire(group.state.name()),
                group_epoch: group.group_epoch,
                assignment_epoch: group.assignment_epoch,
                topology: group.topology.as_ref().map(topology),
                members: group.members.iter().map(member).collect(),
                authorized_operations: calls::operations(&ctx, &id, with_operations),
                topology_description_status: status,
                assignor_name: Some(wire(&group.assignor)),
                ..response
            },
            Err(Failure { code, message }) => {
                response.with_error_code(code).with_error_message(message)
            }
        }
    };
    let ids: Vec<GroupId> = request.group_ids.into_iter().map(GroupId).collect();
    StreamsGroupDescribeResponse::default().with_groups(query_each(distinct(&ids), describe).await)
}

/// Rejects a description. Clients send one only if a heartbeat asks for it, which none does.
pub async fn update(
    ctx: RequestContext,
    request: StreamsGroupTopologyDescriptionUpdateRequest,
) -> StreamsGroupTopologyDescriptionUpdateResponse {
    let Failure { code, message } = match ctx.group(Operation::Read, &request.group_id) {
        Ok(_) => {
            Failure::new(ErrorCode::UnsupportedVersion, "Topology descriptions are not stored.")
        }
        Err(denied) => denied.into(),
    };
    StreamsGroupTopologyDescriptionUpdateResponse::default()
        .with_error_code(code)
        .with_error_message(message)
}

fn topology(topology: &group_coordinator::Topology) -> Topology {
    let names = |names: &[Arc<str>]| names.iter().map(|name| wire(name)).collect();
    let internal = |topic: &InternalTopic| TopicInfo {
        name: wire(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: key_values(&topic.configs),
    };
    let subtopologies = topology.subtopologies.iter().map(|it| Subtopology {
        subtopology_id: wire(&it.id),
        source_topics: names(&it.source_topics),
        repartition_sink_topics: names(&it.repartition_sinks),
        state_changelog_topics: it.changelog_topics.iter().map(internal).collect(),
        repartition_source_topics: it.repartition_sources.iter().map(internal).collect(),
    });
    Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn member(member: &MemberDescription) -> Member {
    let (metadata, streams) =
        (&member.metadata, member.metadata.streams.clone().unwrap_or_default());
    let endpoint = |(host, port): &(Arc<str>, u16)| Endpoint { host: wire(host), port: *port };
    Member {
        member_id: wire(&member.member_id),
        member_epoch: member.member_epoch,
        instance_id: nullable_wire(&metadata.instance_id),
        rack_id: nullable_wire(&metadata.rack_id),
        client_id: wire(&metadata.client_id),
        client_host: wire(&metadata.client_host),
        topology_epoch: streams.topology_epoch,
        process_id: wire(&streams.process_id),
        user_endpoint: streams.endpoint.as_ref().map(endpoint),
        client_tags: key_values(&streams.tags),
        assignment: assignment(&member.assignment),
        target_assignment: assignment(&member.target),
        ..Member::default()
    }
}

fn assignment(units: &Units) -> Assignment {
    let [active_tasks, standby_tasks, warmup_tasks] = TaskRole::ALL.map(|role| {
        let lists = task_lists(units, role);
        lists.map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions }).collect()
    });
    Assignment { active_tasks, standby_tasks, warmup_tasks }
}

fn key_values(pairs: &[(Arc<str>, Arc<str>)]) -> Vec<KeyValue> {
    pairs.iter().map(|(key, value)| KeyValue { key: wire(key), value: wire(value) }).collect()
}
