//! How often deleted records are erased.

use std::time::Duration;

use config::NodeConfig;

/// The time between two erasures. Each needs a checkpoint, so they are no more frequent than those.
pub(super) fn period(config: &NodeConfig) -> Duration {
    config.retention_check_interval.max(config.checkpoint_interval)
}
