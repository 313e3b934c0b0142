//! Applies the dynamic broker configs that limit connections.

use std::rc::Rc;

use context::{ImageSubscriber, connection_rules};
use metadata::{ImageDelta, METADATA_SHARD};
use runtime::task::{self, Class};

use crate::node::shard::Shard;

impl ImageSubscriber for Shard {
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>) {
        if !delta.defaults_changed() {
            return;
        }
        let (node, settings) = (&self.node, self.replicas.images.settings());
        if self.id == METADATA_SHARD {
            node.connections.set(connection_rules(&settings, &node.memory, &node.setup));
        }
        if let Some(server) = &*self.api.server.borrow() {
            server.set_accepts_per_second(settings.limits.connection_rate_max);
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
            let mut rules = connection_rules(&settings, &shard.node.memory, &shard.node.setup);
            rules.overrides.extend(overrides);
            shard.node.connections.set(rules);
        }
    };
    task::spawn(Class::Background, resolve).detach();
}
