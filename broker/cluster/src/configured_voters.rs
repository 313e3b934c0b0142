//! Following `controller.quorum.voters` after the cluster has formed.
//!
//! The metadata log determines the voters. A node that its config file newly lists as a voter asks
//! to be added, once: a marker file records that, so that a restart does not undo a later
//! RemoveRaftVoter. Editing a file never removes a voter. Any remaining difference is logged.

use std::rc::Rc;

use context::voter_marker_path;
use metadata::NodeId;
use runtime::fs;

use crate::founding::MetadataLog;
use crate::shard::ClusterShard;

/// Runs once per start, on the metadata shard, after the node has registered.
pub async fn reconcile(shard: Rc<ClusterShard>) {
    let config = &shard.node.config;
    let named: Vec<NodeId> = config.quorum.voters.iter().map(|it| NodeId(it.node_id)).collect();
    let is_named = named.contains(&shard.node.node_id());
    let mut markers = Vec::new();
    for drive in shard.node.drives.online() {
        let marker = voter_marker_path(&drive.path);
        markers.push((fs::exists(&marker).await.unwrap_or(true), marker));
    }
    let is_marked = markers.iter().any(|(exists, _)| *exists);
    if config.quorum.auto_join || (is_named && !is_marked) {
        shard.voters().join_voters().await;
    }
    for (exists, marker) in markers {
        let updated = match (is_named, exists) {
            (true, false) => fs::write_atomic(&marker, b"").await,
            (false, true) => fs::remove_file(&marker).await,
            _ => Ok(()),
        };
        if let Err(error) = updated {
            tracing::debug!(%error, "failed to update the voter marker; the next start retries");
        }
    }
    if let MetadataLog::Voters(actual) = MetadataLog::of(&shard)
        && !named.is_empty()
        && actual != named
    {
        let list = |nodes: &[NodeId]| {
            nodes.iter().map(|it| it.0.to_string()).collect::<Vec<_>>().join(",")
        };
        tracing::warn!(
            configured = list(&named),
            actual = list(&actual),
            "controller.quorum.voters differs from the metadata voters; a node that is added to \
             the list votes once it starts with that list, and any other change needs \
             kafka-metadata-quorum add-controller or remove-controller"
        );
    }
}
