//! Serves the requests that `millrace cluster recover` writes into a data directory.
//!
//! Lives on: the metadata shard, which looks for a request only while it knows no metadata leader.
//!
//! No client can begin a rebuild: the ACLs may be stale without a quorum, and a node that has
//! restarted opens no client listener. A user who may write here can replace the data anyway.
//!
//! A rebuild needs the token of a recent plan, so a request that was left behind has no effect.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use cluster::unclean::RecoveryError;
use cluster::{ClusterShard, MetadataWriter, Peers};
use context::ShardContext;
use metadata::NodeId;
use runtime::fs;
use runtime::task::compute;
use runtime::time::{Instant, sleep};
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::{RebuildQuorum, peer};
use super::survey::QuorumSurveyor;

const REQUEST_FILE: &str = ".millrace/recovery-request";
const RESPONSE_FILE: &str = ".millrace/recovery-response";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TOKEN_LIFETIME: Duration = Duration::from_secs(30);
const REBUILD_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Request {
    /// The response repeats it.
    id: u64,
    lost_nodes: BTreeSet<NodeId>,
    /// Executes the plan that had this token.
    token: Option<u64>,
}

/// The last plan that was reported.
struct Offer {
    token: u64,
    at: Instant,
    lost: BTreeSet<NodeId>,
    voter: NodeId,
}

/// Reads request files, and writes their responses.
pub(crate) struct RequestFiles {
    shard: ShardContext,
    surveyor: Rc<QuorumSurveyor>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    offer: Cell<Option<Offer>>,
}

impl RequestFiles {
    pub fn new(cluster: &ClusterShard, surveyor: &Rc<QuorumSurveyor>) -> Rc<RequestFiles> {
        let ClusterShard { replicas, peers, metadata_writer: writer, .. } = cluster;
        let shard = &replicas.shard;
        Rc::new(
            context::part!(RequestFiles: shard, surveyor, peers, writer; offer: Cell::new(None)),
        )
    }

    /// Runs as long as the metadata shard.
    pub async fn run_request_loop(self: Rc<Self>) {
        loop {
            sleep(POLL_INTERVAL).await;
            if self.writer.metadata_leader().is_some() {
                continue;
            }
            for drive in self.shard.node.drives.online() {
                if fs::exists(drive.path.join(REQUEST_FILE)).await.unwrap_or(false)
                    && let Err(error) = self.serve(&drive.path).await
                {
                    tracing::warn!(%error, "failed to serve a request of `millrace cluster recover`");
                }
            }
        }
    }

    async fn serve(&self, dir: &Path) -> io::Result<()> {
        let bytes = fs::read(dir.join(REQUEST_FILE)).await;
        fs::remove_file(dir.join(REQUEST_FILE)).await?;
        let Request { id, lost_nodes, token } = serde_json::from_slice(&bytes?)?;
        let response = match token {
            None => self.plan(lost_nodes).await.map_err(|error| error.to_string()),
            Some(token) => self.execute(lost_nodes, token).await.map(|()| json!({})),
        };
        let mut response = response.unwrap_or_else(|error| json!({ "error": error }));
        response["id"] = id.into();
        let text = compute(move || response.to_string()).await;
        fs::write_atomic(dir.join(RESPONSE_FILE), text.as_bytes()).await
    }

    async fn plan(&self, lost: BTreeSet<NodeId>) -> Result<Value, RecoveryError> {
        let plan = self.surveyor.plan(&lost).await?.ok_or(RecoveryError::NoQuorum)?;
        let token = runtime::random::u64();
        self.offer.set(Some(Offer { token, at: Instant::now(), lost, voter: plan.voter }));
        let mut report = compute(move || plan.report()).await;
        report["token"] = token.into();
        Ok(report)
    }

    async fn execute(&self, lost: BTreeSet<NodeId>, token: u64) -> Result<(), String> {
        let is_meant =
            |it: &Offer| it.token == token && it.lost == lost && it.at.elapsed() < TOKEN_LIFETIME;
        let offer = self.offer.take().filter(is_meant);
        let Offer { voter, .. } = offer.ok_or("the plan has expired; repeat the command")?;
        let response = self.peers.call(peer(voter), RebuildQuorum(lost), REBUILD_TIMEOUT).await;
        response.ok_or_else(|| RecoveryError::Silent { node: voter.0 }.to_string())?
    }
}
