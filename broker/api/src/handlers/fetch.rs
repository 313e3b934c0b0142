//! Fetch (key 1): the consumer hot path.
//!
//! Steps: resolve the session, plan by shard, read (waiting if needed), select the partitions to
//! include, and write one vectored response with the record bytes attached. Source: Kafka's
//! `KafkaApis.handleFetchRequest`, `FetchSession`, KIP-74, KIP-227, KIP-392, KIP-516.

use metadata::{LeaderEpoch, Offset};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Image, TopicId};
use protocol::fetch::{DivergingEpoch, FetchRequestView, FetchResponseWriter, PartitionData};
use protocol::produce::CurrentLeader;
use protocol::{ErrorCode, Uuid};
use replica::{Read, ReadLimits, ReadPart};
use server::{MemoryPermit, Reply};

use super::RequestContext;
use super::leader_hints::LeaderHints;
use crate::error_codes::KafkaCode;
use crate::fetch::session_migration::migrate_session;
use crate::fetch::{
    self, CachedPartition, FetchContext, Fetched, PartitionKey, Partitions, Plan, Reader,
    SentState, preferred_replica,
};

/// Consumers may read from followers from this version on.
const ANY_REPLICA_FROM: i16 = 11;
/// Approximate memory that a waiting fetch holds per partition.
const PARTITION_BYTES: usize = size_of::<(PartitionKey, CachedPartition)>()
    + size_of::<PartitionResponse>()
    + size_of::<ReadPart>();

/// One partition of the response.
struct PartitionResponse {
    key: PartitionKey,
    result: Result<Read, ErrorCode>,
}

/// Handles a Fetch request. While waiting for records it holds only the parsed partitions, not the
/// request frame, which may carry another 100 MiB of ignored bytes.
pub async fn handle(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let partitions_max = ctx.shard.node.config.limits.request_partitions_max;
    let request = match FetchRequestView::parse(body, ctx.version(), partitions_max) {
        Ok(request) => request,
        Err(e) => return Reply::close(e.to_string()),
    };
    if !(0..=1).contains(&request.isolation_level) {
        return reject_request(&ctx, &request, ErrorCode::UnknownServerError);
    }
    migrate_session(&ctx.shard, request.session_id).await;
    let context = match open_session(&ctx, &request) {
        Ok(context) => context,
        Err(code) => return session_error(&ctx, code),
    };
    let (mut results, plan, limits) = prepare(&ctx, &request, context.partitions());
    drop(request);
    ctx.header.detach();
    permit.shrink(context.partitions().len() * PARTITION_BYTES);
    read(&ctx, &plan, limits, context.partitions(), &mut results).await;
    let frame = write_response(&ctx, limits.read_committed, context, results);
    ctx.shard.metrics.fetch_requests.add(1);
    ctx.shard.metrics.fetch_latency.record(ctx.received.elapsed());
    Reply::segments(frame)
}

fn open_session(
    ctx: &RequestContext,
    request: &FetchRequestView,
) -> Result<FetchContext, ErrorCode> {
    let by_id = request.names_topics_by_id();
    let key = |name: &Rc<str>, id: Uuid, index| PartitionKey {
        topic_id: TopicId(*id.as_bytes()),
        topic_name: name.clone(),
        index,
    };
    let mut named = Partitions::default();
    for topic in request.topics() {
        let name: Rc<str> = topic.name.into();
        for p in topic.partitions() {
            let requested = CachedPartition::requested(
                p.fetch_offset,
                p.partition_max_bytes,
                p.current_leader_epoch,
                p.last_fetched_epoch,
            );
            named.insert(key(&name, topic.topic_id, p.partition), requested);
        }
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics() {
        let name: Rc<str> = topic.name.into();
        forgotten.extend(topic.partitions().map(|index| key(&name, topic.topic_id, index)));
    }
    let now_ms = ctx.shard.replicas.clock_ms().max(0) as u64;
    let mut sessions = ctx.shard.sessions.borrow_mut();
    let (id, epoch) = (request.session_id, request.session_epoch);
    let opened = sessions.open(id, epoch, by_id, named, &forgotten, now_ms);
    opened.map_err(|e| e.code())
}

/// Plans the reads by shard. Also returns one response per partition, in order, which is final for
/// partitions that are not read.
///
/// As in Kafka, an unknown partition does not end the wait for the others; otherwise a consumer
/// assigned a deleted partition would poll in a busy loop.
fn prepare(
    ctx: &RequestContext,
    request: &FetchRequestView,
    partitions: &Partitions,
) -> (Vec<PartitionResponse>, Plan, ReadLimits) {
    let image = ctx.shard.image();
    let mut plan: std::collections::BTreeMap<_, Vec<ReadPart>> = Default::default();
    let mut results = Vec::with_capacity(partitions.len());
    let reader = Reader { rack: request.rack_id(), listener: &ctx.connection.listener };
    let selects = ctx.shard.node.config.rack_aware_reads && !reader.rack.is_empty();
    for (slot, (key, requested)) in partitions.iter().enumerate() {
        let located = match locate(&image, request, key) {
            // Replicas replicate through Raft, so a follower fetch never comes from a replica.
            Ok(_) if request.replica_id >= 0 => Err(ErrorCode::NotLeaderOrFollower),
            located => located,
        };
        let result = match located {
            Ok((id, shard)) => {
                let topic = image.topic_by_id(id.topic).filter(|_| selects);
                let preferred =
                    topic.and_then(|topic| preferred_replica(&image, topic, id.index, &reader));
                plan.entry(shard).or_default().push(ReadPart {
                    preferred,
                    slot: slot as u32,
                    partition: id,
                    offset: Offset(requested.fetch_offset),
                    bytes_max: usize::try_from(requested.bytes_max).ok(),
                    current_leader_epoch: LeaderEpoch(requested.current_leader_epoch),
                    last_fetched_epoch: LeaderEpoch(requested.last_fetched_epoch),
                });
                Err(ErrorCode::UnknownServerError)
            }
            Err(code) => Err(code),
        };
        results.push(PartitionResponse { key: key.clone(), result });
    }
    let plan: Plan = plan.into_iter().map(|(to, parts)| (to, parts.into())).collect();
    let bytes_max = request.max_bytes.clamp(0, i32::MAX) as usize;
    let node_limits = &ctx.shard.node.config.limits;
    let bytes_max = bytes_max.min(node_limits.fetch_bytes_max);
    // Capped because a disconnect goes unnoticed if the client has pipelined another request.
    let wait =
        Duration::from_millis(request.max_wait_ms.max(0) as u64).min(node_limits.idle_timeout);
    let limits = ReadLimits {
        bytes_max,
        bytes_min: (request.min_bytes.max(0) as usize).min(bytes_max),
        read_committed: request.isolation_level == 1,
        from_any_replica: request.version() >= ANY_REPLICA_FROM,
        deadline: ctx.received + wait,
    };
    (results, plan, limits)
}

/// From this version on clients know KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_FROM: i16 = 6;

/// Executes the plan, waiting as the request specifies.
async fn read(
    ctx: &RequestContext,
    plan: &Plan,
    limits: ReadLimits,
    partitions: &Partitions,
    results: &mut [PartitionResponse],
) {
    let Fetched { results: read, bytes_max } =
        fetch::fetch(&ctx.shard, plan, limits, ctx.connection.gone()).await;
    for (slot, result) in read {
        results[slot as usize].result = result.map_err(|error| match error.code() {
            // Older clients do not know this error and would treat it as fatal.
            ErrorCode::KafkaStorageError if ctx.version() < STORAGE_ERROR_FROM => {
                ErrorCode::NotLeaderOrFollower
            }
            code => code,
        });
    }
    if plan.len() > 1 {
        trim(results, partitions, bytes_max);
    }
}

/// Enforces the limits across shards. Shards read concurrently, each up to the whole limit and each
/// with one batch that may exceed it (KIP-74). Records beyond the total limit, or beyond a later
/// partition's limit, are left for the next fetch. `results` is in the order of `partitions`.
fn trim(results: &mut [PartitionResponse], partitions: &Partitions, bytes_max: usize) {
    let mut total = 0;
    for (response, requested) in results.iter_mut().zip(partitions.values()) {
        let Ok(read) = &mut response.result else { continue };
        let partition_limit = usize::try_from(requested.bytes_max).unwrap_or(0);
        if total > 0 && (total + read.bytes > bytes_max || read.bytes > partition_limit) {
            read.records.clear();
            read.bytes = 0;
        }
        total += read.bytes;
    }
}

fn locate(
    image: &Image,
    request: &FetchRequestView,
    key: &PartitionKey,
) -> Result<(metadata::PartitionId, runtime::shards::ShardId), ErrorCode> {
    let topic = match request.names_topics_by_id() {
        true => image.topic_by_id(key.topic_id).ok_or(ErrorCode::UnknownTopicId)?,
        false => image.topic(&key.topic_name).ok_or(ErrorCode::UnknownTopicOrPartition)?,
    };
    image.locate(topic, key.index).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn sent(response: &PartitionResponse) -> SentState {
    match &response.result {
        Ok(read) => SentState {
            high_watermark: read.high_watermark.0,
            log_start_offset: read.log_start_offset.0,
            bytes: read.bytes,
            notable: read.diverging.is_some() || read.preferred.is_some(),
            failed: false,
        },
        Err(_) => SentState {
            high_watermark: -1,
            log_start_offset: -1,
            bytes: 0,
            notable: true,
            failed: true,
        },
    }
}

fn write_response(
    ctx: &RequestContext,
    read_committed: bool,
    context: FetchContext,
    mut results: Vec<PartitionResponse>,
) -> Vec<Bytes> {
    let mut sessions = ctx.shard.sessions.borrow_mut();
    let session_id = match context {
        FetchContext::Sessionless(_) => 0,
        FetchContext::Incremental { id, partitions } => {
            let response = results.iter().map(|response| (&response.key, sent(response)));
            let mut included = sessions.record_sent(id, partitions, response).into_iter();
            results.retain(|_| included.next().unwrap_or(true));
            id
        }
        FetchContext::Full { partitions, uses_topic_ids } => {
            let all: Vec<SentState> = results.iter().map(sent).collect();
            let now_ms = ctx.shard.replicas.clock_ms().max(0) as u64;
            sessions.create(partitions, &all, uses_topic_ids, now_ms, runtime::random::u64)
        }
    };
    ctx.shard.metrics.fetch_sessions.set(sessions.len() as u64);
    drop(sessions);
    let same_topic = |a: &PartitionResponse, b: &PartitionResponse| {
        a.key.topic_id == b.key.topic_id && a.key.topic_name == b.key.topic_name
    };
    let topics = results.chunk_by(same_topic).count();
    let (version, correlation_id) = (ctx.version(), ctx.header.correlation_id);
    let mut writer =
        FetchResponseWriter::new(version, correlation_id, 0, ErrorCode::None, session_id, topics);
    let mut bytes = 0;
    let image = ctx.shard.image();
    let mut hints = LeaderHints::new(&image, &ctx.connection.listener);
    for topic in results.chunk_by(same_topic) {
        let key = &topic[0].key;
        writer.topic(&key.topic_name, Uuid::from_bytes(key.topic_id.0), topic.len());
        for response in topic {
            let leader = response.result.as_ref().err().and_then(|code| {
                let known =
                    image.topic_by_id(key.topic_id).or_else(|| image.topic(&key.topic_name));
                hints.hint(known.map(|topic| &**topic), response.key.index, *code)
            });
            bytes += write_partition(&mut writer, response, read_committed, leader);
        }
    }
    ctx.shard.metrics.fetch_bytes.add(bytes as u64);
    writer.finish(&hints.endpoints())
}

fn write_partition(
    writer: &mut FetchResponseWriter,
    response: &PartitionResponse,
    committed: bool,
    current_leader: Option<CurrentLeader>,
) -> usize {
    let index = response.key.index;
    let read = match &response.result {
        Ok(read) => read,
        Err(code) => {
            let failure = PartitionData::failure(index, *code);
            writer.partition(&PartitionData { current_leader, ..failure });
            return 0;
        }
    };
    let was_read = read.diverging.is_none() && read.preferred.is_none();
    writer.partition(&PartitionData {
        high_watermark: read.high_watermark.0,
        last_stable_offset: read.last_stable_offset.0,
        log_start_offset: read.log_start_offset.0,
        // Null if nothing was read, as in Kafka.
        aborted_transactions: (committed && was_read).then_some(&[][..]),
        preferred_read_replica: read.preferred.map_or(-1, |node| node.0),
        records: &read.records,
        diverging_epoch: read
            .diverging
            .map(|(epoch, end)| (epoch.0, end.0))
            .map(|(epoch, end_offset)| DivergingEpoch { epoch, end_offset }),
        ..PartitionData::failure(index, ErrorCode::None)
    });
    read.bytes
}

/// The response for a fetch session error.
fn session_error(ctx: &RequestContext, code: ErrorCode) -> Reply {
    let (version, correlation_id) = (ctx.version(), ctx.header.correlation_id);
    let writer = FetchResponseWriter::new(version, correlation_id, 0, code, 0, 0);
    Reply::segments(writer.finish(&[]))
}

/// The response to a wholly invalid request. Before version 13 each partition carries the error
/// too.
fn reject_request(ctx: &RequestContext, request: &FetchRequestView, code: ErrorCode) -> Reply {
    let (version, correlation_id) = (ctx.version(), ctx.header.correlation_id);
    let topics = if version < 13 { request.topic_count() } else { 0 };
    let session = request.session_id;
    let mut writer = FetchResponseWriter::new(version, correlation_id, 0, code, session, topics);
    for topic in request.topics().take(topics) {
        writer.topic(topic.name, topic.topic_id, topic.partition_count());
        for partition in topic.partitions() {
            writer.partition(&PartitionData::failure(partition.partition, code));
        }
    }
    Reply::segments(writer.finish(&[]))
}
