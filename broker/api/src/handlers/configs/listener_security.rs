//! Checks a change of TLS or SASL configs before it is stored.
//!
//! Such a change needs Alter on the cluster, because it can let its author log in as any user. For
//! this node, what it names is loaded: as in Kafka, a key store that cannot be read is rejected.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{BrokerValues, DynamicScope, InvalidConfig};
use metadata::{ConfigResource, Image};
use protocol::ErrorCode;

use super::alter_configs::AlterResource;
use super::api_error::ApiError;
use super::resource;
use crate::request_context::{Authorized, Operation, RequestContext, Resource};

/// Checks Alter on the cluster if the request changes a TLS or SASL key.
pub(super) fn authorize(
    ctx: &RequestContext,
    requested: Authorized<AlterResource>,
) -> Result<Authorized<AlterResource>, ApiError> {
    if changes_logins(ctx.metadata().image_for(&requested), &requested) {
        ctx.cluster(Operation::Alter).map_err(|_| denial())?;
    }
    Ok(requested)
}

/// Whether the request names a TLS or SASL key, or discards one by replacing all overrides.
/// Values are not compared, or the response would confirm a guessed password.
pub(super) fn changes_logins(image: &Image, requested: &AlterResource) -> bool {
    if requested.kind != resource::BROKER {
        return false;
    }
    let target = resource::to_alter(image, requested.kind, &requested.name).ok();
    let discarded = target.filter(|_| requested.replaces).and_then(|it| image.configs.get(&it));
    let named = requested.alterations.iter().flatten().map(|alteration| &alteration.name);
    named.chain(discarded.into_iter().flat_map(BTreeMap::keys)).any(|it| config::is_login_key(it))
}

pub(super) fn denial() -> ApiError {
    let message = "Changing TLS or SASL configs needs the Alter operation on the cluster.";
    ApiError::new(ErrorCode::ClusterAuthorizationFailed, message)
}

/// Replaces the alterations of this node with an error if the result would not load.
pub(super) async fn validate(ctx: &RequestContext, requested: &mut [AlterResource]) {
    // A denial is reported, and audited, with each resource.
    let is_due = requested.iter().any(|requested| requested.kind == resource::BROKER)
        && ctx.allows(Operation::AlterConfigs, Resource::CLUSTER);
    let Some(Ok(cluster)) = is_due.then(|| ctx.cluster(Operation::AlterConfigs)) else { return };
    let (node, image) = (&cluster.shard().node, &cluster.image());
    let own = ConfigResource::Broker(Some(node.node_id()));
    let is_own = |it: &&mut AlterResource| {
        resource::to_alter(image, it.kind, &it.name).is_ok_and(|target| target == own)
    };
    if !node.authentication().has_endpoints() {
        return;
    }
    // Another spelling of the node's id names the same resource.
    let mut changes = requested.iter_mut().filter(is_own);
    let Some(requested) = changes.next() else { return };
    for duplicate in changes {
        let message = "Each resource must appear at most once.".to_owned();
        duplicate.alterations = Err(InvalidConfig::Rule(message));
    }
    let Some(after) = altered(image, &own, requested) else { return };
    let (node, before) = (Arc::clone(node), Arc::clone(image.defaults()));
    let validate = move || node.authentication().validate(&before, &after);
    if let Err(error) = runtime::task::blocking(validate).await {
        requested.alterations = Err(InvalidConfig::Rule(error.to_string()));
    }
}

/// The node's values after the change; `None` if the ordinary checks will reject it.
fn altered(image: &Image, own: &ConfigResource, requested: &AlterResource) -> Option<BrokerValues> {
    let none = BTreeMap::new();
    let layer = |resource| image.configs.get(resource).unwrap_or(&none);
    let from = if requested.replaces { &none } else { layer(own) };
    let alterations = requested.alterations.as_ref().ok()?;
    config::check_shape(alterations).ok()?;
    let mut values = BrokerValues::clone(image.defaults());
    let node_layer = values.alter_dynamic(DynamicScope::Node, from, alterations).ok()?;
    values.set_dynamic(layer(&ConfigResource::Broker(None)), &node_layer);
    Some(values)
}
