//! Writes Fetch responses, and records them in their sessions.

use metadata::Offset;
use protocol::fetch::{
    AbortedTransaction, DivergingEpoch, FetchRequestView, FetchResponseWriter, PartitionData,
};
use protocol::produce::CurrentLeader;
use protocol::{ErrorCode, Uuid};
use replica::{Read, ReadOutcome, TopicTraffic};
use runtime::Mutant;
use security::QuotaKind;
use server::Reply;

use super::plan::{PartitionResponse, find_topic, is_same_topic, pace};
use crate::fetch::{FetchContext, FetchKind, SentState, SessionPartitions};
use crate::handlers::leader_hints::LeaderHints;
use crate::rejections::Rejections;
use crate::request_context::{MetadataView, RequestContext};

/// The part of a response that its session tracks.
pub fn sent(response: &PartitionResponse, read_committed: bool) -> SentState {
    match &response.result {
        Ok(read) => {
            let notable = read.outcome.redirects();
            let may_idle = !notable && !read.is_out_of_sync;
            let end = if read_committed { read.last_stable_offset } else { read.high_watermark };
            SentState {
                high_watermark: read.high_watermark.0,
                last_stable_offset: read.last_stable_offset.0,
                log_start_offset: read.log_start_offset.0,
                bytes: read.bytes,
                has_backlog: read.outcome.has_backlog(),
                notable,
                failed: false,
                end_offset: may_idle.then_some(end.0),
            }
        }
        Err(_) => SentState {
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            bytes: 0,
            has_backlog: false,
            notable: true,
            failed: true,
            end_offset: None,
        },
    }
}

/// Adds the idle partitions of a full fetch to the results of the due ones, in request order.
pub fn with_idle_partitions(
    partitions: &mut SessionPartitions,
    results: Vec<PartitionResponse>,
) -> Vec<PartitionResponse> {
    if results.len() == partitions.all().len() {
        return results;
    }

    let mut read = partitions.select_all().into_iter().zip(results).peekable();
    let response = |position: &u32| match read.next_if(|(due, _)| due == position) {
        Some((_, response)) => response,
        None => idle_response(partitions, *position),
    };
    partitions.due().iter().map(response).collect()
}

/// Repeats the offsets of a partition's last read.
fn idle_response(partitions: &SessionPartitions, position: u32) -> PartitionResponse {
    let (key, cached) = partitions.at(position);
    let read = Read {
        high_watermark: Offset(cached.sent_high_watermark),
        last_stable_offset: Offset(cached.sent_last_stable_offset),
        log_start_offset: Offset(cached.sent_log_start_offset),
        records: Vec::new(),
        aborted: Vec::new(),
        bytes: 0,
        outcome: ReadOutcome::AtEnd,
        is_out_of_sync: false,
    };
    PartitionResponse { key: key.clone(), result: Ok(read) }
}

pub async fn write_response(
    ctx: &RequestContext,
    view: &MetadataView<'_>,
    by_id: bool,
    read_committed: bool,
    context: FetchContext,
    mut results: Vec<PartitionResponse>,
) -> Reply {
    let session_id = update_session(ctx, context, read_committed, &mut results);

    let same_topic = |a: &PartitionResponse, b: &PartitionResponse| is_same_topic(&a.key, &b.key);
    let topics = results.chunk_by(same_topic).count();
    let version = ctx.version();
    let correlation_id = ctx.header.correlation_id;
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
    let mut rejections = Rejections::of(ctx);
    let mut written = 0;

    for topic in results.chunk_by(same_topic) {
        let key = &topic[0].key;
        writer.topic(&key.topic_name, Uuid::from_bytes(key.topic_id.0), topic.len());

        let reads = topic.iter().flat_map(|response| &response.result);
        if reads.clone().any(|read| read.bytes > 0) {
            let count = |traffic: &TopicTraffic| {
                for read in reads {
                    traffic.count_batches_out(&read.records);
                }
            };
            view.count_fetched(&key.topic_name, key.topic_id, count);
        }

        for response in topic {
            let mut leader = None;
            if let Err(code) = &response.result {
                let name = || ctx.partition_name(&key.topic_name, key.topic_id, response.key.index);
                rejections.note(*code, || (name(), String::new()));
                leader =
                    hints.hint(|| find_topic(view, by_id, key).ok(), response.key.index, *code);
            }
            write_partition(&mut writer, response, read_committed, leader);

            written += 1;
            pace(written).await;
        }
    }

    ctx.metrics().fetch_bytes.add(bytes as u64);
    let segments = writer.finish(&hints.endpoints());
    ctx.throttled(Reply::segments(segments), throttle_ms)
}

/// Records a response in its session or as its connection's last fetch, and removes the partitions
/// that it need not include. Returns the session id.
fn update_session(
    ctx: &RequestContext,
    context: FetchContext,
    read_committed: bool,
    results: &mut Vec<PartitionResponse>,
) -> i32 {
    let FetchContext { kind, mut partitions } = context;
    if kind.is_full() {
        partitions.record_read(results.iter().map(|it| sent(it, read_committed)));
    }

    let session = match kind {
        FetchKind::Sessionless => Err(partitions),
        FetchKind::Opening { uses_topic_ids } => {
            ctx.claim_fetch_session_slots();
            let holder = ctx.requester().holder_of("");
            let (mut sessions, now_ms) = ctx.fetch_sessions();
            sessions.create(holder, partitions, uses_topic_ids, now_ms, runtime::random::u64)
        }
        FetchKind::Incremental { id } => {
            let mut slot = 0;
            results.retain(|response| {
                let is_included = partitions.record_sent(slot, &sent(response, read_committed));
                slot += 1;
                is_included
            });
            ctx.fetch_sessions().0.give_back(id, partitions);
            Ok(id)
        }
    };
    ctx.count_fetch_sessions();

    match session {
        Ok(id) => id,
        Err(partitions) => {
            ctx.keep_last_fetch(partitions);
            0
        }
    }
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

    let was_read = !read.outcome.redirects();
    let preferred_read_replica = match read.outcome {
        ReadOutcome::Preferred(node) => node.0,
        _ => -1,
    };
    let diverging_epoch = match read.outcome {
        ReadOutcome::Diverging { epoch, end_offset } => {
            Some(DivergingEpoch { epoch: epoch.0, end_offset: end_offset.0 })
        }
        _ => None,
    };
    let aborted = read.aborted.iter();
    let aborted: Vec<_> = aborted
        .map(|it| AbortedTransaction { producer_id: it.producer_id, first_offset: it.first_offset })
        .collect();

    let mut high_watermark = read.high_watermark.0;
    if Mutant::HighWatermarkTooHigh.is_on() {
        high_watermark += 1;
    }
    if Mutant::HighWatermarkTooLow.is_on() && read.high_watermark.0 > 0 {
        high_watermark -= 1;
    }

    let data = PartitionData {
        high_watermark,
        last_stable_offset: read.last_stable_offset.0,
        log_start_offset: read.log_start_offset.0,
        // Null if nothing was read, as in Kafka.
        aborted_transactions: (committed && was_read).then_some(&aborted[..]),
        preferred_read_replica,
        records: &read.records,
        diverging_epoch,
        ..PartitionData::failure(index, ErrorCode::None)
    };
    writer.partition(&data);
}

/// The empty response for a client that is still over its quota, as it is when several connections
/// share one, or whose login has expired. The session keeps its state, and a full fetch opens
/// none (KIP-219).
pub fn over_quota(ctx: &RequestContext, context: FetchContext) -> Reply {
    let FetchContext { kind, mut partitions } = context;
    let session_id = match kind {
        FetchKind::Incremental { id } => {
            // Keeps the list of due partitions from growing with each request.
            partitions.select_due();
            ctx.fetch_sessions().0.give_back(id, partitions);
            id
        }
        FetchKind::Opening { .. } | FetchKind::Sessionless => 0,
    };

    // Clients accept an empty response only with a throttle time.
    let throttle_ms = ctx.charge(QuotaKind::ConsumerByteRate, 0).max(1);

    let version = ctx.version();
    let correlation_id = ctx.header.correlation_id;
    let error = ErrorCode::None;
    let writer =
        FetchResponseWriter::new(version, correlation_id, throttle_ms, error, session_id, 0);
    ctx.throttled(Reply::segments(writer.finish(&[])), throttle_ms)
}

/// The response for a fetch session error.
pub fn session_error(ctx: &RequestContext, code: ErrorCode) -> Reply {
    Rejections::of(ctx).note(code, Default::default);
    let version = ctx.version();
    let correlation_id = ctx.header.correlation_id;
    let writer = FetchResponseWriter::new(version, correlation_id, 0, code, 0, 0);
    Reply::segments(writer.finish(&[]))
}

/// The response to a wholly invalid request. Before version 13 each partition carries the error
/// too.
pub fn reject_request(ctx: &RequestContext, request: &FetchRequestView, code: ErrorCode) -> Reply {
    Rejections::of(ctx).note(code, || (String::new(), "invalid isolation level".to_owned()));
    let version = ctx.version();
    let correlation_id = ctx.header.correlation_id;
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
