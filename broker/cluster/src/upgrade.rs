//! Finalizing a format version once every node supports it.
//!
//! Runs on the metadata shard. `controller::Upgrade` has the rules. Nodes of format version 1
//! respond to the poll with "unknown method".

use std::rc::Rc;
use std::time::Duration;

use controller::{ChangeError, FormatSupport, Trigger, Upgrade, UpgradeError};
use futures_util::future::join_all;
use metadata::{FormatVersion, Image, METADATA_GROUP, METADATA_SHARD, NodeId};
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::{Instant, sleep};

use crate::messages::decode_call;
use crate::methods::BuiltInMethod;
use crate::shard::ClusterShard;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting node waits for a member that does not respond, and how often it asks.
const FOUNDER_WAIT_MAX: Duration = Duration::from_secs(10);
const FOUNDER_RETRY_DELAY: Duration = Duration::from_millis(20);

/// The response to [`BuiltInMethod::FormatSupport`].
pub(crate) fn own_support(shard: &Rc<ClusterShard>) -> FormatSupport {
    let auto_finalize = shard.node.config.auto_finalize_format;
    FormatSupport { latest: FormatVersion::LATEST, auto_finalize }
}

/// Finalizes `version`, unless it already is.
pub async fn finalize(
    shard: Rc<ClusterShard>,
    version: FormatVersion,
    trigger: Trigger,
) -> Result<(), UpgradeError> {
    let image = shard.metadata_writer().latest();
    let members = shard.raft.status(METADATA_GROUP).map(|it| it.membership).unwrap_or_default();
    let Some(upgrade) = Upgrade::begin(&image, &members, version, trigger) else { return Ok(()) };
    let support = join_all(upgrade.nodes().iter().map(|node| poll(&shard, *node))).await;
    if !upgrade.check(&support)? {
        return Ok(());
    }
    let commit = move |image: &Image| upgrade.change(image);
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
        return Some(own_support(shard));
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
