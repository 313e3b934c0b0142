//! Writes Fetch responses, and records them in their sessions.

use protocol::fetch::{
    AbortedTransaction, DivergingEpoch, FetchRequestView, FetchResponseWriter, PartitionData,
};
use protocol::produce::CurrentLeader;
use protocol::{ErrorCode, Uuid};
use replica::TopicTraffic;
use runtime::Mutant;
use security::QuotaKind;
use server::Reply;

use super::plan::{PartitionResponse, find_topic, is_same_topic, pace};
use crate::fetch::{FetchContext, SentState};
use crate::handlers::leader_hints::LeaderHints;
use crate::rejections::Rejections;
use crate::request_context::{MetadataView, RequestContext};

/// The part of a response that its session tracks.
pub fn sent(response: &PartitionResponse, read_committed: bool) -> SentState {
    match &response.result {
        Ok(read) => {
            let notable = read.diverging.is_some() || read.preferred.is_some();
            let end = if read_committed { read.last_stable_offset } else { read.high_watermark };
            SentState {
                high_watermark: read.high_watermark.0,
                log_start_offset: read.log_start_offset.0,
                bytes: read.bytes,
                has_backlog: read.has_more && !read.is_loading,
                notable,
                failed: false,
                end_offset: (!notable).then_some(end.0),
            }
        }
        Err(_) => SentState {
            high_watermark: -1,
            log_start_offset: -1,
            bytes: 0,
            has_backlog: false,
            notable: true,
            failed: true,
            end_offset: None,
        },
    }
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
            let count = |traffic: &TopicTraffic| {
                reads.for_each(|read| traffic.count_batches_out(&read.records))
            };
            view.count_fetched(&key.topic_name, key.topic_id, count);
        }
        for response in topic {
            let leader = response.result.as_ref().err().and_then(|code| {
                let name = || ctx.partition_name(&key.topic_name, key.topic_id, response.key.index);
                rejections.note(*code, || (name(), String::new()));
                hints.hint(|| find_topic(view, by_id, key).ok(), response.key.index, *code)
            });
            write_partition(&mut writer, response, read_committed, leader);
            written += 1;
            pace(written).await;
        }
    }
    ctx.metrics().fetch_bytes.add(bytes as u64);
    let segments = writer.finish(&hints.endpoints());
    ctx.throttled(Reply::segments(segments), throttle_ms)
}

/// Records a response in its session, and removes the partitions that it need not include. Returns
/// the session id.
fn update_session(
    ctx: &RequestContext,
    context: FetchContext,
    read_committed: bool,
    results: &mut Vec<PartitionResponse>,
) -> i32 {
    if matches!(context, FetchContext::Full { .. }) {
        ctx.claim_fetch_session_slots();
    }
    let (mut sessions, now_ms) = ctx.fetch_sessions();
    let session_id = match context {
        FetchContext::Sessionless(_) => 0,
        FetchContext::Incremental { id, mut partitions } => {
            let mut slot = 0;
            results.retain(|response| {
                slot += 1;
                partitions.record_sent(slot - 1, &sent(response, read_committed))
            });
            sessions.give_back(id, partitions);
            id
        }
        FetchContext::Full { partitions, uses_topic_ids } => {
            let all: Vec<SentState> = results.iter().map(|it| sent(it, read_committed)).collect();
            let holder = ctx.requester().holder_of("");
            sessions.create(holder, partitions, &all, uses_topic_ids, now_ms, runtime::random::u64)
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
    let off = i64::from(Mutant::HighWatermarkTooHigh.is_on())
        - i64::from(Mutant::HighWatermarkTooLow.is_on() && read.high_watermark.0 > 0);
    let data = PartitionData {
        high_watermark: read.high_watermark.0 + off,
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
    };
    writer.partition(&data);
}

/// The empty response for a client that is still over its quota, as it is when several connections
/// share one, or whose login has expired. The session keeps its state, and a full fetch opens
/// none (KIP-219).
pub fn over_quota(ctx: &RequestContext, context: FetchContext) -> Reply {
    let session_id = match context {
        FetchContext::Incremental { id, mut partitions } => {
            // Keeps the list of due partitions from growing with each request.
            partitions.select_due();
            ctx.fetch_sessions().0.give_back(id, partitions);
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
pub fn session_error(ctx: &RequestContext, code: ErrorCode) -> Reply {
    Rejections::of(ctx).note(code, Default::default);
    let (version, correlation_id) = (ctx.version(), ctx.header.correlation_id);
    let writer = FetchResponseWriter::new(version, correlation_id, 0, code, 0, 0);
    Reply::segments(writer.finish(&[]))
}

/// The response to a wholly invalid request. Before version 13 each partition carries the error
/// too.
pub fn reject_request(ctx: &RequestContext, request: &FetchRequestView, code: ErrorCode) -> Reply {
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
