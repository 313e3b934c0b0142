//! AddOffsetsToTxn (key 25): adds a group's `__consumer_offsets` partition to a transaction.

use coordinator_core::Producer;
use groups::OFFSETS_TOPIC;
use protocol::ErrorCode;
use protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use transaction_coordinator::{self as txn, Protocol};

use crate::error_codes::{KafkaCode, transaction_code};
use crate::request_context::{Operation, RequestContext};

/// First version whose clients know PRODUCER_FENCED.
const PRODUCER_FENCED_FROM: i16 = 2;

/// Handles an AddOffsetsToTxn request.
pub async fn handle(
    ctx: RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = add(&ctx, &request).await.err().unwrap_or(ErrorCode::None);
    AddOffsetsToTxnResponse::default().with_error_code(code.code())
}

async fn add(ctx: &RequestContext, request: &AddOffsetsToTxnRequest) -> Result<(), ErrorCode> {
    let transaction = ctx.transaction(Operation::Write, &request.transactional_id);
    let transaction = transaction.map_err(|denied| denied.code())?;
    let group = ctx.group(Operation::Read, &request.group_id).map_err(|denied| denied.code())?;
    ctx.ensure_offsets_topic().await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    let index = group.offsets_partition().ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let operation = txn::Operation::AddPartitions {
        producer: Producer { id: request.producer_id.0, epoch: request.producer_epoch },
        partitions: vec![(OFFSETS_TOPIC.into(), index)],
        protocol: Protocol::Classic,
    };
    let added = transaction.operate(operation).await;
    added.map(drop).map_err(|error| transaction_code(error, ctx.version() >= PRODUCER_FENCED_FROM))
}
