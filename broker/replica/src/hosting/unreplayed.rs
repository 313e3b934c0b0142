//! Keeps the batches in the WAL that its replay skips because the metadata is older than they are.
//!
//! Lives on: every shard, once per start, before a checkpoint can release the WAL. The metadata is
//! in the first shard's stream, which may have been put back to a backup alone. It then lacks newer
//! partitions, and newer handovers between shards. Their batches go to stray directories.
//!
//! Only a node that is the sole metadata voter does this: any other has caught up with the leader.
//! Before format version 7 the metadata does not remember deleted topics, whose batches every crash
//! may leave in the WAL.
//!
//! Any node keeps those of a partition that has left their group, if its topic has had an unclean
//! election: the partition may have continued without them.

use std::rc::Rc;
use std::sync::Arc;

use context::{Router, ShardContext, Sharded};
use futures_util::future::join_all;
use local_store::log::{LogStore, keep_batches, keep_unconfirmed_batches};
use metadata::{FormatVersion, Image, METADATA_GROUP, PartitionId, RaftGroupId};
use record::BatchHeader;

use crate::checkpoint::checkpointer::CheckpointFailure;
use crate::format::checkpoint::log_name;
use crate::hosting::obsolete_files::is_deleted;
use crate::startup::recovered_logs::RecoveredLogs;

/// Saves the batches that a replay skips.
pub struct UnreplayedBatches {
    pub(crate) shard: ShardContext,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) recovered: Rc<RecoveredLogs>,
}

impl UnreplayedBatches {
    /// Runs on the metadata shard, once `image` contains everything that is committed.
    ///
    /// # Errors
    /// If a stray cannot be written. The start must fail then, which keeps the WAL.
    pub async fn keep(self: &Rc<Self>, image: &Arc<Image>) -> Result<(), CheckpointFailure> {
        let kept = self.shards().map(|to| {
            let image = image.clone();
            self.on(to, move |there: Rc<Self>| async move { there.keep_here(&image).await })
        });
        join_all(kept).await.into_iter().collect()
    }

    async fn keep_here(&self, image: &Image) -> Result<(), CheckpointFailure> {
        let wal = &self.recovered.wal_ends;
        let dir = |id| self.shard.node.drives.home().join(log_name(id));
        let batches = |id, group, from| {
            let mut batches = wal.batches(id, group);
            batches.retain(|it| BatchHeader::parse(it).is_ok_and(|it| it.base_offset >= from));
            batches
        };
        let may_be_older = *image.voters(METADATA_GROUP) == [image.node]
            && image.format_version() >= FormatVersion::V7;
        for (id, group) in wal.partitions().into_iter().filter(|_| may_be_older) {
            runtime::task::yield_if_slice_used().await;
            let Some(from) = self.unreplayed_from(image, id, group) else { continue };
            keep_batches(&self.log_store, &dir(id), id.topic.0, &batches(id, group, from)).await?;
        }
        for (id, group) in wal.all_partitions() {
            if image.unclean.has_affected(id.topic) && image.group_of(id) != Some(group) {
                let batches = batches(id, group, self.recovered.checkpointed_end(id));
                keep_unconfirmed_batches(&self.log_store, &dir(id), id.topic.0, &batches).await?;
            }
        }
        Ok(())
    }

    /// The offset from which the partition's batches in `group` are neither replayed nor obsolete.
    fn unreplayed_from(&self, image: &Image, id: PartitionId, group: RaftGroupId) -> Option<i64> {
        match image.placement_by_id(id) {
            None => (!is_deleted(image, id.topic)).then_some(0),
            // A partition is checkpointed before it leaves a group.
            Some(placement) if placement.group != group && *placement.replicas == [image.node] => {
                Some(self.recovered.checkpointed_end(id))
            }
            Some(_) => None,
        }
    }
}

impl Sharded for UnreplayedBatches {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
