//! ListConfigResources (key 74): the names of the resources that have configs (KIP-1142).

use metadata::ConfigResource;
use protocol::messages::list_config_resources_response::ConfigResource as Listed;
use protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use protocol::{ErrorCode, StrBytes};
use runtime::task::collect_sliced;

use super::resource::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC, is_known};
use crate::error_codes::KafkaCode;
use crate::request_context::{Operation, RequestContext};

/// Handles a ListConfigResources request. Version 0 lists only client metrics subscriptions.
pub async fn handle(
    ctx: RequestContext,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let response = ListConfigResourcesResponse::default();
    let image = match ctx.cluster(Operation::DescribeConfigs) {
        Ok(cluster) => cluster.image(),
        Err(denied) => return response.with_error_code(denied.code().code()),
    };
    let types = if ctx.version() == 0 { &[CLIENT_METRICS] } else { &request.resource_types[..] };
    if !types.iter().all(|kind| is_known(*kind)) {
        return response.with_error_code(ErrorCode::UnsupportedVersion.code());
    }
    let stored = || image.configs.iter().filter(|(_, values)| !values.is_empty()).map(|it| it.0);
    let mut listed = Vec::new();
    for kind in [GROUP, CLIENT_METRICS, BROKER_LOGGER, BROKER, TOPIC] {
        let names: Vec<String> = match kind {
            _ if !types.is_empty() && !types.contains(&kind) => continue,
            BROKER | BROKER_LOGGER => {
                let brokers = image.nodes.iter().filter(|(id, node)| {
                    !node.fenced && ctx.client_listener().reaches(&image, **id)
                });
                brokers.map(|(id, _)| id.0.to_string()).collect()
            }
            TOPIC => collect_sliced(image.visible_topics().map(|it| it.name.to_string())).await,
            _ => collect_sliced(stored().filter_map(|resource| name_of(kind, resource))).await,
        };
        let of_kind = Listed::default().with_resource_type(kind);
        let entry = |name| of_kind.clone().with_resource_name(StrBytes::from_string(name));
        listed.append(&mut collect_sliced(names.into_iter().map(entry)).await);
    }
    response.with_config_resources(listed)
}

fn name_of(kind: i8, resource: &ConfigResource) -> Option<String> {
    match (kind, resource) {
        (GROUP, ConfigResource::Group(name))
        | (CLIENT_METRICS, ConfigResource::ClientMetrics(name)) => Some(name.clone()),
        _ => None,
    }
}
