//! Finds the most complete surviving replica of partitions, and plans a recovery from lost nodes.
//!
//! Lives on: every shard of the node that an operator's request reaches. It changes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use controller::unclean::{
    Election, RecoveryError, ReplicaSurvey, candidates, may_be_stored, most_complete, stranded,
};
use futures_util::future::LocalBoxFuture;
use metadata::{Image, METADATA_SHARD, NodeId, PartitionId, RaftGroupId};
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, sleep};

use super::calls::{Host, ask_all, host_of};
use super::unclean_calls::{
    SettleTransactions, Stored, SurveyReplicas, SurveyStore, Surveyed, TransactionFate,
};
use crate::peers::Peers;

/// How long replicas may take to describe themselves, as after a restart or the loss of a leader.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The partitions of one call.
const PARTITIONS_MAX: usize = 4096;

/// What a partition would continue from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Survivor {
    /// The most complete replica.
    Replica(NodeId, ReplicaSurvey),
    /// A live node has a replica, but its files have failed.
    Offline(NodeId),
    /// No live node has any of it.
    None,
    /// A live node did not describe its replica, which may be the most complete one.
    Silent(NodeId),
}

/// The result of the survey of one partition.
#[derive(Clone, Copy, Debug)]
pub struct Choice {
    pub id: PartitionId,
    pub from: RaftGroupId,
    pub survivor: Survivor,
}

impl Choice {
    /// The election, if there is a replica to continue from.
    pub fn election(&self) -> Option<Election> {
        let Survivor::Replica(node, _) = self.survivor else { return None };
        Some(Election { id: self.id, from: self.from, node })
    }
}

/// What a recovery from lost nodes would do.
#[derive(Debug)]
pub struct RecoveryPlan {
    /// The partitions that have lost their majority for good.
    pub stranded: Vec<Choice>,
    /// What the object store adds to those that are tiered or backed up.
    pub stored: BTreeMap<PartitionId, Stored>,
    /// The elections for them.
    pub elections: Vec<Election>,
    pub transactions: Vec<TransactionFate>,
}

/// Surveys replicas for unclean elections.
pub struct Surveyor {
    shard: ShardContext,
    images: Images,
    peers: Rc<Peers>,
}

impl Surveyor {
    pub(crate) fn new(shard: &ShardContext, images: &Images, peers: &Rc<Peers>) -> Rc<Surveyor> {
        Rc::new(Surveyor { shard: shard.clone(), images: images.clone(), peers: peers.clone() })
    }

    /// Plans the recovery from `lost`. With `recreates`, a partition of which nothing survives
    /// begins again empty. `without_store` elects a replica even if its uploads cannot be read.
    ///
    /// # Errors
    /// [`RecoveryError`].
    pub async fn plan(
        &self,
        lost: &BTreeSet<NodeId>,
        recreates: bool,
        without_store: bool,
    ) -> Result<RecoveryPlan, RecoveryError> {
        let image = self.images.current();
        let stranded = self.choose(&image, &stranded(&image, lost)?).await;
        let stored = self.survey_store(&image, &stranded).await;
        let live: Vec<NodeId> = image.live_nodes().map(|(node, _)| *node).collect();
        let (mut spare, mut elections) = (live.iter().copied().cycle(), Vec::new());
        for choice @ &Choice { id, from, survivor } in &stranded {
            let topic = image.topic_by_id(id.topic);
            let begins = match stored.get(&id) {
                Some(Stored::Unreadable) if without_store => false,
                Some(Stored::Unreadable) => continue,
                Some(Stored::Until(_)) => true,
                Some(Stored::Nothing) => recreates,
                // Before format version 12 the objects of a tiered partition are not looked for.
                None => recreates && topic.is_some_and(|it| !it.config.wants_cold_log()),
            };
            match survivor {
                Survivor::Silent(node) => return Err(RecoveryError::NoResponse { node: node.0 }),
                Survivor::None if begins => {
                    elections.extend(spare.next().map(|node| Election { id, from, node }));
                }
                Survivor::Replica(..) | Survivor::Offline(_) | Survivor::None => {
                    elections.extend(choice.election());
                }
            }
        }
        let mut transactions = Vec::new();
        if !elections.is_empty() {
            let replicas = elections.iter().map(|it| (it.id, it.node)).collect();
            let call = SettleTransactions { replicas, is_dry_run: true };
            let settlement = self.peers.call_local(METADATA_SHARD, call).await;
            let silent = |_| RecoveryError::NoResponse { node: image.node.0 };
            transactions = settlement.map_err(silent)?.transactions;
        }
        Ok(RecoveryPlan { stranded, stored, elections, transactions })
    }

    async fn survey_store(&self, image: &Image, all: &[Choice]) -> BTreeMap<PartitionId, Stored> {
        let end = |choice: &Choice| match choice.survivor {
            Survivor::Replica(_, survey) => Some((choice.id, survey.end)),
            Survivor::None => Some((choice.id, 0)),
            Survivor::Offline(_) | Survivor::Silent(_) => None,
        };
        let asked =
            Vec::from_iter(all.iter().filter(|it| may_be_stored(image, it.id)).filter_map(end));
        let response = self.peers.call_local(self.shard.id, SurveyStore(asked.clone())).await;
        let response = response.unwrap_or_else(|_| vec![Stored::Unreadable; asked.len()]);
        asked.into_iter().map(|(id, _)| id).zip(response).collect()
    }

    /// Surveys the live replicas of partitions.
    pub fn choose<'a>(
        &'a self,
        image: &'a Image,
        ids: &'a [PartitionId],
    ) -> LocalBoxFuture<'a, Vec<Choice>> {
        Box::pin(async move {
            let mut surveys = self.survey(image, ids).await;
            let choice = |id: &PartitionId| {
                let surveys = surveys.remove(id).unwrap_or_default();
                let from = image.group_of(*id)?;
                Some(Choice { id: *id, from, survivor: survivor(image.voters(from), &surveys) })
            };
            ids.iter().filter_map(choice).collect()
        })
    }

    async fn survey(
        &self,
        image: &Image,
        ids: &[PartitionId],
    ) -> BTreeMap<PartitionId, BTreeMap<NodeId, Surveyed>> {
        let mut found: BTreeMap<PartitionId, BTreeMap<NodeId, Surveyed>> = BTreeMap::new();
        let mut open: BTreeMap<Host, Vec<PartitionId>> = BTreeMap::new();
        for id in ids {
            for node in candidates(image, *id) {
                let copying =
                    image.reassignment_of(*id).filter(|_| image.is_adding_replica(*id, node));
                let holder = copying.map(|it| it.to).or(image.group_of(*id));
                if let Some(host) = holder.and_then(|group| host_of(image, node, group)) {
                    open.entry(host).or_default().push(*id);
                    found.entry(*id).or_default().insert(node, Surveyed::Unknown);
                }
            }
            yield_if_slice_used().await;
        }
        let deadline = Instant::now() + SURVEY_TIMEOUT;
        loop {
            let chunks = open.iter().flat_map(|(host, ids)| {
                ids.chunks(PARTITIONS_MAX).map(|ids| (*host, ids.to_vec()))
            });
            let asked: Vec<(Host, Vec<PartitionId>)> = chunks.collect();
            let time_limit = deadline.saturating_duration_since(Instant::now());
            let responses =
                ask_all(&self.peers, &self.shard, SurveyReplicas, asked.clone(), time_limit).await;
            for (((node, _), ids), response) in asked.into_iter().zip(responses) {
                for (id, surveyed) in ids.into_iter().zip(response.unwrap_or_default()) {
                    found.entry(id).or_default().insert(node, surveyed);
                }
            }
            open.retain(|(node, _), ids| {
                ids.retain(|id| matches!(found[id][node], Surveyed::Unknown));
                !ids.is_empty()
            });
            if open.is_empty() || Instant::now() + RETRY_AFTER >= deadline {
                return found;
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

/// A voter whose files have failed may come back with more than a copy in progress has, but must not
/// keep a partition offline that has another voter.
fn survivor(voters: &[NodeId], surveys: &BTreeMap<NodeId, Surveyed>) -> Survivor {
    let (mut online, mut offline) = (Vec::new(), None);
    for (&node, surveyed) in surveys {
        match *surveyed {
            Surveyed::Online(survey) => online.push((node, survey)),
            Surveyed::Unusable if voters.contains(&node) => offline = Some(node),
            Surveyed::Unusable => {}
            Surveyed::Unknown => return Survivor::Silent(node),
        }
    }
    let has_voter = online.iter().any(|(node, _)| voters.contains(node));
    match (most_complete(&online), offline.filter(|_| !has_voter)) {
        (_, Some(node)) => Survivor::Offline(node),
        (Some((node, survey)), None) => Survivor::Replica(node, survey),
        (None, None) => Survivor::None,
    }
}
