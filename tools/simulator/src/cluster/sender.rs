//! Sends a producer's batches and adds them to the history.
//!
//! An idempotent producer retries a batch with the same sequence until it gets a definite response,
//! and resends it later, after a restart or to another leader: the offset must be the same. A plain
//! producer sends once and, with acks=0, gets no response.

use super::client::Client;
use super::ledger::Acknowledged;
use super::topic_kind::TopicKind;
use super::{Cluster, Feature, TopicPartition, copies, last_copy};
use crate::batches::build_keyed;
use crate::shared::RETRY_PAUSE;
use crate::wire::{Connection, Lost};
use bytes::Bytes;
use checker::{OpId, OpKind, Outcome};
use protocol::messages::ProduceResponse;
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ErrorCode, RequestHeader, Uuid};
use record::{BatchBuilder, Codec, ProducerFields};
use runtime::time::{Instant, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The longest pause between pipelined requests.
const PAUSE_US: u64 = 100_000;
/// The producer tries another node after this long without a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Where producer state is bounded, a partition may reject a new producer for minutes. The producer
/// continues there without its id after this time.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);
const ACKS_ALL: i16 = -1;

/// One batch, from the moment it is sent for the first time.
pub struct Batch {
    pub op: OpId,
    pub at: TopicPartition,
    pub values: Vec<u64>,
    pub records: Bytes,
    pub created: Instant,
    is_idempotent: bool,
}

/// The leader's response for one batch.
#[derive(Clone, Copy)]
enum BatchResult {
    Appended(i64),
    Error(Option<ErrorCode>),
}

/// The state of one producer.
pub struct Sender {
    pub client: Client,
    cluster: Rc<Cluster>,
    pub process: u32,
    /// `None` for a plain producer.
    pub id: Option<i64>,
    epoch: i16,
    pub acks: i16,
    pub codec: Codec,
    pub sequences: BTreeMap<TopicPartition, i32>,
    /// Partitions that never accepted this producer's id.
    unadmitted: BTreeSet<TopicPartition>,
    /// The last batch of each partition, with its base offset.
    pub last: BTreeMap<TopicPartition, (Bytes, i64)>,
}

impl Sender {
    pub fn new(client: Client, id: Option<i64>) -> Sender {
        let cluster = client.cluster.clone();
        Sender {
            client,
            process: cluster.process(),
            cluster,
            id,
            epoch: 0,
            acks: ACKS_ALL,
            codec: Codec::None,
            sequences: BTreeMap::new(),
            unadmitted: BTreeSet::new(),
            last: BTreeMap::new(),
        }
    }

    pub fn next_batch(&mut self, at: TopicPartition) -> Batch {
        let cluster = &self.cluster;
        let values: Vec<u64> = (0..1 + cluster.below(5)).map(|_| cluster.value()).collect();
        let mut fields = ProducerFields::default();
        let id =
            self.id.filter(|_| !self.unadmitted.contains(&at) && !cluster.plan.is_volatile(&at));
        if let Some(producer_id) = id {
            let sequence = self.sequences.entry(at.clone()).or_default();
            fields = ProducerFields {
                producer_id,
                producer_epoch: self.epoch,
                base_sequence: *sequence,
            };
            *sequence += values.len() as i32;
        }
        let key = |value| TopicKind::of(&at.0).key(value);
        let builder = BatchBuilder::new().producer(fields).codec(self.codec);
        let records = build_keyed(builder, &values, key, cluster.plan.value_bytes);
        let (op, partition) =
            (cluster.begin(self.process, OpKind::Send), cluster.partition_id(&at));
        let mut history = cluster.history.borrow_mut();
        for value in &values {
            history.send(op, partition, *value);
            if let Some(key) = key(*value) {
                history.keyed(partition, *value, key);
            }
        }
        let (created, is_idempotent) = (Instant::now(), id.is_some());
        cluster.ledger.borrow_mut().entry(at.clone()).or_default().sent_bytes +=
            records.len() as u64;
        Batch { op, at, values, records, created, is_idempotent }
    }

    /// Sends requests whose batches are all idempotent or all plain. Returns false after a violation.
    pub async fn send(&mut self, requests: Vec<Vec<Batch>>) -> bool {
        match requests[0][0].is_idempotent {
            true => self.send_until_appended(requests).await,
            false => self.try_once(requests).await.is_some(),
        }
    }

    /// Retries until every batch is appended. Returns false if one is rejected, which is a
    /// violation.
    async fn send_until_appended(&mut self, mut left: Vec<Vec<Batch>>) -> bool {
        loop {
            let first = &left[0][0];
            if !self.last.contains_key(&first.at)
                && self.cluster.has(Feature::ProducerBound)
                && first.created.elapsed() > ADMISSION_TIMEOUT
            {
                self.give_up_id(left);
                return true;
            }
            let (responses, lost) = self.exchange(&left).await;
            for (nth, request) in left.iter_mut().enumerate() {
                for (at, batch) in std::mem::take(request).into_iter().enumerate() {
                    let response = responses.get(nth).map(|responses| responses[at]);
                    match response {
                        Some(BatchResult::Appended(base)) => self.record_appended(batch, base),
                        Some(BatchResult::Error(error)) if !may_retry(error) => {
                            self.record_rejected(&batch, error);
                            return false;
                        }
                        _ => {
                            if response.is_some() {
                                self.cluster.mark("produce failed with a retriable error");
                            }
                            request.push(batch);
                        }
                    }
                }
            }
            left.retain(|request| !request.is_empty());
            if left.is_empty() {
                return true;
            }
            if lost {
                self.cluster.mark("produce retried on a new connection");
            }
            self.client.forget_leaders();
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Continues without the producer id in the partition of these batches.
    fn give_up_id(&mut self, requests: Vec<Vec<Batch>>) {
        self.cluster.mark("a partition did not admit a new producer");
        for batch in requests.into_iter().flatten() {
            self.cluster.end(batch.op, Outcome::Info);
            self.unadmitted.insert(batch.at);
        }
        // The abandoned batches may still arrive after later ones.
        self.process = self.cluster.process();
    }

    /// Sends once; a batch without a response may or may not be appended. Returns the number of
    /// acknowledged batches, or `None` after a violation.
    pub async fn try_once(&mut self, requests: Vec<Vec<Batch>>) -> Option<usize> {
        let mut acknowledged = 0;
        let (responses, lost) = self.exchange(&requests).await;
        for (nth, request) in requests.into_iter().enumerate() {
            for (at, batch) in request.into_iter().enumerate() {
                match responses.get(nth).map(|responses| responses[at]) {
                    Some(BatchResult::Appended(base)) => {
                        acknowledged += 1;
                        self.record_appended(batch, base);
                    }
                    Some(BatchResult::Error(Some(ErrorCode::KafkaStorageError)))
                        if self.cluster.plan.is_standalone() =>
                    {
                        self.cluster.end(batch.op, Outcome::Fail);
                    }
                    Some(BatchResult::Error(error)) if !may_retry(error) => {
                        self.record_rejected(&batch, error);
                        return None;
                    }
                    _ => self.cluster.history.borrow_mut().unacked(batch.op, self.cluster.now()),
                }
            }
        }
        self.cluster.mark(match self.acks {
            0 => "a batch was sent without acknowledgement",
            _ => "a batch was sent by a plain producer",
        });
        self.client.forget_leaders();
        if lost {
            // Requests on the old connection may arrive after new ones, so count as a new client.
            self.process = self.cluster.process();
        }
        Some(acknowledged)
    }

    /// Sends all requests, whose partitions must have one leader, and then reads the responses.
    /// Returns those that arrived, and whether the connection broke.
    async fn exchange(&mut self, requests: &[Vec<Batch>]) -> (Vec<Vec<BatchResult>>, bool) {
        let (cluster, acks, mut responses) = (&self.cluster, self.acks, Vec::new());
        let leader = match cluster.plan.is_standalone() {
            // A lookup could replace the connection unnoticed, and so reorder batches with acks=0.
            true => 0,
            false => self.client.leader(&requests[0][0].at).await,
        };
        let talked = match self.client.connection(leader).await {
            Ok(connection) => {
                let talk = async {
                    let mut headers = Vec::new();
                    for request in requests {
                        headers.push(send_request(connection, acks, request).await?);
                        if requests.len() > 1 && cluster.below(3) == 0 {
                            // The leader may change between two batches.
                            sleep(Duration::from_micros(cluster.below(PAUSE_US))).await;
                        }
                    }
                    if acks == 0 {
                        connection.expect_no_response();
                        return Ok(());
                    }
                    for (header, request) in headers.into_iter().zip(requests) {
                        let response = connection.receive(&header).await?;
                        responses.push(read_results(response, &header, request));
                    }
                    Ok::<(), Lost>(())
                };
                timeout(REQUEST_TIMEOUT, talk).await.unwrap_or(Err(Lost))
            }
            Err(Lost) => Err(Lost),
        };
        if talked.is_err() {
            self.client.disconnect(leader);
        }
        cluster.acknowledged_by.set(leader);
        (responses, talked.is_err())
    }

    fn record_rejected(&self, batch: &Batch, error: Option<ErrorCode>) {
        self.cluster.violation(format!("produce to {:?} failed with {error:?}", batch.at));
        self.cluster.end(batch.op, Outcome::Info);
    }

    fn record_appended(&mut self, batch: Batch, base: i64) {
        let cluster = &self.cluster;
        if cluster.plan.is_volatile(&batch.at) {
            // The record may be lost until a consumer has read it, and must stay from then on.
            return cluster.end(batch.op, Outcome::Info);
        }
        let partition = cluster.partition_id(&batch.at);
        for (offset, value) in (base..).zip(&batch.values) {
            cluster.history.borrow_mut().acknowledged(batch.op, partition, *value, offset);
        }
        // The count searches the disks for a record's plain bytes.
        if self.acks == ACKS_ALL && self.codec == Codec::None {
            copies::count(cluster, &batch.at, batch.op, &batch.values);
        }
        last_copy::watch(cluster, &batch.at, base, &batch.values, &batch.records);
        cluster.ledger.borrow_mut().entry(batch.at.clone()).or_default().batches.push(
            Acknowledged {
                base_offset: base,
                values: batch.values.clone(),
                records: batch.records.clone(),
                created: batch.created,
                acknowledged: Instant::now(),
            },
        );
        if !cluster.has(Feature::Memory) || TopicKind::of(&batch.at.0) == TopicKind::Memory {
            cluster.acknowledgement.notify_waiters();
        }
        cluster.end(batch.op, Outcome::Ok);
        cluster.acknowledged.set(cluster.acknowledged.get() + batch.values.len() as u64);
        if batch.is_idempotent {
            self.last.insert(batch.at, (batch.records, base));
        }
    }

    /// Repeats the last batch of a random partition.
    pub async fn repeat_any(&mut self) {
        let nth = self.cluster.below(self.last.len().max(1) as u64) as usize;
        if let Some(at) = self.last.keys().nth(nth).cloned() {
            self.repeat(&at).await;
        }
    }

    /// Resends an appended batch, like a client that missed the response. The leader must return
    /// the original offset. Returns false if no leader did.
    pub async fn repeat(&mut self, at: &TopicPartition) -> bool {
        let (records, base) = self.last[at].clone();
        let op = self.cluster.begin(self.process, OpKind::Observe);
        let (values, created) = (Vec::new(), Instant::now());
        let batch = Batch { op, at: at.clone(), values, records, created, is_idempotent: true };
        let (responses, _) = self.exchange(&[vec![batch]]).await;
        self.cluster.end(op, Outcome::Info);
        match responses.first().map(|responses| responses[0]) {
            Some(BatchResult::Appended(found)) => {
                self.cluster.mark("a batch was resent");
                if found != base {
                    let what = format!("a resent batch of {at:?} at {base} got offset {found}");
                    self.cluster.violation(what);
                }
            }
            Some(BatchResult::Error(error)) if !may_retry(error) => {
                self.cluster.violation(format!("a resent batch of {at:?} failed with {error:?}"));
            }
            _ => {
                self.client.forget_leaders();
                return false;
            }
        }
        true
    }

    /// Bumps the epoch, like a client that cannot know a batch's outcome. The old epoch must then
    /// be fenced in every partition that the new one has written to.
    pub async fn change_epoch(&mut self) {
        self.epoch += 1;
        let before = std::mem::take(&mut self.sequences);
        self.last.clear();
        let Some(at) = before.keys().nth(self.cluster.below(before.len() as u64) as usize) else {
            return;
        };
        let at = at.clone();
        let batch = self.next_batch(at.clone());
        if !self.send_until_appended(vec![vec![batch]]).await {
            return;
        }
        let sequences = std::mem::replace(&mut self.sequences, before);
        self.epoch -= 1;
        let zombie = self.next_batch(at);
        self.epoch += 1;
        self.sequences = sequences;
        let op = zombie.op;
        let (responses, _) = self.exchange(&[vec![zombie]]).await;
        match responses.first().map(|responses| responses[0]) {
            Some(BatchResult::Error(Some(ErrorCode::InvalidProducerEpoch))) => {
                self.cluster.mark("a batch of an old producer epoch was rejected");
                self.cluster.end(op, Outcome::Fail);
            }
            Some(BatchResult::Appended(base)) => {
                self.cluster.violation(format!("an old producer epoch could append at {base}"));
                self.cluster.end(op, Outcome::Info);
            }
            _ => self.cluster.end(op, Outcome::Info),
        }
    }
}

/// Whether the batch may be retried. A batch that follows a retriable failure must get a retriable
/// error too: a client that gets OUT_OF_ORDER_SEQUENCE_NUMBER may resend the records under new
/// sequence numbers and duplicate them.
fn may_retry(error: Option<ErrorCode>) -> bool {
    error.is_some_and(|error| {
        error.is_retriable()
            && ![ErrorCode::None, ErrorCode::OutOfOrderSequenceNumber].contains(&error)
    })
}

/// Sends one Produce request, and returns its header.
async fn send_request(
    connection: &mut Connection,
    acks: i16,
    request: &[Batch],
) -> Result<RequestHeader, Lost> {
    let parts = request.iter().map(|Batch { at: (topic, index), records, .. }| ProducePart {
        topic,
        topic_id: Uuid::nil(),
        index: *index,
        records: records.clone(),
    });
    let (header, parts) = (connection.header(ApiKey::Produce), Vec::from_iter(parts));
    connection.send(encode_produce_request(&header, None, acks, 10_000, &parts)).await?;
    Ok(header)
}

/// The result of each batch of the request.
fn read_results(response: Bytes, header: &RequestHeader, request: &[Batch]) -> Vec<BatchResult> {
    let response = protocol::decode_response::<ProduceResponse>(response, header.api_version);
    let (_, response) =
        response.unwrap_or_else(|cause| panic!("invalid Produce response: {cause}"));
    let mut found = BTreeMap::new();
    for topic in &response.responses {
        for part in &topic.partition_responses {
            let error = ErrorCode::from_code(part.error_code);
            let response = match error {
                Some(ErrorCode::None) if part.base_offset >= 0 => {
                    BatchResult::Appended(part.base_offset)
                }
                error => BatchResult::Error(error),
            };
            found.insert((topic.name.to_string(), part.index), response);
        }
    }
    let of = |batch: &Batch| found.get(&batch.at).copied();
    request.iter().map(|batch| of(batch).expect("a response for every partition")).collect()
}
