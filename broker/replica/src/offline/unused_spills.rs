//! Disposes of the spill logs that no checkpoint names: a crash leaves them, and so does a drive that
//! fails while it holds one.
//!
//! Runs on shard 0, at startup and when a drive comes back. The spill log of a partition's only
//! replica may hold the last copy of its records. It is kept as a stray unless the replica has them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use context::{Sharded, private_dir};
use futures_util::future::join_all;
use local_store::log::{Log, LogError, Proof, ReadRequest, RenameReason, last_batch_in};
use metadata::PartitionId;
use record::BatchHeader;
use runtime::fs;
use runtime::task::Class;

use crate::is_deleted;
use crate::shard::ReplicaShard;
use crate::spill::partition_of_spill;

/// Cleans up one drive in the background.
pub(crate) fn clean_up_spills(shard: &Rc<ReplicaShard>, drive: &Path) {
    let dir = private_dir(drive);
    shard.spawn(Class::Background, |shard| async move {
        if let Err(error) = dispose_of_unused(&shard, &dir).await {
            tracing::warn!(%error, "failed to remove unused spill logs");
        }
    });
}

async fn dispose_of_unused(shard: &Rc<ReplicaShard>, dir: &Path) -> Result<(), LogError> {
    shard.log_store.resume_deletions(dir).await?;
    let entries = fs::read_dir(dir).await.unwrap_or_default().into_iter();
    let spills = entries.filter_map(|it| Some((partition_of_spill(&it.name)?, dir.join(it.name))));
    let spills: Vec<_> = spills.collect();
    if spills.is_empty() {
        return Ok(());
    }
    shard.checkpointer().wait_checkpoints_pruned().await;
    let used = shard.shards().map(|to| shard.on(to, |there| async move { used_spills(&there) }));
    let used: BTreeSet<PathBuf> = join_all(used).await.into_iter().flatten().collect();
    for (id, spill) in spills.into_iter().filter(|(_, spill)| !used.contains(spill)) {
        let is_obsolete = is_obsolete(shard, id, &spill).await?;
        let reason = if is_obsolete {
            RenameReason::Deletion(Proof::Redundant)
        } else {
            RenameReason::Stray
        };
        shard.log_store.dispose_of(&[spill], reason).await?;
    }
    Ok(())
}

fn used_spills(shard: &Rc<ReplicaShard>) -> Vec<PathBuf> {
    shard.spills.dirs().into_iter().chain(shard.moves().departed_spills()).collect()
}

async fn is_obsolete(
    shard: &Rc<ReplicaShard>,
    id: PartitionId,
    spill: &Path,
) -> Result<bool, LogError> {
    let Some(last) = last_batch_in(spill).await? else { return Ok(true) };
    let image = shard.image();
    let Some(placement) = image.placement_by_id(id) else {
        return Ok(is_deleted(&image, id.topic));
    };
    if shard.has_other_replicas(id) {
        return Ok(!image.may_have_lost_topics());
    }
    Ok(shard.on(placement.shard, move |there| is_in_replica(there, id, last)).await)
}

/// Whether the replica has this batch, or its log start offset has passed it.
async fn is_in_replica(shard: Rc<ReplicaShard>, id: PartitionId, batch: BatchHeader) -> bool {
    let Some(partition) = shard.partition(id) else { return false };
    let (start, end) = (partition.state.borrow().log_start_offset(), batch.next_offset());
    let is_synced = partition.is_offline()
        && partition.drive().is_online()
        && end <= partition.log.synced_state().end_offset;
    end <= start || is_synced || has_batch(&partition.flush_log(), &batch).await
}

/// Whether `log` has exactly this batch.
pub(crate) async fn has_batch(log: &Log, batch: &BatchHeader) -> bool {
    let offset = batch.base_offset;
    let request = ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
    let read = log.read(request).await;
    read.is_ok_and(|read| BatchHeader::parse(&read.bytes).is_ok_and(|found| found == *batch))
}
