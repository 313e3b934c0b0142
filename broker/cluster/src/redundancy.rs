//! Reports missing voters, and restores the replicas that a recovery has taken.
//!
//! Lives on: the metadata shard; the metadata leader acts.

use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use controller::{QuorumSize, restore_replication};
use metadata::{METADATA_GROUP, NodeId};
use replica::Raft;
use runtime::time::sleep;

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

/// Runs as long as the metadata shard.
pub(crate) async fn run_redundancy_loop(
    shard: ShardContext,
    images: Images,
    raft: Rc<Raft>,
    writer: Rc<MetadataWriter>,
) {
    loop {
        sleep(CHECK_INTERVAL).await;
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
