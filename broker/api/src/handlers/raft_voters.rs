//! AddRaftVoter and RemoveRaftVoter (keys 80 and 81): change the metadata voters (KIP-853).
//!
//! Any node accepts these requests and forwards them to the leader of the metadata group, as a
//! Kafka broker does. The endpoints in AddRaftVoter are ignored, because a node announces its peer
//! address when it registers. The response always waits for the change to commit, even if a version
//! 1 request asks for an earlier one.

use cluster::VoterChange;
use context::Sharded;
use metadata::{METADATA_SHARD, NodeId, TopicId};
use protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use protocol::{ErrorCode, StrBytes};

use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// RemoveRaftVoter has no timeout field; this matches the admin client's request timeout.
const REMOVAL_MS: u64 = 30_000;

/// The error code and message, or `None` on success.
type Outcome = Option<(ErrorCode, String)>;

/// Handles an AddRaftVoter request.
pub async fn add(ctx: RequestContext, request: AddRaftVoterRequest) -> AddRaftVoterResponse {
    let change = VoterChange {
        add: true,
        node: NodeId(request.voter_id),
        directory: TopicId(request.voter_directory_id.into_bytes()),
        timeout_ms: u64::try_from(request.timeout_ms).unwrap_or(0),
    };
    let response = AddRaftVoterResponse::default();
    match execute(&ctx, request.cluster_id.as_deref(), change).await {
        None => response.with_error_message(None),
        Some((error, message)) => response
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(message))),
    }
}

/// Handles a RemoveRaftVoter request.
pub async fn remove(
    ctx: RequestContext,
    request: RemoveRaftVoterRequest,
) -> RemoveRaftVoterResponse {
    let change = VoterChange {
        add: false,
        node: NodeId(request.voter_id),
        directory: TopicId(request.voter_directory_id.into_bytes()),
        timeout_ms: REMOVAL_MS,
    };
    let response = RemoveRaftVoterResponse::default();
    match execute(&ctx, request.cluster_id.as_deref(), change).await {
        None => response.with_error_message(None),
        Some((error, message)) => response
            .with_error_code(error.code())
            .with_error_message(Some(StrBytes::from_string(message))),
    }
}

async fn execute(ctx: &RequestContext, cluster_id: Option<&str>, change: VoterChange) -> Outcome {
    let cluster = match ctx.cluster(Operation::Alter) {
        Ok(cluster) => cluster,
        Err(denied) => return Some((denied.code(), denied.message().to_owned())),
    };
    let image = cluster.image();
    if cluster_id.is_some_and(|id| *id != *image.cluster_id) {
        let message = "The clusterId in the request does not match that found on the server";
        return Some((ErrorCode::InconsistentClusterId, message.to_owned()));
    }
    if change.node.0 < 0 || change.directory == TopicId::ZERO {
        let which = if change.add { "Add" } else { "Remove" };
        let message = format!("{which} voter request didn't include a valid voter");
        return Some((ErrorCode::InvalidRequest, message));
    }
    let changed = cluster
        .shard()
        .on(METADATA_SHARD, |there| async move { there.cluster.voters.change_voters(change).await })
        .await;
    changed.err().map(|rejection| (rejection.code(), rejection.to_string()))
}
