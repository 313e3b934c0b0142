//! The services of the layer. Each borrows the shard, and keeps its own state private to its module.

use std::rc::Rc;

use crate::{
    ClusterFormation, ClusterShard, DiskReports, MetadataWriter, PeerLink, ReassignmentCalls,
    ReassignmentCopier, ReassignmentDriver, Registration, Repairer, ReplicaCopier, ReplicaReader,
    Startup, Voters,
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

    /// Forms the cluster and admits nodes to it.
    pub fn formation(self: &Rc<Self>) -> ClusterFormation<'_> {
        ClusterFormation { shard: self }
    }

    /// Use the field `metadata_writer`.
    pub fn leases(&self) -> &Rc<MetadataWriter> {
        &self.metadata_writer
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

    /// Finds the cluster and registers this node.
    pub fn registration(self: &Rc<Self>) -> Registration<'_> {
        Registration { shard: self }
    }

    /// Rewrites corrupt segments from other replicas.
    pub fn repairer(self: &Rc<Self>) -> Repairer<'_> {
        Repairer { shard: self }
    }

    /// Reads batches from and for other replicas.
    pub fn replica_reader(self: &Rc<Self>) -> ReplicaReader<'_> {
        ReplicaReader { shard: self }
    }

    /// Starts the metadata group and registers this node.
    pub fn startup(self: &Rc<Self>) -> Startup<'_> {
        Startup { shard: self }
    }

    /// Adds and removes the voters of the metadata group.
    pub fn voters(self: &Rc<Self>) -> Voters<'_> {
        Voters { shard: self }
    }
}
