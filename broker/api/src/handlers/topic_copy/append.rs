//! Produce with `copy::ACKS`: appends batches to read-only topics at their original offsets.
//!
//! A partition's `base_offset` in the response is its log end offset, after a success and after
//! OFFSET_OUT_OF_RANGE, which means that the log does not end where the request expected.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::{MirrorWriter, PartitionId};
use protocol::ErrorCode;
use protocol::copy::CopyHeader;
use protocol::produce::{
    PartitionOutcome, ProducePartition, ProduceRequestView, ProduceResponseWriter, ProduceTopic,
};
use replica::{AppendError, MirroredAppend, MirroredAppendError, ReplicaShard};
use security::QuotaKind;
use server::Reply;

use crate::error_codes::KafkaCode;
use crate::handlers::access::outcome::{ApiError, Outcome, invalid};
use crate::request_context::{Authorized, MetadataView, Operation, Partition, RequestContext};

/// Handles the request.
pub async fn handle(ctx: RequestContext, request: ProduceRequestView) -> Reply {
    let (mut checks, mut appends) = (Vec::new(), Vec::new());
    {
        let (view, is_permitted) = (ctx.metadata(), ctx.cluster(Operation::Alter).map(drop));
        for topic in request.topics() {
            for partition in topic.partitions() {
                let checked = is_permitted.map_err(ApiError::from);
                let checked = checked.and_then(|()| check(&view, &topic, partition));
                checks.push(checked.map(|append| appends.push(append)));
            }
        }
    }
    let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
    let results = ctx.scatter(appends, move |replicas, parts| append_all(replicas, parts, timeout));
    let (mut results, mut checks) = (results.await.into_iter(), checks.into_iter());
    let mut writer =
        ProduceResponseWriter::new(ctx.version(), ctx.header.correlation_id, request.topic_count());
    for topic in request.topics() {
        writer.topic(topic.name, topic.topic_id, topic.partition_count());
        for partition in topic.partitions() {
            let (error, base_offset, message) = match checks.next().expect("one per partition") {
                Err(rejected) => (rejected.error, -1, Some(rejected.message)),
                Ok(()) => match results.next().expect("one result per append") {
                    Ok(end) => (ErrorCode::None, end, None),
                    Err(error) => (error.code(), actual_end(&error), Some(error.to_string())),
                },
            };
            let outcome = PartitionOutcome::failure(partition.index, error);
            let error_message = message.as_deref();
            writer.partition(&PartitionOutcome { base_offset, error_message, ..outcome });
        }
    }
    let throttle_ms = ctx.charge(QuotaKind::ProducerByteRate, request.body().len());
    ctx.throttled(Reply::frame(writer.finish(throttle_ms, &[])), throttle_ms)
}

fn check(
    view: &MetadataView<'_>,
    topic: &ProduceTopic<'_>,
    partition: ProducePartition,
) -> Outcome<(Authorized<Partition>, MirroredAppend)> {
    let rejected = |code: ErrorCode| ApiError::new(code, code.to_string());
    let topic =
        view.find_topic(Operation::Write, topic.name.is_empty(), topic.name, topic.topic_id);
    let topic = topic.map_err(|error| rejected(error.code()))?;
    if topic.origin.as_ref().is_some_and(|origin| origin.writer != MirrorWriter::Client) {
        return Err(ApiError::new(ErrorCode::PolicyViolation, "The topic belongs to a link."));
    }
    let located = topic.partition(partition.index);
    let located = located.ok_or_else(|| rejected(ErrorCode::UnknownTopicOrPartition))?;
    let mut batches = partition.records.unwrap_or_default();
    let CopyHeader { expected_end, log_start, end } =
        CopyHeader::take(&mut batches).ok_or_else(|| invalid("The copy header is missing."))?;
    Ok((located, MirroredAppend { partition: located.id, expected_end, batches, log_start, end }))
}

/// Runs the appends of one shard concurrently, so that they share commits.
async fn append_all(
    replicas: Rc<ReplicaShard>,
    parts: Vec<(PartitionId, MirroredAppend)>,
    timeout: Duration,
) -> Vec<Result<i64, MirroredAppendError>> {
    let appender = &replicas.mirrored;
    let appends = parts.into_iter().map(|(_, append)| async move {
        let placed = appender.place(append).await?;
        let end = placed.end;
        appender.committed(placed, timeout).await.map(|()| end)
    });
    join_all(appends).await
}

fn actual_end(error: &MirroredAppendError) -> i64 {
    match error {
        MirroredAppendError::Append(AppendError::ConditionFailed { log_end_offset }) => {
            *log_end_offset
        }
        _ => -1,
    }
}
