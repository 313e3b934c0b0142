//! Metadata (key 3): nodes, topics, leaders; creates topics on demand.
//!
//! Served from this shard's metadata image alone, without waiting, except briefly while a leader is
//! in doubt. As in Kafka, an auto-created topic gets UNKNOWN_TOPIC_OR_PARTITION and is created in
//! the background: every client retries, and some rely on this. Source: Kafka's
//! `KafkaApis.handleTopicMetadataRequest`, `MetadataRequest.getErrorResponse`.

use std::collections::BTreeSet;

use metadata::RegisteredNode;
use metadata::{INTERNAL_TOPICS, NodeId};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::{BrokerId, MetadataRequest, MetadataResponse, TopicName};
use protocol::{ErrorCode, StrBytes, Uuid};

use super::topics::{auto_create, is_valid_name};
use crate::error_codes::KafkaCode;
use crate::request_context::{
    AuthorizedTopic, MetadataView, Operation, PartitionState, RequestContext, Resource, TopicError,
};

/// Topics may be named by id from this version on.
const IDS_FROM: i16 = 12;
/// LISTENER_NOT_FOUND is known from this version on.
const LISTENER_NOT_FOUND_FROM: i16 = 6;
/// Versions that carry the cluster's authorized operations; later clients use DescribeCluster.
const CLUSTER_OPERATIONS: std::ops::RangeInclusive<i16> = 8..=10;

/// Handles a Metadata request.
pub async fn handle(ctx: RequestContext, request: MetadataRequest) -> MetadataResponse {
    if let Err(error) = check(&request, ctx.version()) {
        return reject(&request, error);
    }
    ctx.wait_leaders_confirmed().await;
    let view = ctx.metadata();
    let writer = Writer { listener: &ctx.connection.listener, version: ctx.version() };
    let mut topics: Vec<_> = match wanted(&request, ctx.version()) {
        Wanted::All => view.visible_topics("").map(|topic| writer.topic(topic)).collect(),
        Wanted::Ids(ids) => ids.into_iter().map(|id| writer.topic_by_id(&view, id)).collect(),
        Wanted::Names(names) => {
            let create = request.allow_auto_topic_creation && ctx.config().auto_create_topics;
            topics_by_name(&ctx, &view, &writer, names, create)
        }
    };
    if request.include_topic_authorized_operations {
        // They are also reported for a nonexistent topic.
        let denied = TopicError::Denied.code().code();
        for topic in topics.iter_mut().filter(|topic| topic.error_code != denied) {
            if let Some(name) = &topic.name {
                topic.topic_authorized_operations =
                    ctx.authorized_operations(Resource::topic(name));
            }
        }
    }
    let mut response = MetadataResponse::default()
        .with_brokers(writer.brokers(view.nodes()))
        .with_cluster_id(Some(StrBytes::from_string(view.cluster_id().to_owned())))
        .with_controller_id(BrokerId(view.controller().0))
        .with_topics(topics);
    if request.include_cluster_authorized_operations && CLUSTER_OPERATIONS.contains(&ctx.version())
    {
        response.cluster_authorized_operations = ctx.cluster_operations();
    }
    response
}

enum Wanted<'a> {
    All,
    Ids(BTreeSet<Uuid>),
    Names(BTreeSet<&'a str>),
}

/// The requested topics, without duplicates. Ids take precedence over names.
fn wanted(request: &MetadataRequest, version: i16) -> Wanted<'_> {
    let Some(topics) = &request.topics else {
        return Wanted::All;
    };
    if topics.is_empty() && version == 0 {
        return Wanted::All;
    }
    let ids: BTreeSet<Uuid> = topics
        .iter()
        .filter(|topic| !topic.topic_id.is_nil())
        .map(|topic| topic.topic_id)
        .collect();
    if !ids.is_empty() {
        return Wanted::Ids(ids);
    }
    let names = topics.iter().filter_map(|topic| topic.name.as_deref());
    Wanted::Names(names.map(|name| &**name).collect())
}

fn check(request: &MetadataRequest, version: i16) -> Result<(), ErrorCode> {
    let topics = request.topics.as_deref().unwrap_or_default();
    let has_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil();
    if version < IDS_FROM {
        match topics.iter().any(|t| t.name.is_none() || has_id(t)) {
            true => Err(ErrorCode::InvalidRequest),
            false => Ok(()),
        }
    } else {
        match topics.iter().any(|t| t.name.is_none()) && !topics.iter().any(has_id) {
            true => Err(ErrorCode::UnknownServerError),
            false => Ok(()),
        }
    }
}

fn reject(request: &MetadataRequest, error: ErrorCode) -> MetadataResponse {
    let topic = |requested: &MetadataRequestTopic| {
        MetadataResponseTopic::default()
            .with_error_code(error.code())
            .with_name(Some(requested.name.clone().unwrap_or_default()))
            .with_topic_id(requested.topic_id)
    };
    let topics = request.topics.as_deref().unwrap_or_default();
    MetadataResponse::default()
        .with_cluster_id(None)
        .with_controller_id(BrokerId(-1))
        .with_topics(topics.iter().map(topic).collect())
        .with_error_code(error.code())
}

/// Describes topics by name. With `create`, a missing topic is created in the background if the
/// client may create it, and is a denial otherwise.
fn topics_by_name(
    ctx: &RequestContext,
    view: &MetadataView<'_>,
    writer: &Writer<'_>,
    names: BTreeSet<&str>,
    create: bool,
) -> Vec<MetadataResponseTopic> {
    let creator = create.then(|| ctx.metadata().or_on_cluster(Operation::Create));
    let mut missing = Vec::new();
    let is_full = std::cell::LazyCell::new(|| view.is_full_for_auto_creation());
    let describe = |name: &str| {
        let entry = MetadataResponseTopic::default()
            .with_name(Some(TopicName(StrBytes::from_string(name.to_owned()))));
        match view.topic(Operation::Describe, name) {
            Ok(topic) => return writer.topic(topic),
            Err(denied @ TopicError::Denied) => return entry.with_error_code(denied.code().code()),
            Err(TopicError::UnknownName | TopicError::UnknownId) => {}
        }
        let creation = creator.as_ref();
        let creation =
            creation.map(|it| it.authorize_topic(Operation::Create, name, name.to_owned()));
        let error = match creation.transpose() {
            Err(denied) => denied.code(),
            Ok(_) if !is_valid_name(name) => ErrorCode::InvalidTopicException,
            Ok(Some(_)) if !INTERNAL_TOPICS.contains(&name) && *is_full => {
                ErrorCode::PolicyViolation
            }
            Ok(creation) => {
                missing.extend(creation);
                ErrorCode::UnknownTopicOrPartition
            }
        };
        entry.with_error_code(error.code()).with_is_internal(INTERNAL_TOPICS.contains(&name))
    };
    let topics = names.into_iter().map(describe).collect();
    auto_create(ctx, missing);
    topics
}

/// Writes nodes and topics as seen from one listener.
struct Writer<'a> {
    listener: &'a str,
    version: i16,
}

impl Writer<'_> {
    fn brokers<'a>(
        &self,
        nodes: impl Iterator<Item = (NodeId, &'a RegisteredNode)>,
    ) -> Vec<MetadataResponseBroker> {
        let brokers =
            nodes.filter(|(_, node)| node.is_broker && !node.fenced).filter_map(|(id, node)| {
                let (host, port) = node.endpoint(self.listener)?;
                let broker = MetadataResponseBroker::default()
                    .with_node_id(BrokerId(id.0))
                    .with_host(StrBytes::from_string(host.to_owned()))
                    .with_port(port.into());
                let rack = node.rack.as_deref();
                Some(broker.with_rack(rack.map(|rack| StrBytes::from_string(rack.to_owned()))))
            });
        brokers.collect()
    }

    fn topic_by_id(&self, view: &MetadataView<'_>, id: Uuid) -> MetadataResponseTopic {
        match view.topic_by_id(Operation::Describe, id) {
            Ok(topic) => self.topic(topic),
            Err(error) => MetadataResponseTopic::default()
                .with_error_code(error.code().code())
                .with_name(None)
                .with_topic_id(id),
        }
    }

    fn topic(&self, topic: AuthorizedTopic<'_>) -> MetadataResponseTopic {
        let states = (0..topic.partitions.len() as i32).filter_map(|i| topic.partition_state(i));
        MetadataResponseTopic::default()
            .with_name(Some(TopicName(StrBytes::from_string(topic.name.to_string()))))
            .with_topic_id(Uuid::from_bytes(topic.id.0))
            .with_is_internal(topic.internal)
            .with_partitions(states.map(|state| self.partition(topic, state)).collect())
    }

    fn partition(
        &self,
        topic: AuthorizedTopic<'_>,
        state: PartitionState,
    ) -> MetadataResponsePartition {
        let ids =
            |nodes: &[NodeId]| -> Vec<BrokerId> { nodes.iter().map(|n| BrokerId(n.0)).collect() };
        let (error, leader) = match state.leader {
            Some(leader) if topic.is_reachable(leader, self.listener) => {
                (ErrorCode::None, leader.0)
            }
            Some(_) if self.version >= LISTENER_NOT_FOUND_FROM => (ErrorCode::ListenerNotFound, -1),
            _ => (ErrorCode::LeaderNotAvailable, -1),
        };
        MetadataResponsePartition::default()
            .with_error_code(error.code())
            .with_partition_index(state.index)
            .with_leader_id(BrokerId(leader))
            .with_leader_epoch(state.leader_epoch)
            .with_isr_nodes(ids(&state.in_sync))
            .with_replica_nodes(ids(&state.replicas))
            .with_offline_replicas(ids(&state.offline))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::NodeConfig;
    use metadata::{Image, TopicId};

    use super::*;
    use metadata::RaftGroupId;
    use metadata::{LeaderAnnouncement, MetadataRecord, PartitionRecord};

    /// Nodes 1 and 2. Node 2 is the leader and has only the INSIDE listener.
    fn image() -> Image {
        let (config, _) = NodeConfig::from_properties("node.id=1\nlog.dirs=/x").expect("good");
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let endpoint = |listener: &str, host: &str, port| {
            (listener.to_owned(), "PLAINTEXT".to_owned(), host.to_owned(), port)
        };
        let both = vec![endpoint("INSIDE", "in-1", 1), endpoint("OUTSIDE", "out-1", 2)];
        let group = RaftGroupId(1);
        let records = [
            MetadataRecord::RegisterNode { node: NodeId(1), rack: None, endpoints: both },
            MetadataRecord::RegisterNode {
                node: NodeId(2),
                rack: None,
                endpoints: vec![endpoint("INSIDE", "in-2", 3)],
            },
            MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1), NodeId(2)] },
            MetadataRecord::CreateTopic {
                topic: TopicId([7; 16]),
                name: "t".into(),
                partitions: vec![PartitionRecord { group, epoch_base: 0 }],
                configs: Vec::new(),
            },
        ];
        for record in &records {
            image.apply(record).expect("a valid record");
        }
        image.note_leader(LeaderAnnouncement {
            group: 1,
            leader: Some(NodeId(2)),
            term: 1,
            isr: None,
        });
        image
    }

    #[test]
    fn a_client_gets_its_listeners_endpoints_and_a_leader_without_one_is_an_error() {
        let image = image();
        let reported = |listener, version| {
            let writer = Writer { listener, version };
            let brokers = writer.brokers(image.nodes.iter().map(|(id, node)| (*id, node)));
            let brokers = brokers.into_iter().map(|b| format!("{}:{}", b.host, b.port));
            let partition =
                writer.topic(AuthorizedTopic::unchecked(&image, "t")).partitions.remove(0);
            let code = ErrorCode::from_code(partition.error_code).expect("a code of Kafka");
            (brokers.collect::<Vec<_>>().join(" "), code, partition.leader_id.0)
        };
        assert_eq!(reported("INSIDE", 13), ("in-1:1 in-2:3".to_owned(), ErrorCode::None, 2));
        let outside = "out-1:2".to_owned();
        assert_eq!(reported("OUTSIDE", 6), (outside.clone(), ErrorCode::ListenerNotFound, -1));
        assert_eq!(reported("OUTSIDE", 5), (outside, ErrorCode::LeaderNotAvailable, -1));
    }
}
