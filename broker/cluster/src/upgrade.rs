//! Finalizing a format version once every node supports it.
//!
//! Runs on the metadata shard. Support is polled over the peer connections and not recorded in the
//! metadata log, because nodes of format version 1 abort on any record that they do not know; they
//! respond with "unknown method". A node that does not respond blocks the upgrade until it
//! is back or unregistered. A node that restarts between the poll and the commit may run another
//! binary, so the commit requires that no registration has changed.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use metadata::{FormatVersion, Image, METADATA_GROUP, METADATA_SHARD, MetadataRecord, NodeId};
use replica::node_of;
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::{Instant, sleep};
use serde::{Deserialize, Serialize};

use crate::messages::decode_call;
use crate::metadata_writer::{Change, ChangeError};
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting node waits for a member that does not respond, and how often it asks.
const FOUNDER_WAIT_MAX: Duration = Duration::from_secs(10);
const FOUNDER_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The response to [`BuiltInMethod::FormatSupport`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct FormatSupport {
    latest: FormatVersion,
    /// The node's `millrace.format.auto.finalize`.
    auto_finalize: bool,
}

impl FormatSupport {
    pub fn of(shard: &Rc<ClusterShard>) -> FormatSupport {
        let auto_finalize = shard.node.config.auto_finalize_format;
        FormatSupport { latest: FormatVersion::LATEST, auto_finalize }
    }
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

/// Finalizes `version`, unless it already is.
pub async fn finalize(
    shard: Rc<ClusterShard>,
    version: FormatVersion,
    trigger: Trigger,
) -> Result<(), UpgradeError> {
    let image = shard.metadata_writer().latest();
    if image.format_version() >= version {
        return Ok(());
    }
    let polled = registrations(&image);
    let mut nodes: Vec<NodeId> = polled.keys().copied().chain([image.node]).collect();
    if trigger != Trigger::Registration {
        let members = shard.raft.status(METADATA_GROUP).map(|status| status.membership);
        let members = members.into_iter().flat_map(|it| it.voters.into_iter().chain(it.learners));
        nodes.extend(members.filter_map(node_of));
    }
    nodes.sort_unstable();
    nodes.dedup();
    let support = join_all(nodes.iter().map(|node| poll(&shard, *node))).await;
    for (node, support) in nodes.into_iter().zip(support) {
        // The node that needs the version does not hold it back itself.
        let is_waiting = (node, trigger) == (image.node, Trigger::Registration);
        let is_absent = support.is_none() && !polled.contains_key(&node);
        if !(is_waiting || is_absent && trigger == Trigger::FoundedByMajority) {
            check(node, support, version, trigger)?;
        }
    }
    if trigger == (Trigger::Request { validate_only: true }) {
        return Ok(());
    }
    let commit = move |image: &Image| {
        let (records, response) = if image.format_version() >= version {
            (Vec::new(), Ok(false))
        } else if registrations(image) == polled {
            (vec![MetadataRecord::FinalizeFormat { version }], Ok(true))
        } else {
            (Vec::new(), Err(UpgradeError::NodesChanged))
        };
        Change { records, response }
    };
    if shard.controller().change_here(commit).await?? {
        tracing::info!(%version, "finalized the format version; older builds cannot run this cluster");
    }
    Ok(())
}

/// Finalizes the latest version when this node leads the metadata group and all nodes allow it.
pub async fn run_auto_finalize_loop(shard: Rc<ClusterShard>) {
    let version = FormatVersion::LATEST;
    let mut logged = None;
    while shard.metadata_writer().latest().format_version() < version {
        if shard.controller().leads_metadata() {
            match finalize(shard.clone(), version, Trigger::Automatic).await {
                Ok(()) => return,
                Err(reason) if logged.as_ref() == Some(&reason) => {}
                Err(reason) => {
                    tracing::info!(%version, %reason, "the format version is not finalized yet");
                    logged = Some(reason);
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Finalizes the highest version that all nodes support, before a node of a new cluster serves.
/// Clients would otherwise get errors that they do not retry, such as INVALID_CONFIG for a tiered
/// topic. A node that has turned automatic finalization off ends the wait, as does one that is down.
pub(crate) async fn finalize_at_founding(shard: &Rc<ClusterShard>) {
    let trigger = match shard.node.config.quorum.bootstraps_with_majority {
        true => Trigger::FoundedByMajority,
        false => Trigger::Automatic,
    };
    let (began, mut version) = (Instant::now(), FormatVersion::LATEST);
    loop {
        let Err(reason) = finalize(shard.clone(), version, trigger).await else { return };
        let may_pass = match reason {
            UpgradeError::TooOld { latest, .. } => {
                version = latest;
                continue;
            }
            UpgradeError::Manual { .. } | UpgradeError::Commit(ChangeError::Stopping) => false,
            UpgradeError::Unreachable { node } => {
                let image = shard.metadata_writer().latest();
                let is_fenced = image.nodes.get(&NodeId(node)).is_some_and(|node| node.fenced);
                !is_fenced && began.elapsed() < FOUNDER_WAIT_MAX
            }
            UpgradeError::NodesChanged | UpgradeError::Commit(ChangeError::NotController) => true,
        };
        if !may_pass {
            return tracing::info!(%version, %reason, "serving before the format version is finalized");
        }
        sleep(FOUNDER_RETRY_DELAY).await;
    }
}

/// The broker epoch of every registered node; it changes with each start.
fn registrations(image: &Image) -> BTreeMap<NodeId, Option<u64>> {
    let nodes = image.nodes.iter();
    nodes.map(|(id, node)| (*id, node.link.as_ref().map(|link| link.epoch))).collect()
}

/// Whether the build that a node runs supports `version`; `None` if it does not respond.
pub(crate) async fn supports(
    shard: &Rc<ClusterShard>,
    node: NodeId,
    version: FormatVersion,
) -> Option<bool> {
    poll(shard, node).await.map(|support| support.latest >= version)
}

async fn poll(shard: &Rc<ClusterShard>, node: NodeId) -> Option<FormatSupport> {
    if node == shard.node.node_id() {
        return Some(FormatSupport::of(shard));
    }
    let peer = PeerId { node: node.0, shard: METADATA_SHARD };
    match shard
        .cluster()?
        .peers
        .call(peer, BuiltInMethod::FormatSupport.number(), Vec::new(), POLL_TIMEOUT)
        .await
    {
        Ok(response) => decode_call(&response).ok(),
        Err(CallError::Failed(CallFailure { code: CallFailure::UNKNOWN_METHOD, .. })) => {
            Some(FormatSupport { latest: FormatVersion::V1, auto_finalize: false })
        }
        Err(_) => None,
    }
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
