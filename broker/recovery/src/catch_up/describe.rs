//! The state that catch-up and reassignment copy, and the side that describes it.
//!
//! Lives on: the shard that hosts the group.

use std::rc::Rc;

use cluster::messages::UNAVAILABLE;
use cluster::{ClusterShard, Extended, MetadataWriter, Method, PeerCall};
use context::Images;
use metadata::{METADATA_SHARD, PartitionId, RaftGroupId};
use replica::{Backlog, LeaderTracker, Partitions, Raft};
use rpc::CallFailure;
use serde::{Deserialize, Serialize};

use crate::copy::{PartitionCopy, RemoteMark};

/// Asks for the image as records.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotMetadata;

impl PeerCall for SnapshotMetadata {
    const METHOD: Method = Method::MetadataSnapshot;
    type Response = MetadataSnapshot;
}

/// The metadata up to an index.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MetadataSnapshot {
    pub index: u64,
    pub records: Vec<u8>,
}

/// Asks for a replica's state of the data group with this number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DescribeGroup(pub u64);

impl PeerCall for DescribeGroup {
    const METHOD: Method = Method::DescribeGroup;
    /// Extended by the mark of each partition, if any is tiered.
    type Response = Extended<GroupState, Vec<RemoteMark>>;
}

/// A replica's state of one data group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GroupState {
    /// Last entry applied.
    pub applied: u64,
    /// A metadata index at which all these partitions exist.
    pub metadata: u64,
    pub partitions: Vec<PartitionCopy>,
}

/// Asks the leader of a partition for its state.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DescribePartition(pub PartitionId);

impl PeerCall for DescribePartition {
    const METHOD: Method = Method::DescribePartition;
    type Response = Extended<PartitionCopy, RemoteMark>;
}

/// Describes the groups and partitions of this shard to the replicas that copy them.
pub(crate) struct StateSource {
    images: Images,
    partitions: Partitions,
    raft: Rc<Raft>,
    backlog: Rc<Backlog>,
    leadership: Rc<LeaderTracker>,
    metadata_writer: Rc<MetadataWriter>,
}

impl StateSource {
    pub(crate) fn new(cluster: &ClusterShard) -> Rc<StateSource> {
        let replicas = &cluster.replicas;
        let part = Rc::new(StateSource {
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            raft: replicas.raft.clone(),
            backlog: replicas.backlog.clone(),
            leadership: replicas.leadership.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
        });
        let peers = &cluster.peers;
        peers.register_fallible(&part, async |DescribeGroup(group), part, _| {
            part.describe_group(RaftGroupId(group))
        });
        peers.register_fallible(&part, async |DescribePartition(id), part, _| {
            part.describe_led(id).await
        });
        if replicas.shard.id == METADATA_SHARD {
            peers.register(&part, async |SnapshotMetadata, part| part.snapshot_metadata());
        }
        part
    }

    fn snapshot_metadata(&self) -> MetadataSnapshot {
        let records = self.metadata_writer.applied().snapshot_for_peer();
        MetadataSnapshot { index: self.metadata_writer.applied_index(), records }
    }

    fn describe_group(
        &self,
        group: RaftGroupId,
    ) -> Result<Extended<GroupState, Vec<RemoteMark>>, CallFailure> {
        let image = self.images.current();
        let here = || {
            CallFailure::new(UNAVAILABLE, format!("group {group} is not available on this shard"))
        };
        let is_current = !self.leadership.is_held(group) && !image.lags_in(group, image.node);
        let status = self.raft.status(group).filter(|_| is_current).ok_or_else(here)?;
        let applied = self.backlog.applied(group).unwrap_or_default().max(status.log_start);
        let partitions: Vec<_> =
            self.partitions.owned_in(group).iter().map(|it| PartitionCopy::of(it)).collect();
        let marks: Vec<_> = partitions.iter().map(|copy| copy.remote).collect();
        let state = GroupState { applied: applied.0, metadata: image.index, partitions };
        let has_remote = marks.iter().any(|mark| mark.is_set());
        Ok(Extended(state, has_remote.then_some(marks)))
    }

    /// The state of a partition that this shard leads.
    async fn describe_led(
        &self,
        id: PartitionId,
    ) -> Result<Extended<PartitionCopy, RemoteMark>, CallFailure> {
        let partition = self.partitions.get(id).filter(|it| it.state().leads());
        let copy = partition.map(|partition| PartitionCopy::of(&partition));
        let copy = copy.ok_or_else(|| CallFailure::new(UNAVAILABLE, "not the leader"))?;
        // With `memory` durability, a crash could lose batches on the leader that the copy keeps.
        let all_durable = self.raft.all_durable().await;
        all_durable.map_err(|error| CallFailure::new(UNAVAILABLE, error.to_string()))?;
        let mark = copy.remote;
        Ok(Extended(copy, mark.is_set().then_some(mark)))
    }
}
