//! Publishes the images that follow the metadata log, after storing the cluster id that they name.
//!
//! Lives on: the metadata shard of a cluster node. A node whose directory has another id exits.

use std::rc::Rc;

use context::{ShardContext, set_cluster_id};
use metadata::Image;

use crate::metadata_writer::MetadataWriter;
use crate::peers::Peers;

/// Publishes images as entries of the metadata log arrive; runs as long as the metadata shard.
pub(crate) async fn run_publish_loop(
    shard: ShardContext,
    writer: Rc<MetadataWriter>,
    peers: Rc<Peers>,
) {
    loop {
        writer.unpublished().await;
        learn_cluster_id(&shard, &writer.latest(), &peers).await;
        writer.publish_metadata().await;
    }
}

/// Stores the cluster id in the data directory once the metadata contains it.
async fn learn_cluster_id(shard: &ShardContext, image: &Image, peers: &Rc<Peers>) {
    let (node, identity) = (&shard.node, &shard.data.identity);
    if image.cluster_id.is_empty() {
        return;
    }
    let known = node.cluster_id.get().map_or("", String::as_str);
    if known == &*image.cluster_id {
        return peers.set_cluster_id(&image.cluster_id);
    }
    if !known.is_empty() {
        node.fail(format!(
            "{} belongs to cluster {known}, but the voters are cluster {}; name the voters of \
             that cluster, or keep this directory and use a new one",
            node.config.data_dir.display(),
            image.cluster_id
        ));
        runtime::shards::fail_stop("the data directory belongs to another cluster");
    }
    let written = set_cluster_id(&node.drives, identity, &image.cluster_id).await;
    if let Err(error) = written {
        node.fail(error.to_string());
        runtime::shards::fail_stop("the cluster id cannot be written");
    }
    let _ = node.cluster_id.set(image.cluster_id.to_string());
    peers.set_cluster_id(&image.cluster_id);
}
