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

/// An error of the store explains a pending purge for this long. That covers the pause between two jobs.
const ERROR_AGE_MAX: Duration = Duration::from_secs(30);

/// How far a leader has purged a partition. The sentences begin with the partition's name.
#[derive(Clone)]
enum Status {
    Waiting(String),
    Remains(String),
    Purged,
}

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
        let mut statuses = Vec::new();
        for id in ids.iter() {
            statuses.extend(require_purge(&there.scheduler, *id, age_max, now));
            yield_if_needed().await;
        }
        statuses
    };
    let statuses = join_all(shard.shards().map(|to| shard.on(to, request.clone()))).await.concat();
    if statuses.len() < partitions.len() {
        return Err(CustodyError::Purging("the node does not lead all partitions yet".to_owned()));
    }

    let mut remainders = Vec::new();
    for status in statuses {
        match status {
            Status::Waiting(reason) => return Err(CustodyError::Purging(reason)),
            Status::Remains(remainder) => remainders.push(remainder),
            Status::Purged => {}
        }
    }

    let mut remainders = remainders.into_iter();
    let Some(first) = remainders.next() else { return Ok(()) };
    Err(CustodyError::Remains(match remainders.count() {
        0 => first,
        more => format!("{first}; {more} more partition(s) are not purged"),
    }))
}

/// Begins a purge, even if uploads are off, unless one was requested at most `age_max` before `now`.
/// Returns `None` unless this shard leads the partition.
fn require_purge(
    scheduler: &Rc<Scheduler>,
    id: PartitionId,
    age_max: Duration,
    now: Instant,
) -> Option<Status> {
    let Scheduler { partitions, checkpointer, schedule, .. } = &**scheduler;
    let partition =
        partitions.get(id).filter(|it| it.state().leads() && checkpointer.is_settled())?;
    scheduler.include(id);

    let state = partition.state();
    let start = state.earliest_offset();
    let is_compacted =
        state.config().cleanup_policy.compact || partition.compacted_or_purged_end() > start;
    let found = schedule.backup(id, state.leader_epoch(), |it| {
        let finished = it.grace.purges.require(age_max, start, is_compacted, now);
        (finished, it.grace.purges.obstacle.clone())
    });
    drop(state);

    scheduler.request_job(&partition, false);
    Some(match found? {
        (Some(Some(remainder)), _) => Status::Remains(remainder),
        (Some(None), _) => Status::Purged,
        (None, obstacle) => {
            Status::Waiting(format!("{}: {}", partition.name(), explain(scheduler, obstacle)))
        }
    })
}

/// Why a purge is pending. The store may fail in any part of the partition's job, not only in the step
/// that has met the `obstacle`.
fn explain(scheduler: &Scheduler, obstacle: Option<String>) -> String {
    let reason = obstacle.unwrap_or_else(|| "its leader has not finished the purge".to_owned());
    match scheduler.store.health.recent_error(ERROR_AGE_MAX) {
        Some(error) if reason == error => format!("the object store fails: {error}"),
        Some(error) => format!("{reason}, and the object store fails: {error}"),
        None => reason,
    }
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
