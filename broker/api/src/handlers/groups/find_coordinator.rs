//! FindCoordinator (key 10): which node coordinates a group or a transactional id.
//!
//! The first request creates the coordinators' internal topic and responds once every shard knows
//! it, so clients need not retry.

use bytes::Bytes;
use metadata::NodeId;
use protocol::ErrorCode;
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use runtime::task::collect_sliced;
use server::{MemoryPermit, Reply};

use super::convert::wire;
use crate::codec::serve;
use crate::error_codes::KafkaCode;
use crate::request_context::{Denied, Operation, RequestContext, Resource};

const KEY_TYPE_GROUP: i8 = 0;
const KEY_TYPE_TRANSACTION: i8 = 1;
/// First version that asks for several keys.
const BATCHED_FROM: i16 = 4;

/// The coordinator's node, host and port, or an error code and message.
type Found = Result<(NodeId, String, u16), (ErrorCode, &'static str)>;

/// Handles a FindCoordinator request, unless the client should ask another node.
pub async fn handle(ctx: RequestContext, body: Bytes, permit: MemoryPermit) -> Reply {
    if let Some(reply) = ctx.metadata().dismissal(std::iter::empty()) {
        return reply;
    }
    serve(ctx, body, permit, find_all, |response| Some(&mut response.throttle_time_ms)).await
}

async fn find_all(ctx: RequestContext, request: FindCoordinatorRequest) -> FindCoordinatorResponse {
    let keys = match ctx.version() >= BATCHED_FROM {
        true => &request.coordinator_keys[..],
        false => std::slice::from_ref(&request.key),
    };
    // A failure to create the topic is logged there, and leaves the coordinator unavailable.
    if request.key_type == KEY_TYPE_GROUP
        && keys.iter().any(|key| ctx.allows(Operation::Describe, Resource::group(key)))
    {
        let _ = ctx.ensure_offsets_topic().await;
    }
    if request.key_type == KEY_TYPE_TRANSACTION
        && ctx.has_transactions()
        && keys.iter().any(|key| ctx.allows(Operation::Describe, Resource::transactional_id(key)))
    {
        let _ = ctx.ensure_transactions_topic().await;
    }
    ctx.wait_leaders_confirmed().await;
    if ctx.version() >= BATCHED_FROM {
        let find = |key: &protocol::StrBytes| coordinator(key, find(&ctx, request.key_type, key));
        let coordinators = collect_sliced(keys.iter().map(find)).await;
        return FindCoordinatorResponse::default().with_coordinators(coordinators);
    }
    let response = FindCoordinatorResponse::default();
    match find(&ctx, request.key_type, &request.key) {
        Ok((node, host, port)) => response
            .with_error_message(Some(wire("NONE")))
            .with_node_id(BrokerId(node.0))
            .with_host(wire(&host))
            .with_port(i32::from(port)),
        Err((code, message)) => response
            .with_error_code(code.code())
            .with_error_message(Some(wire(message)))
            .with_node_id(BrokerId(-1))
            .with_port(-1),
    }
}

fn coordinator(key: &str, found: Found) -> Coordinator {
    let entry = Coordinator::default().with_key(wire(key));
    match found {
        Ok((node, host, port)) => entry
            .with_error_message(Some(wire("")))
            .with_node_id(BrokerId(node.0))
            .with_host(wire(&host))
            .with_port(i32::from(port)),
        Err((code, message)) => entry
            .with_error_code(code.code())
            .with_error_message(Some(wire(message)))
            .with_node_id(BrokerId(-1))
            .with_port(-1),
    }
}

fn find(ctx: &RequestContext, key_type: i8, key: &str) -> Found {
    let deny = |denied: Denied| (denied.code(), denied.message());
    let placement = match key_type {
        KEY_TYPE_GROUP => ctx.group(Operation::Describe, key).map_err(deny)?.coordinator(),
        KEY_TYPE_TRANSACTION => {
            let transaction = ctx.transaction(Operation::Describe, key).map_err(deny)?;
            if !ctx.has_transactions() {
                let reason =
                    "transactions need millrace.format.version 3; finish the upgrade of all nodes";
                return Err((ErrorCode::CoordinatorNotAvailable, reason));
            }
            transaction.coordinator()
        }
        _ => return Err((ErrorCode::InvalidRequest, "the key type is not supported")),
    };
    let unavailable = (ErrorCode::CoordinatorNotAvailable, "the coordinator is not available");
    let view = ctx.metadata();
    let broker = placement.and_then(|it| view.live_broker(it.leader?, it.group));
    broker.map(|it| (it.id, it.host.to_owned(), it.port)).ok_or(unavailable)
}
