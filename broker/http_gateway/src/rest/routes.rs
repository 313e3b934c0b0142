//! Which handler serves which path of the proxy's metadata and produce routes.

use std::sync::Arc;

use http_server::{Method, Response};

use serde_json::json;

use super::{cluster, produce_v2, produce_v3, topics};
use crate::call::Call;
use crate::error::{GatewayError, Result};
use crate::response;

/// The media type of the responses of version 2.
pub(super) const V2_JSON: &str = "application/vnd.kafka.v2+json";

/// `GET /`, which health checks of the proxy call, and `GET /brokers`. As in Kafka, every user may.
pub(crate) fn route_root(call: &Call, path: &[&str]) -> Result<Response> {
    if path.is_empty() {
        return Ok(response::of_json(V2_JSON, &json!({})));
    }
    let image = call.user.image()?;
    let ids: Vec<i32> = image.brokers().filter(|it| !it.1.fenced).map(|it| it.0.0).collect();
    Ok(response::of_json(V2_JSON, &json!({ "brokers": ids })))
}

pub(crate) async fn route_v2(call: &Arc<Call>, path: &[&str]) -> Result<Response> {
    let method = call.request.method();
    let (is_get, is_post) = (method == Method::GET, method == Method::POST);
    match *path {
        [] if is_get => topics::list(call).await,
        [topic] if is_get => topics::describe(call, topic).await,
        [topic] if is_post => produce_v2::produce(call, topic, None).await,
        [topic, "partitions"] if is_get => topics::partitions(call, topic).await,
        [topic, "partitions", index] if is_get => topics::partition(call, topic, number(index)?),
        [topic, "partitions", index] if is_post => {
            produce_v2::produce(call, topic, Some(number(index)?)).await
        }
        [topic, "partitions", index, "offsets"] if is_get => {
            topics::offsets(call, topic, number(index)?).await
        }
        [] | [_] | [_, "partitions"] | [_, "partitions", _] | [_, "partitions", _, "offsets"] => {
            Err(GatewayError::Method)
        }
        _ => Err(GatewayError::NoRoute),
    }
}

pub(crate) async fn route_v3(call: &Arc<Call>, path: &[&str]) -> Result<Response> {
    let method = call.request.method();
    let (is_get, is_post) = (method == Method::GET, method == Method::POST);
    match *path {
        ["clusters"] if is_get => cluster::list(call),
        ["clusters", id] if is_get => cluster::describe(call, id),
        ["clusters", id, "topics", topic, "records"] if is_post => {
            produce_v3::produce(call, id, topic).await
        }
        ["clusters", id, "topics", topic, "records:batch"] if is_post => {
            produce_v3::produce_batch(call, id, topic).await
        }
        ["clusters"]
        | ["clusters", _]
        | ["clusters", _, "topics", _, "records" | "records:batch"] => Err(GatewayError::Method),
        _ => Err(GatewayError::NoRoute),
    }
}

fn number(partition: &str) -> Result<i32> {
    partition.parse().map_err(|_| GatewayError::coded(40402, "a partition is named by its number"))
}
