//! Sends a producer's batches and adds them to the history.
//!
//! An idempotent producer retries a batch with the same sequence until it gets a definite response,
//! and resends it later, after a restart or to another leader: the offset must be the same. A plain
//! producer sends once and, with acks=0, gets no response.

use super::{Requester, build_keyed};
use crate::shared::{RunState, TopicPartition};
use crate::wire::{Connection, Lost};
use bytes::Bytes;
use checker::{OpId, OpKind, Outcome};
use protocol::messages::ProduceResponse;
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ErrorCode, RequestHeader, Uuid};
use record::{BatchBuilder, Codec, ProducerFields};
use runtime::time::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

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
pub enum BatchResult {
    Appended(i64),
    Error(Option<ErrorCode>),
}

/// The responses that arrived, and whether the connection broke.
pub type Exchange = (Vec<Vec<BatchResult>>, bool);

/// How a world carries batches, and what it knows about their partitions.
pub trait ProduceClient: Requester {
    /// Sends all requests, then reads the responses.
    async fn exchange(&mut self, acks: i16, requests: &[Vec<Batch>]) -> Exchange;

    /// Runs the world's checks on an acknowledged batch, whose operation is still open.
    fn on_appended(&self, batch: &Batch, base: i64, acks: i16);

    fn on_created(&self, _: &Batch) {}

    /// The key of the record with this value.
    fn key(&self, _: &TopicPartition, _: u64) -> Option<u64> {
        None
    }

    /// Whether a partition may forget acknowledged records and sequence numbers.
    fn is_volatile(&self, _: &TopicPartition) -> bool {
        false
    }

    /// Whether to stop waiting for a partition to accept the first batch of a new producer id.
    fn gives_up_on_admission(&self, _: &Batch) -> bool {
        false
    }
}

/// The state of one producer.
pub struct Sender<C> {
    pub client: C,
    run: Rc<RunState>,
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

impl<C: ProduceClient> Sender<C> {
    pub fn new(client: C, id: Option<i64>) -> Sender<C> {
        let run = client.state();
        Sender {
            client,
            process: run.process(),
            run,
            id,
            epoch: 0,
            acks: -1,
            codec: Codec::None,
            sequences: BTreeMap::new(),
            unadmitted: BTreeSet::new(),
            last: BTreeMap::new(),
        }
    }

    pub fn next_batch(&mut self, at: TopicPartition) -> Batch {
        let run = &self.run;
        let values: Vec<u64> = (0..1 + run.below(5)).map(|_| run.value()).collect();
        let mut fields = ProducerFields::default();
        let id =
            self.id.filter(|_| !self.unadmitted.contains(&at) && !self.client.is_volatile(&at));
        if let Some(producer_id) = id {
            let sequence = self.sequences.entry(at.clone()).or_default();
            fields = ProducerFields {
                producer_id,
                producer_epoch: self.epoch,
                base_sequence: *sequence,
            };
            *sequence += values.len() as i32;
        }
        let key = |value| self.client.key(&at, value);
        let builder = BatchBuilder::new().producer(fields).codec(self.codec);
        let records = build_keyed(builder, &values, key, run.value_bytes);
        let (op, partition) = (run.begin(self.process, OpKind::Send), run.partition_id(&at));
        let mut history = run.history.borrow_mut();
        for value in &values {
            history.send(op, partition, *value);
            if let Some(key) = key(*value) {
                history.keyed(partition, *value, key);
            }
        }
        let (created, is_idempotent) = (Instant::now(), id.is_some());
        let batch = Batch { op, at, values, records, created, is_idempotent };
        self.client.on_created(&batch);
        batch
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
            if !self.last.contains_key(&first.at) && self.client.gives_up_on_admission(first) {
                self.give_up_id(left);
                return true;
            }
            let (responses, lost) = self.client.exchange(self.acks, &left).await;
            // After a batch that needs a retry, all later ones of its partition are out of order.
            let mut follows_retry = BTreeSet::new();
            for (nth, request) in left.iter_mut().enumerate() {
                for (at, batch) in std::mem::take(request).into_iter().enumerate() {
                    let response = responses.get(nth).map(|responses| responses[at]);
                    match response {
                        Some(BatchResult::Appended(base)) => self.record_appended(batch, base),
                        Some(BatchResult::Error(error))
                            if !may_retry::<C>(error, follows_retry.contains(&batch.at)) =>
                        {
                            self.record_rejected(&batch, error);
                            return false;
                        }
                        _ => {
                            if response.is_some() {
                                self.run.mark("produce failed with a retriable error");
                            }
                            follows_retry.insert(batch.at.clone());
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
                self.run.mark("produce retried on a new connection");
            }
            self.client.before_retry(lost).await;
        }
    }

    /// Continues without the producer id in the partition of these batches.
    fn give_up_id(&mut self, requests: Vec<Vec<Batch>>) {
        self.run.mark("a partition did not admit a new producer");
        for batch in requests.into_iter().flatten() {
            self.run.end(batch.op, Outcome::Info);
            self.unadmitted.insert(batch.at);
        }
        // The abandoned batches may still arrive after later ones.
        self.process = self.run.process();
    }

    /// Sends once; a batch without a response may or may not be appended. Returns the number of
    /// acknowledged batches, or `None` after a violation.
    pub async fn try_once(&mut self, requests: Vec<Vec<Batch>>) -> Option<usize> {
        let mut acknowledged = 0;
        let (responses, lost) = self.client.exchange(self.acks, &requests).await;
        for (nth, request) in requests.into_iter().enumerate() {
            for (at, batch) in request.into_iter().enumerate() {
                match responses.get(nth).map(|responses| responses[at]) {
                    Some(BatchResult::Appended(base)) => {
                        acknowledged += 1;
                        self.record_appended(batch, base);
                    }
                    Some(BatchResult::Error(Some(ErrorCode::KafkaStorageError)))
                        if C::IS_STANDALONE =>
                    {
                        self.run.end(batch.op, Outcome::Fail);
                    }
                    Some(BatchResult::Error(error)) if !may_retry::<C>(error, false) => {
                        self.record_rejected(&batch, error);
                        return None;
                    }
                    _ => self.run.history.borrow_mut().unacked(batch.op, self.run.now()),
                }
            }
        }
        self.run.mark(match self.acks {
            0 => "a batch was sent without acknowledgement",
            _ => "a batch was sent by a plain producer",
        });
        self.client.reset(lost).await;
        if lost {
            // Requests on the old connection may arrive after new ones, so count as a new client.
            self.process = self.run.process();
        }
        Some(acknowledged)
    }

    fn record_rejected(&self, batch: &Batch, error: Option<ErrorCode>) {
        self.run.violation(format!("produce to {:?} failed with {error:?}", batch.at));
        self.run.end(batch.op, Outcome::Info);
    }

    fn record_appended(&mut self, batch: Batch, base: i64) {
        let run = &self.run;
        if self.client.is_volatile(&batch.at) {
            // The record may be lost until a consumer has read it, and must stay from then on.
            return run.end(batch.op, Outcome::Info);
        }
        let partition = run.partition_id(&batch.at);
        for (offset, value) in (base..).zip(&batch.values) {
            run.history.borrow_mut().acknowledged(batch.op, partition, *value, offset);
        }
        self.client.on_appended(&batch, base, self.acks);
        run.end(batch.op, Outcome::Ok);
        run.acknowledged.set(run.acknowledged.get() + batch.values.len() as u64);
        if batch.is_idempotent {
            self.last.insert(batch.at, (batch.records, base));
        }
    }

    /// Repeats the last batch of a random partition.
    pub async fn repeat_any(&mut self) {
        let nth = self.run.below(self.last.len().max(1) as u64) as usize;
        if let Some(at) = self.last.keys().nth(nth).cloned() {
            self.repeat(&at).await;
        }
    }

    /// Resends an appended batch, like a client that missed the response. The leader must return
    /// the original offset. Returns false if no leader did.
    pub async fn repeat(&mut self, at: &TopicPartition) -> bool {
        let (records, base) = self.last[at].clone();
        let op = self.run.begin(self.process, OpKind::Observe);
        let (values, created) = (Vec::new(), Instant::now());
        let batch = Batch { op, at: at.clone(), values, records, created, is_idempotent: true };
        let (responses, lost) = self.client.exchange(self.acks, &[vec![batch]]).await;
        self.run.end(op, Outcome::Info);
        match responses.first().map(|responses| responses[0]) {
            Some(BatchResult::Appended(found)) => {
                self.run.mark("a batch was resent");
                if found != base {
                    let what = format!("a resent batch of {at:?} at {base} got offset {found}");
                    self.run.violation(what);
                }
            }
            Some(BatchResult::Error(error)) if !may_retry::<C>(error, false) => {
                self.run.violation(format!("a resent batch of {at:?} failed with {error:?}"));
            }
            _ => {
                self.client.reset(lost).await;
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
        let Some(at) = before.keys().nth(self.run.below(before.len() as u64) as usize) else {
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
        let (responses, lost) = self.client.exchange(self.acks, &[vec![zombie]]).await;
        match responses.first().map(|responses| responses[0]) {
            Some(BatchResult::Error(Some(ErrorCode::InvalidProducerEpoch))) => {
                self.run.mark("a batch of an old producer epoch was rejected");
                self.run.end(op, Outcome::Fail);
            }
            Some(BatchResult::Appended(base)) => {
                self.run.violation(format!("an old producer epoch could append at {base}"));
                self.run.end(op, Outcome::Info);
            }
            _ => self.run.end(op, Outcome::Info),
        }
        self.client.reset(lost).await;
    }
}

/// Whether the batch may be retried. In a cluster, a batch that follows a retriable failure must get
/// a retriable error too: a client that gets OUT_OF_ORDER_SEQUENCE_NUMBER may resend the records
/// under new sequence numbers and duplicate them.
fn may_retry<C: Requester>(error: Option<ErrorCode>, follows_retry: bool) -> bool {
    match error {
        None | Some(ErrorCode::None) => false,
        Some(ErrorCode::OutOfOrderSequenceNumber) => C::IS_STANDALONE && follows_retry,
        Some(error) => error.is_retriable(),
    }
}

/// Sends one Produce request, and returns its header.
pub async fn send_request(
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
pub fn read_results(
    response: Bytes,
    header: &RequestHeader,
    request: &[Batch],
) -> Vec<BatchResult> {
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
