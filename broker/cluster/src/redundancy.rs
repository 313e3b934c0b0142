//! Reports missing voters, and restores the replicas that a recovery has taken.
//!
//! Lives on: the metadata shard; the metadata leader acts.

use std::rc::Rc;
use std::time::Duration;

use config::Endpoint;
use context::{Images, ShardContext};
use controller::{QuorumSize, restore_replication};
use metadata::{Image, METADATA_GROUP, NodeId};
use replica::Raft;
use runtime::time::next_round;

use crate::metadata_writer::MetadataWriter;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The size of the quorum as this node knows it; on the metadata shard.
pub(crate) fn quorum_size(
    shard: &ShardContext,
    raft: &Raft,
    writer: &MetadataWriter,
) -> QuorumSize {
    let voters = raft.status(METADATA_GROUP).map_or(0, |it| it.membership.voters.len());
    QuorumSize::new(&writer.latest(), voters, &seeds(shard))
}

/// The nodes of `controller.quorum.voters`.
pub(crate) fn seeds(shard: &ShardContext) -> Vec<NodeId> {
    shard.node.config.quorum.voters.iter().map(|voter| NodeId(voter.node_id)).collect()
}

/// This node's peer address, if an empty node with this node's configuration would find no live node.
pub(crate) fn missing_seed(shard: &ShardContext, image: &Image) -> Option<String> {
    let address = |node: &NodeId| {
        let (host, port) = &image.nodes.get(node)?.peering.as_ref()?.peer;
        Some(Endpoint { host: host.to_string(), port: *port })
    };
    let (seeds, servers) = (seeds(shard), &shard.node.config.quorum.bootstrap);
    let is_seed =
        |node| seeds.contains(node) || address(node).is_some_and(|it| servers.contains(&it));
    // Without listed voters, an empty node forms no cluster, and logs what it waits for.
    let is_found =
        seeds.is_empty() || image.nodes.keys().any(|it| image.is_live(*it) && is_seed(it));
    address(&image.node).filter(|_| !is_found).map(|it| it.to_string())
}

/// Runs as long as the metadata shard.
pub(crate) async fn run_redundancy_loop(
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    writer: Rc<MetadataWriter>,
) {
    loop {
        next_round(CHECK_INTERVAL).await;
        let size = quorum_size(&shard, &raft, &writer);
        shard.metrics.metadata_voters.set(size.voters as u64);
        shard.metrics.metadata_voters_missing.set(size.missing() as u64);
        let image = images.current();
        let is_due = image.redundancy.factors().next().is_some() && image.live_nodes().count() > 1;
        if !is_due || !writer.leads_metadata() {
            continue;
        }
        match writer.change_metadata_off_shard(restore_replication).await {
            Ok(0) => {}
            Ok(partitions) => tracing::info!(partitions, "restoring the replication factor"),
            Err(error) => tracing::debug!(%error, "failed to restore replicas; will retry"),
        }
    }
}
