//! The operator's commands for backups (`millrace backup`). Any shard may call them, and they cover
//! the partitions that this node leads.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::PartitionId;
use runtime::task::yield_if_needed;
use runtime::time::Instant;

use super::policy::Destination;
use super::status::BackupStatus;
use crate::catalog::{CatalogWriter, CustodyError};
use crate::scheduler::Scheduler;

/// Asks for statuses that rest on a recent audit of the store. A partition without one begins one, and
/// has no uploaded end until then.
#[derive(Debug)]
pub struct AuditRequest {
    /// The greatest time since the audit began.
    pub age_max: Duration,
    /// The topics to audit; all if it is empty.
    pub topics: BTreeSet<String>,
}

/// The status of each partition, except those of internal topics.
pub async fn backup_statuses(
    shard: &Rc<CatalogWriter>,
    audit: Option<AuditRequest>,
) -> Vec<BackupStatus> {
    let (audit, now) = (audit.map(Arc::new), Instant::now());
    let list = move |there: Rc<CatalogWriter>| async move {
        statuses(&there.scheduler, audit.as_deref(), now).await
    };
    join_all(shard.shards().map(|to| shard.on(to, list.clone()))).await.concat()
}

async fn statuses(
    scheduler: &Scheduler,
    audit: Option<&AuditRequest>,
    now: Instant,
) -> Vec<BackupStatus> {
    let mut statuses = Vec::new();
    for partition in scheduler.partitions.owned() {
        yield_if_needed().await;
        let (id, state, image) = (partition.id, partition.state(), scheduler.images.current());
        let Some(topic) = image.topic_by_id(id.topic).filter(|it| !it.internal && state.leads())
        else {
            continue;
        };
        let mut status = BackupStatus::of(scheduler, &partition, &topic.name);
        let may_have_uploads = state.cold_end().is_some()
            || status.destination == Destination::Backup
                && state.earliest_offset() < state.high_watermark();
        let is_selected =
            |it: &&AuditRequest| it.topics.is_empty() || it.topics.contains(&*topic.name);
        let awaits_audit =
            audit.filter(is_selected).filter(|_| may_have_uploads).is_some_and(|audit| {
                let epoch = state.leader_epoch();
                scheduler.schedule.backup(id, epoch, |it| it.audits.require(audit.age_max, now))
                    != Some(true)
            });
        if awaits_audit {
            (status.upload_end, status.age_ms, status.lost) = (None, None, Vec::new());
        }
        statuses.push(status);
    }
    statuses
}

/// Makes uploads due up to an offset of each partition, given with its topic's name.
///
/// # Errors
/// [`CustodyError::Unused`] if this node has no store.
pub async fn request_uploads(
    shard: &Rc<CatalogWriter>,
    ends: Vec<(String, i32, i64)>,
) -> Result<(), CustodyError> {
    shard.scheduler.store.client.as_ref().ok_or(CustodyError::Unused)?;
    let image = shard.scheduler.images.current();
    let locate = |(topic, index, end): (String, i32, i64)| {
        Some((PartitionId { topic: image.topic(&topic)?.id, index }, end))
    };
    let ends: Arc<[_]> = ends.into_iter().filter_map(locate).collect();
    let request = move |there: Rc<CatalogWriter>| async move {
        let Scheduler { partitions, schedule, .. } = &*there.scheduler;
        for (partition, end) in
            ends.iter().filter_map(|(id, end)| Some((partitions.get(*id)?, *end)))
        {
            let state = partition.state();
            let end = end.min(state.high_watermark());
            schedule.backup(partition.id, state.leader_epoch(), |it| {
                it.wanted_end = it.wanted_end.max(end)
            });
        }
    };
    join_all(shard.shards().map(|to| shard.on(to, request.clone()))).await;
    Ok(())
}
