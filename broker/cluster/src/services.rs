//! The services of the layer. Each borrows the shard, and keeps its own state private to its module.

use std::rc::Rc;

use crate::{
    ClusterShard, DiskReports, MetadataWriter, PeerLink, ReassignmentCalls, ReassignmentCopier,
    ReassignmentDriver, Repairer, ReplicaCopier, ReplicaReader,
};

impl ClusterShard {
    /// Use the field `metadata_writer`.
    pub fn controller(&self) -> &Rc<MetadataWriter> {
        &self.metadata_writer
    }

    /// Copies what a lagging replica cannot get from the Raft log.
    pub fn copier(self: &Rc<Self>) -> ReplicaCopier<'_> {
        ReplicaCopier { shard: self }
    }

    /// Exchanges reports on full disks.
    pub fn disks(self: &Rc<Self>) -> DiskReports<'_> {
        DiskReports { shard: self }
    }

    /// Connects this shard to other nodes.
    pub fn link(self: &Rc<Self>) -> PeerLink<'_> {
        PeerLink { shard: self }
    }

    /// Sends and handles the peer calls of reassignments.
    pub fn reassignment_calls(self: &Rc<Self>) -> ReassignmentCalls<'_> {
        ReassignmentCalls { shard: self }
    }

    /// Fills the replicas that reassignments add to this shard.
    pub fn reassignment_copier(self: &Rc<Self>) -> ReassignmentCopier<'_> {
        ReassignmentCopier { shard: self }
    }

    /// Advances reassignments; on the leader of the metadata group.
    pub fn reassignment_driver(self: &Rc<Self>) -> ReassignmentDriver<'_> {
        ReassignmentDriver { shard: self }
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
