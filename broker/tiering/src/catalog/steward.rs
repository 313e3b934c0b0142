//! Chooses the node that looks after the cluster's directory: it renews the claim, writes the catalog
//! of topics, and removes deleted topics.
//!
//! That is the metadata leader. A dedicated controller need not have the store's keys, so the live
//! broker with the lowest id stands in for it. Two nodes may act at once for a moment.

use std::rc::Rc;

use cluster::{Change, MetadataWriter};
use context::ShardContext;
use metadata::{FormatVersion, METADATA_GROUP, METADATA_SHARD};
use replica::Raft;

/// Tells whether this node is the steward.
pub(crate) struct Steward {
    pub shard: ShardContext,
    pub raft: Rc<Raft>,
    pub writer: Rc<MetadataWriter>,
}

impl Steward {
    /// Whether this is the metadata shard of the steward.
    pub fn is_here(&self) -> bool {
        if self.shard.id != METADATA_SHARD {
            return false;
        }
        let image = self.writer.latest();
        let is_dedicated = |node| image.nodes.get(&node).is_some_and(|it| !it.is_broker);
        if self.writer.leads_metadata() {
            // Brokers of earlier releases do not stand in.
            return !is_dedicated(image.node) || image.format_version() < FormatVersion::V7;
        }
        image.controller.is_some_and(is_dedicated)
            && image.live_nodes().next().is_some_and(|(first, _)| *first == image.node)
    }

    /// Waits until this node has the metadata that its leader had before the call; on the metadata
    /// shard. Returns false if that cannot be established.
    pub async fn catch_up(&self) -> bool {
        if !self.writer.leads_metadata() {
            let nothing = |_: &_| Change { records: Vec::new(), response: () };
            return self.writer.change_metadata(nothing).await.is_ok();
        }
        let raft = &self.raft;
        let Some(status) = raft.status(METADATA_GROUP) else { return false };
        raft.confirm_leadership(METADATA_GROUP).await
            && raft.status(METADATA_GROUP).is_some_and(|now| now.leadership == status.leadership)
            && self.writer.applied_index() >= status.committed.0
    }
}
