//! Adds and removes metadata voters at run time (KIP-853), and removes obsolete learners.
//!
//! Lives on: the metadata shard of the metadata leader; other nodes forward to it.
//! `controller::PendingVoterChange` has the rules.

use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use controller::{
    Change, ChangeError, PendingVoterChange, UnregisterError, VoterChange, VoterChangeError,
    VoterStep, intent_record,
};
use futures_util::future::LocalBoxFuture;
use metadata::{Image, METADATA_GROUP, METADATA_SHARD, NodeId, node_of, replica_of};
use raft_group::{GroupStatus, MemberChange, Membership, ProposeError, ReplicaId};
use replica::Raft;
use rpc::PeerId;
use runtime::sync::Semaphore;
use runtime::time::{Instant, next_round, sleep, timeout};

use crate::formation::ClusterFormation;
use crate::metadata_writer::MetadataWriter;
use crate::metadata_writer::members::MemberChangeError::{NotLeader, Rejected};
use crate::methods::Method;
use crate::peers::{Extended, PeerCall, Peers};

/// Interval for polling the progress of a change.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const LEARNER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a leader waits for its leadership transfer.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// A change, and the number of voters from which on an addition is skipped. Only the leader can
/// check that number, because several nodes may ask for one vacant vote at once.
type ChangeVoters = Extended<VoterChange, usize>;

impl PeerCall for ChangeVoters {
    const METHOD: Method = Method::ChangeVoters;
    type Response = Result<(), VoterChangeError>;
}

/// Adds and removes the voters of the metadata group.
pub struct Voters {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    formation: Rc<ClusterFormation>,
    /// One change of voters at a time.
    changing: Semaphore,
}

impl Voters {
    pub(crate) fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
        formation: &Rc<ClusterFormation>,
    ) -> Rc<Voters> {
        let part = Rc::new(Voters {
            shard: shard.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
            formation: formation.clone(),
            changing: Semaphore::new(1),
        });
        if shard.id == METADATA_SHARD {
            peers.register(&part, async |call: ChangeVoters, it: Rc<Self>| {
                it.change_voters_here(call).await
            });
        }
        part
    }

    /// Changes the voters, forwarding to the metadata leader if necessary; on the metadata shard.
    pub fn change_voters(
        &self,
        change: VoterChange,
    ) -> LocalBoxFuture<'_, Result<(), VoterChangeError>> {
        self.change_voters_below(change, None)
    }

    /// Like [`Voters::change_voters`], but adds no voter to a quorum that has `voters_max`.
    pub(crate) fn change_voters_below(
        &self,
        change: VoterChange,
        voters_max: Option<usize>,
    ) -> LocalBoxFuture<'_, Result<(), VoterChangeError>> {
        Box::pin(async move {
            if !self.peers.is_clustered() || self.is_single_node() {
                return Err(VoterChangeError::Alone);
            }
            let limit = change.timeout();
            let change = Extended(change, voters_max);
            let deadline = Instant::now() + limit;
            loop {
                let leader = self.writer.metadata_leader();
                let outcome = match leader {
                    Some(leader) if leader == self.shard.node.node_id() => {
                        self.change_voters_here(change.clone()).await
                    }
                    Some(leader) => {
                        let peer = PeerId { node: leader.0, shard: METADATA_SHARD };
                        let response = self.peers.call_remote(peer, change.clone(), limit).await;
                        response.unwrap_or(Err(VoterChangeError::NotLeader))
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
        })
    }

    /// Whether this node is the only entry of `controller.quorum.voters` and no other node has
    /// joined it. To clients it is then a standalone node.
    fn is_single_node(&self) -> bool {
        let me = self.shard.node.node_id();
        let named = self.shard.node.config.quorum.voters.iter().map(|voter| voter.node_id);
        named.eq([me.0])
            && self.writer.latest().nodes.keys().all(|node| *node == me)
            && self.formation.joiners.borrow().is_empty()
    }

    async fn change_voters_here(
        &self,
        Extended(change, voters_max): ChangeVoters,
    ) -> Result<(), VoterChangeError> {
        let late = || VoterChangeError::TimedOut("another voter change is in progress".to_owned());
        let changed = async {
            let _permit = self.changing.acquire(1).await;
            let voters = self.led_metadata()?.membership.voters.len();
            if voters_max.is_none_or(|most| voters < most) {
                self.apply(&change).await?;
                let verb = if change.add { "added" } else { "removed" };
                tracing::info!(node = change.node.0, "metadata voter {verb}");
            }
            Ok(())
        };
        timeout(change.timeout(), changed).await.unwrap_or_else(|_| Err(late()))
    }

    async fn apply(&self, change: &VoterChange) -> Result<(), VoterChangeError> {
        let latest = || self.writer.latest();
        let progress = || self.raft.progress(METADATA_GROUP);
        let (members, now) = (self.led_metadata()?.membership, Instant::now());
        let pending = PendingVoterChange::begin(
            change.clone(),
            &latest(),
            &members,
            progress().as_ref(),
            now,
        )?;
        let proposal = loop {
            self.led_metadata()?;
            let step = pending.poll(
                &latest(),
                &self.formation.joiners.borrow(),
                progress().as_ref(),
                Instant::now(),
            );
            match step? {
                VoterStep::Wait => sleep(POLL_INTERVAL).await,
                VoterStep::TransferLeadership(to) => {
                    self.transfer_metadata_leadership(to).await;
                    return Err(VoterChangeError::NotLeader);
                }
                VoterStep::Propose(proposal) => break proposal,
            }
        };
        self.record_intent(change.add).await?;
        self.change_members(proposal, |members| change.has_taken_effect(members)).await
    }

    /// Records how many voters the quorum is meant to have, before one is added or removed.
    async fn record_intent(&self, add: bool) -> Result<(), VoterChangeError> {
        let voters = self.led_metadata()?.membership.voters.len();
        if intent_record(&self.writer.latest(), voters, add).is_none() {
            return Ok(());
        }
        let change = move |image: &Image| Change {
            records: Vec::from_iter(intent_record(image, voters, add)),
            response: (),
        };
        self.writer.change_here(change).await.map_err(|_| VoterChangeError::NotLeader)
    }

    async fn transfer_metadata_leadership(&self, to: ReplicaId) {
        let _ = self.raft.transfer_leadership(METADATA_GROUP, to);
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        while self.writer.leads_metadata() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Proposes one membership change and waits until it has taken effect.
    async fn change_members(
        &self,
        change: MemberChange,
        is_done: impl Fn(&Membership) -> bool,
    ) -> Result<(), VoterChangeError> {
        loop {
            let unless_done =
                |status: &GroupStatus| (!is_done(&status.membership)).then_some(change);
            match self.writer.change_members(unless_done).await {
                Ok(None) => return Ok(()),
                Ok(Some(_))
                | Err(Rejected(ProposeError::ChangePending(_) | ProposeError::Transferring(_))) => {
                }
                Err(
                    NotLeader
                    | Rejected(ProposeError::NotLeader { .. } | ProposeError::NotReady(_)),
                ) => {
                    return Err(VoterChangeError::NotLeader);
                }
                Err(error) => return Err(VoterChangeError::TimedOut(error.to_string())),
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn led_metadata(&self) -> Result<GroupStatus, VoterChangeError> {
        let status = self.raft.status(METADATA_GROUP).filter(|_| self.writer.leads_metadata());
        status.ok_or(VoterChangeError::NotLeader)
    }

    /// Removes the learners whose nodes are no longer in the cluster; runs as long as the metadata
    /// shard.
    pub(crate) async fn run_learner_removal_loop(self: Rc<Self>) {
        loop {
            next_round(LEARNER_CHECK_INTERVAL).await;
            // The lock would delay metadata changes, and most rounds find nothing.
            if self.led_metadata().is_ok_and(|status| self.obsolete_learner(&status).is_some()) {
                self.remove_obsolete_learner().await;
            }
        }
    }

    async fn remove_obsolete_learner(&self) {
        let removal =
            |status: &GroupStatus| self.obsolete_learner(status).map(MemberChange::Remove);
        // The next round tries again.
        let _ = self.writer.change_members(removal).await;
    }

    fn obsolete_learner(&self, status: &GroupStatus) -> Option<ReplicaId> {
        if status.last_index.0 != self.writer.applied_index() {
            return None; // A pending entry may register one of them.
        }
        let mut joiners = self.formation.joiners.borrow_mut();
        joiners.obsolete_learner(&self.writer.latest(), &status.membership, Instant::now())
    }

    /// Unregisters a node, unless it is a voter as far as this node knows; on the metadata shard.
    /// `is_for_good` also bars its data directory.
    ///
    /// # Errors
    /// [`ChangeError`]; the change may still take effect.
    pub async fn unregister(
        &self,
        node: NodeId,
        is_for_good: bool,
    ) -> Result<Result<(), UnregisterError>, ChangeError> {
        let raft = self.raft.clone();
        let unregister = move |image: &Image| {
            let members = raft.status(METADATA_GROUP).map(|it| it.membership).unwrap_or_default();
            let voters = Vec::from_iter(members.voters.iter().copied().filter_map(node_of));
            match is_for_good {
                true => controller::remove_for_good(image, node, &voters),
                false => controller::unregister(image, node, members.has_voter(replica_of(node))),
            }
        };
        self.writer.change_here(unregister).await
    }
}

#[cfg(test)]
mod tests;
