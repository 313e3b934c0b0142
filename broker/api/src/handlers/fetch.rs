//! Fetch (key 1): the consumer hot path.
//!
//! Steps: resolve the session, plan by shard, read (waiting if needed), select the partitions to
//! include, and write one vectored response with the record bytes attached. Source: Kafka's
//! `KafkaApis.handleFetchRequest`, `FetchSession`, KIP-74, KIP-227, KIP-392, KIP-516.

use metadata::{LeaderEpoch, Offset};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metadata::TopicId;
use protocol::fetch::{
    AbortedTransaction, DivergingEpoch, FetchRequestView, FetchResponseWriter, PartitionData,
};
use protocol::produce::CurrentLeader;
use protocol::{ErrorCode, Uuid};
use replica::{Read, ReadLimits, ReadPart};
use runtime::task::yield_if_slice_used;
use security::QuotaKind;
use server::{MemoryPermit, Reply};

use super::leader_hints::LeaderHints;
use crate::error_codes::KafkaCode;
use crate::fetch::response_budget::ResponseBudget;
use crate::fetch::{
    CachedPartition, FetchContext, Fetched, PartitionKey, Partitions, Reader, SentState,
};
use crate::rejections::{self, Rejections};
use crate::request_context::{
    AuthorizedTopic, ByShard, MetadataView, Monitoring, Operation, RequestContext, Routing,
    TopicError, is_login_expired,
};

/// Consumers may read from followers from this version on.
const ANY_REPLICA_FROM: i16 = 11;
/// Approximate memory that a waiting fetch holds per partition.
const PARTITION_BYTES: usize = size_of::<(PartitionKey, CachedPartition)>()
    + size_of::<PartitionResponse>()
    + size_of::<ReadPart>();

/// The partitions handled between two checks of the time slice.
const PARTITIONS_PER_CHECK: usize = 128;

/// One partition of the response.
struct PartitionResponse {
    key: PartitionKey,
    result: Result<Read, ErrorCode>,
}

/// The partitions to read.
struct Plan {
    parts: ByShard<ReadPart>,
    /// The metadata index at which they were authorized.
    authorized_at: u64,
}

/// Handles a Fetch request. While waiting for records it holds only the parsed partitions, not the
/// request frame, which may carry another 100 MiB of ignored bytes.
pub async fn handle(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let partitions_max = ctx.config().limits.request_partitions_max;
    let request = match FetchRequestView::parse(body, ctx.version(), partitions_max) {
        Ok(request) => request,
        Err(e) => return rejections::close(&ctx, ErrorCode::InvalidRequest, e),
    };
    if !(0..=1).contains(&request.isolation_level) {
        return reject_request(&ctx, &request, ErrorCode::UnknownServerError);
    }
    ctx.migrate_fetch_session(request.session_id).await;
    let context = match open_session(&ctx, &request).await {
        Ok(context) => context,
        Err(code) => return session_error(&ctx, code),
    };
    if ctx.is_over_quota(QuotaKind::ConsumerByteRate) {
        return over_quota(&ctx, context);
    }
    let (mut results, plan, limits) = prepare(&ctx, &request, context.partitions()).await;
    let (by_id, authorized_at) = (request.names_topics_by_id(), plan.authorized_at);
    drop(request);
    Routing::of(&ctx).record(&plan.parts);
    ctx.header.detach();
    permit.shrink(context.partitions().len() * PARTITION_BYTES);
    let Some(_budget) = read(&ctx, plan.parts, limits, context.partitions(), &mut results).await
    else {
        return over_quota(&ctx, context);
    };
    if is_login_expired(&ctx) {
        return over_quota(&ctx, context);
    }
    let view = ctx.metadata();
    if view.index() != authorized_at {
        withhold_revoked(&view, by_id, &mut results);
    }
    let reply = write_response(&ctx, &view, by_id, limits.read_committed, context, results).await;
    ctx.metrics().fetch_requests.add(1);
    ctx.metrics().fetch_latency.record(ctx.received.elapsed());
    reply
}

/// Yields between the partitions of a large fetch; a small one does not even read the clock.
async fn pace(partitions_done: usize) {
    if partitions_done % PARTITIONS_PER_CHECK == PARTITIONS_PER_CHECK - 1 {
        yield_if_slice_used().await;
    }
}

async fn open_session(
    ctx: &RequestContext,
    request: &FetchRequestView,
) -> Result<FetchContext, ErrorCode> {
    let by_id = request.names_topics_by_id();
    let key = |name: &Rc<str>, id: Uuid, index| PartitionKey {
        topic_id: TopicId(*id.as_bytes()),
        topic_name: name.clone(),
        index,
    };
    let mut named = Partitions::with_capacity_and_hasher(request.partition_count(), <_>::default());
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
            pace(named.len()).await;
        }
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics() {
        let name: Rc<str> = topic.name.into();
        forgotten.extend(topic.partitions().map(|index| key(&name, topic.topic_id, index)));
    }
    let (mut sessions, now_ms) = ctx.fetch_sessions();
    let (id, epoch) = (request.session_id, request.session_epoch);
    let opened = sessions.open(id, epoch, by_id, named, &forgotten, now_ms);
    opened.map_err(|e| e.code())
}

/// Plans the reads by shard. Also returns one response per partition, in order, which is final for
/// partitions that are not read.
///
/// As in Kafka, an unknown partition does not end the wait for the others; otherwise a consumer
/// assigned a deleted partition would poll in a busy loop.
async fn prepare(
    ctx: &RequestContext,
    request: &FetchRequestView,
    partitions: &Partitions,
) -> (Vec<PartitionResponse>, Plan, ReadLimits) {
    let is_follower = request.replica_id >= 0;
    let view = match is_follower {
        true => ctx.metadata().or_on_cluster(Operation::ClusterAction),
        false => ctx.metadata(),
    };
    let denied = is_follower && ctx.cluster(Operation::ClusterAction).is_err();
    let (mut parts, mut is_redirected) = (ByShard::default(), false);
    let mut results = Vec::with_capacity(partitions.len());
    let routing = Routing::of(ctx);
    let reader = Reader { rack: request.rack_id(), listener: &ctx.connection.listener };
    let selects = ctx.config().rack_aware_reads && !reader.rack.is_empty();
    // A topic's partitions are mostly adjacent, and share one lookup and access check.
    let mut previous: Option<(&PartitionKey, Result<AuthorizedTopic<'_>, TopicError>)> = None;
    for (slot, (key, requested)) in partitions.iter().enumerate() {
        let topic = match previous {
            _ if denied => Err(TopicError::Denied),
            Some((other, topic)) if is_same_topic(other, key) => topic,
            _ => find_topic(&view, request.names_topics_by_id(), key),
        };
        previous = Some((key, topic));
        let located = topic
            .map_err(|error| error.code())
            .and_then(|topic| Ok((topic, routing.locate(&topic, key.index)?)));
        let result = match located {
            // Replicas replicate through Raft, so a follower fetch never comes from a replica.
            Ok(_) if is_follower => Err(ErrorCode::NotLeaderOrFollower),
            Ok((topic, partition)) => {
                let part = ReadPart {
                    preferred: selects
                        .then(|| topic.preferred_replica(key.index, &reader))
                        .flatten()
                        .map(|node| topic.broker_id(key.index, node, routing.listener())),
                    slot: slot as u32,
                    partition: partition.id,
                    offset: Offset(requested.fetch_offset),
                    bytes_max: usize::try_from(requested.bytes_max).ok(),
                    current_leader_epoch: LeaderEpoch(requested.current_leader_epoch),
                    last_fetched_epoch: LeaderEpoch(requested.last_fetched_epoch),
                };
                parts.push(partition, part);
                Err(ErrorCode::UnknownServerError)
            }
            Err(code) => {
                is_redirected |= code == ErrorCode::NotLeaderOrFollower;
                Err(code)
            }
        };
        results.push(PartitionResponse { key: key.clone(), result });
        pace(slot).await;
    }
    let plan = Plan { parts, authorized_at: view.index() };
    let bytes_max = request.max_bytes.clamp(0, i32::MAX) as usize;
    let node_limits = &ctx.config().limits;
    let bytes_max = bytes_max.min(node_limits.fetch_bytes_max);
    let bytes_max = bytes_max.min(ctx.burst(QuotaKind::ConsumerByteRate).unwrap_or(usize::MAX));
    // Capped because a disconnect goes unnoticed if the client has pipelined another request.
    let wait =
        Duration::from_millis(request.max_wait_ms.max(0) as u64).min(node_limits.idle_timeout);
    let limits = ReadLimits {
        bytes_max,
        bytes_min: (request.min_bytes.max(0) as usize).min(bytes_max),
        read_committed: request.isolation_level == 1,
        from_any_replica: request.version() >= ANY_REPLICA_FROM,
        deadline: if is_redirected { ctx.received } else { ctx.received + wait },
    };
    (results, plan, limits)
}

/// From this version on clients know KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_FROM: i16 = 6;

/// Executes the plan, waiting as the request specifies. `None` if the connection ended while the
/// fetch waited for memory.
async fn read<'a>(
    ctx: &'a RequestContext,
    parts: ByShard<ReadPart>,
    limits: ReadLimits,
    partitions: &Partitions,
    results: &mut [PartitionResponse],
) -> Option<ResponseBudget<'a>> {
    let shards = parts.shards();
    let Fetched { results: read, bytes_max, budget } = ctx.read(parts, limits).await;
    for (slot, result) in read {
        results[slot as usize].result = result.map_err(|error| match error.code() {
            // Older clients do not know this error and would treat it as fatal.
            ErrorCode::KafkaStorageError if ctx.version() < STORAGE_ERROR_FROM => {
                ErrorCode::NotLeaderOrFollower
            }
            code => code,
        });
    }
    if shards > 1 {
        trim(results, partitions, bytes_max);
    }
    budget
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

fn find_topic<'a>(
    view: &'a MetadataView<'_>,
    by_id: bool,
    key: &PartitionKey,
) -> Result<AuthorizedTopic<'a>, TopicError> {
    view.find_topic(Operation::Read, by_id, &key.topic_name, Uuid::from_bytes(key.topic_id.0))
}

fn is_same_topic(a: &PartitionKey, b: &PartitionKey) -> bool {
    a.topic_id == b.topic_id && a.topic_name == b.topic_name
}

/// Replaces what was read from topics that the client lost access to while the fetch waited.
fn withhold_revoked(view: &MetadataView<'_>, by_id: bool, results: &mut [PartitionResponse]) {
    for topic in results.chunk_by_mut(|a, b| is_same_topic(&a.key, &b.key)) {
        if topic.iter().any(|response| response.result.is_ok())
            && let Err(error @ TopicError::Denied) = find_topic(view, by_id, &topic[0].key)
        {
            topic.iter_mut().for_each(|response| response.result = Err(error.code()));
        }
    }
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

async fn write_response(
    ctx: &RequestContext,
    view: &MetadataView<'_>,
    by_id: bool,
    read_committed: bool,
    context: FetchContext,
    mut results: Vec<PartitionResponse>,
) -> Reply {
    let session_id = update_session(ctx, context, &mut results);
    let same_topic = |a: &PartitionResponse, b: &PartitionResponse| is_same_topic(&a.key, &b.key);
    let topics = results.chunk_by(same_topic).count();
    let (version, correlation_id) = (ctx.version(), ctx.header.correlation_id);
    let bytes = results.iter().flat_map(|response| &response.result).map(|read| read.bytes).sum();
    let throttle_ms = ctx.charge(QuotaKind::ConsumerByteRate, bytes);
    let mut writer = FetchResponseWriter::new(
        version,
        correlation_id,
        throttle_ms,
        ErrorCode::None,
        session_id,
        topics,
    );
    let mut hints = LeaderHints::new(view);
    let (mut rejections, mut written) = (Rejections::of(ctx), 0);
    for topic in results.chunk_by(same_topic) {
        let key = &topic[0].key;
        writer.topic(&key.topic_name, Uuid::from_bytes(key.topic_id.0), topic.len());
        let reads = topic.iter().flat_map(|response| &response.result);
        if reads.clone().any(|read| read.bytes > 0) {
            view.count_fetched(&key.topic_name, key.topic_id, reads.map(|read| &read.records[..]));
        }
        for response in topic {
            let leader = response.result.as_ref().err().and_then(|code| {
                let name = || {
                    Monitoring::of(ctx).partition_name(
                        &key.topic_name,
                        key.topic_id,
                        response.key.index,
                    )
                };
                rejections.note(*code, || (name(), String::new()));
                hints.hint(|| find_topic(view, by_id, key).ok(), response.key.index, *code)
            });
            write_partition(&mut writer, response, read_committed, leader);
            written += 1;
            pace(written).await;
        }
    }
    ctx.metrics().fetch_bytes.add(bytes as u64);
    ctx.throttled(Reply::segments(writer.finish(&hints.endpoints())), throttle_ms)
}

/// Records a response in its session, and removes the partitions that it need not include. Returns
/// the session id.
fn update_session(
    ctx: &RequestContext,
    context: FetchContext,
    results: &mut Vec<PartitionResponse>,
) -> i32 {
    if matches!(context, FetchContext::Full { .. }) {
        Routing::of(ctx).claim_fetch_session_slots();
    }
    let (mut sessions, now_ms) = ctx.fetch_sessions();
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
            sessions.create(partitions, &all, uses_topic_ids, now_ms, runtime::random::u64)
        }
    };
    ctx.metrics().fetch_sessions.set(sessions.len() as u64);
    session_id
}

fn write_partition(
    writer: &mut FetchResponseWriter,
    response: &PartitionResponse,
    committed: bool,
    current_leader: Option<CurrentLeader>,
) {
    let index = response.key.index;
    let read = match &response.result {
        Ok(read) => read,
        Err(code) => {
            let failure = PartitionData::failure(index, *code);
            writer.partition(&PartitionData { current_leader, ..failure });
            return;
        }
    };
    let was_read = read.diverging.is_none() && read.preferred.is_none();
    let aborted = read.aborted.iter();
    let aborted: Vec<_> = aborted
        .map(|it| AbortedTransaction { producer_id: it.producer_id, first_offset: it.first_offset })
        .collect();
    writer.partition(&PartitionData {
        high_watermark: read.high_watermark.0,
        last_stable_offset: read.last_stable_offset.0,
        log_start_offset: read.log_start_offset.0,
        // Null if nothing was read, as in Kafka.
        aborted_transactions: (committed && was_read).then_some(&aborted[..]),
        preferred_read_replica: read.preferred.map_or(-1, |node| node.0),
        records: &read.records,
        diverging_epoch: read
            .diverging
            .map(|(epoch, end)| (epoch.0, end.0))
            .map(|(epoch, end_offset)| DivergingEpoch { epoch, end_offset }),
        ..PartitionData::failure(index, ErrorCode::None)
    });
}

/// The empty response for a client that is still over its quota, as it is when several connections
/// share one, or whose login has expired. The session keeps its state, and a full fetch opens
/// none (KIP-219).
fn over_quota(ctx: &RequestContext, context: FetchContext) -> Reply {
    let session_id = match context {
        FetchContext::Incremental { id, partitions } => {
            ctx.fetch_sessions().0.record_sent(id, partitions, []);
            id
        }
        FetchContext::Full { .. } | FetchContext::Sessionless(_) => 0,
    };
    // Clients accept an empty response only with a throttle time.
    let throttle_ms = ctx.charge(QuotaKind::ConsumerByteRate, 0).max(1);
    let (version, correlation_id, error) =
        (ctx.version(), ctx.header.correlation_id, ErrorCode::None);
    let writer =
        FetchResponseWriter::new(version, correlation_id, throttle_ms, error, session_id, 0);
    ctx.throttled(Reply::segments(writer.finish(&[])), throttle_ms)
}

/// The response for a fetch session error.
fn session_error(ctx: &RequestContext, code: ErrorCode) -> Reply {
    Rejections::of(ctx).note(code, Default::default);
    let (version, correlation_id) = (ctx.version(), ctx.header.correlation_id);
    let writer = FetchResponseWriter::new(version, correlation_id, 0, code, 0, 0);
    Reply::segments(writer.finish(&[]))
}

/// The response to a wholly invalid request. Before version 13 each partition carries the error
/// too.
fn reject_request(ctx: &RequestContext, request: &FetchRequestView, code: ErrorCode) -> Reply {
    Rejections::of(ctx).note(code, || (String::new(), "invalid isolation level".to_owned()));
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
