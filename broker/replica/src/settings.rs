//! Spaces the periodic passes over a shard's partitions.

use std::time::Duration;

/// The least pause between two passes over a shard's partitions, per partition. It keeps a short
/// period from occupying the core, and reaches the default periods only above 150,000 partitions.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(100);

/// The pause between two passes over this shard's partitions, for a configured `period`.
pub fn pause_between_passes(partitions: &crate::Partitions, period: Duration) -> Duration {
    let partitions = u32::try_from(partitions.count()).unwrap_or(u32::MAX);
    period.max(PAUSE_PER_PARTITION * partitions)
}
