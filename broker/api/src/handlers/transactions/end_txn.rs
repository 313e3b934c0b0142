//! EndTxn (key 26): commits or aborts. The response follows once the outcome is durable, without
//! waiting for the markers.

use coordinator_core::Producer;
use protocol::messages::{EndTxnRequest, EndTxnResponse, ProducerId};
use transaction_coordinator::{self as txn, Protocol, Reply};

use crate::error_codes::{KafkaCode, transaction_code};
use crate::request_context::{Operation, RequestContext};

/// First version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;
/// First version that bumps the producer epoch and returns it (KIP-890).
const EPOCH_BUMP_FROM: i16 = 5;

/// Handles an EndTxn request.
pub async fn handle(ctx: RequestContext, request: EndTxnRequest) -> EndTxnResponse {
    let response = EndTxnResponse::default();
    let transaction = match ctx.transaction(Operation::Write, &request.transactional_id) {
        Ok(transaction) => transaction,
        Err(denied) => return response.with_error_code(denied.code().code()),
    };
    let bumps_epoch = ctx.version() >= EPOCH_BUMP_FROM;
    let operation = txn::Operation::End {
        producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
        is_commit: request.committed,
        protocol: if bumps_epoch { Protocol::EpochBump } else { Protocol::Classic },
    };
    match transaction.operate(operation).await {
        Ok(Reply::Producer(next)) if bumps_epoch => {
            response.with_producer_id(ProducerId(next.id)).with_producer_epoch(next.epoch)
        }
        Ok(_) => response,
        Err(error) => {
            let code = transaction_code(error, ctx.version() >= PRODUCER_FENCED_FROM);
            response.with_error_code(code.code())
        }
    }
}
