//! Uploads the rest of the partitions whose topic is being deleted.
//!
//! Lives on: every shard. The steward repeats its call until a partition is done, so a new leader
//! needs no state.

use std::collections::BTreeSet;
use std::rc::Rc;

use cluster::{Method, PeerCall, Peers};
use futures_util::future::join_all;
use metadata::PartitionId;
use replica::{LeaderTracker, Partition};
use runtime::task::yield_if_needed;
use runtime::time::Instant;
use serde::{Deserialize, Serialize};

use super::progress::Report;
use crate::backup::{BackupStatus, Destination};
use crate::schedule::BACKOFF_MIN;
use crate::scheduler::Scheduler;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FinishUploads(pub Vec<PartitionId>);

impl PeerCall for FinishUploads {
    const METHOD: Method = Method::FinishUploads;
    /// The partitions that the shard leads and has closed to producers.
    type Response = Vec<(PartitionId, Report)>;
}

impl FinishUploads {
    async fn serve(self, part: Rc<FinalUploader>) -> <Self as PeerCall>::Response {
        part.finish(self.0).await
    }
}

/// The progress of a partition's uploads since its leader wrote the barrier.
pub(crate) struct LastUploads {
    /// The greatest end of a part. Repeating an upload that keeps failing is no progress.
    end: i64,
    advanced_at: Instant,
}

impl LastUploads {
    /// Notes that a new generation begins at the log start offset.
    pub fn rewind(&mut self) {
        self.end = 0;
    }

    /// Notes a written part.
    pub fn reach(&mut self, end: i64, now: Instant) {
        if end > self.end {
            (self.end, self.advanced_at) = (end, now);
        }
    }
}

/// Serves [`FinishUploads`].
pub(crate) struct FinalUploader {
    scheduler: Rc<Scheduler>,
    leadership: Rc<LeaderTracker>,
}

impl FinalUploader {
    pub fn new(
        scheduler: &Rc<Scheduler>,
        leadership: &Rc<LeaderTracker>,
        peers: &Peers,
    ) -> Rc<FinalUploader> {
        let uploader =
            Rc::new(FinalUploader { scheduler: scheduler.clone(), leadership: leadership.clone() });
        peers.register(&uploader, FinishUploads::serve);
        uploader
    }

    async fn finish(&self, ids: Vec<PartitionId>) -> Vec<(PartitionId, Report)> {
        let Scheduler { partitions, schedule, .. } = &*self.scheduler;
        let (mut led, mut unfenced) = (Vec::new(), BTreeSet::new());
        for partition in ids.into_iter().filter_map(|id| partitions.get(id)) {
            yield_if_needed().await;
            let (group, epoch) = {
                let state = partition.state();
                if !state.accepts_batches() || state.config().deletion.is_none() {
                    continue;
                }
                self.scheduler.track(&state);
                (state.group(), state.leader_epoch())
            };
            let is_fenced =
                schedule.backup(partition.id, epoch, |it| it.last_uploads.is_some()) == Some(true);
            unfenced.extend((!is_fenced).then_some(group));
            led.push((partition, group, epoch, is_fenced));
        }
        let fence =
            async |group| self.leadership.write_metadata_barrier(group).await.map(|_| group);
        let fenced = join_all(unfenced.into_iter().map(fence)).await;
        let (fenced, mut reports) = (BTreeSet::from_iter(fenced.into_iter().flatten()), Vec::new());
        // The last partition to be moved to the front of the queue runs first.
        for (partition, group, epoch, is_fenced) in led.into_iter().rev() {
            yield_if_needed().await;
            if (is_fenced || fenced.contains(&group)) && partition.leads_in(epoch) {
                reports.extend(self.advance(&partition, epoch).map(|it| (partition.id, it)));
            }
        }
        reports
    }

    /// Requests the partition's next upload, if it needs one.
    fn advance(&self, partition: &Rc<Partition>, leader_epoch: i32) -> Option<Report> {
        let (scheduler, id, now) = (&self.scheduler, partition.id, Instant::now());
        let (schedule, image) = (&scheduler.schedule, scheduler.images.current());
        let status = BackupStatus::of(scheduler, partition, &image.topic_by_id(id.topic)?.name);
        let end = partition.state().log_end_offset();
        let is_done = status.upload_end >= Some(end);
        let can_upload = status.upload_end < Some(status.stable_end);
        let is_working = schedule.update(id, |it| {
            it.retry_at = it.retry_at.min(now + BACKOFF_MIN);
            can_upload && it.has_job && it.backoff == BACKOFF_MIN
        })?;
        // The jobs of a shard share a queue, memory and a rate, so a job advances with the others.
        let is_throttled = schedule.throttled.get() > 0;
        let shared = if is_throttled { Some(now) } else { schedule.part_written_at.get() };
        let advanced_at = schedule.backup(id, leader_epoch, |it| {
            it.wanted_end = it.wanted_end.max(status.end);
            let last = it.last_uploads.get_or_insert(LastUploads { end: 0, advanced_at: now });
            last.advanced_at =
                shared.into_iter().filter(|_| is_working).fold(last.advanced_at, Ord::max);
            last.advanced_at
        })?;
        if !is_done && status.destination != Destination::None {
            scheduler.request_job(partition, can_upload && scheduler.checkpointer.is_settled());
            schedule.move_to_front(id);
        }
        Some(Report {
            end,
            lacking_offsets: status.upload_end.map(|it| status.end - it + status.lost_offsets()),
            is_done,
            has_open_transactions: status.stable_end < status.end,
            idle_ms: now.saturating_duration_since(advanced_at).as_millis() as u64,
        })
    }
}

#[cfg(test)]
mod tests {
    use cluster::messages::encode;
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_call_has_the_bytes_of_version_14() {
        let id = PartitionId { topic: TopicId([b'T'; 16]), index: 1 };
        assert_eq!(encode(&FinishUploads(vec![id])), b"\x01TTTTTTTTTTTTTTTT\x02"[..]);
        let report = Report {
            end: 3,
            lacking_offsets: Some(2),
            is_done: false,
            has_open_transactions: true,
            idle_ms: 7,
        };
        let reports: <FinishUploads as PeerCall>::Response = vec![(id, report)];
        assert_eq!(encode(&reports), b"\x01TTTTTTTTTTTTTTTT\x02\x06\x01\x04\0\x01\x07"[..]);
    }
}
