//! UnregisterBroker (key 64; KIP-631) and UnregisterController (key 94; KIP-1312): remove a node
//! that will not return.
//!
//! The node's id can then be reused with a new data directory. Unlike Kafka, Millrace rejects two
//! cases: a live node, which would keep serving its data, and a metadata voter, whose vote a new
//! directory with the same id must not inherit (RemoveRaftVoter must come first). With the tagged
//! field of `protocol::recovery`, the old directory cannot register again.

use context::Sharded;
use metadata::{Image, METADATA_SHARD, NodeId, shard_with_id};
use protocol::messages::{
    UnregisterBrokerRequest, UnregisterBrokerResponse, UnregisterControllerRequest,
    UnregisterControllerResponse,
};
use protocol::{ErrorCode, StrBytes};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles an UnregisterBroker request.
pub async fn handle(
    ctx: RequestContext,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let id = request.broker_id.0;
    let check = |image: &Image| {
        let Some((NodeId(of), shard)) = shard_with_id(image, NodeId(id)) else { return Ok(()) };
        let message =
            format!("Broker {id} is shard {shard} of node {of}; unregister {of} instead.");
        Err((ErrorCode::InvalidRequest.code(), message))
    };
    let is_for_good = protocol::recovery::is_for_good(&request);
    let (code, message) = unregister(&ctx, NodeId(id), is_for_good, check).await;
    UnregisterBrokerResponse::default().with_error_code(code).with_error_message(message)
}

/// Handles an UnregisterController request. A node has one registration for both of its roles, and
/// this request must not remove a broker.
pub async fn controller(
    ctx: RequestContext,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let id = request.controller_id;
    let check = |image: &Image| match image.nodes.get(&NodeId(id)) {
        None => {
            let message = format!("Controller ID {id} is not currently registered.");
            Err((ErrorCode::CONTROLLER_ID_NOT_REGISTERED, message))
        }
        Some(node) if node.is_broker => {
            let message = format!(
                "Node {id} is a broker, and has no separate registration as a controller. To \
                 remove the whole node, unregister it as a broker."
            );
            Err((ErrorCode::InvalidRequest.code(), message))
        }
        Some(_) => Ok(()),
    };
    let (code, message) = unregister(&ctx, NodeId(id), false, check).await;
    UnregisterControllerResponse::default().with_error_code(code).with_error_message(message)
}

async fn unregister(
    ctx: &RequestContext,
    node: NodeId,
    is_for_good: bool,
    check: impl FnOnce(&Image) -> Result<(), (i16, String)>,
) -> (i16, Option<StrBytes>) {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => return (denied.code().code(), denied.wire_message()),
    };

    // The check reads this shard's image, and clients do not retry its errors.
    if let Err(error) = cluster.refresh_image().await {
        return (error.code().code(), Some(error.to_string().into()));
    }
    if let Err((code, message)) = check(&cluster.image()) {
        return (code, Some(message.into()));
    }

    let outcome = cluster
        .shard()
        .on(METADATA_SHARD, move |there| async move {
            there.cluster.voters.unregister(node, is_for_good).await
        })
        .await;
    match outcome {
        Ok(Ok(())) => (ErrorCode::None.code(), None),
        Ok(Err(rejection)) => (rejection.code().code(), Some(rejection.to_string().into())),
        Err(error) => (error.code().code(), Some(error.to_string().into())),
    }
}
