//! Produce (key 0): the producer hot path.
//!
//! Steps: parse a view (records untouched), resolve partitions, send one message per owning shard
//! (none for the local shard), wait for the commit, and write the response. Source: Kafka's
//! `KafkaApis.handleProduceRequest`, `ReplicaManager`.
//!
//! Two deliberate differences from Kafka: a partition listed twice in one request is rejected
//! (Kafka silently drops one of the batches), and null records get a response (Kafka never
//! responds).

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use metadata::{PartitionId, TopicId};
use protocol::produce::{
    CurrentLeader, PartitionOutcome, ProduceRequestView, ProduceResponseWriter, RecordErrorEntry,
};
use protocol::{ErrorCode, Uuid};
use record::BatchHeader;
use replica::{AppendError, AppendPart, Appended, Origin, Rejected, VerifyError};
use runtime::recorder::{self, Span, Throttle};
use runtime::time::Instant;
use security::QuotaKind;
use server::{MemoryPermit, Reply};

use super::leader_hints::LeaderHints;
use crate::error_codes::KafkaCode;
use crate::rejections::{self, Rejections};
use crate::request_context::{
    Authorized, AuthorizedTopic, ByShard, MetadataView, Operation, RequestContext,
};

/// From this version on topics are named by their ids.
const IDS_FROM: i16 = 13;
/// Approximate memory of one partition of a request that waits for room or for its commit.
const PARTITION_BYTES: usize = 1 << 10;
/// A request with more partitions may yield before it writes its response.
const SLICED_PARTITIONS_MIN: usize = 1_000;
/// The client id that may write internal topics.
const ADMIN_CLIENT_ID: &str = "__admin_client";

/// The outcome for one partition of the request.
enum Outcome {
    /// Rejected before it reached its shard.
    Rejected(ErrorCode),
    /// Sent to its shard; the result is pending.
    Sent,
    /// The shard's result.
    Done(Result<Appended, Rejected>),
}

/// Handles a Produce request.
pub async fn handle(ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let partitions_max = ctx.config().limits.request_partitions_max;
    let request_bytes = body.len();
    let request = match ProduceRequestView::parse(body, ctx.version(), partitions_max) {
        Ok(request) => request,
        Err(e) => return rejections::close(&ctx, ErrorCode::InvalidRequest, e),
    };
    if request.acks == protocol::copy::ACKS {
        // Boxed to keep the future of every produce small.
        return Box::pin(super::topic_copy::append::handle(ctx, request)).await;
    }

    let transaction = transaction_of(&ctx, &request);
    let rejected = transaction.as_ref().err().copied();
    let (mut outcomes, parts) = plan(&ctx, &request, rejected);
    ctx.record_traffic(&parts);
    permit.grow(outcomes.len() * PARTITION_BYTES);

    let wait = request.acks != 0;
    let timeout = wait.then(|| Duration::from_millis(request.timeout_ms.max(0) as u64));
    let origin = Origin::Client {
        api_version: ctx.version(),
        all: request.acks == -1,
        sender: ctx.sender(),
    };
    let results = match transaction {
        // Boxed to keep the future of every produce small.
        Ok(Some((id, producer))) => {
            Box::pin(ctx.append_in_transaction(id, producer, parts, origin, timeout)).await
        }
        _ => ctx.append(parts, origin, timeout).await,
    };

    for (slot, result) in results {
        let outcome = &mut outcomes[slot as usize];
        debug_assert!(matches!(outcome, Outcome::Sent), "slot {slot} awaits no result");
        *outcome = Outcome::Done(result);
    }

    if outcomes.len() > SLICED_PARTITIONS_MIN {
        runtime::task::yield_if_slice_used().await;
    }

    let metrics = ctx.metrics();
    metrics.produce_requests.add(1);
    let failures = outcomes.iter().filter_map(failure).count();
    if failures > 0 {
        metrics.produce_refused.add(failures as u64);
        report_failures(&ctx, &request, &outcomes);
    }
    metrics.produce_latency.record(ctx.received.elapsed());

    let throttle_ms = ctx.charge(QuotaKind::ProducerByteRate, request_bytes);
    if throttle_ms > 0 {
        record_throttle(&ctx, &request, throttle_ms);
    }

    if wait {
        let response = write_response(&ctx, &request, &outcomes, throttle_ms);
        return ctx.throttled(Reply::frame(response), throttle_ms);
    }

    match outcomes.iter().find_map(failure) {
        Some(code) => Reply::close(format!("a produce without acknowledgement failed: {code}")),
        None => ctx.throttled(Reply::nothing(), throttle_ms),
    }
}

/// Tells the flight recorder of a throttle, under the request's first partition.
#[cold]
fn record_throttle(ctx: &RequestContext, request: &ProduceRequestView, throttle_ms: i32) {
    let view = ctx.metadata();
    if let Some(first) = request.topics().next()
        && let Some(partition) = first.partitions().next()
        && let Ok(topic) = find_topic(&view, ctx, first.name, first.topic_id)
    {
        let start = Instant::recent();
        let end = start + Duration::from_millis(throttle_ms.unsigned_abs().into());
        let span = Span { start, end };
        recorder::record_throttle(Throttle { topic: topic.id.0, partition: partition.index, span });
    }
}

fn failure(outcome: &Outcome) -> Option<ErrorCode> {
    match outcome {
        Outcome::Rejected(code) => Some(*code),
        Outcome::Done(Err(e)) => Some(e.error.code()),
        Outcome::Sent | Outcome::Done(Ok(_)) => None,
    }
}

fn report_failures(ctx: &RequestContext, request: &ProduceRequestView, outcomes: &[Outcome]) {
    let mut rejections = Rejections::of(ctx);
    let mut outcomes = outcomes.iter();

    for topic in request.topics() {
        for (partition, outcome) in topic.partitions().zip(&mut outcomes) {
            rejections.note(failure(outcome).unwrap_or(ErrorCode::None), || {
                let id = TopicId(*topic.topic_id.as_bytes());
                let cause = match outcome {
                    Outcome::Done(Err(rejected)) => rejected.error.to_string(),
                    _ => String::new(),
                };
                (ctx.partition_name(topic.name, id, partition.index), cause)
            });
        }
    }
}

/// The error for an invalid `acks` value. Kafka checks the topic and the batch format first.
fn invalid_acks_error(records: &[u8], api_version: i16) -> ErrorCode {
    match record::validate_form(records, api_version) {
        Ok(_) => ErrorCode::InvalidRequiredAcks,
        Err(rejection) => AppendError::from(rejection).code(),
    }
}

/// Returns an outcome for each partition of the request, and the parts to append. A part's slot is
/// the position of its outcome. `rejected` is an error that applies to every partition.
fn plan(
    ctx: &RequestContext,
    request: &ProduceRequestView,
    rejected: Option<ErrorCode>,
) -> (Vec<Outcome>, ByShard<AppendPart>) {
    let view = ctx.metadata();
    let mut outcomes = Vec::with_capacity(request.partition_count());
    let mut parts = ByShard::default();
    let mut named = Named::default();

    for topic in request.topics() {
        let found = find_topic(&view, ctx, topic.name, topic.topic_id);
        for partition in topic.partitions() {
            let slot = outcomes.len() as u32;
            let located = match (&rejected, &found) {
                (Some(code), _) => Err(*code),
                (None, Err(code)) => Err(*code),
                (None, Ok(topic)) => ctx.locate(topic, partition.index),
            };

            let records = partition.records.unwrap_or_default();
            let at = || {
                if request.version() >= IDS_FROM {
                    ctx.retries().unplaced(topic.topic_id.as_bytes(), partition.index)
                } else {
                    ctx.retries().unplaced(topic.name, partition.index)
                }
            };

            let outcome = match located {
                Err(code) => {
                    if code.is_retriable() {
                        ctx.retries().record_unplaced(at(), &records);
                        ctx.stay_on_shard();
                    }
                    Outcome::Rejected(code)
                }
                Ok(_) if !(-1..=1).contains(&request.acks) => {
                    Outcome::Rejected(invalid_acks_error(&records, ctx.version()))
                }
                Ok(located) => {
                    let is_repeated = named.again(located.id);
                    if is_repeated {
                        Outcome::Rejected(ErrorCode::InvalidRequest)
                    } else {
                        let missing = ctx.retries().take_unplaced(at, &records);
                        let part = AppendPart { slot, partition: located.id, records, missing };
                        parts.push(located, part);
                        Outcome::Sent
                    }
                }
            };
            outcomes.push(outcome);
        }
    }

    (outcomes, parts)
}

/// The partitions seen so far in the request; allocates only from the second one on.
#[derive(Default)]
struct Named {
    first: Option<PartitionId>,
    more: BTreeMap<PartitionId, ()>,
}

impl Named {
    /// Adds `id`, and returns whether the request has named it before.
    fn again(&mut self, id: PartitionId) -> bool {
        match self.first {
            None => {
                self.first = Some(id);
                false
            }
            Some(first) if first == id => true,
            Some(_) => self.more.insert(id, ()).is_some(),
        }
    }
}

/// The transactional id of a request with transactional batches, and their producer id and epoch.
type Transaction<'a> = (Authorized<&'a str>, (i64, i16));

/// An error applies to every partition of the request.
fn transaction_of<'a>(
    ctx: &RequestContext,
    request: &'a ProduceRequestView,
) -> Result<Option<Transaction<'a>>, ErrorCode> {
    let batches = request.topics().flat_map(|topic| topic.partitions()).filter_map(|it| it.records);
    let headers = batches.filter_map(|batch| BatchHeader::parse_prefix(&batch).ok());
    let mut producers =
        headers.filter(BatchHeader::is_transactional).map(|it| (it.producer_id, it.producer_epoch));
    let Some(first) = producers.next() else { return Ok(None) };

    // As in `KafkaApis.handleProduceRequest`: transactional records need an authorized id.
    let id =
        request.transactional_id().and_then(|id| ctx.transactional_id(Operation::Write, id).ok());
    let id = id.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;

    let has_one_producer = producers.all(|producer| producer == first);
    if !has_one_producer {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    Ok(Some((id, first)))
}

fn find_topic<'a>(
    view: &'a MetadataView<'_>,
    ctx: &RequestContext,
    name: &str,
    id: Uuid,
) -> Result<AuthorizedTopic<'a>, ErrorCode> {
    let topic = view.find_topic(Operation::Write, ctx.version() >= IDS_FROM, name, id);
    let topic = topic.map_err(|error| error.code())?;
    if topic.internal && ctx.header.client_id() != ADMIN_CLIENT_ID {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(topic)
}

fn write_response(
    ctx: &RequestContext,
    request: &ProduceRequestView,
    outcomes: &[Outcome],
    throttle_ms: i32,
) -> Bytes {
    let correlation_id = ctx.header.correlation_id;
    let topics = request.topic_count();
    let mut writer = ProduceResponseWriter::new(ctx.version(), correlation_id, topics);
    let mut outcomes = outcomes.iter();
    let view = ctx.metadata();
    let mut hints = LeaderHints::new(&view);
    let mut record_errors_left = record::RECORD_ERRORS_MAX;

    for topic in request.topics() {
        writer.topic(topic.name, topic.topic_id, topic.partition_count());
        for partition in topic.partitions() {
            let outcome = outcomes.next().expect("one outcome per partition");
            let leader = failure(outcome).and_then(|code| {
                let known = || find_topic(&view, ctx, topic.name, topic.topic_id).ok();
                hints.hint(known, partition.index, code)
            });
            write_partition(&mut writer, partition.index, outcome, leader, &mut record_errors_left);
        }
    }

    writer.finish(throttle_ms, &hints.endpoints())
}

fn write_partition(
    writer: &mut ProduceResponseWriter,
    index: i32,
    outcome: &Outcome,
    current_leader: Option<CurrentLeader>,
    record_errors_left: &mut usize,
) {
    let Rejected { error, log_start_offset } = match outcome {
        Outcome::Done(Ok(done)) => {
            let success =
                PartitionOutcome::success(index, done.base_offset.0, done.log_start_offset.0);
            let log_append_time_ms = done.log_append_time_ms;
            return writer.partition(&PartitionOutcome { log_append_time_ms, ..success });
        }
        Outcome::Done(Err(rejected)) => rejected,
        Outcome::Rejected(code) => {
            let failure = PartitionOutcome::failure(index, *code);
            return writer.partition(&PartitionOutcome { current_leader, ..failure });
        }
        Outcome::Sent => unreachable!("a shard returns a result for every part"),
    };

    let log_start_offset = log_start_offset.0;
    let failure = PartitionOutcome::failure(index, error.code());
    let failure = PartitionOutcome { log_start_offset, current_leader, ..failure };

    let is_code_misleading = matches!(
        error,
        AppendError::TooManyProducers
            | AppendError::ReadOnly
            | AppendError::Claimed
            | AppendError::CheckUnavailable(_)
            | AppendError::Unverified(
                VerifyError::Unavailable | VerifyError::NotInTransaction { is_abortable: false }
            )
    );
    if is_code_misleading {
        let message = error.to_string();
        return writer.partition(&PartitionOutcome { error_message: Some(&message), ..failure });
    }

    if let AppendError::ConditionFailed { log_end_offset } = *error {
        return writer.partition(&PartitionOutcome { base_offset: log_end_offset, ..failure });
    }

    if let AppendError::InvalidRecord { index: batch_index, .. } = *error {
        let message = error.to_string();
        let entry = RecordErrorEntry { batch_index, message: Some(message.clone()) };
        let record_errors = &[entry][..];
        let error_message = Some(message.as_str());
        return writer.partition(&PartitionOutcome { record_errors, error_message, ..failure });
    }

    let AppendError::Batch(rejection) = error else {
        return writer.partition(&failure);
    };
    let entry = |e: &record::RecordError| RecordErrorEntry {
        batch_index: e.batch_index,
        message: Some(e.to_string()),
    };
    let reported = rejection.record_errors().iter().take(*record_errors_left);
    let record_errors: Vec<_> = reported.map(entry).collect();
    *record_errors_left -= record_errors.len();

    let message = rejection.error_message();
    writer.partition(&PartitionOutcome {
        record_errors: &record_errors,
        error_message: message.as_deref(),
        ..failure
    });
}
