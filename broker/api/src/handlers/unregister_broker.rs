//! UnregisterBroker (key 64): removes a node that will not return (KIP-631).
//!
//! The node's id can then be reused with a new data directory. Unlike Kafka, Millrace rejects two
//! cases: a live node, which would keep serving its data, and a metadata voter, whose vote a new
//! directory with the same id must not inherit (RemoveRaftVoter must come first).

use context::Sharded;
use metadata::{METADATA_SHARD, NodeId, shard_with_id};
use protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use protocol::{ErrorCode, StrBytes};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles an UnregisterBroker request.
pub async fn handle(
    ctx: RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => {
            return UnregisterBrokerResponse::default()
                .with_error_code(denied.code().code())
                .with_error_message(denied.wire_message());
        }
    };
    let node = NodeId(request.broker_id.0);
    if let Some((NodeId(of), shard)) = shard_with_id(&cluster.image(), node) {
        let id = node.0;
        let message =
            format!("Broker {id} is shard {shard} of node {of}; unregister {of} instead.");
        return UnregisterBrokerResponse::default()
            .with_error_code(ErrorCode::InvalidRequest.code())
            .with_error_message(Some(StrBytes::from_string(message)));
    }
    let outcome = cluster
        .shard()
        .on(METADATA_SHARD, move |there| async move { there.cluster.voters.unregister(node).await })
        .await;
    let rejected = match outcome {
        Ok(Ok(())) => None,
        Ok(Err(rejection)) => Some((rejection.code(), rejection.to_string())),
        Err(error) => Some((error.code(), error.to_string())),
    };
    let response = UnregisterBrokerResponse::default();
    match rejected {
        None => response.with_error_code(ErrorCode::None.code()).with_error_message(None),
        Some((code, message)) => response
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_string(message))),
    }
}
