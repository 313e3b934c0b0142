//! The metadata leader drives all reassignments: it polls their progress and commits the next
//! steps.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group. Its
//! only state is the seal timers and a round-robin position; a new leader rediscovers the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::{Image, NodeId, PartitionId, Placer, RaftGroupId, ReassignmentState};
use runtime::shards::ShardId;
use runtime::time::{Instant, sleep, timeout};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::calls::{ReassignmentRef, SealedAt};
use super::seals::Seals;
use super::steps::{self, End, Seen, Step};
use crate::messages::{decode_call, encode};
use crate::metadata_writer::Change;
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

/// The pause after a round that committed nothing.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// Reassignments polled in one round; the others wait for a later round.
const REASSIGNMENTS_MAX: usize = 2048;
/// Timeout of the poll for copy progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);
/// The bounds of the number of partitions that are sealed at the same time, and its first value.
const SEALED_MIN: usize = 16;
const SEALED_MAX: usize = 1024;
const SEALED_FIRST: usize = 128;
/// A round that takes at most this long, half of a first seal's timeout, may be twice as large.
const COMPLETION_TARGET: Duration = Duration::from_millis(2_500);

/// A shard of a node.
type Host = (NodeId, ShardId);
/// State that is kept between rounds.
struct Rounds {
    seals: Seals,
    /// Where polling continues, so that stalled reassignments do not starve the others.
    cursor: Option<PartitionId>,
    sealed_max: usize,
}

impl Rounds {
    fn new() -> Rounds {
        Rounds { seals: Seals::default(), cursor: None, sealed_max: SEALED_FIRST }
    }

    /// Adapts the number of seals to a round that completed `complete` of `sealed` partitions.
    ///
    /// Sealed partitions share their commits and checkpoints, but all wait for the slowest. Much
    /// of a round's time is the wait for other checkpoints, which fewer seals would not shorten. So
    /// the number falls only after a round that ran out of time.
    fn resize(&mut self, sealed: usize, complete: usize, took: Duration) {
        if took <= COMPLETION_TARGET {
            self.sealed_max = self.sealed_max.max(2 * complete).min(SEALED_MAX);
        } else if complete < sealed {
            self.sealed_max = SEALED_MIN.max(self.sealed_max / 2);
        } else {
            self.sealed_max = self.sealed_max.max(SEALED_FIRST.min(2 * complete));
        }
    }

    /// The next reassignments to poll for their copy progress.
    fn copying(&self, image: &Image) -> Vec<(PartitionId, ReassignmentState)> {
        let Some(first) = self.cursor.or_else(|| image.reassignments.keys().next().copied()) else {
            return Vec::new();
        };
        let all = image.reassignments.range(first..).chain(image.reassignments.range(..first));
        let copying = all.filter(|(_, of)| of.sealed.is_none()).take(REASSIGNMENTS_MAX);
        copying.map(|(id, of)| (*id, *of)).collect()
    }
}

fn reassignment(id: PartitionId, of: &ReassignmentState) -> ReassignmentRef {
    ReassignmentRef {
        topic: id.topic,
        index: id.index,
        id: of.id,
        sealed: of.sealed.unwrap_or_default(),
    }
}

/// Advances reassignments; on the leader of the metadata group.
#[derive(Clone, Copy)]
pub struct ReassignmentDriver<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReassignmentDriver<'_> {
    /// Drives all reassignments while this node leads the metadata group; runs as long as the
    /// metadata shard.
    pub(crate) async fn run_reassignment_driver_loop(self) {
        let mut rounds = Rounds::new();
        loop {
            let image = self.shard.metadata_writer().latest();
            if image.reassignments.is_empty() {
                rounds = Rounds::new();
                self.shard.replicas.next_image().await;
            } else if !self.shard.controller().leads_metadata() {
                rounds = Rounds::new();
                sleep(ROUND_INTERVAL).await;
            } else if !self.drive_reassignments(&image, &mut rounds).await {
                sleep(ROUND_INTERVAL).await;
            }
        }
    }

    /// Returns whether the round committed a step.
    async fn drive_reassignments(self, image: &Image, rounds: &mut Rounds) -> bool {
        let (sealed, began): (Vec<_>, _) = (image.reassignments.sealed().collect(), Instant::now());
        rounds.seals.follow(image, began);
        let time_limit = rounds.seals.time_limit(&sealed, began);
        let complete = self.ask_complete(image, &sealed, time_limit).await;
        rounds.resize(sealed.len(), complete.len(), began.elapsed());
        let now = Instant::now();
        let mut steps = Vec::new();
        for (id, of) in &sealed {
            let is_overdue = rounds.seals.is_overdue(*id, of, now);
            let seen = Seen { near: true, complete: complete.get(id).copied(), is_overdue };
            let step = steps::next(image, *id, of, &seen);
            if step == Step::Unseal {
                rounds.seals.record_timeout(*id, of, now);
            }
            steps.push((*id, *of, step));
        }
        let asked = rounds.copying(image);
        let near = self.ask_near(image, &asked).await;
        let stay_sealed = steps.iter().filter(|(.., step)| *step == Step::Wait).count();
        let mut room = rounds.sealed_max.saturating_sub(stay_sealed);
        for (id, of) in &asked {
            let near = near.contains(id) && room > 0 && !rounds.seals.is_backing_off(*id, of, now);
            let seen = Seen { near, complete: None, is_overdue: false };
            let step = steps::next(image, *id, of, &seen);
            room -= usize::from(step == Step::Seal);
            steps.push((*id, *of, step));
        }
        if asked.len() == REASSIGNMENTS_MAX && steps.iter().all(|(.., step)| *step != Step::Seal) {
            rounds.cursor = asked.last().map(|(id, _)| *id);
        }
        steps.retain(|(.., step)| *step != Step::Wait);
        !steps.is_empty() && self.commit_steps(steps).await
    }

    async fn commit_steps(self, steps: Vec<(PartitionId, ReassignmentState, Step)>) -> bool {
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
        let change = move |image: &Image| {
            let mut placer = Placer::new(image);
            let records = steps
                .iter()
                .flat_map(|(id, of, step)| steps::records(image, &mut placer, *id, of, *step));
            let records: Vec<_> = records.collect();
            Change { response: !records.is_empty(), records }
        };
        let committed = self.shard.controller().change_metadata(change).await;
        committed.unwrap_or_else(|error| {
            tracing::debug!(%error, "failed to commit reassignment steps");
            false
        })
    }

    /// The partitions that have nearly caught up on every replica of their new group.
    async fn ask_near(
        self,
        image: &Image,
        copying: &[(PartitionId, ReassignmentState)],
    ) -> BTreeSet<PartitionId> {
        let asked = copying.iter().map(|(id, of)| (reassignment(*id, of), ())).collect::<Vec<_>>();
        let by_host = self.by_target(image, &asked);
        let bodies = by_host.iter().map(|(host, asked)| {
            let reassignments: Vec<ReassignmentRef> =
                asked.iter().map(|(reassignment, ())| *reassignment).collect();
            (*host, reassignments)
        });
        let responses = self
            .ask_all(BuiltInMethod::ReassignmentProgress, bodies.collect(), PROGRESS_TIMEOUT)
            .await;
        confirmed_by_all(image, by_host.into_values().zip(responses))
    }

    /// The ends of the sealed partitions that are complete and durable on every replica of the new
    /// group.
    async fn ask_complete(
        self,
        image: &Image,
        sealed: &[(PartitionId, ReassignmentState)],
        time_limit: Duration,
    ) -> BTreeMap<PartitionId, End> {
        let deadline = Instant::now() + time_limit;
        let mut by_leader: BTreeMap<Host, Vec<ReassignmentRef>> = BTreeMap::new();
        for (id, of) in sealed {
            let leader = image.placement_by_id(*id).and_then(|placement| placement.leader);
            if let (Some(leader), Some(group)) = (leader, image.group_of(*id))
                && let Some(shard) = self.host_of(image, leader, group)
            {
                by_leader.entry((leader, shard)).or_default().push(reassignment(*id, of));
            }
        }
        // Use half of the timeout, or one silent node would leave no time for the second call, for
        // any partition.
        let asked = by_leader.clone().into_iter().collect();
        let responses: Vec<Option<Vec<Option<SealedAt>>>> =
            self.ask_all(BuiltInMethod::SealPartitions, asked, time_limit / 2).await;
        let ended = by_leader
            .into_values()
            .zip(responses)
            .flat_map(|(asked, response)| asked.into_iter().zip(response.unwrap_or_default()));
        let ended: Vec<(ReassignmentRef, SealedAt)> =
            ended.filter_map(|(reassignment, end)| Some((reassignment, end?))).collect();
        let by_host = self.by_target(image, &ended);
        let bodies = by_host.iter().map(|(host, asked)| (*host, asked.clone())).collect();
        let responses =
            self.ask_all(BuiltInMethod::CompleteCopies, bodies, deadline - Instant::now()).await;
        let complete = confirmed_by_all(image, by_host.into_values().zip(responses));
        let end = |(reassignment, at): &(ReassignmentRef, SealedAt)| {
            let end = End { offset: at.end, leader_epoch: at.leader_epoch };
            (reassignment.partition(), end)
        };
        ended.iter().map(end).filter(|(id, _)| complete.contains(id)).collect()
    }

    /// Groups the requests by the shards that host the replicas of the new groups.
    fn by_target<T: Clone>(
        self,
        image: &Image,
        asked: &[(ReassignmentRef, T)],
    ) -> BTreeMap<Host, Vec<(ReassignmentRef, T)>> {
        let mut by_host: BTreeMap<Host, Vec<(ReassignmentRef, T)>> = BTreeMap::new();
        for (reassignment, what) in asked {
            let Some(of) = image.reassignment_of(reassignment.partition()) else { continue };
            for node in image.voters(of.to) {
                if let Some(shard) = self.host_of(image, *node, of.to) {
                    let of_host = by_host.entry((*node, shard)).or_default();
                    of_host.push((*reassignment, what.clone()));
                }
            }
        }
        by_host
    }

    fn host_of(self, image: &Image, node: NodeId, group: RaftGroupId) -> Option<ShardId> {
        image
            .nodes
            .contains_key(&node)
            .then(|| metadata::hosting_shard(group, image.slots().shards_of(node)))
    }

    /// Sends the calls concurrently; `None` for each that fails or times out.
    async fn ask_all<Q: Serialize, A: DeserializeOwned>(
        self,
        method: BuiltInMethod,
        asked: Vec<(Host, Q)>,
        time_limit: Duration,
    ) -> Vec<Option<A>> {
        let asks = asked.into_iter().map(|((node, shard), body)| async move {
            let response = timeout(
                time_limit,
                self.shard.reassignment_calls().ask_shard(node, shard, method, encode(&body)),
            );
            let response = response.await.inspect_err(|_| {
                tracing::debug!(node = node.0, "reassignment call timed out");
            });
            let response = response.ok()?.inspect_err(|error| {
                tracing::debug!(node = node.0, %error, "reassignment call failed");
            });
            decode_call(&response.ok()?).ok()
        });
        join_all(asks).await
    }
}

/// The partitions that every voter of the new group confirmed. A voter that was not asked because
/// it is no longer registered has not confirmed.
fn confirmed_by_all<T>(
    image: &Image,
    responses: impl Iterator<Item = (Vec<(ReassignmentRef, T)>, Option<Vec<bool>>)>,
) -> BTreeSet<PartitionId> {
    let mut yes: BTreeMap<PartitionId, usize> = BTreeMap::new();
    for (asked, response) in responses {
        let response =
            response.filter(|response| response.len() == asked.len()).unwrap_or_default();
        for ((reassignment, _), _) in asked.iter().zip(response).filter(|(_, confirmed)| *confirmed)
        {
            *yes.entry(reassignment.partition()).or_default() += 1;
        }
    }
    let voters = |id: &PartitionId| image.reassignment_of(*id).map(|of| image.voters(of.to).len());
    yes.into_iter().filter(|(id, count)| voters(id) == Some(*count)).map(|(id, _)| id).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use metadata::TopicId;
    use metadata::{MetadataRecord, PartitionRecord};

    #[test]
    fn fewer_partitions_are_sealed_only_after_a_round_that_ran_out_of_time() {
        let (mut rounds, slow) = (Rounds::new(), 2 * COMPLETION_TARGET);
        let mut after = |sealed, complete, took| {
            rounds.resize(sealed, complete, took);
            rounds.sealed_max
        };
        assert_eq!(after(0, 0, Duration::ZERO), 128);
        assert_eq!(after(128, 0, slow), 64);
        assert_eq!(after(64, 64, slow), 128);
        assert_eq!(after(128, 128, slow), 128);
        assert_eq!(after(128, 128, COMPLETION_TARGET), 256);
        assert_eq!(after(200, 200, COMPLETION_TARGET), 400, "a round need not be full");
        assert_eq!(after(400, 400, slow), 400);
        assert_eq!(after(400, 400, Duration::ZERO), 800);
        assert_eq!(after(800, 800, Duration::ZERO), SEALED_MAX);
    }

    #[test]
    fn a_partition_is_complete_only_if_every_voter_of_its_new_group_confirms() {
        let (config, _) = config::NodeConfig::from_properties("node.id=1\nlog.dirs=/x").unwrap();
        let mut image = Image::empty("c", NodeId(1), 1, Arc::new(config.values));
        let (topic, from, to) = (TopicId([7; 16]), RaftGroupId(1), RaftGroupId(2));
        let nodes = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let records = [
            MetadataRecord::CreateRaftGroup { group: from, voters: nodes(&[1]) },
            MetadataRecord::CreateRaftGroup { group: to, voters: nodes(&[2, 3]) },
            MetadataRecord::CreateTopic {
                topic,
                name: "t".to_owned(),
                partitions: vec![PartitionRecord { group: from, epoch_base: 0 }],
                configs: Vec::new(),
            },
            MetadataRecord::BeginReassignment { topic, index: 0, to, id: 5 },
        ];
        records.iter().for_each(|record| image.apply(record).unwrap());
        let asked = vec![(ReassignmentRef { topic, index: 0, id: 5, sealed: 0 }, ())];
        let responded = |responses: &[Option<bool>]| {
            let responses = responses
                .iter()
                .map(|confirmed| (asked.clone(), confirmed.map(|confirmed| vec![confirmed])));
            !confirmed_by_all(&image, responses).is_empty()
        };
        assert!(responded(&[Some(true), Some(true)]));
        assert!(!responded(&[Some(true), Some(false)]));
        assert!(!responded(&[Some(true), None]));
        assert!(!responded(&[Some(true)]), "the other voter is no longer registered");
        assert!(!responded(&[]));
    }
}
