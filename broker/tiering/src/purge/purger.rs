//! Takes a purge one step further, after the partition's job has deleted the obsolete uploads.

use std::rc::Rc;

use context::Images;
use metadata::FormatVersion;
use remote_log::{GenerationName, Layout, SegmentName};

use super::front::{CopyError, Front, commit_copy};
use super::request::Purge;
use crate::audit::stored_segments;
use crate::backup::{Destination, Job, Policy, chain_back, confirm_leader, indexed};
use crate::changes::Changes;
use crate::collect::Collector;
use crate::schedule::{Mark, Schedule};
use crate::state::RemoteState;
use crate::upload::Uploader;

/// What a step has achieved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// An upload was replaced, so the next step may follow at once.
    Advanced,
    /// The purge waits for uploads, deletions or the store.
    Waiting,
    /// Nothing more can be erased. A sentence names what remains, if anything does.
    Finished(Option<String>),
}

/// Purges the partitions that a shard leads.
pub(crate) struct Purger {
    pub images: Images,
    pub changes: Rc<Changes>,
    pub collector: Rc<Collector>,
    pub schedule: Rc<Schedule>,
    pub uploader: Rc<Uploader>,
}

impl Purger {
    /// The caller has collected and surveyed the partition at `mark`, after it took `purge`.
    pub async fn step(&self, job: Job<'_>, purge: Purge, mark: Mark) -> Step {
        let step = match self.next_step(job, purge, mark).await {
            Ok(step) => step,
            // The bucket has reported it.
            Err(CopyError::Store(_)) => Step::Waiting,
            Err(error @ CopyError::Corrupt(_)) => Step::Finished(Some(error.to_string())),
        };
        let Step::Finished(remainder) = &step else { return step };

        // A deposed leader may know neither the last trim nor the last uploads.
        if confirm_leader(&self.collector, job).await.is_err() {
            return Step::Waiting;
        }
        let remainder = remainder.as_ref().map(|it| format!("{}: {it}", job.partition.name()));
        self.schedule.backup(job.partition.id, job.leader_epoch, |it| {
            it.grace.purges.finish(purge, remainder);
        });
        step
    }

    /// Whatever cannot be erased does not hold back the rest.
    async fn next_step(&self, job: Job<'_>, purge: Purge, mark: Mark) -> Result<Step, CopyError> {
        let backup = match self.purge_backup(job, purge, mark).await? {
            Step::Finished(remainder) => remainder,
            unfinished => return Ok(unfinished),
        };
        let tier = match self.purge_tier(job, purge.start).await? {
            Step::Finished(remainder) => remainder,
            unfinished => return Ok(unfinished),
        };
        Ok(match check_listing(job, purge.start).await? {
            Step::Finished(marked) => Step::Finished(backup.or(tier).or(marked)),
            unfinished => unfinished,
        })
    }

    /// Waits until at most one generation is left, and erases its front.
    async fn purge_backup(
        &self,
        job: Job<'_>,
        purge: Purge,
        mark: Mark,
    ) -> Result<Step, CopyError> {
        let destination = Policy::of(&job.partition.state(), &self.images.current()).destination;
        let found = self.schedule.backup(job.partition.id, job.leader_epoch, |progress| {
            let usable = progress.usable().filter(|it| !progress.is_outdated(it));
            let stays = usable.filter(|_| destination != Destination::Tier).map(|it| it.name);
            let others = progress.generations.iter().filter(|it| Some(it.name) != stays);
            let others = Vec::from_iter(others.filter(|it| it.segments > 0).copied());
            // Remote segments replace a generation only once they have reached its end.
            let ends = others.iter().filter_map(|it| it.end());
            progress.wanted_end = ends.fold(progress.wanted_end, i64::max);

            let is_rewrite_needed = purge.is_compacted || !others.is_empty();
            let failed =
                progress.failed_rewrite().filter(|it| is_rewrite_needed && stays == Some(it.kept));
            let unreadable = failed.map(|it| it.offsets.clone());
            (progress.surveyed == Some(mark)).then_some((stays, !others.is_empty(), unreadable))
        });
        let Some((stays, has_others, unreadable)) = found.flatten() else {
            return Ok(Step::Waiting);
        };

        if has_others && unreadable.is_none() {
            return Ok(match destination {
                Destination::None => Step::Finished(Some(format!(
                    "its backup is off, so no new copy can replace the old one; set {} on the topic, or \
                     delete its uploads with remote.log.delete.on.disable=true",
                    config::BACKUP_KEY
                ))),
                Destination::Tier | Destination::Backup => Step::Waiting,
            });
        }
        let Some(name) = stays else { return Ok(Step::Finished(None)) };
        Ok(match self.purge_generation(job, name, purge.start).await? {
            Step::Finished(_) => Step::Finished(unreadable.map(|offsets| {
                format!(
                    "its backup stays, because it has the offsets {} to {}, which no replica can read; \
                     put an intact copy of the segment back, or restore the topic under another name \
                     with `millrace restore --suffix` and delete this one",
                    offsets.start,
                    offsets.end - 1
                )
            })),
            unfinished => unfinished,
        })
    }

    /// A leader deletes only what it has listed before it wrote its own copy and confirmed its
    /// leadership. So the copy of the latest leader always stays.
    async fn purge_generation(
        &self,
        job: Job<'_>,
        name: GenerationName,
        start: i64,
    ) -> Result<Step, CopyError> {
        let dir = name.dir(job.dir);
        let stored = stored_segments(job.bucket, &dir).await?;
        let fronts = Vec::from_iter(stored.keys().filter(|it| may_have_deleted_records(it, start)));
        if fronts.is_empty() {
            return Ok(Step::Finished(None));
        }

        let chain = chain_back(&indexed(&stored), start);
        let Some((first, _)) = chain.filter(|(it, _)| it.end_offset > start) else {
            return Ok(Step::Waiting);
        };
        let front = Front::open(job, &dir, first, start).await?;
        if fronts.len() == 1 && !front.has_deleted_records().await? {
            return Ok(Step::Finished(None));
        }

        front.copy(&self.uploader).await?;
        confirm_leader(&self.collector, job).await?;
        job.bucket.delete_dirs(&Vec::from_iter(fronts.iter().map(|it| it.dir(&dir)))).await?;
        Ok(Step::Advanced)
    }

    /// Replaces the first remote segment. The next collection deletes the old one.
    async fn purge_tier(&self, job: Job<'_>, start: i64) -> Result<Step, CopyError> {
        let first = job.partition.state().remote().and_then(|it| it.segments().front().copied());
        let Some(first) = first.filter(|it| may_have_deleted_records(&it.name, start)) else {
            return Ok(Step::Finished(None));
        };
        let front = Front::open(job, job.dir, first.name, start).await?;
        if !front.has_deleted_records().await? {
            return Ok(Step::Finished(None));
        }
        if self.images.current().format_version() < FormatVersion::V15 {
            let remainder = "its first remote segment has deleted records, and can be replaced only \
                             from format version 15 on; finish the upgrade";
            return Ok(Step::Finished(Some(remainder.to_owned())));
        }

        let (index, index_bytes) = front.copy(&self.uploader).await?;
        let is_committed = commit_copy(&self.changes, job, first, &index, index_bytes).await;
        Ok(if is_committed { Step::Advanced } else { Step::Waiting })
    }
}

/// The first batch of an upload may begin before the upload's base offset.
fn may_have_deleted_records(name: &SegmentName, start: i64) -> bool {
    start > 0 && name.base_offset <= start
}

/// Looks for the uploads that the partition does not list.
async fn check_listing(job: Job<'_>, start: i64) -> Result<Step, CopyError> {
    let names = job.bucket.list(job.dir).await?;
    let marked = names.iter().filter_map(|it| Layout::kept_by(it));
    let marked = Vec::from_iter(marked.filter(|entry| names.iter().any(|it| it == entry)));

    let state = job.partition.state();
    let is_listed = |name: SegmentName| state.remote().is_some_and(|it| it.contains(name));
    let unmarked = names.iter().filter(|it| !marked.contains(&it.as_str()));
    let mut segments = unmarked.filter_map(|it| SegmentName::parse(it));
    if segments.any(|it| may_have_deleted_records(&it, start) && !is_listed(it)) {
        return Ok(Step::Waiting);
    }

    Ok(Step::Finished(marked.first().map(|first| {
        format!(
            "the store keeps {} upload(s) that may have the last copy of some records, such as \
             {}/{first}; delete them with `millrace store clean`",
            marked.len(),
            job.dir
        )
    })))
}
