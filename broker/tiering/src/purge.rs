//! `millrace backup purge` for a topic that exists. Any shard may call it, and it covers the partitions
//! that this node leads. It writes nothing to the store, which may be full.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::PartitionId;
use runtime::task::yield_if_needed;
use runtime::time::Instant;

use crate::catalog::{CatalogWriter, CustodyError};
use crate::scheduler::Scheduler;

/// Deletes what only restore points keep of partitions, each given with its topic's name. A purge that
/// began at most `age_max` ago counts.
///
/// # Errors
/// [`CustodyError::Purging`] until this node has purged them all as their leader.
pub async fn purge_partitions(
    shard: &Rc<CatalogWriter>,
    partitions: Vec<(String, i32)>,
    age_max: Duration,
) -> Result<(), CustodyError> {
    let (image, now) = (shard.scheduler.images.current(), Instant::now());
    if image.remote_directory.is_none() {
        return Ok(());
    }
    shard.scheduler.store.client.as_ref().ok_or(CustodyError::Unused)?;
    let locate = |(topic, index): &(String, i32)| {
        Some(PartitionId { topic: image.topic(topic)?.id, index: *index })
    };
    let ids: Arc<[_]> = partitions.iter().filter_map(locate).collect();
    let request = move |there: Rc<CatalogWriter>| async move {
        let mut purged = 0;
        for id in ids.iter() {
            purged += usize::from(require_purge(&there.scheduler, *id, age_max, now));
            yield_if_needed().await;
        }
        purged
    };
    let purged = join_all(shard.shards().map(|to| shard.on(to, request.clone()))).await;
    if purged.iter().sum::<usize>() < partitions.len() {
        Err(CustodyError::Purging)
    } else {
        Ok(())
    }
}

/// Whether this shard leads the partition, and has finished a purge that began at most `age_max` before
/// `now`. Begins one otherwise, even if the partition is no longer uploaded.
fn require_purge(
    scheduler: &Rc<Scheduler>,
    id: PartitionId,
    age_max: Duration,
    now: Instant,
) -> bool {
    let Scheduler { partitions, checkpointer, schedule, .. } = &**scheduler;
    let led = partitions.get(id).filter(|it| it.state().leads() && checkpointer.is_settled());
    let Some(partition) = led else { return false };
    scheduler.include(id);
    let (epoch, start) = (partition.state().leader_epoch(), partition.state().earliest_offset());
    let is_done = schedule.backup(id, epoch, |it| it.grace.require_purge(age_max, start, now));
    scheduler.request_job(&partition, false);
    is_done == Some(true)
}
