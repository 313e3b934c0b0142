//! Copies the groups for which a leader has offered a snapshot, and installs the snapshots.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use cluster::messages::UNAVAILABLE;
use cluster::{CHUNK_BYTES, ClusterShard, Extended, MetadataWriter, Peers};
use context::Images;
use futures_util::future::join_all;
use metadata::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId, node_of};
use raft_group::{RaftIndex, SnapshotOffer};
use replica::{Checkpointer, Flusher, Partitions, Raft, ReplicaObserver};
use rpc::{CallError, PeerId};
use runtime::Mutant;
use runtime::sync::Semaphore;
use runtime::task::yield_if_needed;
use runtime::time::{Instant, sleep, timeout};

use super::describe::{DescribeGroup, GroupState, SnapshotMetadata};
use super::offers::SnapshotOffers;
use super::paged::PagedCalls;
use crate::copy::{CopyError, PartitionCopier, PartitionCopy};
use crate::job::spawn_recovery;

/// The most partitions that are copied at a time. One that lacks little costs mostly round trips.
const CONCURRENT_MAX: usize = 16;
/// Longest wait for the metadata that a copy needs.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between attempts, and their number before the leader has to offer a snapshot again.
const RETRY_AFTER: Duration = Duration::from_millis(300);
const ATTEMPTS: usize = 10;

/// The snapshot offer that a copy up to `copied` satisfies. In a group that accepts writes the
/// newest offer is usually beyond that index. The result is then the offer that started the copy,
/// and the rest arrives as entries or needs only a short copy.
pub(super) fn newest_satisfied(
    newest: Option<SnapshotOffer>,
    begun: SnapshotOffer,
    copied: RaftIndex,
) -> SnapshotOffer {
    newest.filter(|newest| newest.start.index <= copied).unwrap_or(begun)
}

/// Copies what a lagging replica cannot get from the Raft log.
pub(crate) struct CatchUp {
    offers: Rc<SnapshotOffers>,
    copier: Rc<PartitionCopier>,
    paged: Rc<PagedCalls>,
    images: Images,
    partitions: Partitions,
    raft: Rc<Raft>,
    flusher: Rc<Flusher>,
    checkpointer: Rc<Checkpointer>,
    peers: Rc<Peers>,
    metadata_writer: Rc<MetadataWriter>,
}

impl CatchUp {
    pub(crate) fn new(
        cluster: &ClusterShard,
        offers: &Rc<SnapshotOffers>,
        copier: &Rc<PartitionCopier>,
        paged: &Rc<PagedCalls>,
    ) -> Rc<CatchUp> {
        let replicas = &cluster.replicas;
        let part = Rc::new(CatchUp {
            offers: offers.clone(),
            copier: copier.clone(),
            paged: paged.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            raft: replicas.raft.clone(),
            flusher: replicas.flusher.clone(),
            checkpointer: replicas.checkpointer.clone(),
            peers: cluster.peers.clone(),
            metadata_writer: cluster.metadata_writer.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    /// Copies a group's missing data until its newest snapshot offer is satisfied.
    pub(crate) async fn catch_up(&self, group: RaftGroupId) {
        let newest = || self.offers.of(group);
        let _permit = match group {
            // The holder of the permit may be waiting for the metadata.
            METADATA_GROUP => None,
            _ => Some(self.copier.permit.acquire(1).await),
        };
        for _ in 0..ATTEMPTS {
            let Some(offer) = newest().filter(|offer| !self.has_entries(offer)) else { break };
            let image = self.images.current();
            let from = node_of(offer.from).filter(|_| !image.unclean.freezes(group, image.node));
            let Some(from) = from else { break };
            let began = Instant::now();
            let copied = match self.copy_group(from, &offer).await {
                Ok(copied) => copied,
                Err(error) => {
                    tracing::info!(%group, from = from.0, %error, "replica catch-up interrupted; will retry");
                    sleep(RETRY_AFTER).await;
                    continue;
                }
            };
            let newest = newest();
            let is_newest = newest.as_ref().is_none_or(|newest| newest.start.index <= copied);
            let met = newest_satisfied(newest, offer, copied);
            if let Err(error) = self.raft.install_snapshot(group, met.start) {
                tracing::info!(%group, %error, "snapshot not installed; catch-up is no longer needed");
                break;
            }
            tracing::info!(%group, took = ?began.elapsed(), is_newest, "replica caught up");
            if is_newest {
                break;
            }
            // The leader may have released the entries that follow. The next attempt then copies
            // their data.
        }
        // The leader repeats its offer if necessary.
        self.offers.remove(group);
    }

    /// Whether the replica has already reached the offered index through log entries.
    fn has_entries(&self, offer: &SnapshotOffer) -> bool {
        let status = self.raft.status(offer.raft_group);
        status.is_none_or(|status| status.committed >= offer.start.index)
    }

    /// Durably copies a group from node `from`, at least up to the offered index. Returns the index
    /// reached.
    async fn copy_group(
        &self,
        from: NodeId,
        offer: &SnapshotOffer,
    ) -> Result<RaftIndex, CopyError> {
        let (group, index) = (offer.raft_group, offer.start.index);
        let shard = self.peers.host_on(from, group).ok_or(CopyError::UnknownNode)?;
        let peer = PeerId { node: from.0, shard };
        if group == METADATA_GROUP {
            return self.copy_metadata(peer, index).await;
        }
        let state = self.describe_group(peer, group).await?;
        if state.applied < index.0 {
            return Err(CopyError::Invalid(format!(
                "the source has only applied entries up to {}",
                state.applied
            )));
        }
        self.copy_partitions(peer, offer, &state.partitions).await?;
        if !self.offers.is_urgent() {
            self.flusher.flush().await?;
        }
        self.checkpointer.checkpoint_now().await?;
        Ok(RaftIndex(state.applied))
    }

    /// The state of a data group on `peer`, once this shard has the metadata to copy it.
    pub(super) async fn describe_group(
        &self,
        peer: PeerId,
        group: RaftGroupId,
    ) -> Result<GroupState, CopyError> {
        if !self.checkpointer.is_settled() {
            // The final checkpoint would release WAL data that its new host shard has not stored
            // yet.
            return Err(CopyError::TooEarly);
        }

        let Extended(mut state, marks) = self.paged.call(peer, DescribeGroup(group.0)).await?;
        for (copy, mark) in state.partitions.iter_mut().zip(marks.unwrap_or_default()) {
            copy.remote = mark;
        }

        let known = async {
            while self.images.current().index < state.metadata {
                sleep(Duration::from_millis(20)).await;
            }
        };
        let known = timeout(METADATA_TIMEOUT, known).await;
        known.map_err(|_| CopyError::Metadata(state.metadata))?;
        Ok(state)
    }

    /// Copies a few partitions at a time. After a failure, those that have begun still complete.
    async fn copy_partitions(
        &self,
        peer: PeerId,
        offer: &SnapshotOffer,
        copies: &[PartitionCopy],
    ) -> Result<(), CopyError> {
        let (left, memory) =
            (Cell::new(copies), Semaphore::new(self.copier.concurrent_bytes_max()));
        let work = async || -> Result<(), CopyError> {
            while let Some((copy, rest)) = left.get().split_first() {
                left.set(rest);
                let partition = self.partitions.get(copy.id());
                let batch_bytes = partition.map_or(0, |it| it.state().config().max_message_bytes);
                let _memory = memory.acquire(batch_bytes.max(CHUNK_BYTES)).await;
                self.copy_partition(peer, offer, copy).await.inspect_err(|_| left.set(&[]))?;
                yield_if_needed().await;
            }
            Ok(())
        };
        join_all((0..CONCURRENT_MAX).map(|_| work())).await.into_iter().collect()
    }

    async fn copy_partition(
        &self,
        peer: PeerId,
        offer: &SnapshotOffer,
        copy: &PartitionCopy,
    ) -> Result<(), CopyError> {
        // The source may not know of an unclean election, and have another history.
        let has_left = self.images.current().group_of(copy.id()) != Some(offer.raft_group);
        if has_left || Mutant::SnapshotWithoutData.is_on() {
            return Ok(());
        }
        if self.has_entries(offer) {
            return Err(CopyError::NotNeeded);
        }
        self.copy_or_skip(peer, copy).await
    }

    /// Brings a partition up to its state on `peer`.
    pub(super) async fn copy_or_skip(
        &self,
        peer: PeerId,
        copy: &PartitionCopy,
    ) -> Result<(), CopyError> {
        let mut copied = self.copier.copy_partition(peer, copy, false).await;
        if let Err(error) = &copied
            && self.skip_unavailable(peer, copy.id(), copy.end, error).await?
        {
            copied = self.copier.copy_partition(peer, copy, false).await;
        }
        copied.map_err(|error| self.name_partition(copy, error))
    }

    fn name_partition(&self, copy: &PartitionCopy, error: CopyError) -> CopyError {
        match self.partitions.get(copy.id()) {
            Some(it) => CopyError::Partition { name: it.name(), source: Box::new(error) },
            None => error,
        }
    }

    async fn copy_metadata(
        &self,
        peer: PeerId,
        offered: RaftIndex,
    ) -> Result<RaftIndex, CopyError> {
        let snapshot = self.paged.call(peer, SnapshotMetadata).await?;
        if snapshot.index < offered.0 {
            // The source has restarted, and its state lags until the group has a leader.
            return Err(CopyError::Metadata(offered.0));
        }
        let writer = self.metadata_writer.applied();
        writer.replace(&snapshot.records, snapshot.index).map_err(CopyError::Invalid)?;
        self.metadata_writer.publish_soon();
        self.checkpointer.checkpoint_metadata().await?;
        Ok(RaftIndex(snapshot.index))
    }

    /// Lets the catch-up of a group continue when no replica could provide one partition and the
    /// leader's replica of it is offline. This replica skips to `end` and is offline until the
    /// skipped batches can be read again. Returns whether `error` was such a case.
    async fn skip_unavailable(
        &self,
        leader: PeerId,
        id: PartitionId,
        end: i64,
        error: &CopyError,
    ) -> Result<bool, CopyError> {
        let unavailable = matches!(
            error,
            CopyError::Call(CallError::Failed(failure)) if failure.code == UNAVAILABLE
        );
        match self.partitions.get(id) {
            Some(partition)
                if unavailable
                    && self.images.current().offline.contains(NodeId(leader.node), id) =>
            {
                let cause = "it lags, and the replicas that are ahead are offline";
                self.copier.skip_offline(leader, &partition, end, &cause).await?;
                Ok(true)
            }
            _ => Ok(false),
        }
    }
}

impl ReplicaObserver for CatchUp {
    fn snapshot_offered(self: Rc<Self>, offer: &SnapshotOffer) {
        let group = offer.raft_group;
        if self.peers.is_clustered() && self.offers.insert(offer.clone()) {
            spawn_recovery(async move { self.catch_up(group).await });
        }
    }
}
