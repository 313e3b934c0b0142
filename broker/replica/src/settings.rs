//! The node's current settings: the config file, overridden by dynamic broker configs.
//!
//! Lives on: every shard; updated when an image changes the broker configs. The image itself
//! resolves the values that topics inherit (retention, sizes). This module covers node-level
//! values: connection limits, the cleaner's backoff, producer expiry. Source: Kafka's
//! `DynamicBrokerConfig`.

use std::rc::Rc;
use std::time::Duration;

use config::NodeConfig;
use runtime::time::{Instant, timeout};

use crate::partition_table::Partitions;
use crate::shard::ReplicaShard;

/// The least pause between two passes over a shard's partitions, per partition. It keeps a short
/// period from occupying the core, and reaches the default periods only above 150,000 partitions.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);

/// The pause between two passes over this shard's partitions, for a configured `period`.
pub fn pause_between_passes(partitions: &Partitions, period: Duration) -> Duration {
    let partitions = u32::try_from(partitions.count()).unwrap_or(u32::MAX);
    period.max(PAUSE_PER_PARTITION * partitions)
}

/// Pauses between two passes for a dynamic period. A new value applies to the current pause.
pub(crate) async fn sleep_for_setting(
    shard: &Rc<ReplicaShard>,
    period: impl Fn(&NodeConfig) -> Duration,
) {
    let started = Instant::now();
    loop {
        let pause = pause_between_passes(&shard.partitions, period(&shard.settings()));
        let remaining = pause.saturating_sub(started.elapsed());
        if timeout(remaining, shard.images.next()).await.is_err() {
            return;
        }
    }
}
