//! `GET /v3/clusters[/{id}]`, from which a client learns the cluster id. As in Kafka, every user may.

use http_server::Response;
use metadata::Image;
use serde_json::{Value, json};

use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::{response, urls};

/// The gateway does not serve these, but clients that are generated from Confluent's OpenAPI
/// document reject a cluster without them.
const RELATIONS: [(&str, &str); 6] = [
    ("acls", "acls"),
    ("brokers", "brokers"),
    ("broker_configs", "broker-configs"),
    ("consumer_groups", "consumer-groups"),
    ("topics", "topics"),
    ("partition_reassignments", "topics/-/partitions/-/reassignment"),
];

pub(super) fn list(call: &Call) -> Result<Response> {
    let image = call.user.image()?;
    let list = json!({
        "kind": "KafkaClusterList",
        "metadata": { "self": clusters_url(call), "next": null },
        "data": [view(call, &image)],
    });
    Ok(response::of_json(response::JSON, &list))
}

pub(super) fn describe(call: &Call, id: &str) -> Result<Response> {
    check_id(call, id)?;
    Ok(response::of_json(response::JSON, &view(call, &*call.user.image()?)))
}

/// Rejects a request that is meant for another cluster.
pub(super) fn check_id(call: &Call, id: &str) -> Result<()> {
    let own = call.user.image()?.cluster_id.clone();
    match *own == *id {
        true => Ok(()),
        false => Err(GatewayError::coded(404, format!("Cluster not found; this one is {own}."))),
    }
}

fn view(call: &Call, image: &Image) -> Value {
    let id = &*image.cluster_id;
    let url = format!("{}/{id}", clusters_url(call));
    let mut view = json!({
        "kind": "KafkaCluster",
        "metadata": { "self": url, "resource_name": format!("crn:///kafka={id}") },
        "cluster_id": id,
    });
    if let Some(node) = image.controller {
        view["controller"] = json!({ "related": format!("{url}/brokers/{}", node.0) });
    }
    for (name, path) in RELATIONS {
        view[name] = json!({ "related": format!("{url}/{path}") });
    }
    view
}

fn clusters_url(call: &Call) -> String {
    let origin = urls::of_request(&call.request, call.user.gateway.broker.has_tls());
    format!("{}/v3/clusters", origin.unwrap_or_default())
}
