//! InitProducerId (key 22): ids for idempotent producers (KIP-98, KIP-360).
//!
//! A producer without a transactional id always gets a new id with epoch 0, regardless of its
//! previous one. A request with a transactional id gets UNSUPPORTED_VERSION, which clients report
//! immediately instead of retrying.

use protocol::ErrorCode;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles an InitProducerId request.
pub async fn handle(ctx: RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse {
    let is_valid = (request.producer_id.0 == -1) == (request.producer_epoch == -1);
    if let Some(id) = &request.transactional_id {
        return reject(match ctx.transactional_id(Operation::Write, id) {
            Err(denied) => denied.code(),
            Ok(id) if id.is_empty() || !is_valid => ErrorCode::InvalidRequest,
            Ok(_) => ErrorCode::UnsupportedVersion,
        });
    }
    match ctx.idempotent_producer() {
        Err(denied) => reject(denied.code()),
        Ok(_) if !is_valid => reject(ErrorCode::InvalidRequest),
        Ok(producer) => match producer.next_id().await {
            Ok(id) => InitProducerIdResponse::default()
                .with_producer_id(ProducerId(id))
                .with_producer_epoch(0),
            // Older Java clients treat any other error as fatal (KAFKA-14417).
            Err(_) => reject(ErrorCode::CoordinatorLoadInProgress),
        },
    }
}

fn reject(error: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse::default()
        .with_error_code(error.code())
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1)
}
