//! Decides on adding and removing metadata voters at run time (KIP-853).
//!
//! Every node that is not a voter is a learner, so a new voter already has the log; the leader waits
//! until it has caught up. A removed voter stays a learner unless it is no longer registered. One
//! voter is added or removed at a time, which needs no joint consensus: any majorities before and
//! after the change overlap. A node that would add itself as the second voter waits for a third
//! node: with two voters, the loss of either would stop the cluster.
//!
//! In addition to Kafka's checks, a removal is rejected if too few of the remaining voters respond,
//! and any change if the quorum would come to need a node in maintenance.
//! A leader that is to be removed first transfers leadership, and the next leader removes it.

mod roll_call;

use std::time::Duration;

use metadata::{Image, NodeId, TopicId, node_of, replica_of};
use raft_group::{GroupProgress, MemberChange, Membership, ReplicaId};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use self::roll_call::RollCall;
use crate::{Joiners, NeedsMaintenanceNodes, check_spares_maintenance};

/// Upper limit for the timeout of a voter change.
pub const VOTER_CHANGE_MAX: Duration = Duration::from_secs(60);
/// How long the addition of a voter waits for a node that has not contacted the cluster. It blocks
/// other changes meanwhile.
const UNKNOWN_NODE_WAIT_MAX: Duration = Duration::from_secs(2);
/// More voters slow down every change and add no useful fault tolerance.
pub const VOTERS_MAX: usize = 5;

/// A request to add or remove one voter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VoterChange {
    pub add: bool,
    pub node: NodeId,
    pub directory: TopicId,
    pub timeout_ms: u64,
}

impl VoterChange {
    /// How long the change may take.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms).min(VOTER_CHANGE_MAX)
    }

    /// Whether a group with these members has made the change.
    pub fn has_taken_effect(&self, members: &Membership) -> bool {
        let replica = replica_of(self.node);
        if self.add { members.voters.contains(&replica) } else { !members.has_voter(replica) }
    }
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
    /// From format version 9 on, like maintenance.
    #[error("{0}")]
    Maintenance(NeedsMaintenanceNodes),
}

/// What the metadata leader does next about a voter change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterStep {
    /// Poll again later.
    Wait,
    /// Transfer leadership to this voter, which then makes the change.
    TransferLeadership(ReplicaId),
    /// Commit the [intended size](crate::intent_record) of the quorum, then propose this.
    Propose(MemberChange),
}

/// A valid voter change that waits for responses from members of the metadata group.
pub struct PendingVoterChange {
    change: VoterChange,
    proposal: MemberChange,
    roll_call: RollCall,
    began: Instant,
}

impl PendingVoterChange {
    /// Validates a change on the metadata leader. Here and below, `progress` is `None` once this
    /// node no longer leads.
    ///
    /// # Errors
    /// The change does not fit the current voters.
    pub fn begin(
        change: VoterChange,
        image: &Image,
        members: &Membership,
        progress: Option<&GroupProgress>,
        now: Instant,
    ) -> Result<PendingVoterChange, VoterChangeError> {
        let replica = replica_of(change.node);
        let (voter, voters) = (key(change.node, change.directory), keys(image, members));
        let proposal = if change.add {
            if members.has_voter(replica) {
                return Err(VoterChangeError::Duplicate { voter, voters });
            }
            MemberChange::AddVoter(replica)
        } else {
            let registered = directory_of(image, change.node);
            let is_meant = registered.is_none_or(|directory| directory == change.directory);
            if !members.voters.contains(&replica) || !is_meant || members.voters.len() == 1 {
                return Err(VoterChangeError::NotFound { voter, voters });
            }
            match registered {
                Some(_) => MemberChange::AddLearner(replica),
                None => MemberChange::Remove(replica),
            }
        };
        let progress = progress.ok_or(VoterChangeError::NotLeader)?;
        let roll_call = RollCall::begin(replica_of(image.node), progress);
        Ok(PendingVoterChange { change, proposal, roll_call, began: now })
    }

    /// Decides the next step.
    ///
    /// # Errors
    /// The change is unsafe or has timed out, or the term in which it began is over.
    pub fn poll(
        &self,
        image: &Image,
        joiners: &Joiners,
        progress: Option<&GroupProgress>,
        now: Instant,
    ) -> Result<VoterStep, VoterChangeError> {
        let progress = progress.filter(|it| self.roll_call.applies_to(it));
        if !self.change.add {
            let progress = progress.ok_or(VoterChangeError::NotLeader)?;
            self.check_maintenance(image, progress)?;
            return self.poll_removal(image, progress);
        }
        if self.is_caught_up(image, progress)? {
            self.check_maintenance(image, progress.ok_or(VoterChangeError::NotLeader)?)?;
            return Ok(VoterStep::Propose(self.proposal));
        }
        let (node, waited) = (self.change.node, now - self.began);
        if waited >= UNKNOWN_NODE_WAIT_MAX && !joiners.is_known(node, image) {
            return Err(VoterChangeError::TimedOut(format!(
                "node {} has not contacted the cluster; start it, and try again",
                node.0
            )));
        }
        if waited >= self.change.timeout().mul_f32(0.8) {
            return Err(VoterChangeError::TimedOut(format!(
                "node {} is not registered, or has not caught up on metadata yet; start it, and \
                 try again",
                node.0
            )));
        }
        Ok(VoterStep::Wait)
    }

    fn check_maintenance(
        &self,
        image: &Image,
        progress: &GroupProgress,
    ) -> Result<(), VoterChangeError> {
        let VoterChange { add, node, .. } = self.change;
        let voters = progress.members.iter().filter(|member| member.voter);
        let from: Vec<NodeId> = voters.filter_map(|member| node_of(member.replica)).collect();
        let kept = from.iter().copied().filter(|voter| *voter != node);
        let to: Vec<NodeId> = kept.chain(add.then_some(node)).collect();
        check_spares_maintenance(image, &from, &to, 0).map_err(VoterChangeError::Maintenance)
    }

    /// Whether the node to add responds and has all committed entries.
    fn is_caught_up(
        &self,
        image: &Image,
        progress: Option<&GroupProgress>,
    ) -> Result<bool, VoterChangeError> {
        let VoterChange { node, directory, .. } = self.change;
        let Some(registered) = directory_of(image, node) else { return Ok(false) };
        if registered != directory {
            return Err(VoterChangeError::OtherDirectory {
                node: node.0,
                registered: registered.to_string(),
                asked: directory.to_string(),
            });
        }
        let progress = progress.ok_or(VoterChangeError::NotLeader)?;
        let member = progress.members.iter().find(|member| member.replica == replica_of(node));
        Ok(member
            .is_some_and(|it| self.roll_call.has_responded(it) && it.matched >= progress.committed))
    }

    /// A removal waits until a majority of the other voters has responded. Without one, it would
    /// stop the metadata group.
    fn poll_removal(
        &self,
        image: &Image,
        progress: &GroupProgress,
    ) -> Result<VoterStep, VoterChangeError> {
        let replica = replica_of(self.change.node);
        let remaining = || progress.members.iter().filter(|it| it.voter && it.replica != replica);
        let responding = || remaining().filter(|member| self.roll_call.has_responded(member));
        if 2 * responding().count() > remaining().count() {
            return Ok(match responding().max_by_key(|member| member.matched) {
                Some(newest) if self.change.node == image.node => {
                    VoterStep::TransferLeadership(newest.replica)
                }
                _ => VoterStep::Propose(self.proposal),
            });
        }
        if self.roll_call.is_over(progress) {
            let nodes = remaining().filter_map(|member| node_of(member.replica));
            let nodes: Vec<String> = nodes.map(|node| node.0.to_string()).collect();
            return Err(VoterChangeError::NoMajority { remaining: nodes.join(", ") });
        }
        Ok(VoterStep::Wait)
    }
}

/// The reason why a node should not add itself to a quorum of `voters` yet, if any.
pub fn reason_to_stay_learner(image: &Image, voters: usize) -> Option<&'static str> {
    match voters {
        1 if image.nodes.values().filter(|node| !node.fenced).count() < 3 => {
            Some("this node becomes a metadata voter once there is a third node")
        }
        VOTERS_MAX.. => Some("this node becomes a metadata voter once there are fewer than five"),
        _ => None,
    }
}

/// The data directory with which a node is registered.
fn directory_of(image: &Image, node: NodeId) -> Option<TopicId> {
    Some(image.nodes.get(&node)?.peering.as_ref()?.directory)
}

/// Formats a voter like Kafka's `ReplicaKey`.
fn key(node: NodeId, directory: TopicId) -> String {
    format!("ReplicaKey(id={}, directoryId={directory})", node.0)
}

fn keys(image: &Image, members: &Membership) -> String {
    let directory = |node| directory_of(image, node).unwrap_or(TopicId::ZERO);
    let nodes = members.voters.iter().filter_map(|replica| node_of(*replica));
    let keys: Vec<String> = nodes.map(|node| key(node, directory(node))).collect();
    format!("[{}]", keys.join(", "))
}
