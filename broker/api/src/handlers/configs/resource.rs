//! Config resources, which requests identify by a type code and a name.

use config::KeyType;
use metadata::{ConfigResource, Image, NodeId, Topic, shard_with_id};
use protocol::ErrorCode;

use super::api_error::ApiError;
use crate::handlers::topics::is_valid_name;
use crate::request_context::Resource;

/// Wire codes of the resource types.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const BROKER_LOGGER: i8 = 8;
pub(super) const CLIENT_METRICS: i8 = 16;
pub(super) const GROUP: i8 = 32;

/// The resource whose ACLs guard a config resource.
pub(super) fn guard(kind: i8, name: &str) -> Resource<'_> {
    match kind {
        TOPIC => Resource::topic(name),
        GROUP => Resource::group(name),
        _ => Resource::CLUSTER,
    }
}

/// A live topic by name.
pub(super) fn topic<'a>(image: &'a Image, name: &str) -> Result<&'a Topic, ApiError> {
    match image.visible_topic(name) {
        Some(topic) => Ok(topic),
        None if is_valid_name(name) => Err(ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("The topic '{name}' does not exist."),
        )),
        None => Err(ApiError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic name is invalid: '{name}'"),
        )),
    }
}

/// Parses a broker id; an empty name means the cluster-wide default. A shard has the configs of its
/// node.
pub(super) fn broker(image: &Image, name: &str) -> Result<Option<NodeId>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    let id = name.parse().map(NodeId);
    let id = id.map(|id| Some(shard_with_id(image, id).map_or(id, |(node, _)| node)));
    id.map_err(|_| {
        ApiError::invalid_request(format!("Broker id must be an integer, but it is: {name}"))
    })
}

/// Whether this is a valid name of a nonexistent topic. Its configs are validated before the
/// missing topic is reported.
pub(super) fn is_missing_topic(image: &Image, kind: i8, name: &str) -> bool {
    kind == TOPIC && is_valid_name(name) && image.topic(name).is_none()
}

/// Whether a key of this resource type is a list, and so supports APPEND and SUBTRACT.
pub(super) fn is_list(kind: i8, name: &str) -> bool {
    let key = match kind {
        TOPIC => config::topic_key(name),
        BROKER => config::broker_key(name),
        GROUP => config::group_key(name),
        // Kafka allows no APPEND on client metrics keys, although two of them are lists.
        _ => None,
    };
    key.is_some_and(|key| key.key_type == KeyType::List)
}

/// Whether this is a known resource type.
pub(super) fn is_known(kind: i8) -> bool {
    [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP].contains(&kind)
}

/// The resource whose overrides a request changes.
pub(super) fn to_alter(image: &Image, kind: i8, name: &str) -> Result<ConfigResource, ApiError> {
    match kind {
        TOPIC if name.is_empty() => {
            Err(ApiError::invalid_request("Default topic resources are not allowed."))
        }
        TOPIC => topic(image, name).map(|topic| ConfigResource::Topic(topic.id)),
        BROKER => match broker(image, name)? {
            Some(id) if !image.nodes.contains_key(&id) => {
                let message = format!("Unexpected broker id {}: no such node", id.0);
                Err(ApiError::invalid_request(message))
            }
            node => Ok(ConfigResource::Broker(node)),
        },
        GROUP if name.is_empty() => {
            Err(ApiError::invalid_request("Default group resources are not allowed."))
        }
        GROUP => Ok(ConfigResource::Group(name.to_owned())),
        BROKER_LOGGER => {
            Err(ApiError::invalid_request("Only IncrementalAlterConfigs changes log levels."))
        }
        CLIENT_METRICS if name.is_empty() => {
            Err(ApiError::invalid_request("Default client metrics resources are not allowed."))
        }
        CLIENT_METRICS => Ok(ConfigResource::ClientMetrics(name.to_owned())),
        other => Err(ApiError::invalid_request(format!("Unexpected resource type {other}"))),
    }
}
