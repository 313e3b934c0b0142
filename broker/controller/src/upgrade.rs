//! Decides whether a format version may be finalized.
//!
//! Support is polled and not recorded in the metadata log, because nodes of format version 1 abort
//! on any record that they do not know. A node that does not respond blocks the upgrade until it is
//! back or unregistered. A node that restarts between the poll and the commit may run another
//! binary, so the commit requires that no registration has changed.

use std::collections::BTreeMap;

use metadata::{FormatVersion, Image, MetadataRecord, NodeId, node_of};
use raft_group::Membership;
use serde::{Deserialize, Serialize};

use crate::{Change, ChangeError};

/// A node's response to the poll.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct FormatSupport {
    /// The highest version of the node's build.
    pub latest: FormatVersion,
    /// The node's `millrace.format.auto.finalize`.
    pub auto_finalize: bool,
}

/// Why a version is finalized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// Every node supports it, and none has turned automatic finalization off.
    Automatic,
    /// An UpdateFeatures request.
    Request {
        /// Only check whether it would succeed.
        validate_only: bool,
    },
    /// A node that needs the version is registering. Voters that have never registered are not
    /// waited for: they may be waiting for the same thing.
    Registration,
    /// Like `Automatic`, in a cluster that was founded without some of its voters. A member that
    /// has never registered and does not respond is no founder, and is not waited for.
    FoundedByMajority,
}

/// Why a version was not finalized.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeError {
    #[error("node {node} only supports format version {latest}; upgrade it first")]
    TooOld { node: i32, latest: FormatVersion },
    #[error("node {node} does not respond; start it, or remove it with `millrace cluster remove`")]
    Unreachable { node: i32 },
    #[error(
        "node {node} has millrace.format.auto.finalize=false; finalize with `kafka-features \
         upgrade --feature {}={}`",
        FormatVersion::FEATURE,
        FormatVersion::LATEST
    )]
    Manual { node: i32 },
    #[error("a node registered during the check; try again")]
    NodesChanged,
    #[error(transparent)]
    Commit(#[from] ChangeError),
}

/// One attempt to finalize a version: poll [`Upgrade::nodes`], check, then commit.
pub struct Upgrade {
    version: FormatVersion,
    trigger: Trigger,
    me: NodeId,
    nodes: Vec<NodeId>,
    /// The registrations before the poll.
    polled: BTreeMap<NodeId, Option<u64>>,
}

impl Upgrade {
    /// `None` if `version` is finalized already. `members` are those of the metadata group.
    pub fn begin(
        image: &Image,
        members: &Membership,
        version: FormatVersion,
        trigger: Trigger,
    ) -> Option<Upgrade> {
        if image.format_version() >= version {
            return None;
        }
        let polled = registrations(image);
        let mut nodes: Vec<NodeId> = polled.keys().copied().chain([image.node]).collect();
        if trigger != Trigger::Registration {
            nodes.extend(
                members.voters.iter().chain(&members.learners).copied().filter_map(node_of),
            );
        }
        nodes.sort_unstable();
        nodes.dedup();
        Some(Upgrade { version, trigger, me: image.node, nodes, polled })
    }

    /// The nodes to poll.
    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// Checks the responses of [`Upgrade::nodes`], in their order. Returns whether to commit.
    ///
    /// # Errors
    /// The first node that blocks the upgrade.
    pub fn check(&self, support: &[Option<FormatSupport>]) -> Result<bool, UpgradeError> {
        assert_eq!(support.len(), self.nodes.len(), "every node is polled");
        for (node, support) in self.nodes.iter().zip(support) {
            // The node that needs the version does not hold it back itself.
            let is_waiting = (*node, self.trigger) == (self.me, Trigger::Registration);
            let is_absent = support.is_none() && !self.polled.contains_key(node);
            if !(is_waiting || is_absent && self.trigger == Trigger::FoundedByMajority) {
                check(*node, *support, self.version, self.trigger)?;
            }
        }
        Ok(self.trigger != Trigger::Request { validate_only: true })
    }

    /// The record that finalizes the version; responds whether `image` still needs it.
    pub fn change(self, image: &Image) -> Change<Result<bool, UpgradeError>> {
        let (records, response) = if image.format_version() >= self.version {
            (Vec::new(), Ok(false))
        } else if registrations(image) == self.polled {
            (vec![MetadataRecord::FinalizeFormat { version: self.version }], Ok(true))
        } else {
            (Vec::new(), Err(UpgradeError::NodesChanged))
        };
        Change { records, response }
    }
}

/// The broker epoch of every registered node; it changes with each start.
fn registrations(image: &Image) -> BTreeMap<NodeId, Option<u64>> {
    let nodes = image.nodes.iter();
    nodes.map(|(id, node)| (*id, node.peering.as_ref().map(|peering| peering.epoch))).collect()
}

fn check(
    NodeId(node): NodeId,
    support: Option<FormatSupport>,
    version: FormatVersion,
    trigger: Trigger,
) -> Result<(), UpgradeError> {
    let FormatSupport { latest, auto_finalize } =
        support.ok_or(UpgradeError::Unreachable { node })?;
    if latest < version {
        Err(UpgradeError::TooOld { node, latest })
    } else if !auto_finalize && !matches!(trigger, Trigger::Request { .. }) {
        Err(UpgradeError::Manual { node })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_or_silent_node_blocks_every_upgrade_and_an_opt_out_only_automatic_ones() {
        let request = Trigger::Request { validate_only: false };
        let check = |support, trigger| check(NodeId(3), support, FormatVersion::V2, trigger);
        let support = |latest, auto_finalize| Some(FormatSupport { latest, auto_finalize });
        for trigger in [Trigger::Automatic, Trigger::Registration, request] {
            let too_old = UpgradeError::TooOld { node: 3, latest: FormatVersion::V1 };
            assert_eq!(check(support(FormatVersion::V1, true), trigger), Err(too_old));
            assert_eq!(check(None, trigger), Err(UpgradeError::Unreachable { node: 3 }));
            assert_eq!(check(support(FormatVersion(9), true), trigger), Ok(()));
        }
        let opted_out = support(FormatVersion::V2, false);
        assert_eq!(check(opted_out, Trigger::Automatic), Err(UpgradeError::Manual { node: 3 }));
        assert_eq!(check(opted_out, request), Ok(()));
    }
}
