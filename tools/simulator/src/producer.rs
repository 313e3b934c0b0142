//! Producers. An idempotent producer retries a batch with the same sequence until it gets a
//! definite response. A plain producer sends once and, with acks=0, gets no response.

use crate::plan::ProducerFeature;
use crate::shared::{RETRY_PAUSE, Run, TopicPartition, payload};
use crate::wire::{Connection, Lost};
use bytes::Bytes;
use checker::{OpId, OpKind, Outcome};
use protocol::messages::{InitProducerIdRequest, ProduceResponse};
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ErrorCode, RequestHeader, Uuid};
use record::{BatchBuilder, Codec, ProducerFields};
use runtime::time::{sleep, wall_clock_ms};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The maximum of requests in flight: as many batches as the node remembers for deduplication.
const REQUESTS_MAX: u64 = 5;
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// One batch, from the moment it is sent for the first time.
struct Batch {
    op: OpId,
    at: TopicPartition,
    values: Vec<u64>,
    records: Bytes,
}

/// The node's response for one batch.
#[derive(Clone, Copy)]
enum BatchResult {
    Appended(i64),
    Error(Option<ErrorCode>),
}

struct Producer {
    run: Rc<Run>,
    process: u32,
    connection: Connection,
    /// `None` for a plain producer.
    id: Option<i64>,
    epoch: i16,
    acks: i16,
    codec: Codec,
    sequences: BTreeMap<TopicPartition, i32>,
    /// The next sequence numbers of the previous epoch.
    before: BTreeMap<TopicPartition, i32>,
    /// The last batch of each partition, with its base offset.
    last: BTreeMap<TopicPartition, (Bytes, i64)>,
}

/// Writes until the run is quiet or all batches are sent, and completes every batch that it starts.
pub async fn produce(run: Rc<Run>) {
    let mut producer = Producer::new(run.clone()).await;
    let mut sent = 0;
    while sent < run.plan.batches && !run.quiet.get() {
        let requests = producer.requests();
        sent += requests.iter().map(|request| request.len() as u64).sum::<u64>();
        let ended = match producer.id {
            Some(_) => producer.send_until_appended(requests).await,
            None => producer.try_once(requests).await,
        };
        if !ended {
            return;
        }
        if producer.id.is_some() && run.has(ProducerFeature::Epochs) && run.below(8) == 0 {
            producer.change_epoch().await;
        }
        if run.below(6) == 0 {
            producer.repeat().await;
        }
        if run.below(4) == 0 {
            sleep(Duration::from_millis(run.below(100))).await;
        }
    }
}

impl Producer {
    async fn new(run: Rc<Run>) -> Producer {
        let mut connection = run.connect().await;
        let plain = run.has(ProducerFeature::Plain) && run.below(2) == 0;
        let id = match plain {
            true => None,
            false => Some(init_producer_id(&run, &mut connection).await),
        };
        let acks = if plain { run.below(3) as i16 - 1 } else { -1 };
        let codec = if run.has(ProducerFeature::Compression) {
            CODECS[run.below(5) as usize]
        } else {
            Codec::None
        };
        Producer {
            process: run.process(),
            run,
            connection,
            id,
            epoch: 0,
            acks,
            codec,
            sequences: BTreeMap::new(),
            before: BTreeMap::new(),
            last: BTreeMap::new(),
        }
    }

    /// The next requests, each with batches for different partitions.
    fn requests(&mut self) -> Vec<Vec<Batch>> {
        let run = self.run.clone();
        let requests =
            if run.has(ProducerFeature::Pipelining) { 1 + run.below(REQUESTS_MAX) } else { 1 };
        let mut all = Vec::new();
        for _ in 0..requests {
            let partitions = run.partitions();
            let batches = if run.has(ProducerFeature::Spreading) { 1 + run.below(4) } else { 1 };
            let any = |_| partitions[run.below(partitions.len() as u64) as usize].clone();
            let targets: BTreeSet<TopicPartition> = (0..batches).map(any).collect();
            // An unknown producer may start at any sequence, so its first batch must be appended
            // before the next one is sent.
            let begins = targets.iter().any(|at| !self.sequences.contains_key(at));
            all.push(targets.into_iter().map(|at| self.next_batch(at)).collect());
            if begins {
                break;
            }
        }
        all
    }

    fn next_batch(&mut self, at: TopicPartition) -> Batch {
        let run = self.run.clone();
        let values: Vec<u64> = (0..1 + run.below(5)).map(|_| run.value()).collect();
        let mut fields = ProducerFields::default();
        if let Some(producer_id) = self.id {
            let sequence = self.sequences.entry(at.clone()).or_default();
            fields = ProducerFields {
                producer_id,
                producer_epoch: self.epoch,
                base_sequence: *sequence,
            };
            *sequence += values.len() as i32;
        }
        let records = build_with(self.codec, &values, fields, run.plan.value_bytes);
        let op = run.begin(self.process, OpKind::Send);
        let mut history = run.history.borrow_mut();
        let partition = history.partition(&format!("{}-{}", at.0, at.1));
        for value in &values {
            history.send(op, partition, *value);
        }
        drop(history);
        Batch { op, at, values, records }
    }

    /// Retries until every batch is appended. Returns false if one is rejected, which is a
    /// violation.
    async fn send_until_appended(&mut self, mut left: Vec<Vec<Batch>>) -> bool {
        let mut rejected = false;
        while !left.is_empty() {
            let (responses, lost) = self.exchange(&left).await;
            let mut again = Vec::new();
            // After a batch that needs a retry, all later ones of its partition are out of order.
            let mut follows_retry = BTreeSet::new();
            for (nth, request) in left.into_iter().enumerate() {
                let mut rest = Vec::new();
                for (at, batch) in request.into_iter().enumerate() {
                    let response = responses.get(nth).map(|responses| responses[at]);
                    match response {
                        Some(BatchResult::Appended(base)) => self.record_appended(batch, base),
                        Some(BatchResult::Error(error))
                            if !may_retry(error, follows_retry.contains(&batch.at)) =>
                        {
                            rejected = true;
                            self.run.violation(format!(
                                "produce to {:?} failed with {error:?}",
                                batch.at
                            ));
                            self.run.end(batch.op, Outcome::Info);
                        }
                        _ => {
                            if response.is_some() {
                                self.run.mark("produce failed with a retriable error");
                            }
                            follows_retry.insert(batch.at.clone());
                            rest.push(batch);
                        }
                    }
                }
                if !rest.is_empty() {
                    again.push(rest);
                }
            }
            left = again;
            if lost {
                self.run.mark("produce retried on a new connection");
                self.connection = self.run.connect().await;
            } else if !left.is_empty() {
                sleep(RETRY_PAUSE).await;
            }
        }
        !rejected
    }

    /// Sends once; a batch without a response may or may not be appended.
    async fn try_once(&mut self, requests: Vec<Vec<Batch>>) -> bool {
        let (responses, lost) = self.exchange(&requests).await;
        for (nth, request) in requests.into_iter().enumerate() {
            for (at, batch) in request.into_iter().enumerate() {
                match responses.get(nth).map(|responses| responses[at]) {
                    Some(BatchResult::Appended(base)) => self.record_appended(batch, base),
                    Some(BatchResult::Error(Some(ErrorCode::KafkaStorageError))) => {
                        self.run.end(batch.op, Outcome::Fail);
                    }
                    Some(BatchResult::Error(error)) if !may_retry(error, false) => {
                        self.run
                            .violation(format!("produce to {:?} failed with {error:?}", batch.at));
                        self.run.end(batch.op, Outcome::Info);
                    }
                    _ => {
                        let now = self.run.now();
                        self.run.history.borrow_mut().unacked(batch.op, now);
                    }
                }
            }
        }
        if self.acks == 0 {
            self.run.mark("a batch was sent without acknowledgement");
        }
        if lost {
            // Requests on the old connection may arrive after new ones, so count as a new client.
            self.connection = self.run.connect().await;
            self.process = self.run.process();
        }
        true
    }

    fn record_appended(&mut self, batch: Batch, base: i64) {
        let mut history = self.run.history.borrow_mut();
        let partition = history.partition(&format!("{}-{}", batch.at.0, batch.at.1));
        for (offset, value) in (base..).zip(&batch.values) {
            history.acknowledged(batch.op, partition, *value, offset);
        }
        drop(history);
        self.run.last_copies.acknowledged(&batch.at, base, &batch.values, &batch.records);
        self.run.end(batch.op, Outcome::Ok);
        self.run.acknowledged.set(self.run.acknowledged.get() + batch.values.len() as u64);
        if self.id.is_some() {
            self.last.insert(batch.at, (batch.records, base));
        }
    }

    /// Resends an appended batch, like a client that missed the response. The node must return the
    /// original offset, even after a restart.
    async fn repeat(&mut self) {
        let nth = self.run.below(self.last.len().max(1) as u64) as usize;
        let Some((at, (records, base))) = self.last.iter().nth(nth) else {
            return;
        };
        let (at, records, base) = (at.clone(), records.clone(), *base);
        let op = self.run.begin(self.process, OpKind::Observe);
        let batch = Batch { op, at: at.clone(), values: Vec::new(), records };
        let (responses, lost) = self.exchange(&[vec![batch]]).await;
        match responses.first().map(|responses| responses[0]) {
            Some(BatchResult::Appended(found)) => {
                self.run.mark("a batch was resent");
                if found != base {
                    self.run.violation(format!(
                        "a resent batch of {at:?} at {base} got offset {found}"
                    ));
                }
            }
            Some(BatchResult::Error(error)) if !may_retry(error, false) => {
                self.run.violation(format!("a resent batch of {at:?} failed with {error:?}"));
            }
            _ => {}
        }
        self.run.end(op, Outcome::Info);
        if lost {
            self.connection = self.run.connect().await;
        }
    }

    /// Sends all requests, then reads the responses. Returns those that arrived, and whether the
    /// connection broke.
    async fn exchange(&mut self, requests: &[Vec<Batch>]) -> (Vec<Vec<BatchResult>>, bool) {
        let mut headers = Vec::new();
        for request in requests {
            let parts: Vec<ProducePart> = request.iter().map(Batch::part).collect();
            let header = self.connection.header(ApiKey::Produce);
            let frame = encode_produce_request(&header, None, self.acks, 10_000, &parts);
            if self.connection.send(frame).await.is_err() {
                return (Vec::new(), true);
            }
            headers.push(header);
        }
        let mut responses = Vec::new();
        if self.acks == 0 {
            return (responses, false);
        }
        if headers.len() > 1 {
            self.run.mark("produce requests overlapped");
        }
        for (header, request) in headers.into_iter().zip(requests) {
            match self.connection.receive(&header).await {
                Ok(response) => responses.push(read_results(response, &header, request)),
                Err(Lost) => return (responses, true),
            }
        }
        (responses, false)
    }

    /// Bumps the epoch, like a client that cannot know a batch's outcome. The old epoch must then
    /// be fenced in every partition that the new one has written to.
    async fn change_epoch(&mut self) {
        self.epoch += 1;
        self.before = std::mem::take(&mut self.sequences);
        self.last.clear();
        let Some(at) = self.before.keys().nth(self.run.below(self.before.len() as u64) as usize)
        else {
            return;
        };
        let at = at.clone();
        let batch = self.next_batch(at.clone());
        if !self.send_until_appended(vec![vec![batch]]).await {
            return;
        }
        let sequences = std::mem::replace(&mut self.sequences, self.before.clone());
        self.epoch -= 1;
        let zombie = self.next_batch(at);
        self.epoch += 1;
        self.sequences = sequences;
        let op = zombie.op;
        let (responses, lost) = self.exchange(&[vec![zombie]]).await;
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
        if lost {
            self.connection = self.run.connect().await;
        }
    }
}

impl Batch {
    fn part(&self) -> ProducePart<'_> {
        ProducePart {
            topic: &self.at.0,
            topic_id: Uuid::nil(),
            index: self.at.1,
            records: self.records.clone(),
        }
    }
}

/// Whether the batch may be retried. It may be out of order if an earlier one needs a retry.
fn may_retry(error: Option<ErrorCode>, follows_retry: bool) -> bool {
    match error {
        None | Some(ErrorCode::None) => false,
        Some(ErrorCode::OutOfOrderSequenceNumber) => follows_retry,
        Some(error) => error.is_retriable(),
    }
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

/// A batch with one record for each of `values`.
pub fn build(values: &[u64], producer: ProducerFields, bytes_max: u64) -> Bytes {
    build_with(Codec::None, values, producer, bytes_max)
}

/// Like [`build`], with a key for each value for which `key` returns one.
pub fn build_keyed(
    mut batch: BatchBuilder,
    values: &[u64],
    key: impl Fn(u64) -> Option<u64>,
    bytes_max: u64,
) -> Bytes {
    for value in values {
        let (key, value) = (key(*value).map(u64::to_be_bytes), payload(*value, bytes_max));
        let pushed =
            batch.push(wall_clock_ms(), key.as_ref().map(|key| &key[..]), Some(&value), &[]);
        pushed.expect("a small record");
    }
    Bytes::copy_from_slice(batch.finish().expect("a small batch"))
}

fn build_with(codec: Codec, values: &[u64], producer: ProducerFields, bytes_max: u64) -> Bytes {
    let mut batch = BatchBuilder::new().producer(producer).codec(codec);
    for value in values {
        let pushed = batch.push(wall_clock_ms(), None, Some(&payload(*value, bytes_max)), &[]);
        pushed.expect("a small record");
    }
    Bytes::copy_from_slice(batch.finish().expect("a small batch"))
}

async fn init_producer_id(run: &Run, connection: &mut Connection) -> i64 {
    loop {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1)
            .with_transaction_timeout_ms(60_000);
        match connection.call(&request).await {
            Ok(response) if response.error_code == 0 => return response.producer_id.0,
            Ok(_) => {
                run.mark("a producer id request failed");
                sleep(RETRY_PAUSE).await;
            }
            Err(Lost) => *connection = run.connect().await,
        }
    }
}

/// Sends a batch once; returns the error code and base offset.
pub async fn send_once(
    connection: &mut Connection,
    (topic, index): &(String, i32),
    records: Bytes,
) -> Result<(i16, i64), Lost> {
    let header = connection.header(ApiKey::Produce);
    let part = ProducePart { topic, topic_id: Uuid::nil(), index: *index, records };
    connection.send(encode_produce_request(&header, None, -1, 10_000, &[part])).await?;
    let response = connection.receive(&header).await?;
    Ok(read_one(response, &header))
}

/// The error code and base offset in the response for a single batch.
pub fn read_one(response: Bytes, header: &RequestHeader) -> (i16, i64) {
    let response = protocol::decode_response::<ProduceResponse>(response, header.api_version);
    let (_, response) =
        response.unwrap_or_else(|cause| panic!("invalid Produce response: {cause}"));
    let part = &response.responses[0].partition_responses[0];
    (part.error_code, part.base_offset)
}
