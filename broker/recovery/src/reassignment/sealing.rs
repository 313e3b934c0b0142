//! Serves the calls with which the metadata leader seals and completes reassignments.
//!
//! Lives on: every shard, also of a standalone node, which reassigns between its shards.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use cluster::{
    ClusterShard, CompleteCopies, ReassignmentProgress, ReassignmentRef, SealPartitions, SealedAt,
};
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{Image, PartitionId, RaftGroupId};
use raft_group::RaftIndex;
use replica::{
    Backlog, Checkpointer, DiskState, HandoverStages, LeaderTracker, OnlineLog, Partitions,
};
use runtime::Mutant;
use runtime::shards::ShardId;
use runtime::time::{Instant, sleep, timeout};

use super::copying::{AddingReplicas, concurrently, is_shrinking};
use super::verification::RemainingReplicas;
use crate::catch_up::SnapshotOffers;
use crate::copy::SkipDelays;
use crate::repair::Repairer;

/// Longest wait for the metadata entry of a seal.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the last round may take.
const LAST_ROUND_MAX: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Responds to the reassignment driver for this shard's replicas.
pub(crate) struct SealResponder {
    adding: Rc<AddingReplicas>,
    remaining: Rc<RemainingReplicas>,
    offers: Rc<SnapshotOffers>,
    skip_delays: Rc<SkipDelays>,
    repairer: Rc<Repairer>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    backlog: Rc<Backlog>,
    disk: Rc<DiskState>,
    checkpointer: Rc<Checkpointer>,
    leadership: Rc<LeaderTracker>,
    handovers: Rc<HandoverStages>,
}

impl Sharded for SealResponder {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl SealResponder {
    pub(crate) fn new(
        cluster: &ClusterShard,
        adding: &Rc<AddingReplicas>,
        offers: &Rc<SnapshotOffers>,
        skip_delays: &Rc<SkipDelays>,
        repairer: &Rc<Repairer>,
    ) -> Rc<SealResponder> {
        let replicas = &cluster.replicas;
        let part = replicas.shard.router.register(SealResponder {
            adding: adding.clone(),
            remaining: RemainingReplicas::new(replicas, repairer),
            offers: offers.clone(),
            skip_delays: skip_delays.clone(),
            repairer: repairer.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            backlog: replicas.backlog.clone(),
            disk: replicas.disk.clone(),
            checkpointer: replicas.checkpointer.clone(),
            leadership: replicas.leadership.clone(),
            handovers: replicas.handovers.clone(),
        });
        let peers = &cluster.peers;
        peers.register(&part, async |ReassignmentProgress(asked), part| {
            let near = |there: Rc<Self>, asked| async move { there.near_copies(asked) };
            part.ask_holders(asked, ReassignmentRef::partition, near).await
        });
        peers.register(&part, async |SealPartitions(asked), part| part.sealed_ends(asked).await);
        peers.register(&part, async |CompleteCopies(asked), part| part.complete(asked).await);
        part
    }

    async fn complete(self: Rc<Self>, asked: Vec<(ReassignmentRef, SealedAt)>) -> Vec<bool> {
        // The shard that will receive a partition must know where it comes from.
        let seals: Vec<ReassignmentRef> = asked.iter().map(|(seal, _)| *seal).collect();
        let known = self.check_seals(&seals).await;
        let complete = |there: Rc<Self>, asked| async move { there.complete_copies(asked).await };
        let complete = self.ask_holders(asked, |(seal, _)| seal.partition(), complete).await;
        known.iter().zip(complete).map(|(known, it)| *known && it).collect()
    }

    /// Puts a question about each partition to the shard that holds this node's replica. Calls
    /// arrive on the shard of the new group, which may be another.
    async fn ask_holders<Q: Send + 'static, Fut: Future<Output = Vec<bool>> + 'static>(
        self: &Rc<Self>,
        asked: Vec<Q>,
        partition: impl Fn(&Q) -> PartitionId,
        question: fn(Rc<Self>, Vec<Q>) -> Fut,
    ) -> Vec<bool> {
        let (image, mut results) = (self.images.current(), vec![false; asked.len()]);
        let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<Q>)> = BTreeMap::new();
        for (position, one) in asked.into_iter().enumerate() {
            let id = partition(&one);
            let is_replica =
                image.group_of(id).is_some_and(|it| image.voters(it).contains(&image.node));
            let holder = image.shard_of(id).filter(|_| is_replica).unwrap_or(self.shard.id);
            // An earlier hand-over must end first.
            if !self.handovers.is_in_progress(id) {
                let (positions, of_shard) = by_shard.entry(holder).or_default();
                positions.push(position);
                of_shard.push(one);
            }
        }
        let calls = by_shard.into_iter().map(|(to, (positions, asked))| async move {
            positions.into_iter().zip(self.on(to, move |there| question(there, asked)).await)
        });
        for (position, result) in join_all(calls).await.into_iter().flatten() {
            results[position] = result;
        }
        results
    }

    /// For each reassignment, whether the local replica has nearly caught up.
    fn near_copies(&self, asked: Vec<ReassignmentRef>) -> Vec<bool> {
        let image = self.images.current();

        let is_near = |asked: &ReassignmentRef| {
            let id = asked.partition();
            if self.partitions.get(id).is_some_and(|partition| partition.is_offline()) {
                return false;
            }
            if !image.is_adding_replica(id, image.node) {
                // This node is in both groups, and must be able to reach the end of the old group's
                // log soon.
                return self.can_change_group(&image, id)
                    && !self.is_far_lagging(&image, id)
                    && self.remaining.is_verified(id, asked.id)
                    && !self.awaits_repair(id);
            }
            self.adding.is_near(id, asked.id)
        };
        asked.iter().map(is_near).collect()
    }

    /// Whether this shard has the partition, and nothing would delay a hand-over to another shard:
    /// that waits for checkpoints, and for a compaction in progress.
    fn can_change_group(&self, image: &Image, id: PartitionId) -> bool {
        let Some(partition) = self.partitions.get(id) else { return false };
        let target = image.reassignment_of(id).and_then(|it| image.groups.get(&it.to));
        let stays = target.is_some_and(|target| target.shard == self.shard.id);
        let is_busy = partition.is_under_maintenance() || self.disk.is_full_for(id);
        self.checkpointer.is_settled() && !self.handovers.is_in_progress(id) && (stays || !is_busy)
    }

    /// Whether the local replica lacks records that the reassignment might delete with the replicas
    /// that it removes. Starts their repair.
    fn awaits_repair(&self, id: PartitionId) -> bool {
        let Some(partition) = self.partitions.get(id) else { return false };
        let shrinks = is_shrinking(&self.images.current(), id);
        if !shrinks {
            return false;
        }
        match self.repairer.first_to_repair(&partition) {
            Some(base_offset) => self.repairer.schedule_repair(id, base_offset),
            None if partition.state().lost_ranges().is_empty() => return false,
            None => {}
        }
        !self.skip_delays.may_shrink(&partition, &self.repairer)
    }

    /// Makes the placeholders of an idle replica known before a reassignment removes other
    /// replicas.
    async fn knows_holes(&self, id: PartitionId) -> bool {
        match self.partitions.get(id).filter(|_| is_shrinking(&self.images.current(), id)) {
            Some(partition) => {
                async { OnlineLog::of(&partition)?.load_holes().await }.await.is_ok()
            }
            None => true,
        }
    }

    /// Whether the partition's group is catching up here, or waits for metadata.
    fn is_far_lagging(&self, image: &Image, id: PartitionId) -> bool {
        image.group_of(id).is_some_and(|group| {
            self.leadership.is_held(group)
                || self.offers.of(group).is_some()
                || image.lags_in(group, image.node)
        })
    }

    /// For each partition, whether it is durable here up to its sealed end. Always false until the
    /// node has started: a checkpoint would release groups, and their votes, that are in the WAL
    /// and not hosted yet.
    async fn complete_copies(&self, asked: Vec<(ReassignmentRef, SealedAt)>) -> Vec<bool> {
        if !self.checkpointer.is_settled() {
            return vec![false; asked.len()];
        }
        let reassignments: Vec<ReassignmentRef> =
            asked.iter().map(|(reassignment, _)| *reassignment).collect();
        let deadline = Instant::now() + LAST_ROUND_MAX;
        let sealed: Vec<_> = asked.iter().zip(self.check_seals(&reassignments).await).collect();
        let mut complete = concurrently(&sealed, |&((reassignment, at), is_sealed)| async move {
            let id = reassignment.partition();
            is_sealed && self.reach(id, *at, deadline).await && self.knows_holes(id).await
        })
        .await;
        if complete.contains(&true)
            && let Err(error) = self.checkpointer.checkpoint_now().await
        {
            tracing::warn!(%error, "failed to checkpoint reassigned partitions");
            complete.fill(false);
        }
        // An offline replica may rely on the replicas that the reassignment removes.
        for (reassignment, complete) in reassignments.iter().zip(&mut complete) {
            *complete &= self
                .partitions
                .get(reassignment.partition())
                .is_some_and(|it| !it.is_offline() && !self.handovers.is_in_progress(it.id))
                && !self.awaits_repair(reassignment.partition());
        }
        complete
    }

    /// For each reassignment, whether it has the seal that the caller names. First waits for the
    /// metadata of those seals.
    async fn check_seals(&self, asked: &[ReassignmentRef]) -> Vec<bool> {
        let newest = asked.iter().map(|reassignment| reassignment.sealed).max().unwrap_or_default();
        let known = async {
            while self.images.current().index < newest {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(METADATA_TIMEOUT, known).await;
        let image = self.images.current();
        asked.iter().map(|reassignment| has_same_seal(&image, reassignment)).collect()
    }

    /// Whether the local replica of a sealed partition reaches its end before `deadline`.
    async fn reach(&self, id: PartitionId, at: SealedAt, deadline: Instant) -> bool {
        let is_adding = self.images.current().is_adding_replica(id, self.shard.node.node_id());
        if Mutant::MovedBeforeItsEnd.is_on() {
            return true;
        }
        loop {
            // Needed even if all batches are here: the producer state must be complete, too.
            let is_whole = match is_adding {
                true => self.adding.copy_round(id, false).await.is_ok(),
                false => self.has_applied_for(id, at.entry),
            };
            let reached = self.partitions.get(id).map(|p| p.state().high_watermark());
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
    fn has_applied_for(&self, id: PartitionId, entry: u64) -> bool {
        let group = self.partitions.get(id).map(|partition| partition.state().group());
        let applied = group.and_then(|group| self.backlog.applied(group));
        applied.is_some_and(|applied| applied.0 >= entry)
    }

    /// The ends of these sealed partitions; `None` for those that this shard does not lead.
    async fn sealed_ends(&self, asked: Vec<ReassignmentRef>) -> Vec<Option<SealedAt>> {
        let sealed = self.check_seals(&asked).await;
        let group = |reassignment: &ReassignmentRef| {
            let partition = self.partitions.get(reassignment.partition())?;
            let state = partition.state();
            (state.leads() && state.is_sealed()).then_some(state.group())
        };
        let groups: Vec<Option<RaftGroupId>> = asked
            .iter()
            .zip(sealed)
            .map(|(it, is_sealed)| group(it).filter(|_| is_sealed))
            .collect();
        // Concurrent barriers share their syncs and round trips.
        let distinct: BTreeSet<RaftGroupId> = groups.iter().flatten().copied().collect();
        let write =
            |group| async move { (group, self.leadership.write_metadata_barrier(group).await) };
        let barriers: BTreeMap<RaftGroupId, Option<RaftIndex>> =
            join_all(distinct.into_iter().map(write)).await.into_iter().collect();
        let ends = asked.iter().zip(groups);
        ends.map(|(reassignment, group)| self.end_under(reassignment, barriers[&group?]?)).collect()
    }

    fn end_under(&self, reassignment: &ReassignmentRef, barrier: RaftIndex) -> Option<SealedAt> {
        let partition = self.partitions.get(reassignment.partition())?;
        let state = partition.state();
        let is_whole = state.log_end_offset() == state.high_watermark();
        let holds = state.leads()
            && state.is_sealed()
            && is_whole
            && has_same_seal(&self.images.current(), reassignment);
        let (end, leader_epoch) = (state.high_watermark(), state.leader_epoch());
        holds.then_some(SealedAt { end, leader_epoch, entry: barrier.0 })
    }
}

fn has_same_seal(image: &Image, asked: &ReassignmentRef) -> bool {
    let reassignment = image.reassignment_of(asked.partition());
    reassignment.is_some_and(|reassignment| {
        reassignment.id == asked.id && reassignment.sealed == Some(asked.sealed)
    })
}

#[cfg(test)]
mod tests {
    use metadata::{BrokerRecord, MetadataRecord, NodeId, PartitionRecord, TopicId};
    use replica::fixture::{Bench, on_a_shard};

    use super::*;
    use crate::Recovery;

    /// Begins to remove the other one of two replicas.
    async fn shrinking(bench: &Bench) -> (Recovery, ReassignmentRef) {
        let (topic, from, to) = (TopicId([8; 16]), RaftGroupId(2), RaftGroupId(1));
        let partitions = vec![PartitionRecord { group: from, epoch_base: 0 }];
        let name = "u".to_owned();
        let other = BrokerRecord {
            node: NodeId(2),
            rack: None,
            endpoints: vec![],
            directory: TopicId([2; 16]),
            peer: ("127.0.0.1".to_owned(), 0),
            shards: 1,
            epoch: 0,
            fenced: true,
        };
        let records = [
            MetadataRecord::RegisterBroker(other),
            MetadataRecord::CreateRaftGroup { group: from, voters: vec![NodeId(1), NodeId(2)] },
            MetadataRecord::CreateTopic { topic, name, partitions, configs: vec![] },
            MetadataRecord::BeginReassignment { topic, index: 0, to, id: 0 },
        ];
        bench.change(&records).await;
        bench.join_a_cluster();
        let cluster = ClusterShard::new(&bench.shard);
        let recovery = Recovery::new(&cluster);
        cluster.enter_cluster();
        let id = bench.shard.images.current().reassignments.values().next().unwrap().id;
        let asked = ReassignmentRef { topic, index: 0, id, sealed: 0 };
        assert_eq!(recovery.part::<SealResponder>().near_copies(vec![asked]), [true]);
        (recovery, asked)
    }

    #[test]
    fn a_replica_that_lacks_records_delays_a_reassignment_that_only_removes_replicas() {
        on_a_shard(|bench| async move {
            let (recovery, asked) = shrinking(&bench).await;
            let partition = bench.shard.partitions.get(asked.partition()).unwrap();
            replica::fixture::log_of(&partition).append_missing(0..5).await.unwrap();
            let responder = recovery.part::<SealResponder>();
            bench.run_until(|| responder.remaining.is_verified(partition.id, asked.id)).await;
            assert_eq!(responder.near_copies(vec![asked]), [false]);
        });
    }

    #[test]
    fn corruption_that_a_reader_found_delays_a_reassignment_that_only_removes_replicas() {
        on_a_shard(|bench| async move {
            let (recovery, asked) = shrinking(&bench).await;
            let responder = recovery.part::<SealResponder>();
            responder.repairer.schedule_repair(asked.partition(), 0);
            assert_eq!(responder.near_copies(vec![asked]), [false]);
        });
    }
}
