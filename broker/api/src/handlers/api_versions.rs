//! ApiVersions (key 18): the first request of every connection (KIP-35, KIP-511, KIP-584).

use metadata::{FormatVersion, NodeId};
use protocol::api_versions::{Feature, destination, is_software_name, response};
use protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use protocol::{ApiKey, ErrorCode};
use server::Entrance;

use crate::request_context::RequestContext;
use crate::table;

/// First version in which a client sends its software name and version.
const SOFTWARE_NAME_FROM: i16 = 3;
/// How much of each a connection keeps for matching telemetry subscriptions.
const SOFTWARE_CHARS_MAX: usize = 128;

/// The features of this node with their finalized levels. Clients act on `transaction.version`
/// alone. The levels that gate APIs follow the format version.
pub(super) fn features(format: FormatVersion) -> [Feature; 6] {
    let since_v3 = |name, max_level| {
        let finalized_level = if format >= FormatVersion::V3 { max_level } else { 0 };
        Feature { name, min_level: 0, max_level, finalized_level }
    };
    [
        Feature { name: "metadata.version", min_level: 7, max_level: 30, finalized_level: 30 },
        Feature {
            name: FormatVersion::FEATURE,
            min_level: FormatVersion::V1.0.into(),
            max_level: FormatVersion::LATEST.0.into(),
            finalized_level: format.0.into(),
        },
        since_v3("transaction.version", 2),
        since_v3("group.version", 1),
        since_v3("share.version", 2),
        since_v3("streams.version", 1),
    ]
}

/// Handles an ApiVersions request of a supported version.
pub async fn handle(ctx: RequestContext, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let names = [&request.client_software_name, &request.client_software_version];
    if ctx.version() >= SOFTWARE_NAME_FROM && !names.iter().all(|name| is_software_name(name)) {
        return ApiVersionsResponse::default().with_error_code(ErrorCode::InvalidRequest.code());
    }
    if let Err(code) = check_destination(&ctx, &request) {
        return ApiVersionsResponse::default().with_error_code(code.code());
    }
    if ctx.version() >= SOFTWARE_NAME_FROM {
        let [name, version] = names.map(|it| it.chars().take(SOFTWARE_CHARS_MAX).collect());
        let _ = ctx.connection.client_software.set((name, version));
    }
    // All levels follow from the format version, which only grows: it serves as the epoch.
    let format = ctx.metadata().format_version();
    let mut response = response(ctx.version(), &features(format), i64::from(format.0) - 1);
    response.api_keys.retain(|api| table::is_advertised(api.api_key));
    if ctx.connection.entrance == Entrance::PeerPort {
        response.api_keys.retain(|api| table::is_for_controllers(api.api_key));
    }
    // As in Kafka without a receiver. librdkafka logs a line for every client that sees these APIs.
    if !ctx.has_telemetry_subscriptions() {
        let telemetry = [ApiKey::GetTelemetrySubscriptions as i16, ApiKey::PushTelemetry as i16];
        response.api_keys.retain(|api| !telemetry.contains(&api.api_key));
    }
    response
}

/// Sends a client back to its bootstrap servers if it meant to reach another node (KIP-1242).
fn check_destination(ctx: &RequestContext, request: &ApiVersionsRequest) -> Result<(), ErrorCode> {
    match destination(request) {
        (None, None) => Ok(()),
        (Some(cluster_id), Some(id)) => {
            let view = ctx.metadata();
            let is_here =
                cluster_id == view.cluster_id().as_bytes() && view.is_this_node(NodeId(id));
            if is_here { Ok(()) } else { Err(ErrorCode::RebootstrapRequired) }
        }
        (Some(_), None) | (None, Some(_)) => Err(ErrorCode::InvalidRequest),
    }
}
