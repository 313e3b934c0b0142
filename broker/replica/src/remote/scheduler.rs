//! Checks a shard's tiered partitions, and runs the jobs that need the store.
//!
//! A check never waits for the store, so the overall retention goes on while it is down. A partition
//! has at most one job at a time: its orphans are never collected during one of its uploads.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use local_store::log::Backlog;
use metadata::{FormatVersion, Image, PartitionId};
use partition::PartitionState;
use remote_log::{RemoteChange, SegmentName};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep};

use super::retention::is_roll_due;
use super::tiering::Tiering;
use crate::settings::pause_between_passes;
use crate::shard::Partition;

/// The bounds of the pause between two checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Jobs in progress on a shard.
const JOBS_MAX: usize = 4;
/// The delay after a failed job doubles from the first value to the second.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(8);
/// A partition's directory is listed every so many task intervals even if nothing was dropped.
const INTERVALS_PER_LISTING: u32 = if cfg!(simulation) { 5 } else { 120 };

/// The tiered partitions of a shard.
#[derive(Default)]
pub(super) struct Schedule {
    partitions: RefCell<BTreeMap<PartitionId, Progress>>,
    queue: RefCell<VecDeque<PartitionId>>,
    jobs: Cell<usize>,
    is_running: Cell<bool>,
}

/// What a leader remembers between the checks of one partition.
struct Progress {
    /// It is queued, or its job is running.
    has_job: bool,
    retry_at: Instant,
    backoff: Duration,
    /// The local start that retention called for at the last check.
    release_to: Option<i64>,
    /// The mark of the last collection.
    collected: Option<Mark>,
    collect_at: Instant,
    /// The leader epoch in which a collection has marked all segments of other histories.
    others_marked_in: Option<i32>,
    /// Objects of a failed upload or of an earlier leader may still be on their way.
    expects_late_objects: bool,
    /// The segments that a rewind has dropped, until their offsets are uploaded again.
    rewound: BTreeSet<SegmentName>,
    /// The high watermark, and when it was first seen.
    idle: (i64, Instant),
}

impl Progress {
    fn new() -> Progress {
        let now = Instant::now();
        Progress {
            has_job: false,
            retry_at: now,
            backoff: BACKOFF_MIN,
            release_to: None,
            collected: None,
            collect_at: now,
            others_marked_in: None,
            expects_late_objects: false,
            rewound: BTreeSet::new(),
            idle: (-1, now),
        }
    }

    /// A partition without records has no directory, unless another history has used the store.
    fn is_collection_due(&self, partition: &Partition, mark: Mark) -> bool {
        match partition.state.borrow().is_untouched() {
            true => self.collected != Some(mark) && mark.confirmations > 0,
            false => self.collected != Some(mark) || self.collect_at <= Instant::now(),
        }
    }
}

/// A collection is due when one of these changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Mark {
    leader_epoch: i32,
    dropped_segments: u64,
    confirmations: u64,
    format: FormatVersion,
}

impl Mark {
    fn of(partition: &Partition, image: &Image) -> Mark {
        let state = partition.state.borrow();
        Mark {
            leader_epoch: state.leader_epoch(),
            dropped_segments: state.remote().map_or(0, |remote| remote.dropped()),
            confirmations: image.remote_ownership.as_ref().map_or(0, |it| it.confirmations),
            format: image.format_version(),
        }
    }
}

/// Whether tiering was turned off and the remote segments are still listed.
fn is_clear_due(partition: &Partition) -> bool {
    let state = partition.state.borrow();
    let tiering = state.config().tiering;
    !tiering.is_enabled && tiering.deletes_on_disable && state.remote_end().is_some()
}

/// The first offset that stays in the local log.
pub(super) fn local_start(partition: &Partition) -> i64 {
    partition.state.borrow().log_start_offset().max(partition.log.retention().next_start_offset())
}

/// The first offset that is not uploaded.
pub(super) fn upload_start(partition: &Partition) -> i64 {
    local_start(partition).max(partition.state.borrow().remote_end().unwrap_or(0))
}

impl Tiering<'_> {
    /// Includes a partition in the checks if it is or was tiered.
    pub(crate) fn track(self, state: &PartitionState) {
        if !state.config().tiering.is_enabled && state.remote().is_none() {
            return;
        }
        let schedule = &self.shard.tiering.schedule;
        schedule.partitions.borrow_mut().entry(state.id()).or_insert_with(Progress::new);
        if !schedule.is_running.replace(true) {
            self.shard.spawn(Class::Background, |shard| async move {
                shard.tiering().run_check_loop().await;
            });
        }
    }

    /// Whether this shard has had a tiered partition since the node started.
    pub fn is_in_use(self) -> bool {
        self.shard.tiering.schedule.is_running.get()
    }

    fn check_interval(self) -> Duration {
        let config = &self.shard.node.config;
        let interval = config.remote.task_interval.min(config.retention_check_interval);
        interval.clamp(CHECK_INTERVAL_MIN, CHECK_INTERVAL_MAX)
    }

    /// Changes a partition's progress, unless the partition has left the shard.
    fn update<T>(self, id: PartitionId, change: impl FnOnce(&mut Progress) -> T) -> Option<T> {
        self.shard.tiering.schedule.partitions.borrow_mut().get_mut(&id).map(change)
    }

    async fn run_check_loop(self) {
        let (schedule, metrics) = (&self.shard.tiering.schedule, &self.shard.metrics);
        loop {
            sleep(pause_between_passes(&self.shard.partitions, self.check_interval())).await;
            self.expire_cached();
            let ids: Vec<_> = schedule.partitions.borrow().keys().copied().collect();
            let (mut segments, mut bytes, mut lag_bytes) = (0, 0, 0);
            for id in ids {
                task::yield_if_needed().await;
                let Some(partition) = self.shard.partition(id) else {
                    if self.update(id, |progress| progress.has_job) == Some(false) {
                        schedule.partitions.borrow_mut().remove(&id);
                    }
                    continue;
                };
                if partition.state.borrow().leads() && self.shard.checkpointer().is_settled() {
                    lag_bytes += self.check(&partition).await.unwrap_or(0);
                    if let Some(remote) = partition.state.borrow().remote() {
                        segments += remote.segments().len() as u64;
                        bytes += remote.bytes();
                    }
                }
            }
            metrics.remote_segments.set(segments);
            metrics.remote_bytes.set(bytes);
            metrics.remote_upload_lag_bytes.set(lag_bytes);
            let leads = |id| self.shard.partition(id).is_some_and(|it| it.state.borrow().leads());
            self.shard.tiering.findings.publish(leads, &self.shard.node.problems, metrics);
        }
    }

    /// Checks a partition that this shard leads. Returns the bytes that await their upload.
    async fn check(self, partition: &Rc<Partition>) -> Option<u64> {
        let backlog = self.backlog(partition).await?;
        let release_to = self.apply_retention(partition, &backlog);
        let mark = Mark::of(partition, &self.shard.image());
        let may_run = !self.is_on_probation();
        let uploads = self.uploads(partition);
        let (config, end) = {
            let state = partition.state.borrow();
            (state.config().clone(), state.high_watermark())
        };
        let (idle, needs_job) = self.update(partition.id, |progress| {
            progress.release_to = release_to;
            let is_due = (uploads && backlog.segment_end.is_some())
                || release_to.is_some()
                || is_clear_due(partition)
                || progress.is_collection_due(partition, mark);
            let needs_job =
                is_due && may_run && !progress.has_job && progress.retry_at <= Instant::now();
            progress.has_job |= needs_job;
            if progress.idle.0 == end {
                return (progress.idle.1.elapsed(), needs_job);
            }
            progress.idle = (end, Instant::now());
            (Duration::ZERO, needs_job)
        })?;
        if needs_job {
            self.enqueue(partition.id);
        }
        let check_interval = self.shard.node.config.retention_check_interval;
        if uploads
            && partition.log.end_offset() == end
            && upload_start(partition) < end
            && is_roll_due(&config, &backlog.active, idle, check_interval, self.shard.clock_ms())
        {
            match partition.log.roll().await {
                Ok(()) => self.shard.segment_flush.schedule_checkpoint(),
                Err(error) => self.shard.observers.notify(|it| it.file_error(partition, &error)),
            }
        }
        uploads.then_some(backlog.closed_bytes)
    }

    /// The local segments that are not uploaded; `None` if they cannot be used now.
    async fn backlog(self, partition: &Rc<Partition>) -> Option<Backlog> {
        if !partition.files.are_usable() {
            return None;
        }
        let start = upload_start(partition);
        let backlog = partition.log.backlog(start).await;
        let backlog =
            backlog.inspect_err(|e| self.shard.observers.notify(|it| it.file_error(partition, e)));
        backlog.ok().filter(|_| upload_start(partition) == start && !partition.is_offline())
    }

    /// Whether the partition's closed segments are to be uploaded. The coordinators read only
    /// local segments.
    pub(super) fn uploads(self, partition: &Partition) -> bool {
        let (image, state) = (self.shard.image(), partition.state.borrow());
        let topic = image.topic_by_id(partition.id.topic);
        let tiering = state.config().tiering;
        tiering.is_enabled
            && !tiering.is_copy_disabled
            && !state.config().cleanup_policy.compact
            && topic.is_some_and(|it| !it.internal && *it.name != *metadata::SCHEMAS_TOPIC)
    }

    fn enqueue(self, id: PartitionId) {
        let schedule = &self.shard.tiering.schedule;
        schedule.queue.borrow_mut().push_back(id);
        if schedule.jobs.get() < JOBS_MAX {
            schedule.jobs.set(schedule.jobs.get() + 1);
            self.shard.spawn(Class::Background, |shard| async move {
                shard.tiering().run_jobs().await;
            });
        }
    }

    /// Runs jobs until the queue is empty. A partition with a backlog queues again after each
    /// segment, so that it does not starve the others.
    async fn run_jobs(self) {
        let schedule = &self.shard.tiering.schedule;
        let next = || schedule.queue.borrow_mut().pop_front();
        while let Some(id) = next() {
            let outcome = match self.shard.partition(id) {
                Some(partition) => self.run_job(&partition).await,
                None => Outcome::Idle,
            };
            self.update(id, |progress| {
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

    async fn run_job(self, partition: &Rc<Partition>) -> Outcome {
        let (id, epoch) = (partition.id, partition.state.borrow().leader_epoch());
        let Some((bucket, dir)) = self.locate(id).filter(|_| self.leads_in(partition, epoch))
        else {
            return Outcome::Idle;
        };
        if is_clear_due(partition) {
            self.commit(partition, epoch, |version, _| RemoteChange::Clear { version }).await;
        }
        let mut outcome = Outcome::Idle;
        if let Some(Some(to)) = self.update(id, |progress| progress.release_to.take())
            && self.release(partition, epoch, (&bucket, &dir), to).await.is_err()
        {
            outcome = Outcome::Failed;
        }
        let mark = Mark::of(partition, &self.shard.image());
        if self.update(id, |progress| progress.is_collection_due(partition, mark)) == Some(true) {
            match self.collect(partition, epoch, &bucket, &dir).await {
                Ok(is_deferred) => self.collected(id, mark, is_deferred),
                // Uploads go on without the permission to delete.
                Err(_) => outcome = Outcome::Failed,
            }
        }
        let Some(backlog) = self.backlog(partition).await else { return outcome };
        let is_stable = |end: &i64| *end <= partition.state.borrow().last_stable_offset();
        let Some(end) = backlog.segment_end.filter(|end| is_stable(end) && self.uploads(partition))
        else {
            return outcome;
        };
        let is_lagging = backlog.closed_segments > 1;
        let offsets = upload_start(partition)..end;
        if self.update(id, |progress| progress.others_marked_in) == Some(Some(epoch))
            && self.commit_begin(partition, epoch, end).await
            && self.upload(partition, epoch, offsets, is_lagging).await
        {
            return Outcome::Advanced;
        }
        self.update(id, |progress| {
            (progress.collect_at, progress.expects_late_objects) = (Instant::now(), true);
        });
        Outcome::Failed
    }

    /// Permits uploads in this leader epoch.
    pub(super) fn note_others_marked(self, id: PartitionId, leader_epoch: i32) {
        self.update(id, |progress| progress.others_marked_in = Some(leader_epoch));
    }

    /// Notes the segments that a rewind has dropped from the list.
    pub(super) fn note_rewound(self, id: PartitionId, names: Vec<SegmentName>) {
        self.update(id, |progress| progress.rewound.extend(names));
    }

    /// Those of them whose offsets are not uploaded again yet. A restore may still need them.
    pub(super) fn rewound(self, partition: &Partition) -> BTreeSet<SegmentName> {
        let uploaded_end = upload_start(partition);
        let awaited = self.update(partition.id, |progress| {
            progress.rewound.retain(|name| name.end_offset > uploaded_end);
            progress.rewound.clone()
        });
        awaited.unwrap_or_default()
    }

    fn collected(self, id: PartitionId, mark: Mark, is_deferred: bool) {
        let interval = self.shard.node.config.remote.task_interval.max(CHECK_INTERVAL_MAX);
        self.update(id, |progress| {
            let last = progress.collected.replace(mark);
            let is_new_leader = last.is_none_or(|it| it.leader_epoch != mark.leader_epoch);
            let soon = std::mem::take(&mut progress.expects_late_objects)
                || is_deferred
                || is_new_leader
                || !progress.rewound.is_empty()
                || self.shard.tiering.findings.has(id);
            let intervals = if soon { 1 } else { INTERVALS_PER_LISTING };
            progress.collect_at = Instant::now() + interval.saturating_mul(intervals);
        });
    }
}

/// How a job ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Idle,
    /// A segment was uploaded, and more may follow.
    Advanced,
    Failed,
}
