//! What the checkpoints and the WAL held when the node started.
//!
//! Lives on: every shard, until startup is complete.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use local_store::log::LogState;
use metadata::PartitionId;

use crate::wal_ends::WalEnds;

/// The checkpointed state of a partition.
#[derive(Clone, Debug)]
pub struct RecoveredLog {
    /// The state of its segments.
    pub state: LogState,
    /// The broker's part, see `PartitionExtra`.
    pub extra: Vec<u8>,
}

/// The logs that a shard opens its partitions from.
#[derive(Default)]
pub(crate) struct RecoveredLogs {
    /// The checkpointed logs of all shards.
    pub logs: RefCell<Arc<BTreeMap<PartitionId, RecoveredLog>>>,
    pub wal_ends: WalEnds,
}

impl RecoveredLogs {
    /// The partition's end offset in the checkpoints that the node started from.
    pub fn checkpointed_end(&self, id: PartitionId) -> i64 {
        self.logs.borrow().get(&id).map_or(0, |log| log.state.end_offset)
    }

    /// Drops everything at the end of startup.
    pub fn clear(&self) {
        self.logs.take();
        self.wal_ends.clear();
    }
}
