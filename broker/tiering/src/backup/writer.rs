//! Uploads the next segment of a backup, and begins a new generation when that is needed.
//!
//! Compaction does not wait for the next upload. If it removes a tombstone or a marker before the upload,
//! the generation would keep a deleted key, or let the producer's next marker commit aborted records.
//! Such a generation is left as it is and replaced, like a consumer that has to start again after
//! `delete.retention.ms`. Until the new generation is up to date, the leader holds compaction back
//! ([`Hold`]), so that the upload ends however short that retention is.
//!
//! A generation that is begun only for a purge or to save space must not cost records. It is abandoned
//! if it lacks offsets that the usable one has.

use std::ops::Range;
use std::rc::Rc;

use context::Images;
use partition::Hold;
use remote_log::{BackupNote, GenerationName, SegmentName, StoreError};
use replica::{Flusher, OnlineLog, Partition};
use runtime::time::{Instant, wall_clock_ms};

use super::generations::{Generation, LogSize};
use super::policy::{Destination, Policy};
use super::progress::{BackupProgress, Begun, FailedRewrite, Job};
use super::survey::{confirm_leader, segments_of};
use crate::collect::Collector;
use crate::deletion::LastUploads;
use crate::schedule::Schedule;
use crate::upload::{Uploaded, Uploader};

/// While compaction pauses, closed segments up to this size go into one upload: they may be rolled
/// faster than they could be uploaded one by one.
const LAST_STRETCH_BYTES_MAX: u64 = 8 << 20;

/// Extends the backups of a shard's partitions.
pub(crate) struct BackupWriter {
    pub images: Images,
    pub flusher: Rc<Flusher>,
    pub uploader: Rc<Uploader>,
    pub collector: Rc<Collector>,
    pub schedule: Rc<Schedule>,
}

impl BackupWriter {
    /// The end of an upload from `start` that may include the open segment. Batches up to `wanted_end`
    /// are flushed first, because uploads read only segments.
    pub async fn early_end(
        &self,
        partition: &Rc<Partition>,
        start: i64,
        wanted_end: i64,
    ) -> Option<i64> {
        let (log, stable_end) =
            (OnlineLog::of(partition).ok()?, partition.state().last_stable_offset());
        if partition.log_summary().end_offset < wanted_end.max(start + 1).min(stable_end) {
            self.flusher.flush().await.ok()?;
        }
        let backlog = log.backlog(start).await.ok()?;
        let is_last_stretch = partition.state().purge().hold() == Hold::Records
            && backlog.closed_bytes <= LAST_STRETCH_BYTES_MAX;
        let closed_end = backlog.segment_end.filter(|_| !is_last_stretch);
        Some(closed_end.unwrap_or(partition.log_summary().end_offset).min(stable_end))
            .filter(|end| *end > start)
    }

    /// Keeps the hold on compaction that a new generation has begun, for as long as that needs it.
    pub fn adjust_hold(&self, partition: &Partition) {
        let state = partition.state();
        if state.purge().hold() == Hold::Nothing {
            return;
        }
        let is_uploading = state.leads()
            && Policy::of(&state, &self.images.current()).destination == Destination::Backup;
        let needed = |it: &mut BackupProgress| it.hold(state.earliest_offset(), Instant::now());
        let hold =
            is_uploading.then(|| self.schedule.backup(partition.id, state.leader_epoch(), needed));
        drop(state);
        partition.advance_purge(|purge| purge.set_hold(hold.flatten().unwrap_or_default()));
    }

    /// Uploads one segment. Returns `None` if that failed.
    pub async fn extend(&self, job: Job<'_>) -> Option<()> {
        let Job { partition, leader_epoch, .. } = job;
        let (id, log_start) = (partition.id, partition.state().earliest_offset());
        let size = LogSize {
            segments: OnlineLog::of(partition).ok()?.backlog(log_start).await.ok()?.closed_segments,
            bytes: partition.log_summary().bytes,
            is_compacted: is_compacted(partition),
        };
        let (generation, wanted_end) = self.schedule.backup(id, leader_epoch, |progress| {
            (choose(progress, partition, log_start, size), progress.wanted_end)
        })?;
        // The leadership cannot be confirmed, so the upload would be in vain.
        if !generation.is_usable() && self.images.current().reassignment_of(id).is_some() {
            return None;
        }
        let base_offset = generation.end().unwrap_or(log_start);
        let end_offset = self.early_end(partition, base_offset, wanted_end).await?;
        let name =
            SegmentName { base_offset, end_offset, leader_epoch, id: runtime::random::u64() };
        let finish = async |uploaded: Uploaded, lost: Vec<Range<i64>>| {
            if !generation.is_usable() {
                self.check_losses(job, generation.name, &lost).await?;
                // Every later leader lists this generation then, and leaves the earlier ones alone.
                confirm_leader(&self.collector, job).await.ok()?;
            }
            let note = |it: &mut BackupProgress| note(it, partition, &generation, name, uploaded);
            self.schedule.backup(id, leader_epoch, note)?
        };
        let note = self.uploader.back_up(job, generation.name, name, finish).await?;
        self.schedule.backup(id, leader_epoch, |progress| {
            if let Some(it) = progress.generations.iter_mut().find(|it| it.name == generation.name)
            {
                (it.tip, it.first_end) = (Some((end_offset, note)), it.first_end.min(end_offset));
                it.segments += 1;
            }
        })
    }

    /// Abandons a new generation if the usable one has some of its `lost` offsets. Returns `None` then,
    /// and if the store fails.
    async fn check_losses(
        &self,
        job: Job<'_>,
        new: GenerationName,
        lost: &[Range<i64>],
    ) -> Option<()> {
        let (id, epoch) = (job.partition.id, job.leader_epoch);
        let start = job.partition.state().earliest_offset();
        // A backup that cannot be extended would never get the later records. It gets a marker instead.
        let kept = self.schedule.backup(id, epoch, |progress| {
            progress.usable().filter(|it| progress.can_extend(it, start)).map(|it| it.name)
        })?;
        let Some(kept) = kept else { return Some(()) };

        for offsets in lost {
            let offsets = offsets.start.max(start)..offsets.end;
            if offsets.is_empty() || !has_any(job, kept, &offsets).await.ok()? {
                continue;
            }
            tracing::warn!(
                partition = job.partition.name(),
                ?offsets,
                "the backup has records that no replica can read; keeping it instead of a new copy"
            );
            let failed = FailedRewrite { abandoned: new, kept, offsets, at: Instant::now() };
            self.schedule.backup(id, epoch, |it| it.abandon_rewrite(failed));
            return None;
        }
        Some(())
    }
}

/// Whether the indexes of a generation have one of `offsets` outside their lost blocks.
async fn has_any(
    job: Job<'_>,
    generation: GenerationName,
    offsets: &Range<i64>,
) -> Result<bool, StoreError> {
    let overlaps = |other: Range<i64>| other.start < offsets.end && offsets.start < other.end;
    let mut segments = segments_of(job, generation).await?;
    segments.retain(|it| overlaps(it.base_offset..it.end_offset));

    let dir = generation.dir(job.dir);
    for name in segments {
        let Some(index) = job.bucket.read_index(&dir, name).await? else { continue };
        let mut blocks = index.blocks.iter().enumerate();
        if blocks.any(|(nth, block)| !block.is_lost() && overlaps(index.offsets_of(nth))) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn is_compacted(partition: &Partition) -> bool {
    partition.state().config().cleanup_policy.compact
}

/// The generation to extend, which may be a new one.
fn choose(
    progress: &mut BackupProgress,
    partition: &Partition,
    start: i64,
    size: LogSize,
) -> Generation {
    // Copies must not pile up in a store that fails to delete them.
    let mut earlier = progress.generations.iter().rev().skip(1);
    let may_rewrite = !progress.has_just_failed_rewrite()
        && !earlier.any(|it| progress.is_past_grace(it, &partition.state()));
    let current = progress.current(start).copied();
    let current = current.filter(|it| !(may_rewrite && it.is_usable() && it.is_wasteful(size)));
    let generation = current.unwrap_or_else(|| {
        progress.number_max += 1;
        let (number, leader_epoch) = (progress.number_max, progress.leader_epoch);
        let new =
            Generation::new(GenerationName { number, leader_epoch, id: runtime::random::u64() });
        progress.trusted.insert(new.name);
        progress.generations.push(new);
        progress.last_uploads.iter_mut().for_each(LastUploads::rewind);
        new
    });
    if generation.tip.is_none() {
        let (name, cleaned_offset) = (generation.name, partition.log_summary().cleaned_offset);
        partition.advance_purge(|purge| purge.set_hold(Hold::Tombstones));
        let purge_offset = partition.state().purge().offset();
        progress.begun = Some(Begun {
            name,
            at: Instant::now(),
            at_ms: wall_clock_ms(),
            cleaned_offset,
            purge_offset,
            wanted_end: progress.wanted_end,
            chasing_since: None,
        });
    }
    generation
}

/// The note of a segment that has just been read; `None` if compaction has outrun the generation.
fn note(
    progress: &mut BackupProgress,
    partition: &Partition,
    generation: &Generation,
    segment: SegmentName,
    uploaded: Uploaded,
) -> Option<BackupNote> {
    let before = generation.tip.map(|(_, note)| note).unwrap_or_default();
    let (end, purge_offset) = (segment.end_offset, partition.state().purge().offset());
    let was_cleaned = segment.base_offset < partition.compacted_or_purged_end();
    let was_compacted = uploaded.has_gaps && (was_cleaned || is_compacted(partition));
    let may_be_purged = was_compacted && segment.base_offset < purge_offset;
    if may_be_purged && may_lack_tombstones(progress, partition, generation) {
        tracing::info!(
            partition = partition.name(),
            "compaction has outrun a backup; uploading it again"
        );
        progress.outrun = Some(generation.name);
        return None;
    }
    let state = partition.state();
    let compacted_end =
        if was_compacted { state.last_stable_offset() } else { before.compacted_end };
    let earlier_end = progress.generations.iter().filter_map(Generation::end).max();
    let is_usable = before.is_usable || end >= compacted_end && Some(end) >= earlier_end;
    Some(BackupNote {
        is_usable,
        compacted_end,
        complete_ms: progress.coverage.complete_with(end).filter(|_| is_usable),
        bytes: before.bytes + uploaded.bytes,
        last_batch: uploaded.last_batch,
    })
}

/// A tombstone or marker outlives the pass that removes its records by `delete.retention.ms`, and
/// goes in a later pass. The generation needs only those whose records it has read, so that pass
/// came after the generation was begun, and after it last had every record.
///
/// The purge offset alone would not do: it follows every pass, whether or not anything has expired,
/// so a long upload of a busy partition would never finish.
fn may_lack_tombstones(
    progress: &BackupProgress,
    partition: &Partition,
    generation: &Generation,
) -> bool {
    let begun = progress.begun.filter(|begun| begun.name == generation.name);
    let purge = partition.state().purge();
    // A repair may raise the purge offset even while it is held.
    let has_all = |begun: Begun| {
        begun.cleaned_offset == partition.log_summary().cleaned_offset
            || purge.hold() != Hold::Nothing && begun.purge_offset == purge.offset()
    };
    if begun.is_some_and(has_all) {
        return false;
    }
    let end = generation.end().filter(|_| generation.is_usable());
    let complete_ms = end.and_then(|end| progress.coverage.complete_with(end));
    let since_ms = begun.map(|begun| begun.at_ms).max(complete_ms);
    since_ms.is_none_or(|since_ms| !progress.retains_tombstones(since_ms, wall_clock_ms()))
}
