//! The metrics of links to other clusters.

use std::sync::Arc;
use std::time::Duration;

/// One link on one shard or node.
#[derive(Clone, Debug, Default)]
pub struct LinkStats {
    pub name: Arc<str>,
    /// Mirror partitions that are led here and have not failed.
    pub partitions: u64,
    /// Those whose last attempt to copy failed.
    pub partitions_interrupted: u64,
    /// The offsets that they lack, as of their last fetch.
    pub lag_records: u64,
    /// The longest time since one of them was known to be caught up.
    pub lag: Duration,
    pub copied_bytes: u64,
    /// Zero except on the node that syncs the link.
    pub topics_failed: u64,
    /// The time since the last complete sync; zero on other nodes.
    pub sync_age: Duration,
}

impl LinkStats {
    /// Adds the part of another shard to the totals of each link.
    pub(super) fn add_to(self, totals: &mut Vec<LinkStats>) {
        let Some(total) = totals.iter_mut().find(|it| it.name == self.name) else {
            return totals.push(self);
        };
        total.partitions += self.partitions;
        total.partitions_interrupted += self.partitions_interrupted;
        total.lag_records = total.lag_records.saturating_add(self.lag_records);
        total.lag = total.lag.max(self.lag);
        total.copied_bytes += self.copied_bytes;
        total.topics_failed += self.topics_failed;
        total.sync_age = total.sync_age.max(self.sync_age);
    }
}
