//! Applies the dynamic broker configs that limit connections.

use std::rc::Rc;

use metadata::{ImageDelta, METADATA_SHARD};
use replica::ImageSubscriber;
use runtime::task::{self, Class};

use crate::node::shard::Shard;

impl ImageSubscriber for Shard {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        if !delta.defaults_changed() {
            return;
        }
        let limits = &self.replicas.images.settings().limits;
        if self.id == METADATA_SHARD {
            let overrides = limits.address_overrides();
            self.node.connections.set(
                limits.connections_max,
                limits.connections_per_ip_max,
                overrides,
            );
        }
        if let Some(server) = &*self.api.server.borrow() {
            server.set_accepts_per_second(limits.connection_rate_max);
        }
        resolve_connection_overrides(&self);
    }
}

/// Adds the host names of `max.connections.per.ip.overrides` to the limits, in the background.
pub(super) fn resolve_connection_overrides(shard: &Rc<Shard>) {
    let (shard, settings) = (shard.clone(), shard.replicas.images.settings());
    if shard.id != METADATA_SHARD || settings.limits.connections_per_ip_overrides.hosts.is_empty() {
        return;
    }
    let resolve = async move {
        let limits = &settings.limits;
        let mut overrides = Vec::new();
        for (host, count) in &limits.connections_per_ip_overrides.hosts {
            match runtime::net::resolve(host, 0).await {
                Ok(found) => overrides.extend(found.iter().map(|at| (at.ip(), *count))),
                Err(error) => tracing::warn!(
                    host, %error,
                    "ignoring a host of max.connections.per.ip.overrides that does not resolve"
                ),
            }
        }
        overrides.extend(limits.address_overrides());
        // Newer settings have started a task of their own.
        if Rc::ptr_eq(&settings, &shard.replicas.images.settings()) {
            let connections = &shard.node.connections;
            connections.set(limits.connections_max, limits.connections_per_ip_max, overrides);
        }
    };
    task::spawn(Class::Background, resolve).detach();
}
