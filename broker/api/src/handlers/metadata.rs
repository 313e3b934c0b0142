//! Metadata (key 3): nodes, topics, leaders; creates topics on demand.
//!
//! Served from this shard's metadata image alone, without waiting, except briefly while a leader is
//! in doubt. As in Kafka, an auto-created topic gets UNKNOWN_TOPIC_OR_PARTITION and is created in
//! the background: every client retries, and some rely on this. Source: Kafka's
//! `KafkaApis.handleTopicMetadataRequest`, `MetadataRequest.getErrorResponse`.

use std::collections::BTreeSet;

use bytes::Bytes;
use metadata::{Broker, INTERNAL_TOPICS};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{MetadataResponseBroker, MetadataResponseTopic};
use protocol::messages::{BrokerId, MetadataRequest, MetadataResponse};
use protocol::metadata_response::frame_with_topics;
use protocol::{ErrorCode, StrBytes, Uuid};
use runtime::task::{collect_sliced, yield_if_slice_used};
use server::{MemoryPermit, Reply};

use super::topics::{auto_create, is_valid_name};
use crate::codec::{decode, encoding_failed, respond};
use crate::error_codes::KafkaCode;
use crate::request_context::{MetadataView, Operation, RequestContext, TopicError, TopicList};

/// Topics may be named by id from this version on.
const IDS_FROM: i16 = 12;
/// Versions that carry the cluster's authorized operations; later clients use DescribeCluster.
const CLUSTER_OPERATIONS: std::ops::RangeInclusive<i16> = 8..=10;

/// Handles a Metadata request.
pub async fn handle(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let request: MetadataRequest = match decode(&mut ctx, body, &mut permit).await {
        Ok(request) => request,
        Err(reply) => return reply,
    };
    if let Err(error) = check(&request, ctx.version()) {
        let response = reject(&request, error).await;
        return respond::<MetadataRequest>(&ctx, "", response, |it| Some(&mut it.throttle_time_ms))
            .await;
    }
    ctx.wait_leaders_confirmed().await;
    let named = request.topics.as_deref().unwrap_or_default().iter();
    let named = named.map(|it| (it.name.as_deref().map(|name| &**name), it.topic_id));
    if let Some(reply) = ctx.metadata().dismissal(named) {
        return reply;
    }
    let mut topics = TopicList::new(&ctx, request.include_topic_authorized_operations);
    let view = match wanted(&request, ctx.version()).await {
        Wanted::All => topics.push_all().await,
        Wanted::Ids(ids) => push_by_id(&ctx, &mut topics, ids).await,
        Wanted::Names(names) => {
            let create = request.allow_auto_topic_creation && ctx.config().auto_create_topics;
            push_by_name(&ctx, &mut topics, names, create).await
        }
    };
    let mut response = MetadataResponse::default()
        .with_brokers(brokers(view.brokers()))
        .with_cluster_id(Some(StrBytes::from_string(view.cluster_id().to_owned())))
        .with_controller_id(BrokerId(view.controller().0))
        .with_throttle_time_ms(ctx.throttle_time_ms());
    if request.include_cluster_authorized_operations && CLUSTER_OPERATIONS.contains(&ctx.version())
    {
        response.cluster_authorized_operations = ctx.cluster_operations();
    }
    let (count, topics) = topics.finish().await;
    match frame_with_topics(&ctx.header, &response, count, topics) {
        Ok(frame) => ctx.throttled(Reply::segments(frame), response.throttle_time_ms),
        Err(error) => encoding_failed(&error),
    }
}

enum Wanted<'a> {
    All,
    Ids(BTreeSet<Uuid>),
    Names(BTreeSet<&'a str>),
}

/// The requested topics, without duplicates. Ids take precedence over names.
async fn wanted(request: &MetadataRequest, version: i16) -> Wanted<'_> {
    let Some(topics) = &request.topics else {
        return Wanted::All;
    };
    if topics.is_empty() && version == 0 {
        return Wanted::All;
    }
    let ids = topics.iter().map(|topic| topic.topic_id).filter(|id| !id.is_nil());
    let ids: BTreeSet<Uuid> = collect_sliced(ids).await;
    if !ids.is_empty() {
        return Wanted::Ids(ids);
    }
    let names = topics.iter().filter_map(|topic| topic.name.as_deref());
    Wanted::Names(collect_sliced(names.map(|name| &**name)).await)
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

async fn reject(request: &MetadataRequest, error: ErrorCode) -> MetadataResponse {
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
        .with_topics(collect_sliced(topics.iter().map(topic)).await)
        .with_error_code(error.code())
}

async fn push_by_id<'a>(
    ctx: &'a RequestContext,
    topics: &mut TopicList<'_>,
    ids: BTreeSet<Uuid>,
) -> MetadataView<'a> {
    let view = ctx.metadata();
    for id in ids {
        match view.topic_by_id(Operation::Describe, id) {
            Ok(topic) => topics.push(&view, topic).await,
            Err(error) => topics.push_error(error.code(), None, id, false),
        }
        yield_if_slice_used().await;
    }
    view
}

/// Describes topics by name. With `create`, a missing topic is created in the background if the
/// client may create it, and is a denial otherwise.
async fn push_by_name<'a>(
    ctx: &'a RequestContext,
    topics: &mut TopicList<'_>,
    names: BTreeSet<&str>,
    create: bool,
) -> MetadataView<'a> {
    let view = ctx.metadata();
    let creator = create.then(|| ctx.metadata().or_on_cluster(Operation::Create));
    let mut missing = Vec::new();
    let limit_error = std::cell::LazyCell::new(|| ctx.metadata().auto_creation_error());
    let mut error_of_missing = |name: &str| {
        let creation = creator.as_ref();
        let creation =
            creation.map(|it| it.authorize_topic(Operation::Create, name, name.to_owned()));
        match creation.transpose() {
            Err(denied) => denied.code(),
            Ok(_) if !is_valid_name(name) => ErrorCode::InvalidTopicException,
            Ok(None) => ErrorCode::UnknownTopicOrPartition,
            Ok(Some(creation)) => {
                if !INTERNAL_TOPICS.contains(&name)
                    && let Some(cause) = &*limit_error
                {
                    ctx.auto_creations().log_failure(name, ErrorCode::PolicyViolation, cause);
                    return ErrorCode::PolicyViolation;
                }
                missing.push(creation);
                ErrorCode::UnknownTopicOrPartition
            }
        }
    };
    for name in names {
        match view.topic(Operation::Describe, name) {
            Ok(topic) => topics.push(&view, topic).await,
            Err(denied @ TopicError::Denied) => {
                topics.push_error(denied.code(), Some(name), Uuid::nil(), false);
            }
            Err(TopicError::UnknownName | TopicError::UnknownId) => {
                let is_internal = INTERNAL_TOPICS.contains(&name);
                topics.push_error(error_of_missing(name), Some(name), Uuid::nil(), is_internal);
            }
        }
        yield_if_slice_used().await;
    }
    auto_create(ctx, missing);
    view
}

/// The brokers that a client may use.
fn brokers<'a>(all: impl Iterator<Item = Broker<'a>>) -> Vec<MetadataResponseBroker> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let brokers = all.filter(|it| it.node.is_broker && !it.node.fenced).map(|broker| {
        MetadataResponseBroker::default()
            .with_node_id(BrokerId(broker.id.0))
            .with_host(text(broker.host))
            .with_port(broker.port.into())
            .with_rack(broker.node.rack.as_deref().map(text))
    });
    brokers.collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use config::NodeConfig;
    use metadata::{ClientListener, Image, NodeId, TopicId};

    use super::*;
    use crate::request_context::decoded_topics;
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
    fn topics_are_written_as_the_protocol_library_writes_them_in_every_version() {
        for version in 0..=13 {
            let topic = decoded_topics(image(), "INSIDE", version).topics.remove(0);
            assert_eq!(topic.name.as_deref().map(|name| &**name), Some("t"));
            assert_eq!(topic.topic_id.is_nil(), version < 10);
            let partition = &topic.partitions[0];
            assert_eq!((partition.leader_id.0, partition.replica_nodes.len()), (2, 2));
        }
    }

    #[test]
    fn a_client_gets_its_listeners_endpoints_and_a_leader_without_one_is_an_error() {
        let image = image();
        let reported = |listener, version| {
            let brokers = brokers(ClientListener::named(listener).brokers(&image));
            let brokers = brokers.into_iter().map(|b| format!("{}:{}", b.host, b.port));
            let partition =
                decoded_topics(image.clone(), listener, version).topics[0].partitions.remove(0);
            let code = ErrorCode::from_code(partition.error_code).expect("a code of Kafka");
            (brokers.collect::<Vec<_>>().join(" "), code, partition.leader_id.0)
        };
        assert_eq!(reported("INSIDE", 13), ("in-1:1 in-2:3".to_owned(), ErrorCode::None, 2));
        let outside = "out-1:2".to_owned();
        assert_eq!(reported("OUTSIDE", 6), (outside.clone(), ErrorCode::ListenerNotFound, -1));
        assert_eq!(reported("OUTSIDE", 5), (outside, ErrorCode::LeaderNotAvailable, -1));
    }
}
