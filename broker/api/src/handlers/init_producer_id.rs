//! InitProducerId (key 22): ids for idempotent producers (KIP-98, KIP-360).
//!
//! A producer without a transactional id always gets a new id with epoch 0, regardless of its
//! previous one. A request with a transactional id gets UNSUPPORTED_VERSION, which clients report
//! immediately instead of retrying.

use cluster::next_producer_id;
use protocol::ErrorCode;
use protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::RequestContext;

/// Handles an InitProducerId request.
pub async fn handle(ctx: RequestContext, request: InitProducerIdRequest) -> InitProducerIdResponse {
    match request.transactional_id.as_deref().map(|id| &**id) {
        _ if (request.producer_id.0 == -1) != (request.producer_epoch == -1) => {
            reject(ErrorCode::InvalidRequest)
        }
        Some("") => reject(ErrorCode::InvalidRequest),
        Some(_) => reject(ErrorCode::UnsupportedVersion),
        None => match next_producer_id(&ctx.shard.cluster).await {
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
