//! Transitional: wires the features that have not left this crate. Each owner deletes their lines.

use std::rc::{Rc, Weak};

use crate::observers::ReplicaObserver;
use crate::shard::{Partition, ReplicaShard};

pub(crate) struct PendingFeatures(pub Weak<ReplicaShard>);

impl ReplicaObserver for PendingFeatures {
    fn partition_created(self: Rc<Self>, partition: &Rc<Partition>) {
        self.config_changed(partition);
    }

    fn config_changed(self: Rc<Self>, partition: &Rc<Partition>) {
        let Some(shard) = self.0.upgrade() else { return };
        shard.tiering().track(&partition.state.borrow());
    }

    fn remote_change_committed(self: Rc<Self>, partition: &Rc<Partition>, change: &[u8]) {
        let Some(shard) = self.0.upgrade() else { return };
        shard.tiering().apply(partition, change);
    }
}

impl ReplicaShard {
    /// Starts the background tasks that live as long as the shard.
    pub fn start_pending_features(self: &Rc<Self>) {
        self.transactions.run_gauges();
    }
}
