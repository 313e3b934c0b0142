//! Publishes how many groups of this shard are catching up; the readiness check waits for none.

use std::rc::Rc;

use metadata::{FormatVersion, METADATA_GROUP, RaftGroupId};
use runtime::time::sleep;

use crate::cluster_state::Cluster;
use crate::isr::CHECK_INTERVAL;
use crate::shard::ClusterShard;

/// Checks after this node's start within which a leader offers a snapshot to a replica that needs
/// one.
const OFFER_CHECKS: u64 = 20;

/// Runs as long as the shard.
pub(crate) async fn run_gauge_loop(shard: Rc<ClusterShard>) {
    let Some(cluster) = shard.cluster().cloned() else { return };
    let mut checks_since_start = 0;
    loop {
        let catching_up = count_catching_up(&shard, &cluster, checks_since_start < OFFER_CHECKS);
        shard.metrics.raft_groups_catching_up.set(catching_up);
        sleep(CHECK_INTERVAL).await;
        checks_since_start += u64::from(shard.node.is_ready());
    }
}

/// Counts the replicated data groups on this shard that copy data from their leader, or may be
/// about to.
fn count_catching_up(shard: &ClusterShard, cluster: &Cluster, has_just_started: bool) -> u64 {
    let image = shard.image();
    // A leader that predates format version 2 keeps a restarted replica in its ISR, so only
    // its snapshot offer shows that the replica lags.
    let awaits_offers = has_just_started && image.format_version() < FormatVersion::V2;
    let is_replicated_here = |group: &RaftGroupId| {
        image.groups.get(group).is_some_and(|view| {
            let is_replica = view.voters.len() > 1 && view.voters.contains(&image.node);
            *group != METADATA_GROUP && view.shard == shard.id && is_replica
        })
    };
    // Every shard does this ten times a second, so it must not visit the cluster's groups.
    let count = match awaits_offers {
        true => image.groups.keys().filter(|group| is_replicated_here(group)).count(),
        false => cluster.offers.borrow().keys().filter(|group| is_replicated_here(group)).count(),
    };
    count as u64
}
