//! A transactional producer, with either protocol. It retries each request until it succeeds, the
//! producer is fenced, or the run is quiet.

use super::client::Client;
use super::coordinated::{Coordinated, REQUEST_TIMEOUT};
use super::ledger::RecordId;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition};
use crate::batches::{build_keyed, read_one};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use crate::wire::Lost;
use bytes::Bytes;
use checker::OpId;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::messages::*;
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ApiRequest, ErrorCode, Uuid};
use record::{BatchBuilder, ProducerFields};
use runtime::time::{sleep, timeout};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The last version of Produce, and a version of every other request, from before KIP-890.
const OLD_PRODUCE_VERSION: i16 = 11;
const OLD_VERSION: i16 = 3;
/// A batch is given up after this many attempts; a partition may never admit a new producer.
const PRODUCE_ATTEMPTS_MAX: usize = 200;

/// The producer was fenced or gave up, and must not be used again.
pub struct Stopped;

pub struct TransactionalProducer {
    cluster: Rc<Cluster>,
    id: TransactionalId,
    client: Client,
    coordinator: Coordinated,
    group: Coordinated,
    /// Whether it speaks `transaction.version` 2.
    bumps_epoch: bool,
    session: Session,
    /// The session in which the last transaction was written.
    previous: Session,
    added: BTreeSet<TopicPartition>,
    /// The acknowledged records of the open transaction.
    pub written: Vec<RecordId>,
    has_retried: bool,
}

/// A producer id and epoch, with the next sequence of each partition.
#[derive(Clone, Default)]
struct Session {
    producer_id: ProducerId,
    epoch: i16,
    sequences: BTreeMap<TopicPartition, i32>,
}

impl TransactionalProducer {
    /// Fences the earlier producers of `id`, which also names the producer's group.
    pub async fn init(cluster: &Rc<Cluster>, id: &str) -> Result<TransactionalProducer, Stopped> {
        TransactionalProducer::init_with(cluster, id, cluster.below(2) == 0).await
    }

    /// Like [`TransactionalProducer::init`], with `transaction.version` 2 or without.
    pub async fn init_with(
        cluster: &Rc<Cluster>,
        id: &str,
        bumps_epoch: bool,
    ) -> Result<TransactionalProducer, Stopped> {
        let timeout_ms = 1_000 + cluster.below(9_000) as i32;
        TransactionalProducer::init_with_timeout(cluster, id, bumps_epoch, timeout_ms).await
    }

    /// Like [`TransactionalProducer::init_with`], with this transaction timeout.
    pub async fn init_with_timeout(
        cluster: &Rc<Cluster>,
        id: &str,
        bumps_epoch: bool,
        timeout_ms: i32,
    ) -> Result<TransactionalProducer, Stopped> {
        let version_max = if bumps_epoch { i16::MAX } else { OLD_VERSION };
        let mut producer = TransactionalProducer {
            cluster: cluster.clone(),
            id: TransactionalId(text(id)),
            client: Client::new(cluster),
            coordinator: Coordinated::for_transactions(cluster, id).up_to_version(version_max),
            group: Coordinated::new(cluster, id).up_to_version(version_max),
            bumps_epoch,
            session: Session::default(),
            previous: Session::default(),
            added: BTreeSet::new(),
            written: Vec::new(),
            has_retried: false,
        };
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(producer.id.clone()))
            .with_producer_id((-1).into())
            .with_producer_epoch(-1)
            .with_transaction_timeout_ms(timeout_ms);
        let response = producer.call(&request, |it| it.error_code).await?;
        producer.begin_session(response.producer_id, response.producer_epoch);
        producer.has_retried = false;
        Ok(producer)
    }

    fn begin_session(&mut self, producer_id: ProducerId, epoch: i16) {
        self.session = Session { producer_id, epoch, sequences: BTreeMap::new() };
    }

    pub fn producer_id(&self) -> ProducerId {
        self.session.producer_id
    }

    /// Whether no request of an earlier transaction can affect the next one.
    pub fn may_continue(&self) -> bool {
        self.bumps_epoch || !self.has_retried
    }

    /// The stable offset that the group has committed, or -1.
    pub async fn committed_offset(&self, at: &TopicPartition) -> Result<i64, Stopped> {
        let mut group = Coordinated::new(&self.cluster, &self.id);
        while !self.cluster.quiet.get() {
            match group.committed(std::slice::from_ref(at)).await {
                Ok(Some(offsets)) => return Ok(offsets[0]),
                Ok(None) => {}
                Err(error) => return Err(self.stop(ApiKey::OffsetFetch, error)),
            }
        }
        Err(Stopped)
    }

    /// Writes one batch in the open transaction, and records it in `op`.
    pub async fn send(&mut self, op: OpId, at: &TopicPartition) -> Result<(), Stopped> {
        if !self.bumps_epoch && self.added.insert(at.clone()) {
            self.add_partition(at).await?;
        }
        let (values, batch) = self.next_batch(op, at);
        for _ in 0..PRODUCE_ATTEMPTS_MAX {
            match self.produce(at, &batch).await {
                Ok((Some(ErrorCode::None), base_offset)) => {
                    super::last_copy::watch(&self.cluster, at, base_offset, &values, &batch);
                    let mut history = self.cluster.history.borrow_mut();
                    let partition = history.partition(&format!("{}-{}", at.0, at.1));
                    for (offset, value) in (base_offset..).zip(values) {
                        history.acknowledged(op, partition, value, offset);
                        self.written.push((at.clone(), offset));
                    }
                    return Ok(());
                }
                Ok((error, _)) if !error.is_some_and(|error| error.is_retriable()) => {
                    return Err(self.stop(ApiKey::Produce, error));
                }
                _ if self.cluster.quiet.get() => break,
                _ => self.has_retried = true,
            }
            self.client.forget_leaders();
            sleep(RETRY_PAUSE).await;
        }
        Err(Stopped)
    }

    /// Sends a batch of the transaction that has ended, once. Returns whether it was accepted.
    pub async fn send_late(&mut self, op: OpId, at: &TopicPartition) -> bool {
        // Where the transaction has records, it stays open and accepts batches until its marker.
        if self.previous.sequences.contains_key(at) {
            return false;
        }
        self.session = self.previous.clone();
        let (_, batch) = self.next_batch(op, at);
        matches!(self.produce(at, &batch).await, Ok((Some(ErrorCode::None), _)))
    }

    /// Commits an offset of the group in the open transaction.
    pub async fn commit_offset(&mut self, at: &TopicPartition, offset: i64) -> Result<(), Stopped> {
        let (group, Session { producer_id, epoch, .. }) =
            (GroupId(self.id.0.clone()), &self.session);
        let add = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(*producer_id)
            .with_producer_epoch(*epoch)
            .with_group_id(group.clone());
        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(at.1)
            .with_committed_offset(offset);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(&at.0))
            .with_partitions(vec![partition]);
        let commit = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(*producer_id)
            .with_producer_epoch(*epoch)
            .with_group_id(group)
            .with_topics(vec![topic]);
        if !self.bumps_epoch {
            self.call(&add, |it| it.error_code).await?;
        }
        self.call(&commit, |it| it.topics[0].partitions[0].error_code).await.map(drop)
    }

    /// Commits or aborts the open transaction.
    pub async fn end(&mut self, commit: bool) -> Result<(), Stopped> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.session.producer_id)
            .with_producer_epoch(self.session.epoch)
            .with_committed(commit);
        let mut records = std::mem::take(&mut self.written);
        records.retain(|_| commit);
        self.cluster.commits.borrow_mut().requested.extend(records.iter().cloned());
        self.cluster.commits.borrow_mut().transactions.push(records.clone());
        let response = self.call(&request, |it| it.error_code).await?;
        self.cluster.commits.borrow_mut().confirmed.extend(records);
        self.added.clear();
        self.previous = self.session.clone();
        if self.bumps_epoch {
            self.begin_session(response.producer_id, response.producer_epoch);
        }
        Ok(())
    }

    /// Adds a partition to the open transaction, in the classic protocol.
    pub async fn add_partition(&mut self, at: &TopicPartition) -> Result<(), Stopped> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(&at.0))
            .with_partitions(vec![at.1]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.session.producer_id)
            .with_v3_and_below_producer_epoch(self.session.epoch)
            .with_v3_and_below_topics(vec![topic]);
        let code = |it: &AddPartitionsToTxnResponse| {
            it.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        };
        self.call(&request, code).await.map(drop)
    }

    fn next_batch(&mut self, op: OpId, at: &TopicPartition) -> (Vec<u64>, Bytes) {
        let (cluster, kind) = (&self.cluster, TopicKind::of(&at.0));
        let values: Vec<u64> = (0..=cluster.below(3)).map(|_| cluster.value()).collect();
        let sequence = self.session.sequences.entry(at.clone()).or_default();
        let producer = ProducerFields {
            producer_id: self.session.producer_id.0,
            producer_epoch: self.session.epoch,
            base_sequence: *sequence,
        };
        *sequence += values.len() as i32;
        let mut history = cluster.history.borrow_mut();
        let partition = history.partition(&format!("{}-{}", at.0, at.1));
        for value in &values {
            history.send(op, partition, *value);
            kind.key(*value).into_iter().for_each(|key| history.keyed(partition, *value, key));
        }
        let batch = BatchBuilder::new().producer(producer).transactional(true);
        let batch = build_keyed(batch, &values, |value| kind.key(value), cluster.plan.value_bytes);
        (values, batch)
    }

    /// Sends a batch once; returns the error code and the base offset.
    async fn produce(
        &mut self,
        at: &TopicPartition,
        batch: &Bytes,
    ) -> Result<(Option<ErrorCode>, i64), Lost> {
        let leader = self.client.leader(at).await;
        let connection = self.client.connection(leader).await?;
        let mut header = connection.header(ApiKey::Produce);
        if !self.bumps_epoch {
            header.api_version = OLD_PRODUCE_VERSION;
        }
        let part = ProducePart {
            topic: &at.0,
            topic_id: Uuid::nil(),
            index: at.1,
            records: batch.clone(),
        };
        let exchange = async {
            let frame = encode_produce_request(&header, Some(&self.id), -1, 10_000, &[part]);
            connection.send(frame).await?;
            connection.receive(&header).await
        };
        let response = timeout(REQUEST_TIMEOUT, exchange).await.unwrap_or(Err(Lost));
        let (code, base_offset) =
            read_one(response.inspect_err(|_| self.client.disconnect(leader))?, &header);
        Ok((ErrorCode::from_code(code), base_offset))
    }

    /// Sends a request to its coordinator.
    async fn call<R: ApiRequest>(
        &mut self,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Stopped> {
        while !self.cluster.quiet.get() {
            let coordinator = match R::API {
                ApiKey::TxnOffsetCommit => &mut self.group,
                _ => &mut self.coordinator,
            };
            match coordinator.send_request(request, REQUEST_TIMEOUT, &code).await {
                Ok(Some(response)) => return Ok(response),
                Ok(None) => self.has_retried = true,
                Err(error) => return Err(self.stop(R::API, error)),
            }
        }
        Err(Stopped)
    }

    /// Reports an error as a violation unless a timeout or a newer producer explains it.
    fn stop(&self, api: ApiKey, error: Option<ErrorCode>) -> Stopped {
        match error {
            Some(
                ErrorCode::ProducerFenced
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidTxnState
                | ErrorCode::TransactionAbortable,
            ) => self.cluster.mark("a transactional producer was fenced"),
            _ => self.cluster.violation(format!("{api:?} of {:?} failed with {error:?}", self.id)),
        }
        Stopped
    }
}
