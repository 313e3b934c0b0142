//! Keeps the batches in the WAL that its replay skips because the metadata is older than they are.
//!
//! Lives on: every shard, once per start, before a checkpoint can release the WAL. The metadata is in
//! the first shard's stream, which may have been put back to a backup alone. It then lacks newer
//! partitions, and newer moves between shards. Their batches go to stray directories.
//!
//! Only a node that is the sole metadata voter does this: any other has caught up with the leader.
//! Before format version 7 the metadata does not remember deleted topics, whose batches every crash
//! may leave in the WAL.

use std::rc::Rc;
use std::sync::Arc;

use context::Sharded;
use futures_util::future::join_all;
use local_store::log::keep_batches;
use metadata::{FormatVersion, Image, METADATA_GROUP, PartitionId, RaftGroupId};
use record::BatchHeader;

use crate::checkpoint_format::log_name;
use crate::checkpointing::CheckpointFailure;
use crate::is_deleted;
use crate::shard::ReplicaShard;

/// Runs on the metadata shard, once `image` contains everything that is committed.
///
/// # Errors
/// If a stray cannot be written. The start must fail then, which keeps the WAL.
pub async fn keep_unreplayed_batches(
    shard: &Rc<ReplicaShard>,
    image: &Arc<Image>,
) -> Result<(), CheckpointFailure> {
    if *image.voters(METADATA_GROUP) != [image.node] || image.format_version() < FormatVersion::V7 {
        return Ok(());
    }
    let kept = shard.shards().map(|to| {
        let image = image.clone();
        shard.on(to, move |there: Rc<ReplicaShard>| async move { keep(&there, &image).await })
    });
    join_all(kept).await.into_iter().collect()
}

async fn keep(shard: &Rc<ReplicaShard>, image: &Image) -> Result<(), CheckpointFailure> {
    let wal = &shard.recovered.wal_ends;
    for (id, group) in wal.partitions() {
        runtime::task::yield_if_slice_used().await;
        let Some(from) = unreplayed_from(shard, image, id, group) else { continue };
        let mut batches = wal.batches(id, group);
        batches.retain(|it| BatchHeader::parse(it).is_ok_and(|it| it.base_offset >= from));
        let dir = shard.shard.node.drives.home().join(log_name(id));
        keep_batches(&shard.log_store, &dir, id.topic.0, &batches).await?;
    }
    Ok(())
}

/// The offset from which the partition's batches in `group` are neither replayed nor obsolete.
fn unreplayed_from(
    shard: &Rc<ReplicaShard>,
    image: &Image,
    id: PartitionId,
    group: RaftGroupId,
) -> Option<i64> {
    match image.placement_by_id(id) {
        None => (!is_deleted(image, id.topic)).then_some(0),
        // A partition is checkpointed before it leaves a group.
        Some(placement) if placement.group != group && *placement.replicas == [image.node] => {
            Some(shard.recovered.checkpointed_end(id))
        }
        Some(_) => None,
    }
}
