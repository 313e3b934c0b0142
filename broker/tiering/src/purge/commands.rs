//! The operator's requests for a purge. Any shard may call them, and they cover this node.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::{Image, PartitionId};
use runtime::task::yield_if_needed;
use runtime::time::Instant;

use crate::catalog::{CatalogWriter, CustodyError};
use crate::scheduler::Scheduler;

/// Erases the deleted records of partitions, each given with its topic's name. A purge that was
/// requested at most `age_max` ago counts.
///
/// # Errors
/// [`CustodyError::Purging`] until this node has purged them all as their leader, and then
/// [`CustodyError::Remains`] if it could not erase something.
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
        let mut finished = Vec::new();
        for id in ids.iter() {
            finished.extend(require_purge(&there.scheduler, *id, age_max, now));
            yield_if_needed().await;
        }
        finished
    };
    let finished = join_all(shard.shards().map(|to| shard.on(to, request.clone()))).await.concat();
    if finished.len() < partitions.len() {
        return Err(CustodyError::Purging);
    }

    let mut remainders = finished.into_iter().flatten();
    let Some(first) = remainders.next() else { return Ok(()) };
    Err(CustodyError::Remains(match remainders.count() {
        0 => first,
        more => format!("{first}; {more} more partition(s) are not purged"),
    }))
}

/// If this shard leads the partition and has finished a purge that was requested at most `age_max`
/// before `now`, returns what that has left. Begins one otherwise, even if uploads are off.
fn require_purge(
    scheduler: &Rc<Scheduler>,
    id: PartitionId,
    age_max: Duration,
    now: Instant,
) -> Option<Option<String>> {
    let Scheduler { partitions, checkpointer, schedule, .. } = &**scheduler;
    let partition =
        partitions.get(id).filter(|it| it.state().leads() && checkpointer.is_settled())?;
    scheduler.include(id);

    let state = partition.state();
    let start = state.earliest_offset();
    // The offsets show compaction under an earlier `cleanup.policy`.
    let cleaned_end = partition.log_summary().cleaned_offset.max(state.purge().offset());
    let is_compacted = state.config().cleanup_policy.compact || cleaned_end > start;
    let finished = schedule.backup(id, state.leader_epoch(), |it| {
        it.grace.purges.require(age_max, start, is_compacted, now)
    });
    drop(state);

    scheduler.request_job(&partition, false);
    finished?
}

/// Whether this node may still write records of a topic that the `latest` metadata lacks.
pub(crate) async fn uploads_deleted_topic(shard: &Rc<CatalogWriter>, latest: Arc<Image>) -> bool {
    let check = move |there: Rc<CatalogWriter>| async move {
        let Scheduler { schedule, partitions, .. } = &*there.scheduler;
        let all = schedule.partitions.borrow();
        let mut deleted = all.iter().filter(|(id, _)| latest.topic_by_id(id.topic).is_none());
        deleted.any(|(id, progress)| progress.has_job || partitions.get(*id).is_some())
    };
    join_all(shard.shards().map(|to| shard.on(to, check.clone()))).await.contains(&true)
}
