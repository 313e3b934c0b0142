//! ShareFetch (key 78): acknowledges earlier records and acquires new ones.
//!
//! The acknowledgements take effect first, so the fetch can use the room that they free. It then runs
//! while they are being stored, and the response waits for both.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join;
use protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use protocol::messages::{ShareFetchRequest, ShareFetchResponse};
use protocol::{ErrorCode, Records, StrBytes, encode_share_fetch_response};
use runtime::time::timeout;
use security::QuotaKind;
use server::{MemoryPermit, Reply};
use share::{Acquired, FetchLimits, FetchPart, Member, partition_key};
use share_coordinator::{
    AcquireLimits, FINAL_EPOCH, INITIAL_EPOCH, PartitionKey, SessionError, SessionFetch,
};

use super::member_request::{
    Acknowledged, Failure, by_topic, identify, key, leader_hint, readable,
};
use crate::codec::{decode, subject_of};
use crate::error_codes::KafkaCode;
use crate::handlers::leader_hints::LeaderHints;
use crate::rejections::{Rejectable, Rejections};
use crate::request_context::{ByShard, RequestContext, ShareGroup};

const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;
/// Approximate memory that a waiting fetch holds per partition.
const PARTITION_BYTES: usize = 256;

type Partitions = BTreeMap<PartitionKey, PartitionData>;

/// Handles a ShareFetch request.
pub async fn handle(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    ctx.header.detach();
    let request: ShareFetchRequest = match decode(&mut ctx, body, &mut permit).await {
        Ok(request) => request,
        Err(reply) => return reply,
    };
    let group_id = subject_of(&request);
    let mut response = serve(&ctx, request, permit).await.unwrap_or_else(|failure| {
        let (error_code, error_message) = failure.fields();
        ShareFetchResponse { error_code, error_message, ..Default::default() }
    });
    ShareFetchRequest::report(&response, &group_id, &mut Rejections::of(&ctx));
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let bytes = partitions.flat_map(|partition| &partition.records.0).map(Bytes::len).sum();
    response.throttle_time_ms = ctx.charge(QuotaKind::ConsumerByteRate, bytes);
    let reply = Reply::segments(encode_share_fetch_response(&ctx.header, &response));
    ctx.throttled(reply, response.throttle_time_ms)
}

async fn serve(
    ctx: &RequestContext,
    request: ShareFetchRequest,
    mut permit: MemoryPermit,
) -> Result<ShareFetchResponse, Failure> {
    let (group, member) = identify(ctx, request.group_id.as_deref(), request.member_id.as_deref())?;
    let limits = limits(ctx, &request)?;
    let acknowledged = acknowledgements(&request)?;
    let (epoch, is_renewal) = (request.share_session_epoch, request.is_renew_ack);
    let wait = Duration::from_millis(request.max_wait_ms.max(0) as u64);
    let session = advance_session(&group, &member, request).await;
    permit.shrink(session.as_ref().map_or(0, |it| it.partitions.len()) * PARTITION_BYTES);
    if session == Err(SessionError::LimitReached) {
        // Clients retry at once.
        let _ = timeout(wait, ctx.connection.gone()).await;
    }
    let session = session?;

    let (view, mut partitions, mut parts) = (ctx.metadata(), Partitions::new(), Vec::new());
    let mut owners = ByShard::default();
    for key in session.partitions.into_iter().filter(|_| !is_renewal) {
        let is_new = session.added.contains(&key);
        match readable(&view, key) {
            Ok(partition) if ctx.redirects(&partition) => {
                let message = "Another shard of this node owns the partition.";
                let failure = Failure::new(ErrorCode::NotLeaderOrFollower, message);
                set_result(entry(&mut partitions, key), Err(failure));
            }
            Ok(partition) => {
                owners.push(partition, ());
                parts.push(partition.map(|it| FetchPart { id: it.id, is_new }));
            }
            Err(error) => set_result(entry(&mut partitions, key), Err(error.into())),
        }
        if is_new {
            entry(&mut partitions, key);
        }
    }
    drop(view);
    ctx.record_traffic(&owners);
    let deadline = if partitions.values().any(|it| it.error_code != 0) {
        ctx.received
    } else {
        ctx.received + wait
    };
    let fetch = group.fetch(&member, parts, limits, deadline);
    let (acknowledged, fetched) = join(acknowledged.apply(ctx, &group, &member), fetch).await;
    if epoch == FINAL_EPOCH {
        group.close_session(member);
    }

    group.reauthorize().map_err(|denied| Failure::new(denied.code(), denied.message()))?;
    let view = ctx.metadata();
    for (id, result) in fetched {
        // Access may have been revoked during the wait.
        let allowed = readable(&view, partition_key(id)).map_err(Failure::from);
        let result = allowed.and_then(|_| result.map_err(Failure::from));
        set_result(entry(&mut partitions, partition_key(id)), result);
    }
    for (key, result) in acknowledged {
        let data = entry(&mut partitions, key);
        (data.acknowledge_error_code, data.acknowledge_error_message) =
            result.err().map(Failure::fields).unwrap_or_default();
    }
    Ok(response(ctx, partitions).with_acquisition_lock_timeout_ms(group.config().lock_duration_ms))
}

fn limits(ctx: &RequestContext, request: &ShareFetchRequest) -> Result<FetchLimits, Failure> {
    let invalid = |message| Err(Failure::new(ErrorCode::InvalidRequest, message));
    let asked = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && asked != [0; 4] {
        return invalid(
            "maxBytes, minBytes, maxRecords and maxWaitMs must be 0 if isRenewAck is true.",
        );
    }
    if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&request.share_acquire_mode) {
        return invalid("Unknown share acquire mode.");
    }
    let records = AcquireLimits {
        records_max: request.max_records.into(),
        is_record_limit: request.share_acquire_mode == RECORD_LIMIT,
        batch_size: request.batch_size.into(),
    };
    let bytes_max = (request.max_bytes.max(0) as usize).min(ctx.config().limits.fetch_bytes_max);
    Ok(FetchLimits { records, bytes_max })
}

fn acknowledgements(request: &ShareFetchRequest) -> Result<Acknowledged, Failure> {
    let mut acknowledged = Acknowledged::default();
    for topic in &request.topics {
        for partition in topic.partitions.iter().filter(|it| !it.acknowledgement_batches.is_empty())
        {
            if request.share_session_epoch == INITIAL_EPOCH {
                let message = "A request that opens a share session cannot acknowledge records.";
                return Err(Failure::new(ErrorCode::InvalidRequest, message));
            }
            let batches = partition.acknowledgement_batches.iter();
            let batches =
                batches.map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            acknowledged.add(
                key(topic.topic_id, partition.partition_index),
                batches,
                request.is_renew_ack,
            );
        }
    }
    Ok(acknowledged)
}

/// Returns the partitions to fetch, and drops the request.
async fn advance_session(
    group: &ShareGroup<'_>,
    member: &Member,
    request: ShareFetchRequest,
) -> Result<SessionFetch, SessionError> {
    if request.share_session_epoch == FINAL_EPOCH {
        return group
            .session_acknowledge(member, FINAL_EPOCH)
            .await
            .map(|()| SessionFetch::default());
    }
    let requested = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| key(topic.topic_id, partition.partition_index))
    });
    let forgotten = request.forgotten_topics_data.iter();
    let forgotten =
        forgotten.flat_map(|it| it.partitions.iter().map(|index| key(it.topic_id, *index)));
    group
        .session_fetch(
            member,
            request.share_session_epoch,
            requested.collect(),
            forgotten.collect(),
        )
        .await
}

fn entry(partitions: &mut Partitions, key: PartitionKey) -> &mut PartitionData {
    partitions
        .entry(key)
        .or_insert_with(|| PartitionData::default().with_partition_index(key.index))
}

fn set_result(data: &mut PartitionData, result: Result<Acquired, Failure>) {
    match result {
        Ok(Acquired { batches, ranges }) => {
            data.records = Records(batches);
            data.acquired_records.extend(ranges.into_iter().map(|range| AcquiredRecords {
                first_offset: range.first_offset,
                last_offset: range.last_offset,
                delivery_count: range.delivery_count,
            }));
        }
        Err(failure) => (data.error_code, data.error_message) = failure.fields(),
    }
}

fn response(ctx: &RequestContext, mut partitions: Partitions) -> ShareFetchResponse {
    let view = ctx.metadata();
    let mut hints = LeaderHints::new(&view);
    for (key, data) in &mut partitions {
        let code = if data.error_code != 0 { data.error_code } else { data.acknowledge_error_code };
        let (leader_id, leader_epoch) = leader_hint(&mut hints, &view, *key, code);
        data.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch };
        ctx.metrics().fetch_bytes.add(data.records.0.iter().map(|it| it.len() as u64).sum());
    }
    let topics = by_topic(partitions).into_iter();
    let topics =
        topics.map(|(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions });
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let endpoints = hints.endpoints().into_iter().map(|it| NodeEndpoint {
        node_id: it.node_id,
        host: text(it.host),
        port: it.port,
        rack: it.rack.map(text),
    });
    ShareFetchResponse::default()
        .with_responses(topics.collect())
        .with_node_endpoints(endpoints.collect())
}
