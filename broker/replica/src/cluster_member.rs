//! What a shard's replicas need to know when the node is part of a cluster.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use metadata::{PartitionId, RaftGroupId};
use runtime::collections::HashMap;

/// A shard's standing in its cluster; a standalone node has none.
#[derive(Default)]
pub struct ClusterMember {
    /// This node is registered and has applied all earlier metadata.
    registered: Cell<bool>,
    /// Newest metadata index that this leader has put into the log of a group.
    bound_metadata: RefCell<HashMap<RaftGroupId, u64>>,
    /// Partitions that were removed from this shard and whose files have not been cleared yet.
    pub(crate) removing: RefCell<BTreeSet<PartitionId>>,
}

impl ClusterMember {
    /// Whether data groups may be hosted.
    pub fn is_registered(&self) -> bool {
        self.registered.get()
    }

    pub fn set_registered(&self) {
        self.registered.set(true);
    }

    /// The newest metadata index written to the group's log; see `leadership.rs`.
    pub(crate) fn bound_metadata(&self, group: RaftGroupId) -> u64 {
        self.bound_metadata.borrow().get(&group).copied().unwrap_or(0)
    }

    /// Records that the group's later log entries require this metadata index.
    pub(crate) fn bind_metadata(&self, group: RaftGroupId, index: u64) {
        self.bound_metadata.borrow_mut().insert(group, index);
    }
}
