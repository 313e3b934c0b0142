//! Admits nodes to the metadata group as learners, and finds the learners that are obsolete.
//!
//! A node joins before it registers, because it needs the metadata to register. In between, only
//! [`Joiners`] knows which data directory its learner belongs to.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{FormatVersion, Image, NodeId, TopicId, node_of, replica_of};
use raft_group::{Membership, ReplicaId};
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

/// How long a node that has joined may take to register before its learner is removed.
const JOINING_MAX: Duration = Duration::from_secs(30);

/// A node's request to replicate the metadata.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Join {
    /// The joining node.
    pub node: NodeId,
    /// Its `directory.id`.
    pub directory: TopicId,
    /// Host and port of its peer listener.
    pub peer: (String, u16),
    /// Its number of shards.
    pub shards: u16,
}

impl Join {
    /// Checks that the node may be part of the cluster. Nodes of format version 1 do not report the
    /// version that they support.
    ///
    /// # Errors
    /// A message for the operator of that node.
    pub fn check(&self, image: &Image, supported: Option<FormatVersion>) -> Result<(), String> {
        let (supported, finalized) =
            (supported.unwrap_or(FormatVersion::V1), image.format_version());
        if supported < finalized {
            return Err(format!(
                "the cluster uses format version {finalized} and node {} only supports version \
                 {supported}; upgrade it",
                self.node.0
            ));
        }
        image.check_directory(self.node, self.directory)
    }
}

/// What the metadata leader does about a valid [`Join`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinStep {
    /// Nothing: the node is a member.
    Accept,
    /// Add the node as a learner.
    AddLearner,
    /// Remove the learner of the node's previous directory first, and let the node retry. Raft would
    /// apply the old replica's progress to the new, empty one.
    RemoveLearner,
}

/// The nodes that have joined and may not be registered yet, with join time and directory id.
#[derive(Default)]
pub struct Joiners(BTreeMap<NodeId, (Instant, TopicId)>);

impl Joiners {
    /// Decides on a request that has passed [`Join::check`].
    pub fn admit(
        &mut self,
        join: &Join,
        image: &Image,
        members: &Membership,
        now: Instant,
    ) -> JoinStep {
        let replica = replica_of(join.node);
        let is_learner = members.learners.contains(&replica);
        if is_learner && self.directory_of(join.node, image) != Some(join.directory) {
            return JoinStep::RemoveLearner;
        }
        self.0.insert(join.node, (now, join.directory));
        match is_learner || members.voters.contains(&replica) {
            true => JoinStep::Accept,
            false => JoinStep::AddLearner,
        }
    }

    fn directory_of(&self, node: NodeId, image: &Image) -> Option<TopicId> {
        let peering = image.nodes.get(&node).and_then(|node| node.peering.as_ref());
        peering
            .map(|peering| peering.directory)
            .or(self.0.get(&node).map(|(_, directory)| *directory))
    }

    /// A learner whose node is no longer in the cluster. `image` must cover the whole log, since a
    /// pending entry may register the node.
    pub fn obsolete_learner(
        &mut self,
        image: &Image,
        members: &Membership,
        now: Instant,
    ) -> Option<ReplicaId> {
        self.0.retain(|node, (since, _)| {
            now - *since < JOINING_MAX && !image.nodes.contains_key(node)
        });
        let has_left =
            |replica: &ReplicaId| node_of(*replica).is_some_and(|node| !self.is_known(node, image));
        members.learners.iter().copied().find(has_left)
    }

    /// Whether a node is registered or is joining.
    pub(crate) fn is_known(&self, node: NodeId, image: &Image) -> bool {
        image.nodes.contains_key(&node) || self.0.contains_key(&node)
    }

    /// Whether no node is joining.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
