//! Takes a purge one step further, after the partition's job has deleted the obsolete uploads.

use std::rc::Rc;

use context::Images;
use local_store::log::WholeBatch;
use metadata::FormatVersion;
use remote_log::{GenerationName, Layout, SegmentName, StoreError};

use super::front::{CopyError, Deleted, Front, commit_copy, is_stored};
use super::remainder::Remainder;
use super::request::{FrontCopy, Purge};
use crate::audit::stored_segments;
use crate::backup::{
    BackupProgress, Destination, Job, Policy, chain_back, confirm_leader, indexed,
};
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
    /// The purge waits for uploads, deletions or the store. The command prints the reason.
    Waiting(String),
    /// Nothing more can be erased.
    Finished(Option<Remainder>),
}

impl Step {
    fn waiting(reason: &str) -> Step {
        Step::Waiting(reason.to_owned())
    }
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
        let step = self.next_step(job, purge, mark).await;
        // The bucket has reported the error.
        let step = step.unwrap_or_else(|error| Step::Waiting(error.to_string()));

        let name = job.partition.name();
        self.update(job, |progress| {
            let purges = &mut progress.grace.purges;
            match &step {
                Step::Advanced => purges.obstacle = None,
                Step::Waiting(reason) => purges.obstacle = Some(reason.clone()),
                Step::Finished(remainder) => {
                    purges.finish(purge, remainder.as_ref().map(|it| format!("{name}: {it}")));
                }
            }
        });
        step
    }

    fn update<T>(&self, job: Job<'_>, change: impl FnOnce(&mut BackupProgress) -> T) -> Option<T> {
        self.schedule.backup(job.partition.id, job.leader_epoch, change)
    }

    /// Whatever cannot be erased does not hold back the rest.
    async fn next_step(&self, job: Job<'_>, purge: Purge, mark: Mark) -> Result<Step, StoreError> {
        // The leadership cannot be confirmed, so a copy would be in vain.
        if self.images.current().reassignment_of(job.partition.id).is_some() {
            return Ok(Step::waiting("the partition is being moved"));
        }

        let backup = match self.purge_backup(job, purge, mark).await? {
            Step::Finished(remainder) => remainder,
            unfinished => return Ok(unfinished),
        };
        let tier = match self.purge_tier(job, purge.start).await {
            Ok(Step::Finished(remainder)) => remainder,
            Ok(unfinished) => return Ok(unfinished),
            Err(CopyError::Corrupt(name)) => Some(self.corrupt(job, job.dir, name)),
            Err(CopyError::Store(error)) => return Err(error),
        };
        let unknown = match self.check_listing(job, purge).await? {
            Step::Finished(remainder) => remainder,
            unfinished => return Ok(unfinished),
        };

        // A deposed leader may know neither the last trim nor the last uploads.
        confirm_leader(&self.collector, job).await?;
        Ok(Step::Finished(backup.or(tier).or(unknown)))
    }

    /// Waits until at most one generation is left, and erases its front.
    async fn purge_backup(
        &self,
        job: Job<'_>,
        purge: Purge,
        mark: Mark,
    ) -> Result<Step, StoreError> {
        let destination = Policy::of(&job.partition.state(), &self.images.current()).destination;
        let found = self.update(job, |progress| {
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
            let unreadable = failed.map(|it| Remainder::unreadable(it.offsets.clone()));
            (progress.surveyed == Some(mark)).then_some((stays, !others.is_empty(), unreadable))
        });
        let Some((stays, has_others, unreadable)) = found.flatten() else {
            return Ok(Step::waiting("its leader has yet to read its backup"));
        };

        if has_others && unreadable.is_none() {
            if destination != Destination::None {
                return Ok(Step::waiting("a new upload has yet to replace its old backup"));
            }
            let state = job.partition.state();
            let is_tiered = state.config().tiering.is_enabled || state.cold_end().is_some();
            return Ok(Step::Finished(Some(Remainder::without_uploads(is_tiered))));
        }
        let Some(name) = stays else { return Ok(Step::Finished(None)) };
        match self.purge_generation(job, name, purge.start).await {
            Ok(Step::Finished(remainder)) => Ok(Step::Finished(unreadable.or(remainder))),
            Ok(unfinished) => Ok(unfinished),
            Err(CopyError::Corrupt(front)) => Ok(self.replace_corrupt(job, name, front)),
            Err(CopyError::Store(error)) => Err(error),
        }
    }

    /// Has the partition uploaded again, unless this purge has already tried that.
    fn replace_corrupt(&self, job: Job<'_>, name: GenerationName, front: SegmentName) -> Step {
        let is_replaced = self.update(job, |progress| {
            progress.corrupt = Some(name);
            progress.usable().is_none_or(|it| progress.is_outdated(it))
        });
        match is_replaced {
            Some(false) => Step::Finished(Some(self.corrupt(job, &name.dir(job.dir), front))),
            Some(true) | None => {
                Step::waiting("a new upload has yet to replace its corrupt backup")
            }
        }
    }

    /// A leader deletes only what it has listed before it confirmed its leadership, and keeps a copy that
    /// it has written itself. So the copy of the latest leader always stays.
    async fn purge_generation(
        &self,
        job: Job<'_>,
        name: GenerationName,
        start: i64,
    ) -> Result<Step, CopyError> {
        let dir = name.dir(job.dir);
        let last_copy = self.update(job, |it| it.grace.purges.front_copy).flatten();
        let last_copy = last_copy.filter(|it| it.generation == name);
        // Failed attempts must not pile up.
        if let Some(failed) = last_copy.filter(|it| !it.has_all_parts) {
            job.bucket.delete_dirs(&[failed.name.dir(&dir)]).await?;
            self.update(job, |it| it.grace.purges.front_copy = None);
        }

        let stored = stored_segments(job.bucket, &dir).await?;
        let fronts = Vec::from_iter(stored.keys().filter(|it| may_have_deleted_records(it, start)));
        if fronts.is_empty() {
            return Ok(Step::Finished(None));
        }

        let chain = chain_back(&indexed(&stored), start);
        let Some((first, _)) = chain.filter(|(it, _)| it.end_offset > start) else {
            return Ok(Step::waiting("its backup has yet to reach the log start offset"));
        };
        let front = Front::open(job, &dir, first, start).await?;
        if fronts.len() == 1
            && let Some(finished) = self.finish_without_copy(job, &front).await?
        {
            return Ok(finished);
        }

        let reusable =
            last_copy.filter(|it| it.has_all_parts && fronts.len() > 1).map(|it| it.name);
        let fitting =
            reusable.filter(|it| it.base_offset == start && it.end_offset == first.end_offset);
        let copy = match fitting {
            Some(copy) if is_stored(job.bucket, &dir, copy).await? => copy,
            _ => self.copy_front(job, name, &front).await?,
        };
        confirm_leader(&self.collector, job).await?;
        let originals =
            Vec::from_iter(fronts.iter().filter(|it| ***it != copy).map(|it| it.dir(&dir)));
        job.bucket.delete_dirs(&originals).await?;
        Ok(Step::Advanced)
    }

    /// The last step, if a copy of `front` would erase nothing.
    async fn finish_without_copy(
        &self,
        job: Job<'_>,
        front: &Front<'_>,
    ) -> Result<Option<Step>, CopyError> {
        let remainder = match front.deleted_records().await? {
            Deleted::Erasable => return Ok(None),
            Deleted::None => None,
            Deleted::Inseparable(WholeBatch { next_offset, cause }) => {
                Some(Remainder::WholeBatch {
                    cause,
                    topic: self.topic(job),
                    index: job.partition.id.index,
                    end: next_offset,
                })
            }
        };
        Ok(Some(Step::Finished(remainder)))
    }

    /// Writes a copy and remembers it. Returns its name.
    async fn copy_front(
        &self,
        job: Job<'_>,
        generation: GenerationName,
        front: &Front<'_>,
    ) -> Result<SegmentName, CopyError> {
        confirm_leader(&self.collector, job).await?;
        let name = front.new_name();
        let parts = front.copy_parts(&self.uploader, name).await;
        let copy = FrontCopy { generation, name, has_all_parts: parts.is_ok() };
        self.update(job, |it| it.grace.purges.front_copy = Some(copy));

        front.complete(&self.uploader, parts?).await?;
        Ok(name)
    }

    /// Replaces the first remote segment. The next collection deletes the old one.
    async fn purge_tier(&self, job: Job<'_>, start: i64) -> Result<Step, CopyError> {
        let first = job.partition.state().remote().and_then(|it| it.segments().front().copied());
        let Some(first) = first.filter(|it| may_have_deleted_records(&it.name, start)) else {
            return Ok(Step::Finished(None));
        };
        let front = Front::open(job, job.dir, first.name, start).await?;
        if let Some(finished) = self.finish_without_copy(job, &front).await? {
            return Ok(finished);
        }
        if self.images.current().format_version() < FormatVersion::V15 {
            return Ok(Step::Finished(Some(Remainder::OldFormat)));
        }

        let name = front.new_name();
        let parts = front.copy_parts(&self.uploader, name).await;
        // Otherwise the purge would wait for the deletion of these parts, and then write them again.
        if matches!(parts, Err(CopyError::Corrupt(_))) {
            job.bucket.delete_dirs(&[name.dir(job.dir)]).await?;
        }

        let (index, index_bytes) = front.complete(&self.uploader, parts?).await?;
        let is_committed = commit_copy(&self.changes, job, first, &index, index_bytes).await;
        Ok(if is_committed { Step::Advanced } else { Step::waiting("its leader has changed") })
    }

    /// Looks for the uploads that the partition does not list.
    async fn check_listing(&self, job: Job<'_>, purge: Purge) -> Result<Step, StoreError> {
        let names = job.bucket.list(job.dir).await?;
        let marked = names.iter().filter_map(|it| Layout::kept_by(it));
        let marked = Vec::from_iter(marked.filter(|entry| names.iter().any(|it| it == entry)));

        let is_listed =
            |name: SegmentName| job.partition.state().remote().is_some_and(|it| it.contains(name));
        let unmarked = names.iter().filter(|it| !marked.contains(&it.as_str()));
        let mut segments = unmarked.filter_map(|it| SegmentName::parse(it));
        if segments.any(|it| may_have_deleted_records(&it, purge.start) && !is_listed(it)) {
            return Ok(Step::waiting("an obsolete upload has yet to be deleted"));
        }

        let mut unknown = Vec::new();
        for entry in marked {
            if purge.is_compacted || reaches_back(job, entry, purge.start).await? {
                unknown.push(entry);
            }
        }
        let Some(first) = unknown.first() else { return Ok(Step::Finished(None)) };
        let (count, dir) = (unknown.len(), format!("{}/{first}", job.dir));
        Ok(Step::Finished(Some(match self.lacks_offsets(job) {
            true => Remainder::UnknownAndNeeded { count, dir },
            false => Remainder::Unknown { count, dir, topic: self.topic(job) },
        })))
    }

    /// Whether the partition's own uploads are missing, or have left out offsets.
    fn lacks_offsets(&self, job: Job<'_>) -> bool {
        let state = job.partition.state();
        let policy = Policy::of(&state, &self.images.current());
        let is_whole = self.update(job, |it| it.restored_omissions(&state, policy).is_empty());
        is_whole != Some(true) || !self.collector.findings.missing(job.partition.id).is_empty()
    }

    fn corrupt(&self, job: Job<'_>, dir: &str, name: SegmentName) -> Remainder {
        Remainder::Corrupt {
            dir: name.dir(dir),
            topic: self.topic(job),
            index: job.partition.id.index,
            end: name.end_offset,
        }
    }

    fn topic(&self, job: Job<'_>) -> String {
        let image = self.images.current();
        image.topic_by_id(job.partition.id.topic).map(|it| it.name.to_string()).unwrap_or_default()
    }
}

/// The first batch of an upload may begin before the upload's base offset.
fn may_have_deleted_records(name: &SegmentName, start: i64) -> bool {
    start > 0 && name.base_offset <= start
}

/// [`may_have_deleted_records`] for a segment or a generation in the partition's directory.
async fn reaches_back(job: Job<'_>, entry: &str, start: i64) -> Result<bool, StoreError> {
    let names = match GenerationName::parse(entry) {
        Some(generation) => job.bucket.list(&generation.dir(job.dir)).await?,
        None => vec![entry.to_owned()],
    };
    let mut segments = names.iter().filter_map(|it| SegmentName::parse(it));
    Ok(segments.any(|it| may_have_deleted_records(&it, start)))
}
