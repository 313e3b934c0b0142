//! Transactions, for operators: list, describe and abort.

use crate::client::{Client, by_leader, name, narrowed, retry};
use crate::error::ClientError;
use protocol::coverage::{self, Coverage};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::describe_producers_response::PartitionResponse;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    DescribeProducersRequest, DescribeTransactionsRequest, InitProducerIdRequest,
    ListTransactionsRequest, TransactionalId, WriteTxnMarkersRequest,
};
use protocol::{ErrorCode, StrBytes};

/// The most transactional ids, or topics, in one request.
const NAMES_PER_REQUEST_MAX: usize = 500;

/// A transactional id, as its coordinator lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    pub id: String,
    pub producer_id: i64,
    pub state: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionDescription {
    pub id: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub state: String,
    pub timeout_ms: i32,
    /// When the current or last transaction began, in milliseconds since 1970.
    pub start_time_ms: Option<i64>,
    /// The topics and partitions of the current transaction, sorted.
    pub partitions: Vec<(String, i32)>,
}

impl TransactionDescription {
    /// Whether the coordinator of this id will end a transaction that is open on `topic`. One that
    /// no id covers hangs, unless it has ended in the meantime.
    pub fn covers(&self, topic: &str, open: &OpenTransaction) -> bool {
        let place = (topic, open.partition);
        self.producer_id == open.producer_id
            && self.partitions.binary_search_by_key(&place, |it| (it.0.as_str(), it.1)).is_ok()
    }

    fn of(found: &TransactionState) -> Result<Self, ClientError> {
        let id = found.transactional_id.to_string();
        ClientError::check(|| format!("describe transaction {id}"), found.error_code, None)?;
        let mut partitions = Vec::new();
        for topic in &found.topics {
            partitions
                .extend(topic.partitions.iter().map(|index| (topic.topic.to_string(), *index)));
        }
        partitions.sort();
        Ok(TransactionDescription {
            id,
            producer_id: found.producer_id.0,
            producer_epoch: found.producer_epoch,
            state: found.transaction_state.to_string(),
            timeout_ms: found.transaction_timeout_ms,
            start_time_ms: Some(found.transaction_start_time_ms).filter(|time| *time >= 0),
            partitions,
        })
    }
}

/// A transaction that is open on a partition, as the partition's leader reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    pub partition: i32,
    pub start_offset: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The timestamp of its last record, in milliseconds since 1970.
    pub last_timestamp_ms: i64,
    coordinator_epoch: i32,
}

/// What the coordinators of one node know about some producers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Coordinated {
    /// The ids that the user may describe.
    pub described: Vec<TransactionDescription>,
    /// Also counts the other ids; `None` if the broker does not report it.
    pub coverage: Option<Coverage>,
}

impl Client {
    /// What one of [`Client::live_nodes`] knows about the producers of `open`, which are open on
    /// `topic`.
    pub fn coordinated_on(
        &mut self,
        node: i32,
        topic: &str,
        open: &[OpenTransaction],
    ) -> Result<Coordinated, ClientError> {
        let producers = open.iter().map(|it| it.producer_id.into()).collect();
        let mut request = ListTransactionsRequest::default().with_producer_id_filters(producers);
        coverage::set_topic(&mut request, topic);
        retry(|| {
            let response = self.node(node)?.call(&request)?;
            ClientError::check(|| "list transactions".to_owned(), response.error_code, None)?;
            let listed = response.transaction_states.iter();
            let ids = Vec::from_iter(listed.map(|it| it.transactional_id.as_str()));
            let described = self.describe_transactions_on(node, &ids)?;
            Ok(Coordinated { described, coverage: Coverage::of(&response) })
        })
    }

    /// All transactional ids, sorted. Each node lists those that it coordinates.
    pub fn transactions(&mut self) -> Result<Vec<Transaction>, ClientError> {
        let mut all = retry(|| {
            let mut all = Vec::new();
            for node in self.metadata()?.brokers {
                all.extend(self.transactions_on(node.node_id.0)?);
            }
            Ok(all)
        })?;
        all.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(all)
    }

    /// The transactional ids that one of [`Client::live_nodes`] coordinates. Not retried.
    pub fn transactions_on(&mut self, node: i32) -> Result<Vec<Transaction>, ClientError> {
        let response = self.node(node)?.call(&ListTransactionsRequest::default())?;
        ClientError::check(|| "list transactions".to_owned(), response.error_code, None)?;
        let all = response.transaction_states.into_iter().map(|listed| Transaction {
            id: listed.transactional_id.to_string(),
            producer_id: listed.producer_id.0,
            state: listed.transaction_state.to_string(),
        });
        Ok(all.collect())
    }

    /// Describes ids of [`Client::transactions_on`], except those that have expired since. Not
    /// retried.
    pub fn describe_transactions_on(
        &mut self,
        node: i32,
        ids: &[&str],
    ) -> Result<Vec<TransactionDescription>, ClientError> {
        let mut all = Vec::new();
        for ids in ids.chunks(NAMES_PER_REQUEST_MAX) {
            let request = DescribeTransactionsRequest::default()
                .with_transactional_ids(ids.iter().copied().map(key).collect());
            for found in self.node(node)?.call(&request)?.transaction_states {
                if found.error_code != ErrorCode::TransactionalIdNotFound.code() {
                    all.push(TransactionDescription::of(&found)?);
                }
            }
        }
        Ok(all)
    }

    pub fn describe_transaction(
        &mut self,
        id: &str,
    ) -> Result<TransactionDescription, ClientError> {
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![key(id)]);
        retry(|| {
            let response = self.transaction_coordinator(id)?.call(&request)?;
            let found = response.transaction_states.into_iter().next();
            let found =
                found.filter(|it| it.error_code != ErrorCode::TransactionalIdNotFound.code());
            let found = found.ok_or_else(|| ClientError::Refused {
                what: format!("transactional id {id} does not exist"),
                code: ErrorCode::TransactionalIdNotFound,
                reason: "`millrace txn list` shows those that do".to_owned(),
            })?;
            TransactionDescription::of(&found)
        })
    }

    /// Fences the producer of an existing transactional id, which aborts its open transaction on
    /// all partitions. Returns when the markers are written.
    pub fn fence_producer(
        &mut self,
        described: &TransactionDescription,
    ) -> Result<(), ClientError> {
        let id = &described.id;
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(key(id)))
            .with_transaction_timeout_ms(described.timeout_ms);
        retry(|| {
            let response = self.transaction_coordinator(id)?.call(&request)?;
            ClientError::check(|| format!("abort transaction {id}"), response.error_code, None)
        })
    }

    /// The transactions that are open on a topic, or on one of its partitions, by partition and
    /// start offset.
    pub fn open_transactions(
        &mut self,
        topic: &str,
        partition: Option<i32>,
    ) -> Result<Vec<OpenTransaction>, ClientError> {
        let mut open = retry(|| {
            let found = narrowed(self.look_up(topic, false)?, partition)?;
            let mut open = Vec::new();
            for (leader, partitions) in by_leader(&found, |it| it.partition_index)? {
                let found = self.open_transactions_on(leader, &[(topic, partitions)])?;
                open.extend(found.into_iter().map(|(_, open)| open));
            }
            Ok(open)
        })?;
        open.sort_by_key(|it| (it.partition, it.start_offset));
        Ok(open)
    }

    /// The transactions that are open on partitions that one of [`Client::live_nodes`] leads, each
    /// with its topic. Not retried.
    pub fn open_transactions_on(
        &mut self,
        leader: i32,
        topics: &[(&str, Vec<i32>)],
    ) -> Result<Vec<(String, OpenTransaction)>, ClientError> {
        let mut open = Vec::new();
        for topics in topics.chunks(NAMES_PER_REQUEST_MAX) {
            let asked = topics.iter().map(|(topic, indexes)| {
                TopicRequest::default()
                    .with_name(name(topic))
                    .with_partition_indexes(indexes.clone())
            });
            let request = DescribeProducersRequest::default().with_topics(asked.collect());
            for response in self.node(leader)?.call(&request)?.topics {
                let topic = response.name.to_string();
                for found in &response.partitions {
                    let what =
                        || format!("describe the producers of {topic}-{}", found.partition_index);
                    ClientError::check(what, found.error_code, None)?;
                    open.extend(open_on(found).map(|it| (topic.clone(), it)));
                }
            }
        }
        Ok(open)
    }

    /// Writes an abort marker to one partition, without the coordinator. Only for a hanging
    /// transaction: if its coordinator still commits it, the transaction is torn.
    pub fn abort_on_partition(
        &mut self,
        topic: &str,
        open: &OpenTransaction,
    ) -> Result<(), ClientError> {
        let partition = open.partition;
        let target = WritableTxnMarkerTopic::default()
            .with_name(name(topic))
            .with_partition_indexes(vec![partition]);
        let marker = WritableTxnMarker::default()
            .with_producer_id(open.producer_id.into())
            .with_producer_epoch(open.producer_epoch)
            .with_coordinator_epoch(open.coordinator_epoch.max(0))
            .with_topics(vec![target]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let mut found = self.topic(topic, false)?;
        found.partitions.retain(|it| it.partition_index == partition);
        // Not retried: a second marker could end the producer's next transaction.
        for leader in by_leader(&found, |_| ())?.into_keys() {
            let response = self.node(leader)?.call_up_to(&request, 1)?;
            let topics = response.markers.iter().flat_map(|marker| &marker.topics);
            for result in topics.flat_map(|topic| &topic.partitions) {
                let what = || format!("abort the transaction on {topic}-{partition}");
                ClientError::check(what, result.error_code, None)?;
            }
        }
        Ok(())
    }
}

fn open_on(found: &PartitionResponse) -> impl Iterator<Item = OpenTransaction> {
    let producers = found.active_producers.iter().filter(|it| it.current_txn_start_offset >= 0);
    producers.map(|producer| OpenTransaction {
        partition: found.partition_index,
        start_offset: producer.current_txn_start_offset,
        producer_id: producer.producer_id.0,
        producer_epoch: producer.producer_epoch as i16,
        last_timestamp_ms: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
    })
}

fn key(id: &str) -> TransactionalId {
    TransactionalId(StrBytes::from_string(id.to_owned()))
}
