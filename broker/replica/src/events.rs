//! The calls that the replica layer makes to the layers above it.
//!
//! The binary wires them at boot. All run on the replicas' own shard, with no partition borrowed
//! unless a method only reads.

use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use local_store::log::{AbortedTransaction, ReadBatches, ReadRequest, ResumePoint};
use metadata::{OfflineSet, PartitionId, RaftGroupId};
use partition::PeerCompaction;
use raft_group::{Committed, LeadershipChange, SnapshotOffer};

use crate::aborted::AbortQuery;
use crate::checkpoint_update::MetadataChanges;
use crate::copy_buffer::CopyBuffer;
use crate::copy_error::CopyError;
use crate::read::ReadError;
use crate::shard::Partition;

/// Events of a shard's replicas that concern the cluster, and what they need to know about it.
pub trait ClusterEvents: OtherReplicas {
    /// An entry of the metadata group is committed.
    fn metadata_committed(self: Rc<Self>, entry: &Committed);
    /// The applied index of the metadata log and the image as records; on the metadata shard.
    fn metadata_snapshot(&self) -> (u64, Vec<u8>);
    /// The metadata, and its entries after the index `since`; on the metadata shard.
    fn metadata_changes(&self, since: Option<u64>) -> MetadataChanges;
    /// The leadership of the metadata group changed.
    fn metadata_leadership_changed(self: Rc<Self>, change: LeadershipChange);
    /// This node leads a data group and has applied the entries of earlier terms.
    fn became_leader(self: Rc<Self>, group: RaftGroupId, term: u64);
    /// This node no longer leads a data group.
    fn became_follower(self: Rc<Self>, group: RaftGroupId, term: u64);
    /// A group cannot catch up from its leader's log.
    fn snapshot_offered(self: Rc<Self>, offer: SnapshotOffer);
    /// The segment with this base offset is corrupt.
    fn corruption_found(self: Rc<Self>, id: PartitionId, base_offset: i64);
    /// These are now the offline replicas of this shard.
    fn offline_replicas_changed(self: Rc<Self>, offline: OfflineSet);
    /// The disk is full, or was at the last check; on the metadata shard.
    fn disk_state_changed(self: Rc<Self>);
}

/// Requests to the replicas of a partition on other nodes.
pub trait OtherReplicas {
    /// Serves a read that failed locally; returns `failed` if no replica can.
    fn read_elsewhere(
        self: Rc<Self>,
        id: PartitionId,
        request: ReadRequest,
        failed: ReadError,
    ) -> LocalBoxFuture<'static, Result<ReadBatches, ReadError>>;
    /// Where each other replica can read at or after `offset`; fails unless all respond.
    fn resume_points_elsewhere(
        self: Rc<Self>,
        id: PartitionId,
        offset: i64,
    ) -> LocalBoxFuture<'static, Result<Vec<ResumePoint>, ReadError>>;
    /// The aborted transactions according to another replica; returns `failed` if none knows them.
    fn aborted_elsewhere(
        self: Rc<Self>,
        id: PartitionId,
        query: AbortQuery,
        failed: ReadError,
    ) -> LocalBoxFuture<'static, Result<Vec<AbortedTransaction>, ReadError>>;
    /// How far the other replicas have compacted the partition.
    fn compaction_of_peers(
        self: Rc<Self>,
        id: PartitionId,
    ) -> LocalBoxFuture<'static, PeerCompaction>;
    /// Schedules the leader's log start offset for the next checkpoint of each partition.
    fn adopt_leaders_log_starts(
        self: Rc<Self>,
        partitions: Vec<Rc<Partition>>,
    ) -> LocalBoxFuture<'static, ()>;
    /// The lowest log start offset among the replicas that respond.
    fn log_start_of_peers(self: Rc<Self>, id: PartitionId) -> LocalBoxFuture<'static, Option<i64>>;
    /// For each partition, the offset below which the in-sync replicas have checkpointed it.
    fn checkpointed_by_peers(
        self: Rc<Self>,
        ids: &[PartitionId],
    ) -> LocalBoxFuture<'_, BTreeMap<PartitionId, i64>>;
    /// The base offset of the batch that contains `offset`.
    fn batch_start(
        self: Rc<Self>,
        id: PartitionId,
        offset: i64,
    ) -> LocalBoxFuture<'static, Result<i64, CopyError>>;
    /// Adds the next batches below `limit` to `copied`. If they are corrupt on every live replica,
    /// returns the end of the corrupt range instead.
    fn fetch_from_peers(
        self: Rc<Self>,
        id: PartitionId,
        copied: &mut CopyBuffer,
        limit: i64,
    ) -> LocalBoxFuture<'_, Result<Option<i64>, CopyError>>;
}
