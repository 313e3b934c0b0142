//! Producers. An idempotent producer retries a batch until a leader returns its offset, and resends
//! it later, when another node may lead: the offset must be the same. A plain producer sends once.

use super::client::Client;
use super::features::Feature;
use super::ledger::Acknowledged;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, copies};
use crate::producer::{build_keyed, read_one};
use crate::shared::RETRY_PAUSE;
use crate::wire::Lost;
use bytes::Bytes;
use checker::{OpId, OpKind, Outcome};
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ErrorCode, Uuid};
use record::{BatchBuilder, ProducerFields};
use runtime::time::{Instant, sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// The maximum of batches in flight: as many as a leader remembers for deduplication.
const BATCHES_MAX: u64 = 5;
/// The longest pause between pipelined batches.
const PAUSE_US: u64 = 100_000;
/// The producer tries another node after this long without a response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Where producer state is bounded, a partition may reject a new producer for minutes. The producer
/// continues there without its id after this time.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(2);
const ACKS_ALL: i16 = -1;

/// One batch, from the moment it is sent for the first time.
struct Batch {
    op: OpId,
    values: Vec<u64>,
    records: Bytes,
    created: Instant,
    is_idempotent: bool,
}

/// The leader's response for one batch.
enum BatchResult {
    Appended(i64),
    Error(Option<ErrorCode>),
}

/// A producer's process number, and its last batch and base offset for each partition.
pub type LastBatches = (u32, BTreeMap<TopicPartition, (Bytes, i64)>);

/// An idempotent or plain producer.
pub struct Producer {
    cluster: Rc<Cluster>,
    client: Client,
    process: u32,
    /// `None` for a plain producer.
    id: Option<i64>,
    acks: i16,
    sequences: BTreeMap<TopicPartition, i32>,
    /// Partitions that never accepted this producer's id.
    unadmitted: BTreeSet<TopicPartition>,
    /// The number of batches sent.
    sent: u64,
    /// The last batch of each partition, with its base offset.
    last: BTreeMap<TopicPartition, (Bytes, i64)>,
}

/// Writes until the run is quiet or all batches are sent. An idempotent producer completes every
/// batch that it starts.
pub async fn produce(cluster: Rc<Cluster>) {
    let is_plain = cluster.plan.plain && cluster.below(2) == 0;
    let mut producer = match is_plain {
        true => Producer::plain(Client::for_records(&cluster)),
        false => Producer::idempotent(&cluster).await,
    };
    while producer.sent < cluster.plan.batches && !cluster.quiet.get() {
        if !producer.write(&cluster.any_partition()).await {
            return;
        }
        if cluster.below(4) == 0 {
            producer.repeat_any().await;
        }
        sleep(Duration::from_millis(cluster.below(200))).await;
    }
    producer.ends();
}

/// Resends the last batches of all producers until each has a response.
pub async fn repeat_last(cluster: &Rc<Cluster>) {
    let ended = cluster.last_batches.borrow().clone();
    for (process, last) in ended {
        let partitions: Vec<TopicPartition> = last.keys().cloned().collect();
        let client = Client::new(cluster);
        let mut producer = Producer { process, last, ..Producer::new(client, None) };
        for at in partitions {
            while !producer.repeat(&at).await {
                sleep(RETRY_PAUSE).await;
            }
        }
    }
}

impl Producer {
    fn new(client: Client, id: Option<i64>) -> Producer {
        let cluster = client.cluster.clone();
        let process = cluster.process();
        let (sequences, last) = (BTreeMap::new(), BTreeMap::new());
        let (acks, unadmitted) = (ACKS_ALL, BTreeSet::new());
        Producer { cluster, client, process, id, acks, sequences, unadmitted, sent: 0, last }
    }

    pub fn plain(client: Client) -> Producer {
        Producer::new(client, None)
    }

    /// Sends one batch once; whether it was acknowledged. It needs no more than a majority.
    pub async fn probe(&mut self, at: &TopicPartition) -> bool {
        if self.cluster.plan.all_in_sync() {
            self.acks = 1;
        }
        let batch = self.next_batch(at);
        self.try_once(at, vec![batch]).await == Some(1)
    }

    /// The id under which this producer writes to a partition. A volatile partition may forget
    /// acknowledged sequence numbers.
    fn id_for(&self, at: &TopicPartition) -> Option<i64> {
        self.id.filter(|_| !self.unadmitted.contains(at) && !self.cluster.plan.is_volatile(at))
    }

    pub async fn idempotent(cluster: &Rc<Cluster>) -> Producer {
        let mut client = Client::for_records(cluster);
        let id = client.producer_id().await;
        Producer::new(client, Some(id))
    }

    /// Ends the producer and saves its last batches for [`repeat_last`].
    pub fn ends(self) {
        self.cluster.last_batches.borrow_mut().push((self.process, self.last));
    }

    /// Writes one batch, or several pipelined ones. An idempotent producer waits until they are
    /// appended. Returns false after a violation.
    pub async fn write(&mut self, at: &TopicPartition) -> bool {
        let pipelines = self.cluster.plan.pipelining;
        let count = if pipelines { 1 + self.cluster.below(BATCHES_MAX) } else { 1 };
        let batches: Vec<Batch> = (0..count).map(|_| self.next_batch(at)).collect();
        self.sent += count;
        match self.id_for(at) {
            Some(_) => self.send_until_appended(at, batches).await,
            None => self.try_once(at, batches).await.is_some(),
        }
    }

    fn next_batch(&mut self, at: &TopicPartition) -> Batch {
        let cluster = &self.cluster;
        let values: Vec<u64> = (0..1 + cluster.below(5)).map(|_| cluster.value()).collect();
        let mut fields = ProducerFields::default();
        let id = self.id_for(at);
        if let Some(producer_id) = id {
            let sequence = self.sequences.entry(at.clone()).or_default();
            fields = ProducerFields { producer_id, producer_epoch: 0, base_sequence: *sequence };
            *sequence += values.len() as i32;
        }
        let kind = TopicKind::of(&at.0);
        let batch = BatchBuilder::new().producer(fields);
        let records =
            build_keyed(batch, &values, |value| kind.key(value), cluster.plan.value_bytes);
        cluster.ledger.borrow_mut().entry(at.clone()).or_default().sent_bytes +=
            records.len() as u64;
        let op = cluster.begin(self.process, OpKind::Send);
        let mut history = cluster.history.borrow_mut();
        let partition = history.partition(&format!("{}-{}", at.0, at.1));
        for value in &values {
            history.send(op, partition, *value);
            if let Some(key) = kind.key(*value) {
                history.keyed(partition, *value, key);
            }
        }
        drop(history);
        Batch { op, values, records, created: Instant::now(), is_idempotent: id.is_some() }
    }

    /// Retries until every batch is appended. Returns false if one is rejected, which is a
    /// violation.
    async fn send_until_appended(&mut self, at: &TopicPartition, mut left: Vec<Batch>) -> bool {
        while !left.is_empty() {
            let is_new = self.cluster.has(Feature::ProducerBound) && !self.last.contains_key(at);
            if is_new && left[0].created.elapsed() > ADMISSION_TIMEOUT {
                self.give_up_id(at, left);
                return true;
            }
            let (responses, lost) = self.exchange(at, &left).await;
            let mut again = Vec::new();
            let mut responses = responses.into_iter();
            for batch in left {
                match responses.next() {
                    Some(BatchResult::Appended(base)) => self.record_appended(at, batch, base),
                    Some(BatchResult::Error(error)) if !may_retry(error) => {
                        let what = format!("produce to {at:?} failed with {error:?}");
                        self.cluster.violation(what);
                        self.cluster.end(batch.op, Outcome::Info);
                        return false;
                    }
                    Some(BatchResult::Error(_)) => {
                        self.cluster.mark("produce failed with a retriable error");
                        again.push(batch);
                    }
                    None => again.push(batch),
                }
            }
            left = again;
            if lost {
                self.cluster.mark("produce retried on a new connection");
            }
            if !left.is_empty() {
                self.client.forget_leaders();
                sleep(RETRY_PAUSE).await;
            }
        }
        true
    }

    fn give_up_id(&mut self, at: &TopicPartition, batches: Vec<Batch>) {
        self.cluster.mark("a partition did not admit a new producer");
        batches.into_iter().for_each(|batch| self.cluster.end(batch.op, Outcome::Info));
        self.unadmitted.insert(at.clone());
        // The abandoned batches may still arrive after later ones.
        self.process = self.cluster.process();
    }

    /// Sends once; a batch without a response may or may not be appended. Returns the number of
    /// acknowledged batches, or `None` after a violation.
    async fn try_once(&mut self, at: &TopicPartition, batches: Vec<Batch>) -> Option<usize> {
        let mut acknowledged = 0;
        let (responses, lost) = self.exchange(at, &batches).await;
        let mut responses = responses.into_iter();
        for batch in batches {
            match responses.next() {
                Some(BatchResult::Appended(base)) => {
                    acknowledged += 1;
                    self.record_appended(at, batch, base);
                }
                Some(BatchResult::Error(error)) if !may_retry(error) => {
                    self.cluster.violation(format!("produce to {at:?} failed with {error:?}"));
                    self.cluster.end(batch.op, Outcome::Info);
                    return None;
                }
                _ => {
                    let now = self.cluster.now();
                    self.cluster.history.borrow_mut().unacked(batch.op, now);
                }
            }
        }
        self.cluster.mark("a batch was sent by a plain producer");
        self.client.forget_leaders();
        if lost {
            // Requests on the old connection may arrive after new ones, so count as a new client.
            self.process = self.cluster.process();
        }
        Some(acknowledged)
    }

    fn record_appended(&mut self, at: &TopicPartition, batch: Batch, base: i64) {
        if self.cluster.plan.is_volatile(at) {
            // The record may be lost until a consumer has read it, and must stay from then on.
            return self.cluster.end(batch.op, Outcome::Info);
        }
        let mut history = self.cluster.history.borrow_mut();
        let partition = history.partition(&format!("{}-{}", at.0, at.1));
        for (offset, value) in (base..).zip(&batch.values) {
            history.acknowledged(batch.op, partition, *value, offset);
        }
        drop(history);
        if self.acks == ACKS_ALL {
            copies::count(&self.cluster, at, batch.op, &batch.values);
        }
        self.cluster.end(batch.op, Outcome::Ok);
        self.cluster.acknowledged(batch.values.len());
        if batch.is_idempotent {
            self.last.insert(at.clone(), (batch.records.clone(), base));
        }
        let Batch { values, records, created, .. } = batch;
        super::last_copy::watch(&self.cluster, at, base, &values, &records);
        let acknowledged = Instant::now();
        let batch = Acknowledged { base_offset: base, values, records, created, acknowledged };
        self.cluster.ledger.borrow_mut().entry(at.clone()).or_default().batches.push(batch);
        if !self.cluster.has(Feature::Memory) || TopicKind::of(&at.0) == TopicKind::Memory {
            self.cluster.acknowledgement.notify_waiters();
        }
    }

    async fn repeat_any(&mut self) {
        let nth = self.cluster.below(self.last.len().max(1) as u64) as usize;
        if let Some(at) = self.last.keys().nth(nth).cloned() {
            self.repeat(&at).await;
        }
    }

    /// Resends an appended batch, like a client that missed the response. The leader must return
    /// the original offset. Returns false if no leader did.
    async fn repeat(&mut self, at: &TopicPartition) -> bool {
        let (records, base) = self.last[at].clone();
        let op = self.cluster.begin(self.process, OpKind::Observe);
        let batch =
            Batch { op, values: Vec::new(), records, created: Instant::now(), is_idempotent: true };
        let (responses, _) = self.exchange(at, &[batch]).await;
        let responded = match responses.first() {
            Some(BatchResult::Appended(found)) => {
                self.cluster.mark("a batch was resent");
                if *found != base {
                    let what = format!("a resent batch of {at:?} at {base} got offset {found}");
                    self.cluster.violation(what);
                }
                true
            }
            Some(BatchResult::Error(error)) if !may_retry(*error) => {
                let what = format!("a resent batch of {at:?} failed with {error:?}");
                self.cluster.violation(what);
                true
            }
            _ => {
                self.client.forget_leaders();
                false
            }
        };
        self.cluster.end(op, Outcome::Info);
        responded
    }

    /// Sends all batches to the leader, then reads the responses. Returns those that arrived, and
    /// whether the connection broke.
    async fn exchange(
        &mut self,
        at: &TopicPartition,
        batches: &[Batch],
    ) -> (Vec<BatchResult>, bool) {
        let leader = self.client.leader(at).await;
        let mut responses = Vec::new();
        let talked = match self.client.connection(leader).await {
            Ok(connection) => {
                let talk = async {
                    let mut headers = Vec::new();
                    for batch in batches {
                        let header = connection.header(ApiKey::Produce);
                        let part = ProducePart {
                            topic: &at.0,
                            topic_id: Uuid::nil(),
                            index: at.1,
                            records: batch.records.clone(),
                        };
                        let frame =
                            encode_produce_request(&header, None, self.acks, 10_000, &[part]);
                        connection.send(frame).await?;
                        headers.push(header);
                        if batches.len() > 1 && self.cluster.below(3) == 0 {
                            // The leader may change between two batches.
                            sleep(Duration::from_micros(self.cluster.below(PAUSE_US))).await;
                        }
                    }
                    for header in headers {
                        let response = connection.receive(&header).await?;
                        let (code, base) = read_one(response, &header);
                        responses.push(match ErrorCode::from_code(code) {
                            Some(ErrorCode::None) if base >= 0 => BatchResult::Appended(base),
                            error => BatchResult::Error(error),
                        });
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
        self.cluster.acknowledged_by.set(leader);
        (responses, talked.is_err())
    }
}

/// Whether the batch may be retried. A batch that follows a retriable failure must get a retriable
/// error too: a client that gets OUT_OF_ORDER_SEQUENCE_NUMBER may resend the records under new
/// sequence numbers and duplicate them.
fn may_retry(error: Option<ErrorCode>) -> bool {
    error.is_some_and(|error| error.is_retriable())
}
