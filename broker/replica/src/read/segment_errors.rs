//! Handles the reads of a partition's segments that fail, for fetches and lookups alike.
//!
//! Lives on: the shard that owns the partition.

use std::rc::Rc;
use std::time::Duration;

use context::{LogRateLimiter, ShardContext};
use local_store::log::{Corruption, LogError};

use crate::hooks::observers::Observers;
use crate::partitions::partition::Partition;
use crate::read::part::ReadError;

/// Minimum interval between log messages about unreadable segments.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Counts, logs and publishes failed segment reads.
pub struct SegmentErrors {
    shard: ShardContext,
    observers: Observers,
    log: LogRateLimiter,
}

impl SegmentErrors {
    pub(crate) fn new(shard: &ShardContext, observers: &Observers) -> Rc<SegmentErrors> {
        let (shard, observers) = (shard.clone(), observers.clone());
        Rc::new(SegmentErrors { shard, observers, log: LogRateLimiter::default() })
    }

    /// Notifies the observers of the segments that the log already knows to need a repair.
    pub fn repair_if_corrupt(&self, partition: &Partition) {
        for base_offset in partition.known_holes().segments_to_repair() {
            self.observers.notify(|it| it.corruption_found(partition.id, base_offset));
        }
    }

    /// Handles a failed segment read and publishes any corruption. Logs at most once
    /// per second and shard, because a consumer may retry the same offset indefinitely.
    pub fn report(&self, partition: &Partition, error: &LogError) -> ReadError {
        self.shard.metrics.segment_read_errors.add(1);
        self.observers.notify(|it| it.file_error(partition, error));
        if let Some(base_offset) = error.corrupt_segment() {
            partition.log.note_corruption(base_offset, Corruption::Found);
            self.observers.notify(|it| it.corruption_found(partition.id, base_offset));
        }
        if self.log.is_due(LOG_INTERVAL) {
            tracing::error!(partition = partition.name(), %error, "failed to read segment");
        }
        if error.corrupt_segment().is_some() { ReadError::Corrupt } else { ReadError::Storage }
    }
}
