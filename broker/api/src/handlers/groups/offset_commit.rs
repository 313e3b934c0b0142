//! OffsetCommit (key 8).
//!
//! Unknown topics and partitions are rejected here; the rest goes to the coordinator in one
//! request. As in Kafka, duplicate topics are merged in the response if anything was rejected, and
//! otherwise keep the request's layout. Offsets are stored with their topic id, so that they are
//! deleted with the topic (KIP-848's topic ids, written for all versions as in Kafka 4.3).

use std::collections::BTreeMap;

use group_coordinator::{Request, Response, TopicResult, TransactionRef};
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};
use protocol::{ErrorCode, Uuid, txn_offset_commit};
use runtime::task::yield_if_slice_used;

use super::convert::{nullable_text, text, topic_name, unexpected_response};
use crate::error_codes::KafkaCode;
use crate::request_context::{MetadataView, Operation, RequestContext};

/// First version in which topics are named by id.
const TOPIC_IDS_FROM: i16 = 10;
/// First version that knows member epochs, and reports a missing group as GROUP_ID_NOT_FOUND.
const MEMBER_EPOCHS_FROM: i16 = 9;
/// Versions that can carry a retention time; -1 means the broker's default.
const RETENTION_VERSIONS: std::ops::RangeInclusive<i16> = 2..=4;

/// Handles an OffsetCommit request.
pub async fn handle(ctx: RequestContext, request: OffsetCommitRequest) -> OffsetCommitResponse {
    commit(&ctx, request, None).await
}

/// Commits offsets, or adds them to a transaction.
pub(super) async fn commit(
    ctx: &RequestContext,
    request: OffsetCommitRequest,
    transaction: Option<TransactionRef>,
) -> OffsetCommitResponse {
    let group = match ctx.group(Operation::Read, &request.group_id) {
        Ok(group) => group,
        Err(denied) => {
            let topics = request.topics.iter().map(|topic| reject(topic, denied.code()));
            return OffsetCommitResponse::default().with_topics(topics.collect());
        }
    };
    let (version, view) = (ctx.version(), ctx.metadata());
    let (topic_ids_from, epochs_from) = match transaction {
        Some(_) => (txn_offset_commit::TOPIC_IDS_FROM, txn_offset_commit::TOPIC_IDS_FROM),
        None => (TOPIC_IDS_FROM, MEMBER_EPOCHS_FROM),
    };
    let by_id = version >= topic_ids_from;
    let mut rejected = Merged::new(by_id);
    let mut queries = Vec::new();
    for topic in &request.topics {
        queries.extend(query(&view, topic, by_id, &mut rejected));
        yield_if_slice_used().await;
    }
    if queries.is_empty() {
        return OffsetCommitResponse::default().with_topics(rejected.topics);
    }
    let mut accepted: Vec<_> = queries.iter().map(to_response).collect();
    let retention_ms = request.retention_time_ms;
    let query = group_coordinator::OffsetCommitRequest {
        group_id: text(&request.group_id),
        generation: request.generation_id_or_member_epoch,
        member_id: text(&request.member_id),
        instance_id: nullable_text(&request.group_instance_id),
        retention_time_ms: Some(retention_ms)
            .filter(|ms| RETENTION_VERSIONS.contains(&version) && *ms != -1),
        supports_member_epochs: version >= epochs_from,
        topics: queries,
    };
    let submitted = match transaction {
        Some(transaction) => group.call(Request::TxnOffsetCommit(transaction, query)).await,
        None => group.call(Request::OffsetCommit(query)).await,
    };
    let results: Result<Vec<TopicResult>, ErrorCode> = match submitted {
        Ok(Response::OffsetCommit(results)) => Ok(results),
        Ok(other) => unexpected_response(&other),
        Err(error) => Err(error.code()),
    };
    for (t, topic) in accepted.iter_mut().enumerate() {
        yield_if_slice_used().await;
        for (p, partition) in topic.partitions.iter_mut().enumerate() {
            let code = match &results {
                Ok(results) => results[t].partitions[p].1.map_or(ErrorCode::None, |e| e.code()),
                Err(code) => *code,
            };
            partition.error_code = code.code();
        }
    }
    OffsetCommitResponse::default().with_topics(rejected.with(accepted))
}

/// Builds the coordinator request for a topic's existing partitions and rejects the others.
fn query(
    view: &MetadataView<'_>,
    topic: &OffsetCommitRequestTopic,
    by_id: bool,
    rejected: &mut Merged,
) -> Option<group_coordinator::OffsetCommitTopic> {
    let known = match view.find_topic(Operation::Read, by_id, &topic.name, topic.topic_id) {
        Ok(known) => known,
        Err(error) => {
            rejected.add(reject(topic, error.code()));
            return None;
        }
    };
    let exists = |index: i32| usize::try_from(index).is_ok_and(|i| i < known.partitions.len());
    let (good, bad): (Vec<_>, Vec<_>) =
        topic.partitions.iter().partition(|p| exists(p.partition_index));
    if !bad.is_empty() {
        let error = ErrorCode::UnknownTopicOrPartition;
        let partitions = bad.into_iter().map(|p| partition(p.partition_index, error));
        rejected.add(at(&topic.name, topic.topic_id, partitions.collect()));
    }
    let submitted = |p: &OffsetCommitRequestPartition| group_coordinator::OffsetCommitPartition {
        partition: p.partition_index,
        offset: p.committed_offset,
        leader_epoch: p.committed_leader_epoch,
        metadata: nullable_text(&p.committed_metadata),
    };
    let partitions: Vec<_> = good.into_iter().map(submitted).collect();
    (!partitions.is_empty()).then(|| group_coordinator::OffsetCommitTopic {
        name: known.name.clone(),
        topic_id: known.id.0,
        partitions,
    })
}

pub(super) fn reject(
    topic: &OffsetCommitRequestTopic,
    error: ErrorCode,
) -> OffsetCommitResponseTopic {
    let partitions = topic.partitions.iter().map(|p| partition(p.partition_index, error));
    at(&topic.name, topic.topic_id, partitions.collect())
}

fn partition(index: i32, error: ErrorCode) -> OffsetCommitResponsePartition {
    OffsetCommitResponsePartition::default()
        .with_partition_index(index)
        .with_error_code(error.code())
}

fn at(
    name: &TopicName,
    topic_id: Uuid,
    partitions: Vec<OffsetCommitResponsePartition>,
) -> OffsetCommitResponseTopic {
    OffsetCommitResponseTopic::default()
        .with_name(name.clone())
        .with_topic_id(topic_id)
        .with_partitions(partitions)
}

fn to_response(query: &group_coordinator::OffsetCommitTopic) -> OffsetCommitResponseTopic {
    let partitions = query.partitions.iter().map(|p| partition(p.partition, ErrorCode::None));
    let id = Uuid::from_bytes(query.topic_id);
    at(&topic_name(&query.name), id, partitions.collect())
}

/// Response topics with duplicates merged (Kafka's `OffsetCommitResponse.Builder`).
struct Merged {
    topics: Vec<OffsetCommitResponseTopic>,
    /// Index into `topics`, by topic id if the request has ids, else by name.
    places: BTreeMap<([u8; 16], TopicName), usize>,
    by_id: bool,
}

impl Merged {
    fn new(by_id: bool) -> Merged {
        Merged { topics: Vec::new(), places: BTreeMap::new(), by_id }
    }

    fn add(&mut self, topic: OffsetCommitResponseTopic) {
        let key = match self.by_id {
            true => (*topic.topic_id.as_bytes(), TopicName::default()),
            false => ([0; 16], topic.name.clone()),
        };
        let place = *self.places.entry(key).or_insert(self.topics.len());
        match self.topics.get_mut(place) {
            Some(known) => known.partitions.extend(topic.partitions),
            None => self.topics.push(topic),
        }
    }

    /// Adds the coordinator's results. They keep the request's layout unless something was
    /// rejected.
    fn with(mut self, accepted: Vec<OffsetCommitResponseTopic>) -> Vec<OffsetCommitResponseTopic> {
        if self.topics.is_empty() {
            return accepted;
        }
        for topic in accepted {
            self.add(topic);
        }
        self.topics
    }
}
