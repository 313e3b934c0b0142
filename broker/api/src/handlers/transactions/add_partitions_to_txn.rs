//! AddPartitionsToTxn (key 24). Either all partitions of a transaction are added or none is.
//!
//! Producers send versions up to 3. Later versions are those that Kafka's brokers send each other
//! (KIP-890): they carry several transactions, may only verify, and need CLUSTER_ACTION.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_core::Producer;
use metadata::INTERNAL_TOPICS;
use protocol::ErrorCode;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName};
use transaction_coordinator::{self as txn, Protocol, Reply};

use crate::error_codes::{KafkaCode, transaction_code};
use crate::request_context::{Operation, RequestContext, Transaction};

/// First version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;
/// First version that carries several transactions.
const BATCHED_FROM: i16 = 4;

/// The distinct partitions of one transaction.
struct Requested(BTreeMap<TopicName, BTreeSet<i32>>);

/// Handles an AddPartitionsToTxn request.
pub async fn handle(
    ctx: RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if ctx.version() < BATCHED_FROM {
        let requested = Requested::new(request.v3_and_below_topics);
        let (id, epoch) = (request.v3_and_below_producer_id.0, request.v3_and_below_producer_epoch);
        let codes = match ctx.transaction(Operation::Write, &request.v3_and_below_transactional_id)
        {
            Ok(transaction) => {
                add(&ctx, &transaction, Producer { id, epoch }, &requested, false).await
            }
            Err(denied) => requested.all(denied.code()),
        };
        return response.with_results_by_topic_v3_and_below(requested.results(codes));
    }
    let cluster = match ctx.cluster(Operation::ClusterAction) {
        Ok(cluster) => cluster,
        Err(denied) => return response.with_error_code(denied.code().code()),
    };
    let mut results = Vec::with_capacity(request.transactions.len());
    for part in request.transactions {
        let transaction = Transaction::of_cluster(&cluster, &part.transactional_id);
        let producer = Producer { id: part.producer_id.0, epoch: part.producer_epoch };
        let requested = Requested::new(part.topics);
        let codes = add(&ctx, &transaction, producer, &requested, part.verify_only).await;
        let result =
            AddPartitionsToTxnResult::default().with_topic_results(requested.results(codes));
        results.push(result.with_transactional_id(part.transactional_id));
        runtime::task::yield_if_needed().await;
    }
    response.with_results_by_transaction(results)
}

/// Returns an error code per requested partition.
async fn add(
    ctx: &RequestContext,
    transaction: &Transaction<'_>,
    producer: Producer,
    requested: &Requested,
    verify_only: bool,
) -> Vec<ErrorCode> {
    let is_client = ctx.version() < BATCHED_FROM;
    let checked = requested.check(ctx, is_client);
    if checked.iter().any(Result::is_err) {
        let code = |it: Result<_, _>| it.err().unwrap_or(ErrorCode::OperationNotAttempted);
        return checked.into_iter().map(code).collect();
    }
    let partitions = checked.into_iter().flatten().collect();
    let protocol = if is_client { Protocol::Classic } else { Protocol::EpochBump };
    let operation = match verify_only {
        true => txn::Operation::VerifyPartitions { producer, partitions },
        false => txn::Operation::AddPartitions { producer, partitions, protocol },
    };
    match transaction.operate(operation).await {
        Ok(Reply::Verified(verified)) => {
            let code =
                |is_in| if is_in { ErrorCode::None } else { ErrorCode::TransactionAbortable };
            verified.into_iter().map(code).collect()
        }
        Ok(_) => requested.all(ErrorCode::None),
        Err(error) => requested.all(transaction_code(error, ctx.version() >= PRODUCER_FENCED_FROM)),
    }
}

impl Requested {
    fn new(topics: Vec<AddPartitionsToTxnTopic>) -> Requested {
        let mut merged: BTreeMap<TopicName, BTreeSet<i32>> = BTreeMap::new();
        for topic in topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
            merged.entry(topic.name).or_default().extend(topic.partitions);
        }
        Requested(merged)
    }

    /// Checks that each partition exists and may be written. Clients may not add internal topics.
    fn check(
        &self,
        ctx: &RequestContext,
        is_client: bool,
    ) -> Vec<Result<(Arc<str>, i32), ErrorCode>> {
        let view = match is_client {
            true => ctx.metadata(),
            false => ctx.metadata().or_on_cluster(Operation::ClusterAction),
        };
        let mut checked = Vec::new();
        for (name, indexes) in &self.0 {
            let topic = match is_client && INTERNAL_TOPICS.contains(&name.as_str()) {
                true => Err(ErrorCode::TopicAuthorizationFailed),
                false => view.topic(Operation::Write, name).map_err(|error| error.code()),
            };
            checked.extend(indexes.iter().map(|index| {
                let topic = topic?;
                topic.partition(*index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
                if topic.is_read_only() {
                    return Err(replica::AppendError::ReadOnly.code());
                }
                Ok((topic.name.clone(), *index))
            }));
        }
        checked
    }

    fn all(&self, code: ErrorCode) -> Vec<ErrorCode> {
        vec![code; self.0.values().map(BTreeSet::len).sum()]
    }

    fn results(self, codes: Vec<ErrorCode>) -> Vec<AddPartitionsToTxnTopicResult> {
        let mut codes = codes.into_iter();
        let topics = self.0.into_iter().map(|(name, indexes)| {
            let partitions = indexes.into_iter().zip(&mut codes).map(|(index, code)| {
                AddPartitionsToTxnPartitionResult::default()
                    .with_partition_index(index)
                    .with_partition_error_code(code.code())
            });
            AddPartitionsToTxnTopicResult::default()
                .with_name(name)
                .with_results_by_partition(partitions.collect())
        });
        topics.collect()
    }
}
