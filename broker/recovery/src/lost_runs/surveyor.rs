//! Surveys the lost runs of each group with a dropped tail, one at a time and in log order.
//!
//! Lives on: the shard that hosts the group. It stores nothing: a restart finds the runs that are
//! still lost, and begins again. The voters of a data group never change.

use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, Peers, WAITING_GROUPS};
use context::{Images, ShardContext};
use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::{FormatVersion, NodeId, RaftGroupId};
use replica::{LostRun, Partitions, Raft, ReplicaObserver, ReplicaShard};
use rpc::PeerId;
use runtime::Mutant;
use runtime::time::sleep;

use super::decision::{Decision, Standing, decide};
use super::source::{RunResponse, RunSource, SurveyRun};
use crate::copy::CALL_TIMEOUT;
use crate::job::spawn_recovery;

const ROUND_PAUSE: Duration = Duration::from_millis(250);

/// How the survey of one run has ended.
enum Outcome {
    /// The entry is no longer dropped.
    Settled,
    /// It needs no operator.
    Pending,
    /// The group cannot elect a leader, with the message for health.
    Blocked(String),
}

/// Returns dropped tails to their Raft logs.
pub(crate) struct RunSurveyor {
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    source: Rc<RunSource>,
}

impl RunSurveyor {
    pub(crate) fn new(cluster: &ClusterShard) -> Rc<RunSurveyor> {
        let ReplicaShard { shard, images, partitions, raft, observers, .. } = &*cluster.replicas;
        let (peers, source) = (&cluster.peers, RunSource::new(cluster));
        let part =
            Rc::new(context::part!(RunSurveyor: shard, images, partitions, raft, peers, source));
        observers.add(&part);
        part
    }

    async fn run_survey_loop(self: Rc<Self>, group: RaftGroupId) {
        let (problems, subject) = (&self.shard.node.problems, group.0.to_string());
        let mut reported = None;
        while let Some(mut run) = LostRun::first(&self.raft, group) {
            let problem = match self.survey(&mut run).await {
                // The wait bounds the frames that a long tail queues.
                Outcome::Settled if self.raft.all_durable().await.is_ok() => continue,
                Outcome::Settled => break,
                Outcome::Pending => None,
                Outcome::Blocked(problem) => Some(problem),
            };
            if let Some(problem) = problem.as_ref().filter(|_| problem != reported) {
                tracing::warn!("{problem}");
            }
            problems.set(WAITING_GROUPS, &subject, problem.clone());
            reported = problem;
            sleep(ROUND_PAUSE).await;
        }
        problems.clear(WAITING_GROUPS, &subject);
    }

    /// An unclean election needs the log of a frozen group to stay as it is.
    fn may_settle(&self, group: RaftGroupId) -> bool {
        let image = self.images.current();
        self.raft.is_leaderless(group) && !image.unclean.freezes(group, image.node)
    }

    async fn survey(&self, run: &mut LostRun) -> Outcome {
        let image = self.images.current();
        if !self.may_settle(run.group) {
            return Outcome::Pending;
        }
        if run.skip_if_obsolete(&self.raft, &image) {
            return Outcome::Settled;
        }
        let Some(dir) = self.partitions.get(run.partition()).map(|it| it.dir()) else {
            return Outcome::Pending;
        };
        let (group, offsets) = (run.group, run.offsets());
        let records = format!("offsets {} to {} in {dir:?}", offsets.start, offsets.end - 1);
        let blocked = |remedy: &str| {
            Outcome::Blocked(format!(
                "Raft group {group} has no leader, because this node cannot read {records}; make \
                 the files available again, or {remedy}"
            ))
        };
        let asks_peers =
            image.format_version() >= FormatVersion::V13 || Mutant::StubSentBeforeV13.is_on();
        let mut previous = None;
        loop {
            let mut round = vec![(image.node, self.source.search(run).await)];
            if asks_peers {
                round.extend(self.ask_others(run).await);
            }
            if !self.may_settle(group) {
                return Outcome::Pending;
            }
            if run.is_complete() {
                if run.restore(&self.raft) {
                    tracing::info!(raft_group = %group, "restored {records}");
                }
                return Outcome::Settled;
            }
            if !asks_peers {
                return blocked("start all its replicas and finalize format version 13");
            }
            match decide(&round, previous.as_ref()) {
                Decision::AwaitLeader => return Outcome::Pending,
                Decision::AwaitVoters(nodes) => {
                    let nodes = Vec::from_iter(nodes.iter().map(|it| format!("node {}", it.0)));
                    let nodes = nodes.join(" and ");
                    return blocked(&format!("start {nodes}, which may have the last copy"));
                }
                Decision::Confirm => previous = Some(Decision::Confirm),
                Decision::GiveUp => break,
            }
        }
        if run.give_up(&self.raft) {
            tracing::error!(
                raft_group = %group,
                "no replica can read {records}; the group continues without them"
            );
        }
        Outcome::Settled
    }

    /// Asks the other voters, until the run is complete or every call has ended.
    async fn ask_others(&self, run: &mut LostRun) -> Vec<(NodeId, Option<Standing>)> {
        let (image, group, call) = (self.images.current(), run.group, SurveyRun::of(run));
        let ask = async |node: NodeId| {
            if image.is_expelled(node) {
                return Some(RunResponse(Standing::Holder, Vec::new()));
            }
            let peer = PeerId { node: node.0, shard: self.peers.host_on(node, group)? };
            self.peers.call(peer, call.clone(), CALL_TIMEOUT).await
        };
        let others = image.voters(group).iter().copied().filter(|node| *node != image.node);
        let mut calls = FuturesUnordered::from_iter(others.map(async |it| (it, ask(it).await)));
        let mut round = Vec::new();
        while !run.is_complete()
            && let Some((node, response)) = calls.next().await
        {
            round.push((node, response.as_ref().map(|it| it.0)));
            response.into_iter().flat_map(|it| it.1).for_each(|batches| run.take(batches));
        }
        round.sort_by_key(|(node, _)| *node);
        round
    }
}

impl ReplicaObserver for RunSurveyor {
    fn hosting_started(self: Rc<Self>) {
        for group in self.raft.statuses().into_iter().map(|status| status.raft_group) {
            if LostRun::first(&self.raft, group).is_some() {
                spawn_recovery(self.clone().run_survey_loop(group));
            }
        }
    }
}
