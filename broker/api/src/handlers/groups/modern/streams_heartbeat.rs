//! StreamsGroupHeartbeat (key 88; KIP-1071). Also creates the internal topics that the coordinator
//! reports as missing, with the member's authority.

use std::sync::Arc;
use std::time::Duration;

use group_coordinator::{
    CopartitionGroup, EndpointPartitions, GroupHeartbeatRequest, GroupHeartbeatResponse, GroupType,
    InternalTopic, Source, StreamsHeartbeat, StreamsStatus, Subtopology, TaskOffset, TaskRole,
    Topology, Units, by_source,
};
use metadata::{FormatVersion, INTERNAL_TOPICS};
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{
    CreateTopicsRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_request as received, streams_group_heartbeat_response as sent,
};
use protocol::{ErrorCode, StrBytes};

use super::calls::{self, Failure};
use crate::handlers::groups::convert::{nullable_text, text, topic_name, wire};
use crate::handlers::topics::{NEW_PARTITIONS_MAX, create_topics, echoed_name, is_valid_name};
use crate::request_context::{CommitError, RequestContext};

/// How long a heartbeat waits for topic creation. The next heartbeat tries again.
const CREATE_TIMEOUT: Duration = Duration::from_secs(2);
/// First version whose clients report the offsets of their tasks.
const TASK_OFFSETS_FROM: i16 = 1;
/// Kafka's default. With 0, clients would report those offsets in every heartbeat.
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;

/// Handles a StreamsGroupHeartbeat request.
pub async fn handle(
    ctx: RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    let heartbeat = async { calls::heartbeat(&ctx, convert_request(&ctx, request)?).await };
    let mut member = match heartbeat.await {
        Ok(member) => member,
        Err(Failure { code, message }) => {
            let response = StreamsGroupHeartbeatResponse::default().with_status(Some(Vec::new()));
            return response.with_error_code(code).with_error_message(message);
        }
    };
    let streams = &mut member.streams;
    for (status, detail) in &mut streams.statuses {
        if *status == StreamsStatus::MissingInternalTopics {
            detail.extend(create_internal_topics(&ctx, &streams.missing_topics).await);
        }
    }
    let interval_ms = if ctx.version() >= TASK_OFFSETS_FROM { TASK_OFFSET_INTERVAL_MS } else { 0 };
    convert_response(*member).with_task_offset_interval_ms(interval_ms)
}

fn convert_request(
    ctx: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> Result<GroupHeartbeatRequest, Failure> {
    let invalid = |message| Err(Failure::new(ErrorCode::InvalidRequest, message));
    // A coordinator on an older node would reject the member, which stops a running application.
    let is_static_join = request.instance_id.is_some() && request.member_epoch == 0;
    if is_static_join && ctx.metadata().format_version() < FormatVersion::V14 {
        let reason = CommitError::FormatVersion(FormatVersion::V14);
        let message = format!("A static member cannot join a streams group yet. {reason}");
        return Err(Failure::new(ErrorCode::UnsupportedVersion, message));
    }
    let owned = match [request.active_tasks, request.standby_tasks, request.warmup_tasks] {
        [None, None, None] => None,
        [_, _, Some(warmup)] if !warmup.is_empty() => {
            return invalid("Warm-up tasks are not supported.");
        }
        [Some(active), Some(standby), Some(_)] => {
            Some(units(TaskRole::Active, active).chain(units(TaskRole::Standby, standby)).collect())
        }
        _ => return invalid("Either all three task lists must be set, or none."),
    };
    Ok(GroupHeartbeatRequest {
        member_epoch: request.member_epoch,
        instance_id: nullable_text(&request.instance_id),
        rack_id: nullable_text(&request.rack_id),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        owned,
        streams: StreamsHeartbeat {
            topology: request.topology.as_ref().map(convert_topology).transpose()?,
            process_id: nullable_text(&request.process_id),
            endpoint: request.user_endpoint.map(|endpoint| (text(&endpoint.host), endpoint.port)),
            tags: request.client_tags.as_deref().map(sorted_pairs),
            task_offsets: request.task_offsets.map(|all| all.iter().map(task_offset).collect()),
            endpoints_epoch: request.endpoint_information_epoch,
            shutdown_application: request.shutdown_application,
        },
        ..calls::new_heartbeat(ctx, GroupType::Streams, &request.group_id, &request.member_id)
    })
}

fn units(
    role: TaskRole,
    lists: Vec<received::TaskIds>,
) -> impl Iterator<Item = group_coordinator::Unit> {
    lists.into_iter().flat_map(move |tasks| {
        let source = Source::Tasks(role, text(&tasks.subtopology_id));
        tasks.partitions.into_iter().map(move |partition| source.unit(partition))
    })
}

fn task_offset(task: &received::TaskOffset) -> TaskOffset {
    TaskOffset {
        subtopology: text(&task.subtopology_id),
        partition: task.partition,
        offset: task.offset,
    }
}

/// Sorted, because members must not differ merely in the order of a hash map.
fn sorted_pairs(pairs: &[received::KeyValue]) -> Vec<(Arc<str>, Arc<str>)> {
    let mut pairs: Vec<_> = pairs.iter().map(|pair| (text(&pair.key), text(&pair.value))).collect();
    pairs.sort();
    pairs
}

fn convert_topology(topology: &received::Topology) -> Result<Arc<Topology>, Failure> {
    if topology.subtopologies.iter().any(|it| !it.source_topic_regex.is_empty()) {
        let message = "Patterns for source topics are not supported.";
        return Err(Failure::new(ErrorCode::InvalidRequest, message));
    }
    let names = |names: &[StrBytes]| names.iter().map(|name| text(name)).collect();
    let internal = |topic: &received::TopicInfo| InternalTopic {
        name: text(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: sorted_pairs(&topic.topic_configs),
    };
    let group = |group: &received::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        repartition_sources: group.repartition_source_topics.clone(),
    };
    let subtopology = |it: &received::Subtopology| Subtopology {
        id: text(&it.subtopology_id),
        source_topics: names(&it.source_topics),
        changelog_topics: it.state_changelog_topics.iter().map(internal).collect(),
        repartition_sinks: names(&it.repartition_sink_topics),
        repartition_sources: it.repartition_source_topics.iter().map(internal).collect(),
        copartition_groups: it.copartition_groups.iter().map(group).collect(),
    };
    let subtopologies: Vec<_> = topology.subtopologies.iter().map(subtopology).collect();
    let is_unusable =
        |name: &&Arc<str>| !is_valid_name(name) || INTERNAL_TOPICS.contains(&&***name);
    if let Some(name) = subtopologies.iter().flat_map(Subtopology::topics).find(is_unusable) {
        let message = format!("A topology cannot use the topic name `{}`.", echoed_name(name));
        return Err(Failure::new(ErrorCode::StreamsInvalidTopology, message));
    }
    Ok(Arc::new(Topology::new(topology.epoch, subtopologies)))
}

/// Creates as many of the topics as one request may. Returns the first error, as a clause.
async fn create_internal_topics(ctx: &RequestContext, missing: &[InternalTopic]) -> Option<String> {
    let (mut topics, mut partitions) = (Vec::new(), 0);
    for topic in missing {
        partitions += topic.partitions as usize;
        if partitions > NEW_PARTITIONS_MAX && !topics.is_empty() {
            break;
        }
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(wire(key)).with_value(Some(wire(value)))
        });
        let replicas = if topic.replication_factor == 0 { -1 } else { topic.replication_factor };
        topics.push(
            CreatableTopic::default()
                .with_name(topic_name(&topic.name))
                .with_num_partitions(topic.partitions)
                .with_replication_factor(replicas)
                .with_configs(configs.collect()),
        );
    }
    let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(0);
    let create = create_topics::handle(ctx.clone(), request);
    let response = runtime::time::timeout(CREATE_TIMEOUT, create).await.ok()?;
    let failed = ctx.auto_creations().log_failures(&response.topics)?;
    let cause = failed.error_message.as_deref().unwrap_or_default();
    Some(format!("; failed to create {}: {cause}", failed.name.0))
}

fn convert_response(member: GroupHeartbeatResponse) -> StreamsGroupHeartbeatResponse {
    let tasks = |role| {
        let lists = task_lists(member.assignment.as_ref()?, role);
        Some(
            lists
                .map(|(subtopology_id, partitions)| sent::TaskIds { subtopology_id, partitions })
                .collect(),
        )
    };
    let status = |(status, detail): (StreamsStatus, String)| sent::Status {
        status_code: status as i8,
        status_detail: StrBytes::from_string(detail),
    };
    let partitions = |topics: Vec<(Arc<str>, Vec<i32>)>| {
        let topic = |(name, partitions): (Arc<str>, _)| sent::TopicPartition {
            topic: wire(&name),
            partitions,
        };
        topics.into_iter().map(topic).collect()
    };
    let endpoint = |EndpointPartitions { endpoint: (host, port), active, standby }| {
        sent::EndpointToPartitions {
            user_endpoint: sent::Endpoint { host: wire(&host), port },
            active_partitions: partitions(active),
            standby_partitions: partitions(standby),
        }
    };
    StreamsGroupHeartbeatResponse {
        member_id: wire(&member.member_id),
        member_epoch: member.member_epoch,
        heartbeat_interval_ms: member.heartbeat_interval_ms,
        active_tasks: tasks(TaskRole::Active),
        standby_tasks: tasks(TaskRole::Standby),
        warmup_tasks: tasks(TaskRole::Warmup),
        status: Some(member.streams.statuses.into_iter().map(status).collect()),
        endpoint_information_epoch: member.streams.endpoints_epoch,
        partitions_by_user_endpoint: member
            .streams
            .endpoints
            .map(|all| all.into_iter().map(endpoint).collect()),
        ..StreamsGroupHeartbeatResponse::default()
    }
}

/// The tasks of one role, by subtopology.
pub(super) fn task_lists(
    units: &Units,
    role: TaskRole,
) -> impl Iterator<Item = (StrBytes, Vec<i32>)> {
    by_source(units).into_iter().filter_map(move |(source, partitions)| match source {
        Source::Tasks(held_as, id) if *held_as == role => Some((wire(id), partitions)),
        _ => None,
    })
}
