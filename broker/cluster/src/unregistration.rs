//! Unregisters a node, on the metadata shard of the node that received the request.

use std::rc::Rc;

use controller::{ChangeError, UnregisterError};
use metadata::{Image, NodeId};

use crate::shard::ClusterShard;

/// Unregisters a node; on the metadata shard.
pub async fn unregister(
    shard: &Rc<ClusterShard>,
    node: NodeId,
) -> Result<Result<(), UnregisterError>, ChangeError> {
    let here = shard.clone();
    shard
        .controller()
        .change_here(move |image: &Image| {
            controller::unregister(image, node, here.voters().is_metadata_voter(node))
        })
        .await
}
