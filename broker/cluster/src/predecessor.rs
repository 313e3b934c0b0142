//! Noticing that a node has founded a cluster in place of one that is still running.
//!
//! A node whose file names no other node founds a cluster when its directory is empty, and has no
//! peer to ask first. If its real directory was lost or `log.dirs` was edited, the other nodes of
//! its old cluster keep dialling it under its id. A node that is merely misconfigured does not: it
//! exits at the first rejection. So persistent attempts mean that this node is the one at fault.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{Images, NodeContext, Sharded};
use futures_util::future::join_all;
use runtime::time::sleep;

use crate::peers::Peers;

/// Longer than a peer's largest backoff plus its heartbeat interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Consecutive checks that must each see an attempt.
const CHECKS_MIN: u32 = 3;

/// Runs on the metadata shard for as long as this node is the only one of its cluster. The node
/// stops if that cluster was `founded_now` or has no topics; an older one keeps serving its data.
pub async fn watch(node: Arc<NodeContext>, images: Images, peers: Rc<Peers>, founded_now: bool) {
    let (mut attempts, mut checks) = (0, 0);
    while checks < CHECKS_MIN {
        sleep(CHECK_INTERVAL).await;
        if images.current().nodes.len() > 1 {
            return;
        }
        let before = std::mem::replace(&mut attempts, foreign_connections(&peers).await);
        checks = if attempts > before { checks + 1 } else { 0 };
    }
    let config = &node.config;
    let message = format!(
        "running nodes of another cluster know this node as their node {}, but {} holds a separate \
         cluster; set log.dirs back to its earlier data directory, or stop those nodes",
        config.node_id,
        config.data_dir.display()
    );
    if founded_now || images.current().topics().next().is_none() {
        node.fail(message);
        runtime::shards::fail_stop("the data directory is not that of the running cluster");
    }
    tracing::error!("{message}");
}

/// Summed over the shards, since any of them may accept a connection.
async fn foreign_connections(peers: &Rc<Peers>) -> u64 {
    let count = |there: Rc<Peers>| async move {
        there.connections().map_or(0, |it| it.stats().foreign_connections)
    };
    join_all(peers.shards().map(|to| peers.on(to, count))).await.into_iter().sum()
}
