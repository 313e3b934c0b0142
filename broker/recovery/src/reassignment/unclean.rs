//! Serves the calls of unclean elections: describes replicas, and completes the elected ones.
//!
//! Lives on: every shard. Calls arrive on the shard that holds the replica.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::unclean::ReplicaSurvey;
use cluster::{ClusterShard, ReassignmentRef, SalvageReplicas, SealedAt, SurveyReplicas, Surveyed};
use context::Images;
use metadata::{PartitionId, RaftGroupId};
use raft_group::Leadership;
use record::BatchHeader;
use replica::{Checkpointer, HandoverStages, Partition, Partitions, Raft, Salvager};
use runtime::task::yield_if_slice_used;
use runtime::time::timeout;

use super::copying::AddingReplicas;
use super::downloads::Downloads;
use crate::catch_up::SnapshotOffers;
use crate::copy::PartitionCopier;
use crate::repair::Repairer;

/// Longest wait for the metadata entry of an election, and for a copy in progress.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The uncommitted batches that continue a replica.
struct Tail {
    last: BatchHeader,
    /// None of them stands for lost records.
    is_whole: bool,
}

/// The replicas' side of unclean elections.
pub(crate) struct UncleanResponder {
    adding: Rc<AddingReplicas>,
    copier: Rc<PartitionCopier>,
    downloads: Rc<Downloads>,
    offers: Rc<SnapshotOffers>,
    repairer: Rc<Repairer>,
    images: Images,
    partitions: Partitions,
    raft: Rc<Raft>,
    checkpointer: Rc<Checkpointer>,
    handovers: Rc<HandoverStages>,
    salvager: Rc<Salvager>,
}

impl UncleanResponder {
    pub(crate) fn new(
        cluster: &ClusterShard,
        adding: &Rc<AddingReplicas>,
        copier: &Rc<PartitionCopier>,
        offers: &Rc<SnapshotOffers>,
        repairer: &Rc<Repairer>,
    ) -> Rc<UncleanResponder> {
        let replicas = &cluster.replicas;
        let part = Rc::new(UncleanResponder {
            adding: adding.clone(),
            copier: copier.clone(),
            downloads: Downloads::new(replicas, copier),
            offers: offers.clone(),
            repairer: repairer.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            raft: replicas.raft.clone(),
            checkpointer: replicas.checkpointer.clone(),
            handovers: replicas.handovers.clone(),
            salvager: replicas.salvager.clone(),
        });
        let peers = &cluster.peers;
        peers.register(&part, async |SurveyReplicas(ids), part| part.survey(ids).await);
        peers.register(&part, async |SalvageReplicas(asked), part| part.salvage(asked).await);
        part
    }

    async fn survey(&self, ids: Vec<PartitionId>) -> Vec<Surveyed> {
        // The last uncommitted batches, by group: a Raft log is read once.
        let mut last_batches = BTreeMap::new();
        let mut surveyed = Vec::with_capacity(ids.len());
        for id in ids {
            surveyed.push(self.survey_one(id, &mut last_batches));
            yield_if_slice_used().await;
        }
        surveyed
    }

    fn survey_one(
        &self,
        id: PartitionId,
        last_batches: &mut BTreeMap<RaftGroupId, BTreeMap<PartitionId, Tail>>,
    ) -> Surveyed {
        let image = self.images.current();
        if !self.checkpointer.is_settled() || self.handovers.is_in_progress(id) {
            return Surveyed::Unknown;
        }
        let is_adding = image.is_adding_replica(id, image.node);
        let Some(partition) = self.partitions.get(id) else {
            return if is_adding { Surveyed::Unusable } else { Surveyed::Unknown };
        };
        if partition.is_offline() || (is_adding && partition.state().is_untouched()) {
            return Surveyed::Unusable;
        }
        let is_whole = self.repairer.first_hole(&partition).is_none();
        let state = partition.state();
        let (group, high_watermark) = (state.group(), state.high_watermark());
        let epoch = state.epochs().epoch_of(high_watermark - 1).unwrap_or(-1);
        let committed = ReplicaSurvey {
            last_term: 0,
            high_watermark,
            end: high_watermark,
            epochs: [epoch; 2],
            is_whole,
        };
        if is_adding {
            return Surveyed::Online(committed);
        }
        // Nodes that the metadata leader has fenced may still reach this one and lead its group.
        let is_at_rest = self.raft.status(group).is_some_and(|status| {
            status.leadership.leadership == Leadership::Following(None)
                && self.salvager.knows_tail(group)
        });
        if !is_at_rest {
            return Surveyed::Unknown;
        }
        let last_term = self.raft.last_held(group).map_or(0, |(term, _)| term.0);
        let tails = last_batches.entry(group).or_insert_with(|| self.last_uncommitted(group));
        let tail = tails.get(&id).filter(|tail| tail.last.next_offset() > high_watermark);
        let (end, last_epoch) = tail.map_or((high_watermark, epoch), |Tail { last, .. }| {
            (last.next_offset(), last.partition_leader_epoch)
        });
        let (epochs, is_whole) =
            ([epoch, last_epoch], is_whole && tail.is_none_or(|it| it.is_whole));
        Surveyed::Online(ReplicaSurvey { last_term, high_watermark, end, epochs, is_whole })
    }

    fn last_uncommitted(&self, group: RaftGroupId) -> BTreeMap<PartitionId, Tail> {
        let tails = self.salvager.uncommitted(group).into_iter().filter_map(|(id, batches)| {
            let is_whole = !batches.iter().any(|batch| replica::is_blank(batch));
            Some((id, Tail { last: BatchHeader::parse(batches.last()?).ok()?, is_whole }))
        });
        tails.collect()
    }

    /// The ends of those replicas that are complete and durable.
    async fn salvage(&self, asked: Vec<ReassignmentRef>) -> Vec<Option<SealedAt>> {
        let newest = asked.iter().map(|election| election.sealed).max().unwrap_or_default();
        let _ = timeout(WAIT_MAX, self.images.wait_index(newest)).await;
        if !self.checkpointer.is_settled() {
            return Vec::new();
        }
        let image = self.images.current();
        let mut adding: Vec<PartitionId> = asked.iter().map(ReassignmentRef::partition).collect();
        adding.retain(|id| image.is_adding_replica(*id, image.node));
        // A copy that began before the election must end first; no later one begins.
        let no_copies = match adding.is_empty() {
            true => None,
            false => timeout(WAIT_MAX, self.copier.permit.acquire(1)).await.ok(),
        };
        self.adding.open_missing(&adding).await;
        let is_ready = |partition: &Rc<Partition>| {
            let state = partition.state();
            match state.is_adding() {
                true => no_copies.is_some(),
                false => self.offers.of(state.group()).is_none(),
            }
        };
        let complete = |election: &ReassignmentRef| {
            let partition = self.frozen(election).filter(is_ready)?;
            self.downloads.ensure_complete(partition.id, election.sealed).then_some(partition)
        };
        let frozen: Vec<Option<Rc<Partition>>> = asked.iter().map(complete).collect();
        drop(no_copies);
        let ready: Vec<Rc<Partition>> = frozen.iter().flatten().cloned().collect();
        if ready.is_empty() {
            return Vec::new();
        }
        self.salvager.salvage(&ready);
        if let Err(error) = self.checkpointer.checkpoint_now().await {
            tracing::warn!(%error, "failed to checkpoint the replicas of an unclean election");
            return Vec::new();
        }
        let end = |partition: Option<Rc<Partition>>| {
            let partition = partition.filter(|it| it.is_online())?;
            let end = partition.state().high_watermark();
            Some(SealedAt { end, leader_epoch: self.salvager.leader_epoch(&partition), entry: 0 })
        };
        frozen.into_iter().map(end).collect()
    }

    /// The replica of this very election, once nothing else can change it.
    fn frozen(&self, election: &ReassignmentRef) -> Option<Rc<Partition>> {
        let (id, image) = (election.partition(), self.images.current());
        image.reassignment_of(id).filter(|it| it.sealed == Some(election.sealed))?;
        let partition = self.partitions.get(id).filter(|_| !self.handovers.is_in_progress(id))?;
        self.salvager.is_frozen(&partition).then_some(partition)
    }
}
