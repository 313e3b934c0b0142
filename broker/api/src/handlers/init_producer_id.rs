//! InitProducerId (key 22): ids and epochs for producers (KIP-98, KIP-360).
//!
//! A producer without a transactional id always gets a new id with epoch 0, regardless of its
//! previous one. With a transactional id, the request goes to that id's coordinator.

use coordinator_core::Producer;
use protocol::ErrorCode;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};
use transaction_coordinator::{self as txn, Reply};

use crate::error_codes::{KafkaCode, transaction_code};
use crate::request_context::{Operation, RequestContext};

/// First version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 4;

/// Handles an InitProducerId request.
pub async fn handle(ctx: RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let (code, producer) = match init(&ctx, &request).await {
        Ok(producer) => (ErrorCode::None, producer),
        Err(code) => (code, Producer { id: -1, epoch: -1 }),
    };
    InitProducerIdResponse::default()
        .with_error_code(code.code())
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
}

async fn init(
    ctx: &RequestContext,
    request: &InitProducerIdRequest,
) -> Result<Producer, ErrorCode> {
    let expected = match (request.producer_id.0, request.producer_epoch) {
        (-1, -1) => Ok(None),
        (-1, _) | (_, -1) => Err(ErrorCode::InvalidRequest),
        (id, epoch) => Ok(Some(Producer { id, epoch })),
    };
    let Some(id) = &request.transactional_id else {
        let producer = ctx.idempotent_producer().map_err(|denied| denied.code())?;
        expected?;
        // Older Java clients treat any other error as fatal (KAFKA-14417).
        let id = producer.next_id().await.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        return Ok(Producer { id, epoch: 0 });
    };
    let transaction = ctx.transaction(Operation::Write, id).map_err(|denied| denied.code())?;
    let (timeout_ms, expected) = (request.transaction_timeout_ms, expected?);
    match transaction.operate(txn::Operation::InitProducerId { timeout_ms, expected }).await {
        Ok(Reply::Producer(producer)) => Ok(producer),
        Ok(other) => unreachable!("{other:?} is not a producer"),
        Err(error) => Err(transaction_code(error, ctx.version() >= PRODUCER_FENCED_FROM)),
    }
}
