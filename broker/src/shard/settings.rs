//! The node's current settings: the config file, overridden by dynamic broker configs.
//!
//! Lives on: every shard; updated when an image changes the broker configs. The image itself
//! resolves the values that topics inherit (retention, sizes). This module covers node-level
//! values: connection limits, the cleaner's backoff, producer expiry. Source: Kafka's
//! `DynamicBrokerConfig`.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use runtime::task::{self, Class};
use runtime::time::{Instant, timeout};

use super::{METADATA_SHARD, Shard};
use crate::metadata::Image;

/// The least pause between two passes over a shard's partitions, per partition. It keeps a short
/// period from occupying the core, and reaches the default periods only above 150,000 partitions.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);

impl Shard {
    /// The current settings. Static ones are also in `node.config`.
    pub(crate) fn settings(&self) -> Rc<NodeConfig> {
        self.settings.borrow().clone()
    }

    /// The pause between two passes over this shard's partitions, for a configured `period`.
    pub(super) fn pause_between_passes(&self, period: Duration) -> Duration {
        let partitions = u32::try_from(self.partitions.borrow().len()).unwrap_or(u32::MAX);
        period.max(PAUSE_PER_PARTITION * partitions)
    }

    /// Pauses between two passes for a dynamic period. A new value applies to the current pause.
    pub(super) async fn sleep_for_setting(&self, period: impl Fn(&NodeConfig) -> Duration) {
        let started = Instant::now();
        loop {
            let pause = self.pause_between_passes(period(&self.settings()));
            let remaining = pause.saturating_sub(started.elapsed());
            if timeout(remaining, self.installed.notified()).await.is_err() {
                return;
            }
        }
    }

    /// Waits until this shard installs another image.
    pub(crate) async fn next_image(&self) {
        self.installed.notified().await;
    }

    /// Applies the broker configs that changed from `before` to `image`.
    pub(super) fn follow_settings(self: &Rc<Self>, before: &Image, image: &Image) {
        if Arc::ptr_eq(before.defaults(), image.defaults()) {
            return;
        }
        let settings = match NodeConfig::with_values((**image.defaults()).clone()) {
            Ok(settings) => settings,
            Err(error) => {
                return tracing::warn!(%error, "dynamic broker configs are inconsistent; not applying them");
            }
        };
        if self.id == METADATA_SHARD {
            for warning in image.defaults().dynamic_warnings(before.defaults()) {
                tracing::warn!("dynamic broker config {warning}");
            }
            let limits = &settings.limits;
            let overrides = limits.address_overrides();
            self.node.connections.set(
                limits.connections_max,
                limits.connections_per_ip_max,
                overrides,
            );
        }
        if let Some(server) = &*self.running_server.borrow() {
            server.set_accepts_per_second(settings.limits.connection_rate_max);
        }
        self.settings.replace(Rc::new(settings));
        self.resolve_connection_overrides();
    }

    /// Adds the host names of `max.connections.per.ip.overrides` to the limits, in the background.
    pub(super) fn resolve_connection_overrides(self: &Rc<Self>) {
        let (shard, settings) = (self.clone(), self.settings());
        if self.id != METADATA_SHARD
            || settings.limits.connections_per_ip_overrides.hosts.is_empty()
        {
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
            if Rc::ptr_eq(&settings, &shard.settings()) {
                let connections = &shard.node.connections;
                connections.set(limits.connections_max, limits.connections_per_ip_max, overrides);
            }
        };
        task::spawn(Class::Background, resolve).detach();
    }
}
