//! Keeps the metadata quorum at its intended size when nodes are lost and installed again.
//!
//! Lives on: the metadata shard.
//!
//! The metadata log determines the voters; `controller.quorum.voters` only names the first ones.
//! A vacant vote is given away at two events: a recovery, and the arrival of a node with the
//! controller role. It is not given away continually, because that would undo an operator's
//! RemoveRaftVoter. For the same reason a node asks only once, which a marker file records, and once
//! more if its file newly lists it as a voter. Editing a file never removes a voter.

use std::collections::BTreeSet;
use std::mem;
use std::rc::Rc;
use std::time::Duration;

use context::{ShardContext, voter_marker_path};
use controller::unclean::RecoveryError;
use controller::{
    VOTERS_MAX, VoterChange, VoterChangeError, reason_to_stay_learner, voters_to_add,
};
use metadata::{NodeId, TopicId};
use replica::Raft;
use runtime::fs;
use runtime::time::{Instant, sleep};

use crate::discovery::metadata_voters;
use crate::health::Health;
use crate::metadata_writer::MetadataWriter;
use crate::quorum::QuorumReport;
use crate::redundancy::{missing_seed, quorum_size, seeds};
use crate::voters::Voters;

/// The timeout of one change. A recovery makes several within one request of a client.
const CHANGE_TIMEOUT_MS: u64 = 10_000;
/// How long candidates may take to learn of a rebuilt quorum.
const STALE_WAIT_MAX: Duration = Duration::from_secs(10);
/// Delay between a node's attempts to become a voter.
const JOIN_RETRY_DELAY: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The marker of a node that its file does not list as a voter. That of a listed node is empty.
const UNLISTED: &[u8] = b"unlisted\n";

/// Takes the votes of lost nodes, and gives vacant votes away.
pub struct Vacancies {
    shard: ShardContext,
    raft: Rc<Raft>,
    writer: Rc<MetadataWriter>,
    voters: Rc<Voters>,
    health: Rc<Health>,
}

impl Vacancies {
    pub(crate) fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        writer: &Rc<MetadataWriter>,
        voters: &Rc<Voters>,
        health: &Rc<Health>,
    ) -> Rc<Vacancies> {
        Rc::new(context::part!(Vacancies: shard, raft, writer, voters, health))
    }

    /// The number of voters that the quorum is meant to have.
    pub fn intended(&self) -> usize {
        quorum_size(&self.shard, &self.raft, &self.writer).intended
    }

    /// The address that an empty node needs besides this node's configuration, if any.
    pub fn missing_seed(&self) -> Option<String> {
        missing_seed(&self.shard, &self.writer.latest())
    }

    /// Removes those voters of `quorum` that are `lost`.
    ///
    /// # Errors
    /// [`RecoveryError::Votes`]; a retry is safe.
    pub async fn vacate(
        &self,
        quorum: &QuorumReport,
        lost: &BTreeSet<NodeId>,
    ) -> Result<(), RecoveryError> {
        for voter in quorum.voters.iter().filter(|voter| lost.contains(&voter.node)) {
            let (node, directory) = (voter.node, voter.directory);
            let change = VoterChange { add: false, node, directory, timeout_ms: CHANGE_TIMEOUT_MS };
            match self.voters.change_voters(change).await {
                // Another operator's request, or an earlier attempt, has removed it.
                Ok(()) | Err(VoterChangeError::NotFound { .. }) => {}
                Err(error) => {
                    return Err(RecoveryError::Votes { node: node.0, reason: error.to_string() });
                }
            }
        }
        Ok(())
    }

    /// Makes running nodes voters until the quorum has `intended` of them. Health reports what stays
    /// vacant.
    pub async fn fill(&self, intended: usize) {
        let deadline = Instant::now() + STALE_WAIT_MAX;
        while self.current().len() < intended {
            let report = self.health.collect().await;
            let (image, voters, seeds) = (self.writer.latest(), self.current(), seeds(&self.shard));
            let candidates = report.voter_candidates.into_iter().map(NodeId);
            let mut candidates = Vec::from_iter(candidates.filter(|it| !voters.contains(it)));
            // The quorum can take a node in maintenance only once it has a majority without it.
            candidates.sort_by_key(|it| (image.is_in_maintenance(*it), !seeds.contains(it)));
            candidates.truncate(voters_to_add(voters.len(), intended, candidates.len()));
            for node in candidates {
                let peering = image.nodes.get(&node).and_then(|it| it.peering.as_ref());
                if let Some(peering) = peering {
                    self.add(node, peering.directory, intended).await;
                }
            }
            if report.stale_nodes.is_empty() || Instant::now() >= deadline {
                return;
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Asks for a vote if this node has not done so before; once per start, after it has registered.
    pub async fn claim_vote(self: Rc<Self>) {
        let node = &self.shard.node;
        let (quorum, is_listed) =
            (&node.config.quorum, seeds(&self.shard).contains(&node.node_id()));
        let wanted = if is_listed { &[][..] } else { UNLISTED };
        let (mut has_asked, mut outdated) = (false, Vec::new());
        for drive in node.drives.online() {
            let marker = voter_marker_path(&drive.path);
            let content = match fs::exists(&marker).await {
                Ok(false) => None,
                // A marker that cannot be read must not undo a removal.
                _ => Some(fs::read(&marker).await.map_or(wanted.to_vec(), |it| it.to_vec())),
            };
            has_asked |= content.as_ref().is_some_and(|it| it == wanted || !is_listed);
            outdated.extend((content.as_deref() != Some(wanted)).then_some(marker));
        }
        if quorum.auto_join || !has_asked && (is_listed || quorum.is_controller) {
            self.join(is_listed).await;
        }
        for marker in outdated {
            if let Err(error) = fs::write_atomic(&marker, wanted).await {
                tracing::debug!(%error, "failed to update the voter marker; the next start retries");
            }
        }
    }

    /// Takes a vote, if one is vacant.
    async fn join(&self, is_listed: bool) {
        let (me, auto_join) = (self.shard.node.node_id(), self.shard.node.config.quorum.auto_join);
        let (mut logged, mut has_asked) = ("", false);
        while !self.current().contains(&me) {
            let (image, voters) = (self.writer.latest(), self.current().len());
            let listed =
                seeds(&self.shard).into_iter().filter(|it| !image.removed.contains_key(it));
            let intended = match (auto_join, is_listed) {
                (true, _) => VOTERS_MAX,
                (false, true) => image.redundancy.voters().max(listed.count()),
                (false, false) => image.redundancy.voters(),
            };
            if voters >= intended && !auto_join {
                return;
            }
            if let Some(reason) = reason_to_stay_learner(&image, voters) {
                if mem::replace(&mut logged, reason) != reason {
                    tracing::warn!("{reason}");
                }
                sleep(CHECK_INTERVAL).await;
                continue;
            }
            has_asked = true;
            if !self.add(me, self.shard.data.identity.directory, intended).await {
                sleep(JOIN_RETRY_DELAY).await;
            } else if !self.current().contains(&me) {
                sleep(CHECK_INTERVAL).await;
            }
        }
        // A rebuild takes the votes of survivors too, and two of them could not form a quorum.
        if has_asked {
            self.fill(self.writer.latest().redundancy.voters()).await;
        }
    }

    /// Returns whether the leader has made the node a voter, or has found no vacancy.
    async fn add(&self, node: NodeId, directory: TopicId, intended: usize) -> bool {
        let change = VoterChange { add: true, node, directory, timeout_ms: CHANGE_TIMEOUT_MS };
        match self.voters.change_voters_below(change, Some(intended)).await {
            Ok(()) | Err(VoterChangeError::Duplicate { .. }) => true,
            Err(error) => {
                tracing::warn!(node = node.0, %error, "failed to add a metadata voter");
                false
            }
        }
    }

    /// The voters, as far as this node knows.
    pub fn current(&self) -> Vec<NodeId> {
        metadata_voters(&self.raft).unwrap_or_default()
    }
}
