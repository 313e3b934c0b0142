//! DescribeQuorum (key 55): the metadata voters and observers, with the progress of each (KIP-595,
//! KIP-836, KIP-853).
//!
//! Any node handles the request, just as any Kafka broker forwards it to the leader. The request
//! must name exactly `__cluster_metadata-0`, as in `KafkaRaftClient.handleDescribeQuorumRequest`.

use cluster::{QuorumReport, ReplicaReport};
use protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use protocol::{ErrorCode, StrBytes, Uuid};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

const TOPIC: &str = "__cluster_metadata";
/// Kafka's name for the listener between voters.
const CONTROLLER: &str = "CONTROLLER";
/// First version with error messages, directory ids and node endpoints.
const NODES_FROM: i16 = 2;

/// Handles a DescribeQuorum request.
pub async fn handle(ctx: RequestContext, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let version = ctx.version();
    let cluster = match ctx.cluster(Operation::Describe) {
        Ok(cluster) => cluster,
        Err(denied) => {
            let response = DescribeQuorumResponse::default().with_error_code(denied.code().code());
            return match version >= NODES_FROM {
                true => response.with_error_message(denied.wire_message()),
                false => response,
            };
        }
    };
    if !asks_for_metadata(&request.topics) {
        return reject(&request.topics, ErrorCode::UnknownTopicOrPartition, version);
    }
    match cluster.quorum_report().await {
        Some(report) => describe(&report, version),
        None => reject(&request.topics, ErrorCode::NotLeaderOrFollower, version),
    }
}

fn asks_for_metadata(topics: &[RequestedTopic]) -> bool {
    let [topic] = topics else { return false };
    matches!(&topic.partitions[..], [one] if one.partition_index == 0)
        && **topic.topic_name == *TOPIC
}

fn describe(report: &QuorumReport, version: i16) -> DescribeQuorumResponse {
    let states = |replicas: &[ReplicaReport]| replicas.iter().map(|r| state(r, version)).collect();
    let partition = PartitionData::default()
        .with_leader_id(BrokerId(report.leader.0))
        .with_leader_epoch(i32::try_from(report.epoch).unwrap_or(i32::MAX))
        .with_high_watermark(report.high_watermark)
        .with_current_voters(states(&report.voters))
        .with_observers(states(&report.observers));
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(TOPIC)))
        .with_partitions(vec![partition]);
    let response = DescribeQuorumResponse::default().with_topics(vec![topic]);
    match version >= NODES_FROM {
        true => response.with_nodes(report.voters.iter().map(node).collect()),
        false => response,
    }
}

fn state(replica: &ReplicaReport, version: i16) -> ReplicaState {
    let state = ReplicaState::default()
        .with_replica_id(BrokerId(replica.node.0))
        .with_log_end_offset(replica.log_end)
        .with_last_fetch_timestamp(replica.heard)
        .with_last_caught_up_timestamp(replica.caught_up);
    match version >= NODES_FROM {
        true => state.with_replica_directory_id(Uuid::from_bytes(replica.directory.0)),
        false => state,
    }
}

fn node(replica: &ReplicaReport) -> Node {
    let listener = |(host, port): &(String, u16)| {
        Listener::default()
            .with_name(StrBytes::from_static_str(CONTROLLER))
            .with_host(StrBytes::from_string(host.clone()))
            .with_port(*port)
    };
    Node::default()
        .with_node_id(BrokerId(replica.node.0))
        .with_listeners(replica.peer.iter().map(listener).collect())
}

fn reject(topics: &[RequestedTopic], error: ErrorCode, version: i16) -> DescribeQuorumResponse {
    let topic = |topic: &RequestedTopic| {
        let partition = |index| {
            let rejected =
                PartitionData::default().with_partition_index(index).with_error_code(error.code());
            match version >= NODES_FROM {
                true => rejected
                    .with_error_message(Some(StrBytes::from_static_str(error_message(error)))),
                false => rejected,
            }
        };
        let partitions = topic.partitions.iter().map(|one| partition(one.partition_index));
        TopicData::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(partitions.collect())
    };
    DescribeQuorumResponse::default().with_topics(topics.iter().map(topic).collect())
}

/// The error message sent with `error`.
fn error_message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::UnknownTopicOrPartition => {
            "Only partition 0 of __cluster_metadata has a quorum to describe."
        }
        _ => "The leader of the metadata group is not known on this node; retry.",
    }
}
