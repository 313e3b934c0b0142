//! Following `controller.quorum.voters` after the cluster has formed.
//!
//! The metadata log determines the voters. A node that its config file newly lists as a voter asks
//! to be added, once: a marker file records that, so that a restart does not undo a later
//! RemoveRaftVoter. Editing a file never removes a voter. Any remaining difference is logged.

use std::rc::Rc;
use std::sync::Arc;

use context::{NodeContext, voter_marker_path};
use metadata::NodeId;
use replica::Raft;
use runtime::fs;

use crate::discovery::metadata_voters;
use crate::voters::Voters;

/// Runs once per start, on the metadata shard, after the node has registered.
pub async fn reconcile(node: Arc<NodeContext>, raft: Rc<Raft>, voters: Rc<Voters>) {
    let config = &node.config;
    let named: Vec<NodeId> = config.quorum.voters.iter().map(|it| NodeId(it.node_id)).collect();
    let is_named = named.contains(&node.node_id());
    let mut markers = Vec::new();
    for drive in node.drives.online() {
        let marker = voter_marker_path(&drive.path);
        markers.push((fs::exists(&marker).await.unwrap_or(true), marker));
    }
    let is_marked = markers.iter().any(|(exists, _)| *exists);
    if config.quorum.auto_join || (is_named && !is_marked) {
        voters.join_voters().await;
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
    if let Some(actual) = metadata_voters(&raft)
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
