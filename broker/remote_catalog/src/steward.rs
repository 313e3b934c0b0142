//! Chooses the node that looks after the cluster's directory: it renews the claim, writes the catalog
//! of topics, and removes deleted topics.
//!
//! That is the metadata leader. A dedicated controller need not have the store's keys, so the live
//! broker with the lowest id stands in for it. Two nodes may act at once for a moment.

use std::rc::Rc;

use cluster::{Change, ClusterShard};
use metadata::{FormatVersion, METADATA_GROUP, METADATA_SHARD};

/// Whether this is the metadata shard of the steward.
pub(crate) fn is_steward(shard: &Rc<ClusterShard>) -> bool {
    if shard.replicas.id != METADATA_SHARD {
        return false;
    }
    let image = shard.metadata_writer.latest();
    let is_dedicated = |node| image.nodes.get(&node).is_some_and(|it| !it.is_broker);
    if shard.metadata_writer.leads_metadata() {
        // Brokers of earlier releases do not stand in.
        return !is_dedicated(image.node) || image.format_version() < FormatVersion::V7;
    }
    image.controller.is_some_and(is_dedicated)
        && image.live_nodes().next().is_some_and(|(first, _)| *first == image.node)
}

/// Waits until this node has the metadata that its leader had before the call; on the metadata
/// shard. Returns false if that cannot be established.
pub(crate) async fn catch_up(shard: &Rc<ClusterShard>) -> bool {
    if !shard.metadata_writer.leads_metadata() {
        let nothing = |_: &_| Change { records: Vec::new(), response: () };
        return shard.metadata_writer.change_metadata(nothing).await.is_ok();
    }
    let raft = &shard.replicas.raft;
    let Some(status) = raft.status(METADATA_GROUP) else { return false };
    raft.confirm_leadership(METADATA_GROUP).await
        && raft.status(METADATA_GROUP).is_some_and(|now| now.leadership == status.leadership)
        && shard.metadata_writer.applied_index() >= status.committed.0
}
