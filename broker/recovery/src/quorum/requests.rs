//! Serves the requests that `millrace cluster recover` writes into a data directory.
//!
//! Lives on: the metadata shard, which looks for a request only while a node may be lost.
//!
//! No client can begin a rebuild: the ACLs may be stale without a quorum, and a node that has
//! restarted opens no client listener. A user who may write here can replace the data anyway, so a
//! request needs no login for the partitions either. One request does both, and goes on if the
//! command is interrupted.
//!
//! An execution needs the token of a recent plan, so a request that was left behind has no effect.

use std::cell::Cell;
use std::error::Error;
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
use runtime::time::{Instant, next_round, sleep};
use serde::Deserialize;
use serde_json::{Value, json};

use super::calls::{RebuildQuorum, peer};
use super::survey::directories;
use crate::lost_nodes::{LostNodes, RecoveryOptions};

const REQUEST_FILE: &str = ".millrace/recovery-request";
const RESPONSE_FILE: &str = ".millrace/recovery-response";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TOKEN_LIFETIME: Duration = Duration::from_secs(30);
const REBUILD_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the survivors may take to open their partitions once the quorum is rebuilt.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// A command that watches the progress sends its next request within this time.
const WATCH_INTERVAL_MAX: Duration = Duration::from_secs(30);

type Outcome = Result<Value, Box<dyn Error>>;

#[derive(Deserialize)]
struct Request {
    /// The response repeats it.
    id: u64,
    #[serde(flatten)]
    options: RecoveryOptions,
    /// Executes the plan that had this token.
    token: Option<u64>,
    /// Asks only for the progress.
    #[serde(default)]
    is_progress: bool,
}

/// The last plan that was reported.
struct Offer {
    token: u64,
    at: Instant,
    options: RecoveryOptions,
    /// The node on which the quorum is to be rebuilt, if it has lost its majority.
    voter: Option<NodeId>,
}

/// Reads request files, and writes their responses.
pub(crate) struct RequestFiles {
    shard: ShardContext,
    lost_nodes: Rc<LostNodes>,
    peers: Rc<Peers>,
    writer: Rc<MetadataWriter>,
    offer: Cell<Option<Offer>>,
}

impl RequestFiles {
    pub fn new(cluster: &ClusterShard, lost_nodes: &Rc<LostNodes>) -> Rc<RequestFiles> {
        let ClusterShard { replicas, peers, metadata_writer: writer, .. } = cluster;
        let shard = &replicas.shard;
        Rc::new(
            context::part!(RequestFiles: shard, lost_nodes, peers, writer; offer: Cell::new(None)),
        )
    }

    /// Runs as long as the metadata shard.
    pub async fn run_request_loop(self: Rc<Self>) {
        let mut served_at: Option<Instant> = None;
        loop {
            next_round(POLL_INTERVAL).await;
            let is_watched = served_at.is_some_and(|at| at.elapsed() < WATCH_INTERVAL_MAX);
            if !is_watched && !self.may_have_lost_nodes() {
                continue;
            }
            for drive in self.shard.node.drives.online() {
                if fs::exists(drive.path.join(REQUEST_FILE)).await.unwrap_or(false) {
                    if let Err(error) = self.serve(&drive.path).await {
                        tracing::warn!(%error, "failed to serve a request of `millrace cluster recover`");
                    }
                    served_at = Some(Instant::now());
                }
            }
        }
    }

    fn may_have_lost_nodes(&self) -> bool {
        let image = self.writer.latest();
        self.writer.metadata_leader().is_none()
            || image.nodes.values().any(|node| node.fenced)
            || !image.removed.is_empty()
    }

    async fn serve(&self, dir: &Path) -> io::Result<()> {
        let bytes = fs::read(dir.join(REQUEST_FILE)).await;
        fs::remove_file(dir.join(REQUEST_FILE)).await?;
        let Request { id, options, token, is_progress } = serde_json::from_slice(&bytes?)?;
        let response = match token {
            _ if is_progress => Ok(self.lost_nodes.progress().await),
            None => self.plan(options).await,
            Some(token) => self.execute(options, token).await,
        };
        let mut response = response.unwrap_or_else(|error| json!({ "error": error.to_string() }));
        response["id"] = id.into();
        let text = compute(move || response.to_string()).await;
        fs::write_atomic(dir.join(RESPONSE_FILE), text.as_bytes()).await
    }

    async fn plan(&self, options: RecoveryOptions) -> Outcome {
        let (voter, mut report) = match self.lost_nodes.quorum.plan(&options.lost_nodes).await? {
            Some(plan) => (Some(plan.voter), compute(move || plan.report()).await),
            None => (None, self.recover(&options, false).await?),
        };
        let token = runtime::random::u64();
        self.offer.set(Some(Offer { token, at: Instant::now(), options, voter }));
        // Earlier releases only rebuild the quorum, and the command must know that beforehand.
        (report["token"], report["recovers_partitions"]) = (token.into(), true.into());
        Ok(report)
    }

    async fn execute(&self, mut options: RecoveryOptions, token: u64) -> Outcome {
        let is_meant = |it: &Offer| {
            it.token == token && it.options == options && it.at.elapsed() < TOKEN_LIFETIME
        };
        let offer = self.offer.take().filter(is_meant);
        let Offer { voter, .. } = offer.ok_or("the plan has expired; repeat the command")?;
        let Some(voter) = voter else { return self.recover(&options, true).await };
        let given_up = directories(&self.writer.latest(), &options.lost_nodes);
        let call = RebuildQuorum(options.lost_nodes.clone());
        let response = self.peers.call(peer(voter), call, REBUILD_TIMEOUT).await;
        response.ok_or(RecoveryError::Silent { node: voter.0 })??;
        let deadline = Instant::now() + REJOIN_TIMEOUT;
        loop {
            // An empty node has its id back already if no partition had a replica under it.
            let now = directories(&self.writer.latest(), &options.lost_nodes);
            for (node, _) in given_up.difference(&now) {
                options.lost_nodes.remove(node);
            }
            match self.recover(&options, true).await {
                Ok(report) => return Ok(report),
                Err(error) if Instant::now() >= deadline => {
                    let state = "the quorum is rebuilt, but the partitions are not recovered";
                    return Err(format!("{state}: {error}; repeat the command").into());
                }
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn recover(&self, options: &RecoveryOptions, executes: bool) -> Outcome {
        if !self.shard.node.is_ready() {
            return Err(RecoveryError::NoResponse { node: self.shard.node.node_id().0 }.into());
        }
        let plan = self.lost_nodes.prepare(options.clone(), executes).await?;
        if executes {
            let elections = self.writer.change_metadata_off_shard(plan.change()).await??;
            let nodes = Vec::from_iter(options.lost_nodes.iter().map(|node| node.0));
            tracing::warn!(?nodes, elections, "expelled nodes at a request in the data directory");
        }
        Ok(self.lost_nodes.conclude(plan, executes).await)
    }
}
