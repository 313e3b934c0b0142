//! Reports missing voters, and restores the replicas that a recovery has taken.
//!
//! Lives on: the metadata shard; the metadata leader acts.

use std::rc::Rc;
use std::time::Duration;

use controller::{QuorumSize, restore_replication};
use metadata::METADATA_GROUP;
use runtime::time::sleep;

use crate::shard::ClusterShard;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The size of the quorum as this node knows it; on the metadata shard.
pub(crate) fn quorum_size(shard: &ClusterShard) -> QuorumSize {
    let voters = shard.raft.status(METADATA_GROUP).map_or(0, |it| it.membership.voters.len());
    let configured = shard.node.config.quorum.voters.len();
    QuorumSize::new(&shard.metadata_writer().latest(), voters, configured)
}

/// Runs as long as the metadata shard.
pub(crate) async fn run_redundancy_loop(shard: Rc<ClusterShard>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let size = quorum_size(&shard);
        shard.metrics.metadata_voters.set(size.voters as u64);
        shard.metrics.metadata_voters_missing.set(size.missing() as u64);
        let image = shard.image();
        let is_due = image.redundancy.factors().next().is_some() && image.live_nodes().count() > 1;
        if !is_due || !shard.controller().leads_metadata() {
            continue;
        }
        match shard.controller().change_metadata_off_shard(restore_replication).await {
            Ok(0) => {}
            Ok(partitions) => tracing::info!(partitions, "restoring the replication factor"),
            Err(error) => tracing::debug!(%error, "failed to restore replicas; will retry"),
        }
    }
}
