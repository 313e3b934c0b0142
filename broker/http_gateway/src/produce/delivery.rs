//! Sends the batches of a request to their leaders, and retries through elections.
//!
//! Each round sends the first unacknowledged batch of every partition, to all leaders at once.

use std::collections::BTreeMap;
use std::time::Duration;

use client::ClientError;
use futures_util::future::join_all;
use http_server::Bytes;
use metadata::{NodeId, Topic};
use protocol::messages::produce_response::PartitionProduceResponse;
use protocol::messages::{InitProducerIdRequest, ProduceResponse};
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ErrorCode, Uuid};
use tokio::time::{Instant, sleep};

use super::batches::{Filled, Queue};
use super::outcome::{Outcome, PartitionOutcome, StoredBatch};
use super::sequences::Lease;
use crate::error::{GatewayError, Result};
use crate::kafka;
use crate::topic_partition::TopicPartition;
use crate::user::User;

/// How long a batch is retried after its first failure.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(8);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// How long a leader has to acknowledge, and to respond at all.
const ACKNOWLEDGE_TIMEOUT_MS: i32 = 4_000;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A Produce request takes no further batch beyond this size.
const REQUEST_BYTES: usize = 256 << 10;
const REQUEST_PARTITIONS_MAX: usize = 1024;
/// Names topics by id, so that a topic that is recreated meanwhile gets no records.
const PRODUCE_VERSION: i16 = 13;
const INIT_PRODUCER_ID_VERSION: i16 = 4;
const ACKS_ALL: i16 = -1;

/// The progress of one partition.
#[derive(Default)]
struct Lane<'a> {
    index: i32,
    queue: Queue,
    lease: Option<Lease<'a>>,
    outcome: PartitionOutcome,
    /// Set by the first failure of the current batch.
    deadline: Option<Instant>,
    /// Whether an attempt may have stored the current batch.
    is_uncertain: bool,
}

pub(super) async fn deliver(user: &User, topic: &Topic, filled: Filled) -> Outcome {
    let lane = |(index, queue)| Lane { index, queue, ..Lane::default() };
    let mut lanes: Vec<Lane<'_>> = filled.queues.into_iter().map(lane).collect();
    while lanes.iter().any(Lane::is_open) {
        if lanes.iter().filter(|it| it.is_open()).all(|it| it.deadline.is_some()) {
            sleep(RETRY_PAUSE).await;
        }
        let mut by_leader: BTreeMap<NodeId, Vec<&mut Lane<'_>>> = BTreeMap::new();
        let mut lease_failure = None;
        for lane in lanes.iter_mut().filter(|it| it.is_open()) {
            if lane.lease.is_none() && lease_failure.is_none() {
                match lease(user, topic, lane.index).await {
                    Ok(lease) => lane.lease = Some(lease),
                    Err(error) => lease_failure = Some(error),
                }
            }
            match (&lease_failure, leader_of(user, topic, lane.index)) {
                (Some(error), _) if lane.lease.is_none() => lane.fail(error.clone()),
                (_, Ok(leader)) => by_leader.entry(leader).or_default().push(lane),
                (_, Err(error)) => lane.fail(error),
            }
        }
        join_all(by_leader.into_iter().map(|(to, lanes)| send_round(user, topic, to, lanes))).await;
    }
    let partitions = lanes.into_iter().map(|lane| (lane.index, lane.outcome)).collect();
    Outcome { partitions, placements: filled.placements, skipped: filled.skipped }
}

fn leader_of(user: &User, topic: &Topic, index: i32) -> Result<NodeId> {
    let (image, partition) = (user.image()?, TopicPartition::of(topic, index));
    partition.leader(&image).ok_or_else(|| match image.topic_by_id(topic.id) {
        Some(_) => GatewayError::Unavailable(format!("{partition} has no leader")),
        None => GatewayError::NoTopic(topic.name.to_string()),
    })
}

/// The producer ids belong to the node, because all users share them.
async fn lease<'a>(user: &'a User, topic: &Topic, index: i32) -> Result<Lease<'a>> {
    let (broker, sequences) = (&user.gateway.broker, &user.gateway.producer.sequences);
    let image = user.image()?;
    sequences.prune(|id| image.topic_by_id(id).is_none());
    loop {
        if let Some(lease) = sequences.lease(topic.id, index) {
            return Ok(lease);
        }
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let (caller, node) = (broker.node_caller(), broker.node().node_id());
        let sent = kafka::call(broker, &caller, node, INIT_PRODUCER_ID_VERSION, &request);
        let (response, _) = kafka::within(RESPONSE_TIMEOUT, node, sent).await?;
        ClientError::check(|| "get a producer id".to_owned(), response.error_code, None)?;
        sequences.add_producer_id(response.producer_id.0);
    }
}

/// Sends one batch of each lane to `leader`, in as many requests as their size needs.
async fn send_round(user: &User, topic: &Topic, leader: NodeId, mut lanes: Vec<&mut Lane<'_>>) {
    let mut rest = &mut lanes[..];
    while !rest.is_empty() {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for lane in rest.iter_mut().take(REQUEST_PARTITIONS_MAX) {
            let (topic_id, records) = (Uuid::from_bytes(topic.id.0), lane.next_batch());
            bytes += records.len();
            parts.push(ProducePart { topic: "", topic_id, index: lane.index, records });
            if bytes >= REQUEST_BYTES {
                break;
            }
        }
        let (sent, unsent) = std::mem::take(&mut rest).split_at_mut(parts.len());
        match send(user, leader, &parts).await {
            Ok(results) => {
                sent.iter_mut().for_each(|it| it.settle(&topic.name, results.get(&it.index)))
            }
            Err(error) => {
                sent.iter_mut().for_each(|lane| lane.is_uncertain = true);
                return sent.iter_mut().chain(unsent).for_each(|lane| lane.fail(error.clone()));
            }
        }
        rest = unsent;
    }
}

async fn send(
    user: &User,
    leader: NodeId,
    parts: &[ProducePart<'_>],
) -> Result<BTreeMap<i32, PartitionProduceResponse>> {
    let header = kafka::header(ApiKey::Produce, PRODUCE_VERSION);
    let frame = encode_produce_request(&header, None, ACKS_ALL, ACKNOWLEDGE_TIMEOUT_MS, parts);
    let (broker, frame) = (&user.gateway.broker, Bytes::from(frame.concat()));
    let sent =
        kafka::exchange::<ProduceResponse>(broker, &user.caller, leader, PRODUCE_VERSION, frame);
    let (response, throttle) = kafka::within(RESPONSE_TIMEOUT, leader, sent).await?;
    user.gateway.producer.throttles.record(user, throttle);
    let results = response.responses.into_iter().flat_map(|topic| topic.partition_responses);
    Ok(results.map(|result| (result.index, result)).collect())
}

impl Lane<'_> {
    fn is_open(&self) -> bool {
        !self.queue.batches.is_empty()
    }

    fn next_batch(&mut self) -> Bytes {
        let batch = self.queue.batches.front().expect("the lane is open");
        batch.sent_by(self.lease.as_mut().expect("a lane is sent with a lease").begin())
    }

    /// Applies the leader's response to the current batch.
    fn settle(&mut self, topic: &str, result: Option<&PartitionProduceResponse>) {
        let what = || format!("write to {topic}-{}", self.index);
        let Some(result) = result else {
            let error = GatewayError::Unavailable(format!("{}: no response", what()));
            self.is_uncertain = true;
            return self.fail(error);
        };
        let of_record =
            result.record_errors.first().and_then(|it| it.batch_index_error_message.as_deref());
        let message = of_record.or(result.error_message.as_deref());
        let Err(error) = ClientError::check(what, result.error_code, message) else {
            return self.acknowledge(result);
        };
        match error.code() {
            // The log lacks this producer's earlier batches, and therefore this one too.
            Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId) => {
                self.lease = None;
                // With `millrace.durability=memory`, batches of this very request may be gone.
                if !std::mem::take(&mut self.outcome.stored).is_empty() {
                    (self.deadline, self.is_uncertain) = (Some(Instant::now()), true);
                }
                return self.fail(GatewayError::Unavailable(error.to_string()));
            }
            // Without this producer id, an earlier attempt cannot be repeated safely.
            Some(ErrorCode::InvalidProducerEpoch) => {
                self.lease.take().into_iter().for_each(Lease::retire);
                self.deadline = self.is_uncertain.then(Instant::now).or(self.deadline);
                return self.fail(GatewayError::Unavailable(error.to_string()));
            }
            // These are checked before the append.
            Some(
                ErrorCode::NotEnoughReplicas
                | ErrorCode::KafkaStorageError
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition,
            ) => {}
            Some(ErrorCode::UnknownServerError) | None => self.is_uncertain = true,
            Some(_) => self.is_uncertain |= error.is_transient(),
        }
        self.fail(error.into());
    }

    fn acknowledge(&mut self, result: &PartitionProduceResponse) {
        let records = self.queue.batches.pop_front().expect("the lane is open").records;
        self.lease.as_mut().expect("a lane is sent with a lease").acknowledge(records);
        let position = self.outcome.stored.last().map_or(0, |last| last.position + last.records);
        self.outcome.stored.push(StoredBatch {
            position,
            records: records as u32,
            base_offset: result.base_offset,
            log_append_time_ms: Some(result.log_append_time_ms).filter(|time| *time >= 0),
        });
        (self.deadline, self.is_uncertain) = (None, false);
        if !self.is_open() {
            self.lease = None;
        }
    }

    /// Ends the lane, unless the error is transient and there is time for a retry.
    fn fail(&mut self, error: GatewayError) {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + RETRY_TIMEOUT);
        let reason = match &error {
            GatewayError::Unavailable(_) if Instant::now() < deadline => return,
            GatewayError::Unavailable(reason) => reason.clone(),
            other => other.to_string(),
        };
        self.queue.batches.clear();
        self.lease = None;
        self.outcome.failure = Some(match self.is_uncertain {
            true => GatewayError::Unacknowledged(format!("{reason}; the records may be stored")),
            false => error,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::sealed::SealedBatch;
    use super::*;

    #[test]
    fn a_request_does_not_succeed_once_the_log_has_lost_one_of_its_batches() {
        let gap = ErrorCode::OutOfOrderSequenceNumber.code();
        let gap = PartitionProduceResponse::default().with_error_code(gap);
        let mut lane = Lane::default();
        lane.queue.batches.push_back(SealedBatch::of(record::BatchBuilder::new(), false));
        lane.settle("t", Some(&gap));
        assert!(lane.is_open(), "the loss of another request's batch is no reason to fail");

        let earlier =
            StoredBatch { position: 0, records: 1, base_offset: 0, log_append_time_ms: None };
        lane.outcome.stored.push(earlier);
        lane.settle("t", Some(&gap));
        assert!(!lane.is_open() && lane.outcome.stored.is_empty());
        assert_eq!(lane.outcome.failure.unwrap().code(), 504);
    }
}
