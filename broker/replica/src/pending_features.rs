//! Transitional: wires the features that have not left this crate. Each owner deletes their lines.

use std::rc::{Rc, Weak};

use crate::observers::ReplicaObserver;
use crate::shard::{Partition, ReplicaShard};

pub(crate) struct PendingFeatures(pub Weak<ReplicaShard>);

impl ReplicaObserver for PendingFeatures {
    fn hosting_started(self: Rc<Self>) {
        let Some(shard) = &self.0.upgrade() else { return };
        crate::stray_list::start_counting(shard);
        if shard.node.drives.is_several() {
            context::Sharded::spawn(
                shard,
                runtime::task::Class::Latency,
                crate::drive_space::follow_full_drives,
            );
        }
    }
}

impl ReplicaShard {
    /// Starts the background tasks that live as long as the shard.
    pub fn start_pending_features(self: &Rc<Self>) {
        self.observers.add(self);
        self.retention().run_retention();
        self.compactor().run_compaction();
        self.transactions.run_gauges();
        crate::scrubber::Scrubber::spawn(self);
    }
}
