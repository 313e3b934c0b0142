//! The node's current settings: the config file, overridden by dynamic broker configs.
//!
//! Lives on: every shard; updated when an image changes the broker configs. The image itself
//! resolves the values that topics inherit (retention, sizes). This module covers node-level
//! values: connection limits, the cleaner's backoff, producer expiry. Source: Kafka's
//! `DynamicBrokerConfig`.

use std::rc::Rc;
use std::time::Duration;

use config::NodeConfig;
use metadata::{ImageDelta, METADATA_SHARD};
use runtime::time::{Instant, timeout};

use crate::shard::ReplicaShard;

/// The least pause between two passes over a shard's partitions, per partition. It keeps a short
/// period from occupying the core, and reaches the default periods only above 150,000 partitions.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);

/// The pause between two passes over this shard's partitions, for a configured `period`.
pub(crate) fn pause_between_passes(shard: &Rc<ReplicaShard>, period: Duration) -> Duration {
    let partitions = u32::try_from(shard.partitions.count()).unwrap_or(u32::MAX);
    period.max(PAUSE_PER_PARTITION * partitions)
}

/// Pauses between two passes for a dynamic period. A new value applies to the current pause.
pub(crate) async fn sleep_for_setting(
    shard: &Rc<ReplicaShard>,
    period: impl Fn(&NodeConfig) -> Duration,
) {
    let started = Instant::now();
    loop {
        let pause = pause_between_passes(shard, period(&shard.settings()));
        let remaining = pause.saturating_sub(started.elapsed());
        if timeout(remaining, shard.images.next()).await.is_err() {
            return;
        }
    }
}

/// Applies the broker configs that changed.
pub(crate) fn follow_settings(shard: &Rc<ReplicaShard>, delta: &ImageDelta<'_>) {
    if !delta.defaults_changed() {
        return;
    }
    let (before, image) = (delta.before, delta.image);
    let settings = match NodeConfig::with_values((**image.defaults()).clone()) {
        Ok(settings) => settings,
        Err(error) => {
            return tracing::warn!(%error, "dynamic broker configs are inconsistent; not applying them");
        }
    };
    if shard.id == METADATA_SHARD {
        shard.node.drives.set_cordoned(settings.drives.cordoned.clone());
        for warning in image.defaults().dynamic_warnings(before.defaults()) {
            tracing::warn!("dynamic broker config {warning}");
        }
    }
    let previous = shard.images.replace_settings(settings);
    // The only node-level value in the config of a log.
    if previous.producer_id_expiration != shard.settings().producer_id_expiration {
        for partition in shard.owned() {
            let has_replicas = partition.log.config().has_replicas;
            let config = shard.logs().log_config(partition.state.borrow().config(), has_replicas);
            partition.log.set_config(config);
        }
    }
}
