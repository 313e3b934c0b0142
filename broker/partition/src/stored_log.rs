//! What a checkpoint holds of a partition, from which its state is restored.

use local_store::log::{LeaderEpochs, LostRanges};

use crate::cold_log::ColdLog;
use crate::producer_state::ProducerStates;
use crate::purge::Purge;

/// The state of a partition as stored in its segments.
#[derive(Debug, Default)]
pub struct StoredLog {
    /// Leader epoch of the newest batch.
    pub leader_epoch: i32,
    /// First offset that may be read.
    pub log_start_offset: i64,
    /// Offset of the next batch.
    pub end: i64,
    /// The start offset of each leader epoch.
    pub epochs: LeaderEpochs,
    /// Idempotent producers at `end`.
    pub producers: ProducerStates,
    /// The records before the local log.
    pub cold_log: Option<Box<dyn ColdLog>>,
    /// How often the replica has moved between shards of this node.
    pub handovers: u64,
    /// How far tombstones may be missing.
    pub purge: Purge,
    /// The committed batches whose records the replica lacks.
    pub lost_ranges: LostRanges,
    /// The offset before which deleted records wait to be erased from the segments.
    pub unerased_end: Option<i64>,
}
