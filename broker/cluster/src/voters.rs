//! Adds and removes metadata voters at run time (KIP-853), and removes obsolete learners.
//!
//! Lives on: the metadata shard of the metadata leader; other nodes forward to it. Every node that
//! is not a voter is a learner, so a new voter already has the log; the leader waits until it has
//! caught up. A removed voter stays a learner unless it is no longer registered. One voter is added
//! or removed at a time, which needs no joint consensus: any majorities before and after the change
//! overlap. A node that would add itself as the second voter waits for a third node: with two
//! voters, the loss of either would stop the cluster.
//!
//! In addition to Kafka's checks, a removal is rejected if too few of the remaining voters respond.
//! A leader that is to be removed first transfers leadership, and the next leader removes it.

mod roll_call;

use std::mem;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Image, METADATA_GROUP, METADATA_SHARD, NodeId, TopicId};
use raft_group::{
    ConfChange, GroupProgress, GroupStatus, MemberChange, MemberProgress, Membership, ProposeError,
    ReplicaId,
};
use replica::{node_of, replica_of};
use rpc::{CallFailure, PeerId};
use runtime::time::{Instant, sleep, timeout};
use serde::{Deserialize, Serialize};

use self::roll_call::RollCall;
use crate::messages::{decode_call, encode};
use crate::metadata_writer::Change;
use crate::methods::BuiltInMethod;
use crate::redundancy::intent_record;
use crate::shard::ClusterShard;

/// Upper limit for the timeout of a voter change.
pub(crate) const CHANGE_MAX: Duration = Duration::from_secs(60);
/// How long the addition of a voter waits for a node that has not contacted the cluster. It blocks
/// other changes meanwhile.
const UNKNOWN_NODE_WAIT_MAX: Duration = Duration::from_secs(2);
/// Interval for polling the progress of a change.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a leader waits for its leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between a node's attempts to become a voter.
const JOIN_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Interval at which a node checks whether it should become a voter.
const VOTER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// More voters slow down every change and add no useful fault tolerance.
pub(crate) const VOTERS_MAX: usize = 5;
/// How long a node that has joined may take to register before its learner is removed.
const JOINING_MAX: Duration = Duration::from_secs(30);

/// A request to add or remove one voter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VoterChange {
    pub add: bool,
    pub node: NodeId,
    pub directory: TopicId,
    pub timeout_ms: u64,
}

/// Why a voter change failed.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum VoterChangeError {
    #[error("this node is not the metadata leader")]
    NotLeader,
    #[error("this node is standalone and has no peers; see controller.quorum.bootstrap.servers")]
    Alone,
    #[error("The voter id for {voter} is already part of the set of voters {voters}.")]
    Duplicate { voter: String, voters: String },
    #[error("Cannot remove voter {voter} from the set of voters {voters}")]
    NotFound { voter: String, voters: String },
    #[error("node {node} is registered with directory {registered}, not {asked}")]
    OtherDirectory { node: i32, registered: String, asked: String },
    #[error("too few of the remaining voters ({remaining}) respond to form a majority")]
    NoMajority { remaining: String },
    #[error("{0}")]
    TimedOut(String),
}

/// Adds and removes the voters of the metadata group.
#[derive(Clone, Copy)]
pub struct Voters<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl Voters<'_> {
    /// Changes the voters, forwarding to the metadata leader if necessary; on the metadata shard.
    pub async fn change_voters(self, change: VoterChange) -> Result<(), VoterChangeError> {
        let Some(cluster) = self.shard.cluster().filter(|_| !self.is_single_node()).cloned() else {
            return Err(VoterChangeError::Alone);
        };
        let limit = Duration::from_millis(change.timeout_ms).min(CHANGE_MAX);
        let deadline = Instant::now() + limit;
        loop {
            let leader = self.shard.leases().metadata_leader();
            let outcome = match leader {
                Some(leader) if leader == self.shard.node.node_id() => {
                    self.change_voters_here(change.clone()).await
                }
                Some(leader) => {
                    let peer = PeerId { node: leader.0, shard: METADATA_SHARD };
                    let body = vec![encode(&change)];
                    let response = cluster
                        .peers
                        .call(peer, BuiltInMethod::ChangeVoters.number(), body, limit)
                        .await;
                    let decode = |response: Bytes| decode_call(&response).ok();
                    response.ok().and_then(decode).unwrap_or(Err(VoterChangeError::NotLeader))
                }
                None => Err(VoterChangeError::NotLeader),
            };
            match outcome {
                Err(VoterChangeError::NotLeader) if Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await
                }
                Err(VoterChangeError::NotLeader) => {
                    let text = "timed out waiting for the metadata leader".to_owned();
                    return Err(VoterChangeError::TimedOut(text));
                }
                outcome => return outcome,
            }
        }
    }

    /// Whether this node is the only entry of `controller.quorum.voters` and no other node has
    /// joined it. To clients it is then a standalone node.
    fn is_single_node(self) -> bool {
        let me = self.shard.node.node_id();
        let named = self.shard.node.config.quorum.voters.iter().map(|voter| voter.node_id);
        named.eq([me.0])
            && self.shard.metadata_writer().latest().nodes.keys().all(|node| *node == me)
            && self.shard.cluster().is_none_or(|cluster| cluster.joining.borrow().is_empty())
    }

    /// Whether a node is registered or is joining.
    fn is_known(self, node: NodeId) -> bool {
        self.shard.metadata_writer().latest().nodes.contains_key(&node)
            || self.shard.cluster().is_some_and(|it| it.joining.borrow().contains_key(&node))
    }

    /// Adds this node to the voters, retrying until it succeeds. Runs once, so that a later removal
    /// is not undone.
    pub(crate) async fn join_voters(self) {
        let Some(identity) = self.shard.node.identity.get().cloned() else { return };
        let me = self.shard.node.node_id();
        let votes = || {
            let status = self.shard.raft.status(METADATA_GROUP);
            status.is_some_and(|status| status.membership.has_voter(replica_of(me)))
        };
        let mut logged = "";
        while !votes() {
            if let Some(reason) = self.reason_to_stay_learner() {
                if mem::replace(&mut logged, reason) != reason {
                    tracing::warn!("{reason}");
                }
                sleep(VOTER_CHECK_INTERVAL).await;
                continue;
            }
            let timeout_ms = u64::try_from(CHANGE_MAX.as_millis()).unwrap_or(u64::MAX);
            let (node, directory) = (me, identity.directory);
            let change = VoterChange { add: true, node, directory, timeout_ms };
            match self.change_voters(change).await {
                Ok(()) => return tracing::info!("this node is now a metadata voter"),
                Err(VoterChangeError::Duplicate { .. }) => return,
                Err(error) => {
                    tracing::warn!(%error, "failed to become a metadata voter; will retry")
                }
            }
            sleep(JOIN_RETRY_DELAY).await;
        }
    }

    /// The reason why this node should not become a voter yet, if any.
    fn reason_to_stay_learner(self) -> Option<&'static str> {
        let voters = self.shard.raft.status(METADATA_GROUP)?.membership.voters.len();
        match voters {
            1 if self.shard.image().nodes.values().filter(|node| !node.fenced).count() < 3 => {
                Some("this node becomes a metadata voter once there is a third node")
            }
            VOTERS_MAX.. => {
                Some("this node becomes a metadata voter once there are fewer than five")
            }
            _ => None,
        }
    }

    /// Handles [`BuiltInMethod::ChangeVoters`].
    pub(crate) async fn handle_voter_change(self, body: Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let change: VoterChange = decode_call(&body)?;
        let outcome = self.change_voters_here(change).await;
        Ok(vec![encode(&outcome)])
    }

    async fn change_voters_here(self, change: VoterChange) -> Result<(), VoterChangeError> {
        let Some(cluster) = self.shard.cluster().cloned() else {
            return Err(VoterChangeError::Alone);
        };
        let limit = Duration::from_millis(change.timeout_ms).min(CHANGE_MAX);
        let late = || VoterChangeError::TimedOut("another voter change is in progress".to_owned());
        let changed = async {
            let _permit = cluster.changing_voters.acquire(1).await;
            match change.add {
                true => self.add_voter(&change).await,
                false => self.remove_voter(&change).await,
            }
        };
        timeout(limit, changed).await.unwrap_or_else(|_| Err(late()))?;
        let verb = if change.add { "added" } else { "removed" };
        tracing::info!(node = change.node.0, "metadata voter {verb}");
        Ok(())
    }

    async fn add_voter(self, change: &VoterChange) -> Result<(), VoterChangeError> {
        let replica = replica_of(change.node);
        let status = self.led_metadata()?;
        if status.membership.has_voter(replica) {
            let image = self.shard.metadata_writer().latest();
            let voter = key(change.node, change.directory);
            return Err(VoterChangeError::Duplicate {
                voter,
                voters: keys(&image, &status.membership),
            });
        }
        let limit = Duration::from_millis(change.timeout_ms).min(CHANGE_MAX);
        let began = Instant::now();
        let roll_call = self.begin_roll_call()?;
        while !self.is_caught_up(change, &roll_call)? {
            let waited = began.elapsed();
            if waited >= UNKNOWN_NODE_WAIT_MAX && !self.is_known(change.node) {
                return Err(VoterChangeError::TimedOut(format!(
                    "node {} has not contacted the cluster; start it, and try again",
                    change.node.0
                )));
            }
            if waited >= limit.mul_f32(0.8) {
                return Err(VoterChangeError::TimedOut(format!(
                    "node {} is not registered, or has not caught up on metadata yet; start it, \
                     and try again",
                    change.node.0
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        self.record_intent(true).await?;
        let has_come = |members: &Membership| members.voters.contains(&replica);
        self.change_members(MemberChange::AddVoter(replica), has_come).await
    }

    /// Whether a node responds and has all committed entries.
    fn is_caught_up(
        self,
        change: &VoterChange,
        roll_call: &RollCall,
    ) -> Result<bool, VoterChangeError> {
        self.led_metadata()?;
        let image = self.shard.metadata_writer().latest();
        let Some(link) = image.nodes.get(&change.node).and_then(|node| node.link.as_ref()) else {
            return Ok(false);
        };
        if link.directory != change.directory {
            return Err(VoterChangeError::OtherDirectory {
                node: change.node.0,
                registered: link.directory.to_string(),
                asked: change.directory.to_string(),
            });
        }
        let progress = self.progress_during(roll_call)?;
        let replica = replica_of(change.node);
        let member = progress.members.iter().find(|member| member.replica == replica);
        Ok(member.is_some_and(|it| roll_call.has_responded(it) && it.matched >= progress.committed))
    }

    async fn remove_voter(self, change: &VoterChange) -> Result<(), VoterChangeError> {
        let replica = replica_of(change.node);
        let members = self.led_metadata()?.membership;
        let image = self.shard.metadata_writer().latest();
        let link = image.nodes.get(&change.node).and_then(|node| node.link.as_ref());
        let is_meant = link.is_none_or(|link| link.directory == change.directory);
        if !members.voters.contains(&replica) || !is_meant || members.voters.len() == 1 {
            let voter = key(change.node, change.directory);
            return Err(VoterChangeError::NotFound { voter, voters: keys(&image, &members) });
        }
        let responding = self.majority_without(replica).await?;
        if change.node == self.shard.node.node_id() {
            self.transfer_metadata_leadership(&responding).await;
            return Err(VoterChangeError::NotLeader);
        }
        self.record_intent(false).await?;
        let step = match link {
            Some(_) => MemberChange::AddLearner(replica),
            None => MemberChange::Remove(replica),
        };
        self.change_members(step, |members| !members.has_voter(replica)).await
    }

    /// Records how many voters the quorum is meant to have, before one is added or removed.
    async fn record_intent(self, add: bool) -> Result<(), VoterChangeError> {
        let voters = self.led_metadata()?.membership.voters.len();
        if intent_record(&self.shard.metadata_writer().latest(), voters, add).is_none() {
            return Ok(());
        }
        let change = move |image: &Image| Change {
            records: Vec::from_iter(intent_record(image, voters, add)),
            response: (),
        };
        self.shard.controller().change_here(change).await.map_err(|_| VoterChangeError::NotLeader)
    }

    /// Waits until a majority of the voters other than `replica` has responded, and returns those
    /// that have. Without one, the removal would stop the metadata group.
    async fn majority_without(
        self,
        replica: ReplicaId,
    ) -> Result<Vec<MemberProgress>, VoterChangeError> {
        let roll_call = self.begin_roll_call()?;
        loop {
            let progress = self.progress_during(&roll_call)?;
            let remaining = || progress.members.iter().filter(|m| m.voter && m.replica != replica);
            let responding: Vec<MemberProgress> =
                remaining().filter(|member| roll_call.has_responded(member)).copied().collect();
            if 2 * responding.len() > remaining().count() {
                return Ok(responding);
            }
            if roll_call.is_over(&progress) {
                let nodes = remaining().filter_map(|member| node_of(member.replica));
                let nodes: Vec<String> = nodes.map(|node| node.0.to_string()).collect();
                return Err(VoterChangeError::NoMajority { remaining: nodes.join(", ") });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn begin_roll_call(self) -> Result<RollCall, VoterChangeError> {
        let progress =
            self.shard.raft.progress(METADATA_GROUP).ok_or(VoterChangeError::NotLeader)?;
        Ok(RollCall::begin(replica_of(self.shard.node.node_id()), &progress))
    }

    /// The group's progress, unless this node has lost leadership since the roll call began.
    fn progress_during(self, roll_call: &RollCall) -> Result<GroupProgress, VoterChangeError> {
        let progress = self.shard.raft.progress(METADATA_GROUP);
        progress.filter(|it| roll_call.applies_to(it)).ok_or(VoterChangeError::NotLeader)
    }

    /// Transfers leadership of the metadata group to the most up-to-date of `voters`.
    async fn transfer_metadata_leadership(self, voters: &[MemberProgress]) {
        let Some(transferee) = voters.iter().max_by_key(|member| member.matched) else { return };
        let _ = self.shard.raft.transfer_leadership(METADATA_GROUP, transferee.replica);
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        while self.shard.controller().leads_metadata() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Proposes one membership change and waits until it has taken effect.
    async fn change_members(
        self,
        change: MemberChange,
        is_done: impl Fn(&Membership) -> bool,
    ) -> Result<(), VoterChangeError> {
        loop {
            let status = self.led_metadata()?;
            if is_done(&status.membership) {
                return Ok(());
            }
            let change = ConfChange { changes: vec![change] };
            match self.shard.raft.propose_conf_change(METADATA_GROUP, &change) {
                Ok(_) | Err(ProposeError::ChangePending(_) | ProposeError::Transferring(_)) => {}
                Err(ProposeError::NotLeader { .. } | ProposeError::NotReady(_)) => {
                    return Err(VoterChangeError::NotLeader);
                }
                Err(error) => return Err(VoterChangeError::TimedOut(error.to_string())),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn led_metadata(self) -> Result<GroupStatus, VoterChangeError> {
        let status = self
            .shard
            .raft
            .status(METADATA_GROUP)
            .filter(|_| self.shard.controller().leads_metadata());
        status.ok_or(VoterChangeError::NotLeader)
    }

    /// Removes a learner whose node is no longer in the cluster; the leader calls this
    /// periodically.
    pub(crate) fn remove_obsolete_learners(self, image: &Image) {
        let Some(cluster) = self.shard.cluster() else { return };
        let Ok(status) = self.led_metadata() else { return };
        if status.last_index.0 != self.shard.metadata_writer().applied_index() {
            return; // A pending entry may register one of them.
        }
        let mut joining = cluster.joining.borrow_mut();
        let is_joining = |node: &NodeId, (since, _): &mut (Instant, TopicId)| {
            since.elapsed() < JOINING_MAX && !image.nodes.contains_key(node)
        };
        joining.retain(is_joining);
        let is_left = |replica: &&ReplicaId| {
            node_of(**replica).is_some_and(|node| {
                !image.nodes.contains_key(&node) && !joining.contains_key(&node)
            })
        };
        if let Some(left) = status.membership.learners.iter().find(is_left) {
            let change = ConfChange { changes: vec![MemberChange::Remove(*left)] };
            let _ = self.shard.raft.propose_conf_change(METADATA_GROUP, &change);
        }
    }

    /// Whether a node is a metadata voter, as far as this node knows; on the metadata shard.
    pub(crate) fn is_metadata_voter(self, node: NodeId) -> bool {
        let status = self.shard.raft.status(METADATA_GROUP);
        status.is_some_and(|status| status.membership.has_voter(replica_of(node)))
    }
}

/// Formats a voter like Kafka's `ReplicaKey`.
fn key(node: NodeId, directory: TopicId) -> String {
    format!("ReplicaKey(id={}, directoryId={directory})", node.0)
}

fn keys(image: &Image, members: &Membership) -> String {
    let directory = |node: NodeId| {
        let link = image.nodes.get(&node).and_then(|node| node.link.as_ref());
        link.map_or(TopicId::ZERO, |link| link.directory)
    };
    let nodes = members.voters.iter().filter_map(|replica| node_of(*replica));
    let keys: Vec<String> = nodes.map(|node| key(node, directory(node))).collect();
    format!("[{}]", keys.join(", "))
}

#[cfg(test)]
mod tests;
