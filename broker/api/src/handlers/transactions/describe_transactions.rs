//! DescribeTransactions (key 65; KIP-664).

use std::collections::BTreeSet;

use protocol::StrBytes;
use protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ProducerId, TransactionalId,
};

use crate::error_codes::KafkaCode;
use crate::handlers::groups::convert::{query_each, topic_name};
use crate::request_context::{Operation, RequestContext, Resource};

/// Maximum repeated ids that are described again. Further ones are dropped, so that a small
/// request cannot cause an arbitrarily large response.
const REPEATS_MAX: usize = 16;

/// Handles a DescribeTransactions request.
pub async fn handle(
    ctx: RequestContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let (mut seen, mut repeats) = (BTreeSet::new(), 0..REPEATS_MAX);
    let ids = request.transactional_ids.iter();
    let ids = ids.filter(|id| seen.insert(*id) || repeats.next().is_some());
    let states = query_each(ids, |id| describe(&ctx, id)).await;
    DescribeTransactionsResponse::default().with_transaction_states(states)
}

async fn describe(ctx: &RequestContext, id: &TransactionalId) -> TransactionState {
    let state = TransactionState::default().with_transactional_id(id.clone());
    let described = match ctx.transaction(Operation::Describe, id) {
        Ok(transaction) => transaction.describe().await.map_err(|error| error.code()),
        Err(denied) => Err(denied.code()),
    };
    let transaction = match described {
        Ok(transaction) => transaction,
        Err(code) => return state.with_error_code(code.code()),
    };
    let topics = transaction.partitions.iter();
    let visible = topics.filter(|(name, _)| ctx.allows(Operation::Describe, Resource::topic(name)));
    let topics = visible.map(|(name, indexes)| {
        let indexes = indexes.iter().copied().collect();
        TopicData::default().with_topic(topic_name(name)).with_partitions(indexes)
    });
    state
        .with_transaction_state(StrBytes::from_static_str(transaction.state.name()))
        .with_transaction_timeout_ms(transaction.timeout_ms)
        .with_transaction_start_time_ms(transaction.start_ms)
        .with_producer_id(ProducerId(transaction.producer.id))
        .with_producer_epoch(transaction.producer.epoch)
        .with_topics(topics.collect())
}
