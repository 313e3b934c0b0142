//! Finalizing a format version once every node supports it.
//!
//! Runs on the metadata shard. `controller::Upgrade` has the rules. Nodes of format version 1
//! respond to the poll with "unknown method".

use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use controller::{ChangeError, FormatSupport, Trigger, Upgrade, UpgradeError};
use futures_util::future::join_all;
use metadata::{FormatVersion, Image, METADATA_GROUP, METADATA_SHARD, NodeId};
use replica::Raft;
use rpc::{CallError, CallFailure, PeerId};
use runtime::time::{Instant, sleep};
use serde::{Deserialize, Serialize};

use crate::metadata_writer::MetadataWriter;
use crate::methods::Method;
use crate::peers::{PeerCall, Peers};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const POLL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting node waits for a member that does not respond, and how often it asks.
const FOUNDER_WAIT_MAX: Duration = Duration::from_secs(10);
const FOUNDER_RETRY_DELAY: Duration = Duration::from_millis(20);

/// Asks a node for the format versions that it supports.
#[derive(Serialize, Deserialize)]
struct PollFormatSupport;

impl PeerCall for PollFormatSupport {
    const METHOD: Method = Method::FormatSupport;
    type Response = FormatSupport;
}

/// Finalizes format versions.
pub struct FormatUpgrades {
    shard: ShardContext,
    raft: Rc<Raft>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
}

impl FormatUpgrades {
    pub(crate) fn new(
        shard: &ShardContext,
        raft: &Rc<Raft>,
        peers: &Rc<Peers>,
        writer: &Rc<MetadataWriter>,
    ) -> Rc<FormatUpgrades> {
        let part = Rc::new(FormatUpgrades {
            shard: shard.clone(),
            raft: raft.clone(),
            peers: peers.clone(),
            writer: writer.clone(),
        });
        if shard.id == METADATA_SHARD {
            peers.register(&part, async |_: PollFormatSupport, it: Rc<Self>| it.own_support());
        }
        part
    }

    fn own_support(&self) -> FormatSupport {
        let auto_finalize = self.shard.node.config.auto_finalize_format;
        FormatSupport { latest: FormatVersion::LATEST, auto_finalize }
    }

    /// Finalizes `version`, unless it already is.
    pub async fn finalize(
        &self,
        version: FormatVersion,
        trigger: Trigger,
    ) -> Result<(), UpgradeError> {
        let image = self.writer.latest();
        let members = self.raft.status(METADATA_GROUP).map(|it| it.membership).unwrap_or_default();
        let Some(upgrade) = Upgrade::begin(&image, &members, version, trigger) else {
            return Ok(());
        };
        let support = join_all(upgrade.nodes().iter().map(|node| self.poll(*node))).await;
        if !upgrade.check(&support)? {
            return Ok(());
        }
        let commit = move |image: &Image| upgrade.change(image);
        if self.writer.change_here(commit).await?? {
            tracing::info!(%version, "finalized the format version; older builds cannot run this cluster");
        }
        Ok(())
    }

    /// Finalizes the latest version when this node leads the metadata group and all nodes allow it.
    pub async fn run_auto_finalize_loop(self: Rc<Self>) {
        let version = FormatVersion::LATEST;
        let mut logged = None;
        while self.writer.latest().format_version() < version {
            if self.writer.leads_metadata() {
                match self.finalize(version, Trigger::Automatic).await {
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
    pub(crate) async fn finalize_at_founding(&self) {
        let trigger = match self.shard.node.config.quorum.bootstraps_with_majority {
            true => Trigger::FoundedByMajority,
            false => Trigger::Automatic,
        };
        let (began, mut version) = (Instant::now(), FormatVersion::LATEST);
        loop {
            let Err(reason) = self.finalize(version, trigger).await else { return };
            let may_pass = match reason {
                UpgradeError::TooOld { latest, .. } => {
                    version = latest;
                    continue;
                }
                UpgradeError::Manual { .. } | UpgradeError::Commit(ChangeError::Stopping) => false,
                UpgradeError::Unreachable { node } => {
                    let image = self.writer.latest();
                    let is_fenced = image.nodes.get(&NodeId(node)).is_some_and(|node| node.fenced);
                    !is_fenced && began.elapsed() < FOUNDER_WAIT_MAX
                }
                UpgradeError::NodesChanged | UpgradeError::Commit(ChangeError::NotController) => {
                    true
                }
            };
            if !may_pass {
                return tracing::info!(%version, %reason, "serving before the format version is finalized");
            }
            sleep(FOUNDER_RETRY_DELAY).await;
        }
    }

    /// Whether the build that a node runs supports `version`; `None` if it does not respond.
    pub(crate) async fn supports(&self, node: NodeId, version: FormatVersion) -> Option<bool> {
        self.poll(node).await.map(|support| support.latest >= version)
    }

    async fn poll(&self, node: NodeId) -> Option<FormatSupport> {
        if node == self.shard.node.node_id() {
            return Some(self.own_support());
        }
        let peer = PeerId { node: node.0, shard: METADATA_SHARD };
        match self.peers.call_remote(peer, PollFormatSupport, POLL_TIMEOUT).await {
            Ok(support) => Some(support),
            Err(CallError::Failed(CallFailure { code: CallFailure::UNKNOWN_METHOD, .. })) => {
                Some(FormatSupport { latest: FormatVersion::V1, auto_finalize: false })
            }
            Err(_) => None,
        }
    }
}
