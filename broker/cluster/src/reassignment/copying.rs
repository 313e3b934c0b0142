//! Copies a partition to the adding replicas, in rounds; the last round runs under the seal.
//!
//! Lives on: every shard of a cluster node. One task copies the shard's adding replicas, one
//! partition at a time, and [`COMPLETE_COPIES`] copies the remainder of sealed partitions. Both
//! copy from the leader of the old group.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use metadata::{Image, PartitionId, RaftGroupId};
use raft_group::RaftIndex;
use replica::CopyError;
use rpc::PeerId;
use runtime::Mutant;
use runtime::time::{Instant, sleep, timeout};

use super::CopyProgress;
use super::calls::{ReassignmentRef, SealedAt};
use crate::catch_up::PartitionCopy;
use crate::messages::{DESCRIBE_PARTITION, decode_call, encode};
use crate::shard::ClusterShard;

/// The time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// A replica has nearly caught up if a round took at most this long.
const NEAR: Duration = Duration::from_millis(500);
/// Longest wait for the metadata entry of a seal.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the last round may take.
const LAST_ROUND_MAX: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Fills the replicas that reassignments add to this shard.
#[derive(Clone, Copy)]
pub struct ReassignmentCopier<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReassignmentCopier<'_> {
    /// Copies this shard's adding replicas; runs as long as the shard.
    pub(crate) async fn run_reassignment_copy_loop(self) {
        let Some(cluster) = self.shard.cluster().cloned() else { return };
        loop {
            sleep(ROUND_INTERVAL).await;
            let image = self.shard.image();
            let is_current = |id: &PartitionId, progress: &CopyProgress| {
                image
                    .reassignment_of(*id)
                    .is_some_and(|reassignment| reassignment.id == progress.id)
            };
            cluster.copy_progress.borrow_mut().retain(|id, progress| is_current(id, progress));
            cluster
                .skip_delays
                .borrow_mut()
                .retain(|id, _| self.shard.replicas.reassigned().is_adding_here(&image, *id));
            if image.reassignments.is_empty() || !self.shard.replicas.checkpointer().is_settled() {
                continue;
            }
            let adding: Vec<PartitionId> = image
                .reassignments
                .keys()
                .copied()
                .filter(|id| self.shard.replicas.reassigned().is_adding_here(&image, *id))
                .collect();
            for id in adding {
                let _permit = cluster.copying.acquire(1).await;
                if let Err(error) = self.copy_round(id, true).await {
                    if let Some(progress) = cluster.copy_progress.borrow_mut().get_mut(&id) {
                        progress.near = false;
                    }
                    tracing::debug!(partition = ?id, %error, "reassignment copy round interrupted");
                }
            }
        }
    }

    /// Copies a partition up to its leader's current end, which may advance in the meantime.
    ///
    /// Fails until the node has started: before that, it is not known which checkpoint holds which
    /// part of the partition.
    async fn copy_round(self, id: PartitionId, can_wait: bool) -> Result<(), CopyError> {
        if !self.shard.replicas.checkpointer().is_settled() {
            return Err(CopyError::TooEarly);
        }
        let image = self.shard.image();
        let Some(reassignment) = image
            .reassignment_of(id)
            .filter(|_| self.shard.replicas.reassigned().is_adding_here(&image, id))
        else {
            return Ok(());
        };
        if self.shard.replicas.partition(id).is_none() {
            if !self.has_left_everywhere(id, image.index).await {
                return Ok(());
            }
            let image = self.shard.image();
            if self.shard.replicas.reassigned().is_adding_here(&image, id) {
                self.shard.replicas.reassigned().open_adding_replica(&image, id);
            }
        }
        if self.shard.replicas.partition(id).is_some_and(|partition| partition.is_offline()) {
            return Err(CopyError::Paused);
        }
        let began = Instant::now();
        let leader = image.placement_by_id(id).and_then(|placement| placement.leader);
        let leader = leader.ok_or(CopyError::UnknownNode)?;
        let group = image.group_of(id).ok_or(CopyError::UnknownNode)?;
        let shard = self.shard.link().host_on(leader, group).ok_or(CopyError::UnknownNode)?;
        let peer = PeerId { node: leader.0, shard };
        let asked = encode(&(id.topic, id.index));
        let copy: PartitionCopy =
            decode_call(&self.shard.copier().call_peer(peer, DESCRIBE_PARTITION, asked).await?)?;
        // The round under the seal does not pause, because the partition is rejecting writes.
        let pause = u32::from(can_wait);
        self.shard.copier().copy_partition(peer, &copy, can_wait, pause).await?;
        if let Some(cluster) = self.shard.cluster() {
            let progress = CopyProgress { id: reassignment.id, near: began.elapsed() <= NEAR };
            cluster.copy_progress.borrow_mut().insert(id, progress);
        }
        Ok(())
    }

    /// Whether no shard of this node still has the partition, or files of it to remove.
    async fn has_left_everywhere(self, id: PartitionId, index: u64) -> bool {
        self.shard
            .all_shards(move |there| async move {
                there.replicas.reassigned().is_durably_removed(id, index).await
            })
            .await
    }

    /// For each partition, whether it is durable here up to its sealed end. Always false until the
    /// node has started: a checkpoint would release groups, and their votes, that are in the WAL
    /// and not hosted yet.
    pub(super) async fn complete_copies(
        self,
        asked: Vec<(ReassignmentRef, SealedAt)>,
    ) -> Vec<bool> {
        if !self.shard.replicas.checkpointer().is_settled() {
            return vec![false; asked.len()];
        }
        let reassignments: Vec<ReassignmentRef> =
            asked.iter().map(|(reassignment, _)| *reassignment).collect();
        let deadline = Instant::now() + LAST_ROUND_MAX;
        let mut complete = Vec::with_capacity(asked.len());
        for ((reassignment, at), is_sealed) in
            asked.iter().zip(self.check_seals(&reassignments).await)
        {
            complete.push(is_sealed && self.reach(reassignment.partition(), *at, deadline).await);
        }
        if complete.contains(&true)
            && let Err(error) = self.shard.replicas.checkpointer().checkpoint_now().await
        {
            tracing::warn!(%error, "failed to checkpoint reassigned partitions");
            complete.fill(false);
        }
        // An offline replica may rely on the replicas that the reassignment removes.
        for (reassignment, complete) in reassignments.iter().zip(&mut complete) {
            *complete &= self
                .shard
                .replicas
                .partition(reassignment.partition())
                .is_some_and(|it| !it.is_offline());
        }
        complete
    }

    /// For each reassignment, whether it has the seal that the caller names. First waits for the
    /// metadata of those seals.
    async fn check_seals(self, asked: &[ReassignmentRef]) -> Vec<bool> {
        let newest = asked.iter().map(|reassignment| reassignment.sealed).max().unwrap_or_default();
        let known = async {
            while self.shard.image().index < newest {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(METADATA_TIMEOUT, known).await;
        let image = self.shard.image();
        asked.iter().map(|reassignment| has_same_seal(&image, reassignment)).collect()
    }

    /// Whether the local replica of a sealed partition reaches its end before `deadline`.
    async fn reach(self, id: PartitionId, at: SealedAt, deadline: Instant) -> bool {
        let is_adding = self.shard.image().is_adding_replica(id, self.shard.node.node_id());
        if Mutant::MovedBeforeItsEnd.is_on() {
            return true;
        }
        loop {
            // Needed even if all batches are here: the producer state must be complete, too.
            let is_whole = match is_adding {
                true => self.copy_round(id, false).await.is_ok(),
                false => self.has_applied_for(id, at.entry),
            };
            let reached =
                self.shard.replicas.partition(id).map(|p| p.state.borrow().high_watermark());
            if is_whole && reached == Some(at.end) {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the partition's group has applied `entry` here, including log start offset changes.
    fn has_applied_for(self, id: PartitionId, entry: u64) -> bool {
        let group =
            self.shard.replicas.partition(id).map(|partition| partition.state.borrow().group);
        let applied = group.and_then(|group| self.shard.replicas.flusher().applied(group));
        applied.is_some_and(|applied| applied.0 >= entry)
    }

    /// The ends of these sealed partitions; `None` for those that this shard does not lead.
    pub(super) async fn sealed_ends(self, asked: Vec<ReassignmentRef>) -> Vec<Option<SealedAt>> {
        let sealed = self.check_seals(&asked).await;
        let group = |reassignment: &ReassignmentRef| {
            let partition = self.shard.replicas.partition(reassignment.partition())?;
            let state = partition.state.borrow();
            (state.leads && state.sealed).then_some(state.group)
        };
        let mut barriers: BTreeMap<RaftGroupId, Option<RaftIndex>> = BTreeMap::new();
        let mut ends = Vec::with_capacity(asked.len());
        for (reassignment, is_sealed) in asked.iter().zip(sealed) {
            let Some(group) = group(reassignment).filter(|_| is_sealed) else {
                ends.push(None);
                continue;
            };
            let barrier = match barriers.get(&group) {
                Some(done) => *done,
                None => self.shard.replicas.leadership().write_metadata_barrier(group).await,
            };
            barriers.insert(group, barrier);
            ends.push(barrier.and_then(|barrier| self.end_under(reassignment, barrier)));
        }
        ends
    }

    fn end_under(self, reassignment: &ReassignmentRef, barrier: RaftIndex) -> Option<SealedAt> {
        let partition = self.shard.replicas.partition(reassignment.partition())?;
        let state = partition.state.borrow();
        let is_whole = state.log_end_offset() == state.high_watermark();
        let holds = state.leads
            && state.sealed
            && is_whole
            && has_same_seal(&self.shard.image(), reassignment);
        let (end, leader_epoch) = (state.high_watermark(), state.leader_epoch);
        holds.then_some(SealedAt { end, leader_epoch, entry: barrier.0 })
    }
}

fn has_same_seal(image: &Image, asked: &ReassignmentRef) -> bool {
    let reassignment = image.reassignment_of(asked.partition());
    reassignment.is_some_and(|reassignment| {
        reassignment.id == asked.id && reassignment.sealed == Some(asked.sealed)
    })
}
