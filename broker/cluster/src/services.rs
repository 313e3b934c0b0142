//! The types that still borrow the shard: copying from other replicas, and disk reports.

use std::rc::Rc;

use crate::{
    ClusterShard, DiskReports, ReassignmentCalls, ReassignmentCopier, Repairer, ReplicaCopier,
    ReplicaReader,
};

impl ClusterShard {
    /// Copies what a lagging replica cannot get from the Raft log.
    pub fn copier(self: &Rc<Self>) -> ReplicaCopier<'_> {
        ReplicaCopier { shard: self }
    }

    /// Exchanges reports on full disks.
    pub fn disks(self: &Rc<Self>) -> DiskReports<'_> {
        DiskReports { shard: self }
    }

    /// Handles the peer calls of reassignments.
    pub fn reassignment_calls(self: &Rc<Self>) -> ReassignmentCalls<'_> {
        ReassignmentCalls { shard: self }
    }

    /// Fills the replicas that reassignments add to this shard.
    pub fn reassignment_copier(self: &Rc<Self>) -> ReassignmentCopier<'_> {
        ReassignmentCopier { shard: self }
    }

    /// Rewrites corrupt segments from other replicas.
    pub fn repairer(self: &Rc<Self>) -> Repairer<'_> {
        Repairer { shard: self }
    }

    /// Reads batches from and for other replicas.
    pub fn replica_reader(self: &Rc<Self>) -> ReplicaReader<'_> {
        ReplicaReader { shard: self }
    }
}
