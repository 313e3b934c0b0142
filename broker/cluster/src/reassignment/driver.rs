//! The metadata leader drives all reassignments: it polls their progress and commits the next
//! steps.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{Images, ShardContext};
use controller::reassignment::{
    Decision, End, Rounds, Step, absent_replicas, commit_without_absent, confirmed_by_all,
};
use metadata::{Image, PartitionId, ReassignmentState};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use super::calls::{
    CompleteCopies, Host, ReassignmentProgress, ReassignmentRef, SealPartitions, SealedAt, ask_all,
    host_of,
};
use super::unclean::UncleanElector;
use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;

/// The pause after a round that committed nothing.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of the poll for copy progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

fn partitions<T>(asked: Vec<(ReassignmentRef, T)>) -> Vec<PartitionId> {
    asked.into_iter().map(|(reassignment, _)| reassignment.partition()).collect()
}

/// Advances reassignments; on the leader of the metadata group.
pub struct ReassignmentDriver {
    shard: ShardContext,
    images: Images,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    unclean: Rc<UncleanElector>,
}

impl ReassignmentDriver {
    pub(crate) fn new(
        shard: &ShardContext,
        images: &Images,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        unclean: &Rc<UncleanElector>,
    ) -> Rc<ReassignmentDriver> {
        Rc::new(ReassignmentDriver {
            shard: shard.clone(),
            images: images.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            unclean: unclean.clone(),
        })
    }

    /// Drives all reassignments while this node leads the metadata group; runs as long as the
    /// metadata shard.
    pub(crate) async fn run_reassignment_driver_loop(self: Rc<Self>) {
        task::spawn(Class::Latency, self.unclean.clone().run_election_loop()).detach();
        let mut rounds = Rounds::default();
        loop {
            let image = self.writer.latest();
            if image.reassignments.is_empty() {
                rounds = Rounds::default();
                self.images.next().await;
            } else if !self.writer.leads_metadata() {
                rounds = Rounds::default();
                sleep(ROUND_INTERVAL).await;
            } else if !self.drive_reassignments(&image, &mut rounds).await {
                sleep(ROUND_INTERVAL).await;
            }
        }
    }

    /// Returns whether the round committed a step.
    async fn drive_reassignments(&self, image: &Arc<Image>, rounds: &mut Rounds) -> bool {
        let round = rounds.begin(image, Instant::now());
        let complete = self.ask_complete(image, &round.sealed, round.time_limit).await;
        let completed_at = Instant::now();
        let near = self.ask_near(image, &round.copying).await;
        let steps = rounds.decide(image, &round, &complete, completed_at, &near);
        !steps.is_empty() && self.commit_steps(image.clone(), steps).await
    }

    async fn commit_steps(&self, polled: Arc<Image>, steps: Vec<Decision>) -> bool {
        for (id, of, step) in &steps {
            match step {
                Step::Redirect => tracing::info!(
                    partition = ?id, to = %of.to,
                    "restarting reassignment with another group: a node's shard count changed"
                ),
                Step::Unseal => {
                    tracing::info!(partition = ?id, "reassignment seal timed out; will retry")
                }
                step => tracing::debug!(partition = ?id, ?step, "reassignment advances"),
            }
        }
        let change = move |image: &Image| commit_without_absent(image, &polled, steps);
        let committed = self.writer.change_metadata(change).await;
        committed.unwrap_or_else(|error| {
            tracing::debug!(%error, "failed to commit reassignment steps");
            false
        })
    }

    /// The partitions that have nearly caught up on every replica of their new group.
    async fn ask_near(
        &self,
        image: &Image,
        copying: &[(PartitionId, ReassignmentState)],
    ) -> BTreeSet<PartitionId> {
        let asked =
            copying.iter().map(|(id, of)| (ReassignmentRef::new(*id, of), ())).collect::<Vec<_>>();
        let by_host = self.by_target(image, &asked);
        let bodies = by_host.iter().map(|(host, asked)| {
            let reassignments: Vec<ReassignmentRef> =
                asked.iter().map(|(reassignment, ())| *reassignment).collect();
            (*host, reassignments)
        });
        let responses = ask_all(
            &self.peers,
            &self.shard,
            ReassignmentProgress,
            bodies.collect(),
            PROGRESS_TIMEOUT,
        )
        .await;
        confirmed_by_all(image, by_host.into_values().map(partitions).zip(responses))
    }

    /// The ends of the sealed partitions that are complete and durable on every replica of the new
    /// group.
    async fn ask_complete(
        &self,
        image: &Image,
        sealed: &[(PartitionId, ReassignmentState)],
        time_limit: Duration,
    ) -> BTreeMap<PartitionId, End> {
        let deadline = Instant::now() + time_limit;
        let mut by_leader: BTreeMap<Host, Vec<ReassignmentRef>> = BTreeMap::new();
        for (id, of) in sealed {
            let leader = image.placement_by_id(*id).and_then(|placement| placement.leader);
            if let (Some(leader), Some(group)) = (leader, image.group_of(*id))
                && let Some(host) = host_of(image, leader, group)
            {
                by_leader.entry(host).or_default().push(ReassignmentRef::new(*id, of));
            }
        }
        // Use half of the timeout, or one silent node would leave no time for the second call, for
        // any partition.
        let asked = by_leader.clone().into_iter().collect();
        let responses: Vec<Option<Vec<Option<SealedAt>>>> =
            ask_all(&self.peers, &self.shard, SealPartitions, asked, time_limit / 2).await;
        let ended = by_leader
            .into_values()
            .zip(responses)
            .flat_map(|(asked, response)| asked.into_iter().zip(response.unwrap_or_default()));
        let ended: Vec<(ReassignmentRef, SealedAt)> =
            ended.filter_map(|(reassignment, end)| Some((reassignment, end?))).collect();
        let by_host = self.by_target(image, &ended);
        let bodies = by_host.iter().map(|(host, asked)| (*host, asked.clone())).collect();
        let responses =
            ask_all(&self.peers, &self.shard, CompleteCopies, bodies, deadline - Instant::now())
                .await;
        let complete =
            confirmed_by_all(image, by_host.into_values().map(partitions).zip(responses));
        let end = |(reassignment, at): &(ReassignmentRef, SealedAt)| {
            let end = End { offset: at.end, leader_epoch: at.leader_epoch };
            (reassignment.partition(), end)
        };
        ended.iter().map(end).filter(|(id, _)| complete.contains(id)).collect()
    }

    /// Groups the requests by the shards that host the replicas of the new groups, unless those are
    /// absent.
    fn by_target<T: Clone>(
        &self,
        image: &Image,
        asked: &[(ReassignmentRef, T)],
    ) -> BTreeMap<Host, Vec<(ReassignmentRef, T)>> {
        let mut by_host: BTreeMap<Host, Vec<(ReassignmentRef, T)>> = BTreeMap::new();
        for (reassignment, what) in asked {
            let Some(of) = image.reassignment_of(reassignment.partition()) else { continue };
            let absent = absent_replicas(image, reassignment.partition());
            for node in image.voters(of.to).iter().filter(|node| !absent.contains(node)) {
                if let Some(host) = host_of(image, *node, of.to) {
                    let of_host = by_host.entry(host).or_default();
                    of_host.push((*reassignment, what.clone()));
                }
            }
        }
        by_host
    }
}
