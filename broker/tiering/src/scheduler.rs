//! Checks a shard's tiered and backed-up partitions, and runs the jobs that need the store.
//!
//! A check never waits for the store, so the overall retention goes on while it is down. A partition
//! has at most one job at a time: its orphans are never collected during one of its uploads.

use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use futures_util::future::join;
use local_store::log::Backlog;
use metadata::{Extensions, FormatError, PartitionId};

use partition::{ColdLog, PartitionState};
use remote_log::RemoteChange;
use replica::{
    Backlog as FlushBacklog, Checkpointer, ColdLogs, LogStartProposer, Observers, OnlineLog,
    Partition, Partitions, ReplicaObserver, pause_between_passes,
};
use runtime::Mutant;
use runtime::task::{self, Class};
use runtime::time::{Instant, next_round, wall_clock_ms};

use crate::backup::{Alerts, BackupWriter, Cleanup, Destination, Job, Policy, Surveyor};
use crate::changes::Changes;
use crate::collect::Collector;
use crate::findings::Findings;
use crate::grace::GracePeriod;
use crate::loader::Loader;
use crate::omissions::OmissionFinder;
use crate::purge::{Purger, Step};
use crate::release::Releaser;
use crate::retention::{apply_retention, is_roll_due};
use crate::schedule::{BACKOFF_MAX, BACKOFF_MIN, Mark, Progress, Schedule};
use crate::state::{RemoteState, decode_remote_log, is_uploaded, local_start, upload_start};
use crate::store::Store;
use crate::upload::Uploader;

/// The bounds of the pause between two checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Jobs in progress on a shard.
const JOBS_MAX: usize = 4;
/// A partition's directory is audited every so many task intervals.
const INTERVALS_PER_LISTING: u32 = if cfg!(simulation) { 5 } else { 120 };
/// A new leader has more urgent work, but does not know which parts its predecessor found missing.
const INTERVALS_BEFORE_FIRST_AUDIT: u32 = 5;

/// Whether tiering was turned off and the remote segments are still listed.
fn is_clear_due(partition: &Partition) -> bool {
    let state = partition.state();
    let tiering = state.config().tiering;
    !tiering.is_enabled && tiering.deletes_on_disable && state.cold_end().is_some()
}

fn is_or_was_tiered(partition: &Partition) -> bool {
    let state = partition.state();
    state.config().tiering.is_enabled || state.remote().is_some()
}

/// Runs nothing until the shard has a tiered or backed-up partition.
pub(crate) struct Scheduler {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub observers: Observers,
    pub flush_backlog: Rc<FlushBacklog>,
    pub checkpointer: Rc<Checkpointer>,
    pub log_start: Rc<LogStartProposer>,
    pub store: Rc<Store>,
    pub changes: Rc<Changes>,
    pub loader: Rc<Loader>,
    pub collector: Rc<Collector>,
    pub releaser: Rc<Releaser>,
    pub schedule: Rc<Schedule>,
    pub findings: Rc<Findings>,
    pub uploader: Rc<Uploader>,
    pub surveyor: Surveyor,
    pub backups: BackupWriter,
    pub cleanup: Cleanup,
    pub grace: GracePeriod,
    pub omissions: OmissionFinder,
    pub purger: Purger,
}

impl Scheduler {
    /// Includes a partition in the checks if it uses the store.
    pub fn track(self: &Rc<Self>, state: &PartitionState) {
        if Policy::of(state, &self.images.current()).uses_store {
            self.include(state.id());
        }
    }

    /// Includes a partition in the checks.
    pub fn include(self: &Rc<Self>, id: PartitionId) {
        self.schedule.partitions.borrow_mut().entry(id).or_insert_with(Progress::new);
        if !self.schedule.is_running.replace(true) {
            let it = self.clone();
            let loops = async move {
                join(it.run_check_loop(), it.grace.run_refresh_loop(it.intervals(1))).await;
            };
            task::spawn(Class::Background, loops).detach();
        }
    }

    /// Includes the partitions that use the store only once the cluster has a directory there.
    pub fn track_all(self: &Rc<Self>) {
        self.partitions.owned().iter().for_each(|it| self.track(&it.state()));
    }

    fn check_interval(&self) -> Duration {
        let config = &self.shard.node.config;
        let interval = config.remote.task_interval.min(config.retention_check_interval);
        interval.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    /// So many task intervals.
    fn intervals(&self, count: u32) -> Duration {
        self.shard.node.config.remote.task_interval.max(CHECK_INTERVAL_MAX).saturating_mul(count)
    }

    async fn run_check_loop(self: &Rc<Self>) {
        let (schedule, metrics) = (&self.schedule, &self.shard.metrics);
        let mut published = Alerts::default();
        loop {
            next_round(pause_between_passes(&self.partitions, self.check_interval())).await;
            self.loader.expire_cached();
            let ids: Vec<_> = schedule.partitions.borrow().keys().copied().collect();
            let (mut segments, mut bytes, mut lag_bytes) = (0, 0, 0);
            let (mut age_ms_max, mut overdue_ms_max, mut alerts) = (0, 0, Alerts::default());
            for id in ids {
                task::yield_if_needed().await;
                let Some(partition) = self.partitions.get(id) else {
                    if self.schedule.update(id, |progress| progress.has_job) == Some(false) {
                        schedule.partitions.borrow_mut().remove(&id);
                    }
                    continue;
                };
                self.backups.adjust_hold(&partition);
                if partition.state().leads() && self.checkpointer.is_settled() {
                    let policy = Policy::of(&partition.state(), &self.images.current());
                    let age_ms = self.check_backup(&partition, policy).unwrap_or(0);
                    alerts.check(self, &partition, policy, age_ms);
                    age_ms_max = age_ms.max(age_ms_max);
                    overdue_ms_max =
                        policy.interval_ms.map_or(0, |it| age_ms - it).max(overdue_ms_max);
                    if is_or_was_tiered(&partition) {
                        lag_bytes += self.check(&partition).await.unwrap_or(0);
                    }
                    if let Some(remote) = partition.state().remote() {
                        segments += remote.segments().len() as u64;
                        bytes += remote.bytes();
                    }
                }
            }
            metrics.remote_segments.set(segments);
            metrics.remote_bytes.set(bytes);
            metrics.remote_upload_lag_bytes.set(lag_bytes);
            metrics.backup_age_ms_max.set(age_ms_max as u64);
            metrics.backup_overdue_ms_max.set(overdue_ms_max as u64);
            alerts.publish(&published, &self.shard.node);
            published = alerts;
            let leads = |id| self.partitions.get(id).is_some_and(|it| it.state().leads());
            self.findings.publish(leads, &self.shard.node.problems, metrics);
        }
    }

    /// Checks the backup of a partition that this shard leads. Returns the age of the oldest record
    /// that a restore would lack, if the partition is uploaded at all.
    fn check_backup(self: &Rc<Self>, partition: &Partition, policy: Policy) -> Option<i64> {
        if !policy.uses_store {
            return None;
        }
        let (state, mark) = (partition.state(), Mark::of(partition, &self.images.current()));
        let may_delete = self.store.bucket().is_some_and(|bucket| !bucket.defers_deletions());
        let (age_ms, is_due, has_expired) =
            self.schedule.backup(partition.id, mark.leader_epoch, |backup| {
                let age_ms = backup.observe(&state, policy, mark, wall_clock_ms());
                backup.apply_interval(&state, policy, mark, age_ms);
                let delay = self.intervals(INTERVALS_BEFORE_FIRST_AUDIT);
                backup.audits.repeat(delay, self.intervals(INTERVALS_PER_LISTING), Instant::now());
                let has_obsolete = backup.has_obsolete(&state, policy);
                let horizon = self.grace.horizon(partition.id, has_obsolete);
                backup.grace.horizon = horizon;
                let expired =
                    backup.grace.first_retained_end.take_if(|it| *it <= horizon.start_offset);
                let is_due = backup.is_upload_due(&state, policy, mark)
                    || may_delete && backup.is_cleanup_due(&state, policy, mark);
                (age_ms, is_due, expired.is_some())
            })?;
        if has_expired {
            self.schedule.collect_soon(partition.id);
        }
        self.request_job(partition, is_due);
        (policy.destination != Destination::None).then_some(age_ms)
    }

    /// Queues a job if one `is_due` or a collection is, and the partition may have one now.
    pub fn request_job(self: &Rc<Self>, partition: &Partition, is_due: bool) {
        let mark = Mark::of(partition, &self.images.current());
        let may_run = !self.store.is_on_probation() && partition.is_online();
        let needs_job = self.schedule.update(partition.id, |progress| {
            let needs_job = (is_due || progress.is_collection_due(partition, mark))
                && may_run
                && !progress.has_job
                && progress.retry_at <= Instant::now();
            progress.has_job |= needs_job;
            needs_job
        });
        if needs_job == Some(true) {
            self.enqueue(partition.id);
        }
    }

    /// Has the next job release the local records before `to`, for a replica that lacks space.
    /// Returns false if that is unlikely to succeed.
    pub fn request_release(self: &Rc<Self>, id: PartitionId, to: i64) -> bool {
        let Some(partition) = self.partitions.get(id) else { return false };
        if to <= local_start(&partition) {
            return true;
        }
        let epoch = partition.state().leader_epoch();
        let may_release = partition.leads_in(epoch)
            && partition.is_online()
            && self.checkpointer.is_settled()
            && self.store.locate(id).is_some();
        let is_accepted = may_release
            && self.schedule.update(id, |progress| progress.request_release(epoch, to))
                == Some(true);
        if is_accepted {
            self.request_job(&partition, true);
            self.schedule.move_to_front(id);
        }
        is_accepted
    }

    /// Checks a tiered partition that this shard leads. Returns the bytes that await their upload.
    async fn check(self: &Rc<Self>, partition: &Rc<Partition>) -> Option<u64> {
        let backlog = self.backlog(partition).await?;
        let now_ms = self.shard.node.clock.expiry_ms();
        let release_to = apply_retention(&self.log_start, &self.store, partition, &backlog, now_ms);
        let uploads = is_uploaded(partition, &self.images.current());
        let (config, end) = {
            let state = partition.state();
            (state.config().clone(), state.high_watermark())
        };
        let idle = self.schedule.update(partition.id, |progress| {
            progress.release_to = release_to;
            if progress.idle.0 == end {
                return progress.idle.1.elapsed();
            }
            progress.idle = (end, Instant::now());
            Duration::ZERO
        })?;
        let is_upload_due = uploads && backlog.segment_end.is_some();
        self.request_job(
            partition,
            is_upload_due || release_to.is_some() || is_clear_due(partition),
        );
        let check_interval = self.shard.node.config.retention_check_interval;
        if uploads
            && partition.log_summary().end_offset == end
            && upload_start(partition) < end
            && is_roll_due(&config, &backlog.active, idle, check_interval, wall_clock_ms())
            && let Ok(log) = OnlineLog::of(partition)
        {
            match log.roll().await {
                Ok(()) => self.flush_backlog.schedule_checkpoint(),
                Err(error) => self.observers.notify(|it| it.file_error(partition, &error)),
            }
        }
        uploads.then_some(backlog.closed_bytes)
    }

    /// The local segments that are not uploaded; `None` if they cannot be used now.
    async fn backlog(&self, partition: &Rc<Partition>) -> Option<Backlog> {
        let (log, start) = (OnlineLog::of(partition).ok()?, upload_start(partition));
        let backlog = log.backlog(start).await;
        let backlog =
            backlog.inspect_err(|e| self.observers.notify(|it| it.file_error(partition, e)));
        backlog.ok().filter(|_| upload_start(partition) == start)
    }

    fn enqueue(self: &Rc<Self>, id: PartitionId) {
        let schedule = &self.schedule;
        schedule.queue.borrow_mut().push_back(id);
        if schedule.jobs.get() < JOBS_MAX {
            schedule.jobs.set(schedule.jobs.get() + 1);
            let scheduler = self.clone();
            task::spawn(Class::Background, async move { scheduler.run_jobs().await }).detach();
        }
    }

    /// Runs jobs until the queue is empty. A partition with a backlog queues again after each
    /// segment, so that it does not starve the others.
    async fn run_jobs(&self) {
        let schedule = &self.schedule;
        let next = || schedule.queue.borrow_mut().pop_front();
        while let Some(id) = next() {
            let outcome = match self.partitions.get(id) {
                Some(partition) => self.run_job(&partition).await,
                None => Outcome::Idle,
            };
            self.schedule.update(id, |progress| {
                progress.has_job = outcome == Outcome::Advanced;
                if outcome == Outcome::Failed {
                    progress.retry_at = Instant::now() + progress.backoff;
                    progress.backoff = BACKOFF_MAX.min(progress.backoff * 2);
                } else {
                    progress.backoff = BACKOFF_MIN;
                }
            });
            if outcome == Outcome::Advanced {
                schedule.queue.borrow_mut().push_back(id);
            }
        }
        schedule.jobs.set(schedule.jobs.get() - 1);
    }

    async fn run_job(&self, partition: &Rc<Partition>) -> Outcome {
        let (id, epoch) = (partition.id, partition.state().leader_epoch());
        let Some((bucket, dir)) = self.store.locate(id).filter(|_| partition.leads_in(epoch))
        else {
            return Outcome::Idle;
        };
        if is_clear_due(partition) {
            self.changes
                .commit(partition, epoch, |version, _| RemoteChange::Clear { version })
                .await;
        }
        let mut outcome = Outcome::Idle;
        let job = Job { partition, leader_epoch: epoch, bucket: &bucket, dir: &dir };
        let is_released = self.release(job).await;
        let purge = self.schedule.pending_purge(id, epoch);
        let mark = Mark::of(partition, &self.images.current());
        if self.schedule.update(id, |progress| progress.is_collection_due(partition, mark))
            == Some(true)
        {
            match self.collector.collect(partition, epoch, &bucket, &dir).await {
                Ok(is_deferred) => self.collected(id, mark, is_deferred),
                // Uploads go on without the permission to delete.
                Err(_) => outcome = Outcome::Failed,
            }
        }
        // An audit ends with the survey, so the omissions have to be known before that.
        if self.omissions.review(job).await.is_err() {
            self.schedule.collect_soon(id);
            return Outcome::Failed;
        }
        if !self.maintain_backup(job, mark).await {
            outcome = Outcome::Failed;
        }
        if let Some(purge) = purge.filter(|_| outcome == Outcome::Idle) {
            outcome = match self.purger.step(job, purge, mark).await {
                Step::Advanced => Outcome::Advanced,
                Step::Waiting(_) => Outcome::Failed,
                Step::Finished(_) => Outcome::Idle,
            };
        }
        if !is_released {
            outcome = Outcome::Failed;
        }
        let policy = Policy::of(&partition.state(), &self.images.current());
        let wanted_end = self.schedule.backup(id, epoch, |backup| {
            let is_due = backup.is_upload_due(&partition.state(), policy, mark);
            is_due.then_some(backup.wanted_end)
        });
        let is_uploaded = match (policy.destination, wanted_end.flatten()) {
            (Destination::Tier, wanted_end) => self.upload_to_tier(job, wanted_end).await,
            (Destination::Backup, Some(_)) => Some(self.backups.extend(job).await.is_some()),
            (Destination::Backup | Destination::None, _) => None,
        };
        match is_uploaded {
            None => outcome,
            Some(true) => Outcome::Advanced,
            Some(false) => {
                self.schedule.collect_soon(id);
                Outcome::Failed
            }
        }
    }

    /// Releases the segments that local retention or a lack of space calls for. Returns false after
    /// a failure.
    async fn release(&self, Job { partition, leader_epoch, bucket, dir }: Job<'_>) -> bool {
        let take = |it: &mut Progress| (it.release_to.take(), it.requested_release.take());
        let (expired, requested) = self.schedule.update(partition.id, take).unwrap_or_default();
        let is_allowed = is_uploaded(partition, &self.images.current());
        let requested = requested.filter(|it| is_allowed && it.0 == leader_epoch).map(|it| it.1);
        let Some(to) = expired.max(requested) else { return true };
        if requested.is_some() && Mutant::LowSpaceSkipsReadingBack.is_on() {
            self.changes.commit_local_start(partition, leader_epoch, to).await;
        }
        let early_from = local_start(partition).max(expired.unwrap_or(0));
        let released = self.releaser.release(partition, leader_epoch, (bucket, dir), to).await;
        let (start, state) = (local_start(partition).min(to), partition.state());
        let early = state.remote().into_iter().flat_map(|it| it.segments_from(early_from));
        let early = early.take_while(|it| it.name.end_offset <= start);
        self.shard.metrics.remote_released_early_segments.add(early.count() as u64);
        let failed_at = released.is_err().then(Instant::now);
        self.schedule.update(partition.id, |progress| progress.release_failed_at = failed_at);
        released.is_ok()
    }

    /// Reads the generations of a backup after a collection, and deletes what is obsolete. Returns
    /// false after a failure.
    async fn maintain_backup(&self, job: Job<'_>, mark: Mark) -> bool {
        let (id, state) = (job.partition.id, || job.partition.state());
        let is_surveyed = self.surveyor.survey(job, mark).await;
        let policy = Policy::of(&state(), &self.images.current());
        let is_needed = policy.destination == Destination::Backup && !state().is_untouched();
        if is_surveyed.is_err() || is_surveyed == Ok(false) && is_needed {
            self.schedule.collect_soon(id);
            return false;
        }
        let is_due = self.schedule.backup(id, job.leader_epoch, |backup| {
            (backup.grace.is_purging() || !job.bucket.defers_deletions())
                && backup.is_cleanup_due(&state(), policy, mark)
        });
        is_due != Some(true) || self.cleanup.run(job).await.is_ok()
    }

    /// Uploads the next closed segment or, for a backup up to `wanted_end`, as much as is stable.
    /// Returns whether that was committed, unless there is nothing to upload.
    async fn upload_to_tier(&self, job: Job<'_>, wanted_end: Option<i64>) -> Option<bool> {
        let Job { partition, leader_epoch: epoch, .. } = job;
        let (backlog, start) = (self.backlog(partition).await?, upload_start(partition));
        let end = match wanted_end {
            _ if !is_uploaded(partition, &self.images.current()) => return None,
            Some(wanted_end) => self.backups.early_end(partition, start, wanted_end).await,
            None => backlog.segment_end,
        };
        let end = end.filter(|end| *end <= partition.state().last_stable_offset())?;
        let offsets = Some(upload_start(partition)..end).filter(|offsets| !offsets.is_empty())?;
        let marked_in = self.schedule.update(partition.id, |progress| progress.others_marked_in);
        Some(
            marked_in == Some(Some(epoch))
                && self.changes.commit_begin(partition, epoch, end).await
                && self
                    .uploader
                    .upload(partition, epoch, offsets, backlog.closed_segments > 1)
                    .await,
        )
    }

    fn collected(&self, id: PartitionId, mark: Mark, is_deferred: bool) {
        self.schedule.update(id, |progress| {
            let last = progress.collected.replace(mark);
            let is_new_leader = last.is_none_or(|it| it.leader_epoch != mark.leader_epoch);
            let soon = std::mem::take(&mut progress.expects_late_objects)
                || is_deferred
                || is_new_leader
                || !progress.rewound.is_empty()
                || self.findings.has(id);
            let intervals = if soon { 1 } else { INTERVALS_PER_LISTING };
            progress.collect_at = Instant::now() + self.intervals(intervals);
        });
    }
}

impl ReplicaObserver for Scheduler {
    fn partition_created(self: Rc<Self>, partition: &Rc<Partition>) {
        self.track(&partition.state());
    }

    fn config_changed(self: Rc<Self>, partition: &Rc<Partition>) {
        let state = partition.state();
        self.track(&state);
        // The checks would miss a value that lasts only between two of them.
        if state.leads() {
            self.schedule.backup(partition.id, state.leader_epoch(), |backup| {
                backup.note_retention(state.config().delete_retention_ms, wall_clock_ms());
            });
        }
    }
}

impl ColdLogs for Scheduler {
    fn decode(&self, fields: &mut Extensions) -> Result<Option<Box<dyn ColdLog>>, FormatError> {
        decode_remote_log(fields)
    }

    fn apply(self: Rc<Self>, partition: &Rc<Partition>, change: &[u8]) {
        self.changes.apply(partition, change);
        self.track(&partition.state());
    }
}

/// How a job ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Idle,
    /// A segment was uploaded or replaced, and more may follow.
    Advanced,
    Failed,
}
