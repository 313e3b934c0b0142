//! A job's handle to the log of a replica that has stayed online since the job began.
//!
//! Lives on: the shard that owns the partition. A replica that goes offline and is rebuilt needs a
//! new handle, because its files are no longer those that the job has seen.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::Drive;
use futures_util::future::LocalBoxFuture;
use local_store::log::{
    Backlog, Compacted, CompactionBounds, Corruption, Dirty, Erasure, HoleKind, Holes, LogError,
    Probe, ReadBatches, ReadRequest, Relocation, ResumePoint, Retained, TimestampHit,
    keep_segments, restore_epochs,
};
use record::BatchHeader;
use runtime::time::wall_clock_ms;

use crate::checkpoint::checkpointer::{CheckpointFailure, Checkpointer};
use crate::handles::maintenance::MaintenanceLock;
use crate::jobs::steps::{LogRelocation, LogRepair, LogScrub};
use crate::partitions::partition::Partition;
use crate::partitions::proof::Obsolete;
use crate::read::cold_reader::ColdReader;
use crate::read::part::ReadError;
use crate::read::reader::PartitionReader;

/// The size of the reads that verify a lost range.
const VERIFY_BYTES: usize = 1 << 20;

/// The result of an operation of a handle. It is boxed, so that callers do not compile it again.
pub type Operation<'a, T> = LocalBoxFuture<'a, Result<T, LogError>>;

/// The offset before which [`OnlineLog::expired`] has found whole segments beyond `retention.ms` or
/// `retention.bytes`.
#[derive(Clone, Copy, Debug)]
pub struct Expired(i64);

impl Obsolete for Expired {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// The log of an online replica.
#[derive(Clone)]
pub struct OnlineLog {
    partition: Rc<Partition>,
    /// The generation of the replica's files when the handle was made.
    generation: u64,
}

impl OnlineLog {
    /// Fails unless the replica [is online](Partition::is_online).
    pub fn of(partition: &Rc<Partition>) -> Result<OnlineLog, LogError> {
        let generation = partition.files.generation();
        let log = OnlineLog { partition: partition.clone(), generation };
        log.check().map(|()| log)
    }

    /// The replica.
    pub fn partition(&self) -> &Rc<Partition> {
        &self.partition
    }

    /// Fails if the replica has been removed, replaced or offline since the handle was made.
    pub fn check(&self) -> Result<(), LogError> {
        let files = &self.partition.files;
        self.partition.check_owned()?;
        match files.are_usable() && files.generation() == self.generation {
            true => Ok(()),
            false => Err(LogError::Offline { dir: self.partition.dir().to_path_buf() }),
        }
    }

    /// An operation is never cancelled: the log itself rejects writes once it is closed.
    pub(super) fn run<'a, T>(
        &'a self,
        operation: impl Future<Output = Result<T, LogError>> + 'a,
    ) -> Operation<'a, T> {
        Box::pin(async move {
            self.check()?;
            let result = operation.await;
            self.check().and(result)
        })
    }

    /// Reads from the segments. They lack the tail cache and the cold log.
    pub fn read(&self, request: ReadRequest) -> Operation<'_, ReadBatches> {
        self.run(async move { self.partition.log.read(request).await })
    }

    /// Where the segments are readable again after corruption at `offset`.
    pub fn resume_point(&self, offset: i64) -> Operation<'_, ResumePoint> {
        self.run(async move { self.partition.log.resume_point(offset).await })
    }

    /// Like [`OnlineLog::resume_point`], for reads through `reader`, which include strays.
    pub async fn resume_point_of(
        &self,
        reader: &PartitionReader,
        offset: i64,
    ) -> Result<ResumePoint, ReadError> {
        let point = self.resume_point(offset).await.or(Err(ReadError::Storage))?;
        let offset = reader.skippable_until(&self.partition, offset..point.offset).await?;
        Ok(if offset < point.offset { ResumePoint { offset, read_offset: offset } } else { point })
    }

    /// Ends the loss of those checkpointed `offsets` that are deleted or read back. Fails at the
    /// first batch that does not.
    pub fn verify_lost(&self, offsets: Range<i64>) -> Operation<'_, ()> {
        self.run(async move {
            let Partition { log, state, tail, .. } = &*self.partition;
            let offset_end = offsets.end.min(log.checkpointed_end());
            let mut offset = offsets.start;
            while offset < offset_end {
                let request = ReadRequest {
                    offset,
                    bytes_max: VERIFY_BYTES,
                    min_one_batch: true,
                    offset_end,
                };
                offset = match log.log_start_offset() {
                    start if start > offset => start,
                    _ => match self.read(request).await? {
                        // Compaction has left a gap up to the end.
                        read if read.bytes.is_empty() => offset_end,
                        read => read.next_offset,
                    },
                };
                self.partition.follow_log_start();
                tail.shrank(state.borrow_mut().remove_lost(offsets.start..offset.min(offset_end)));
            }
            Ok(())
        })
    }

    /// The first record in the segments with at least this timestamp.
    pub fn offset_for_timestamp(&self, timestamp: i64) -> Operation<'_, Option<TimestampHit>> {
        self.run(async move { self.partition.log.offset_for_timestamp(timestamp).await })
    }

    /// Describes the segments from `offset` on.
    pub fn backlog(&self, offset: i64) -> Operation<'_, Backlog> {
        self.run(self.partition.log.backlog(offset))
    }

    /// The replica's holes. Lists the directory of an idle log.
    pub fn load_holes(&self) -> Operation<'_, Holes> {
        self.run(async move {
            let holes = self.partition.log.load_holes().await?;
            Ok(holes.with_lost(self.partition.state().lost_ranges()))
        })
    }

    /// Opens one file, to find a failed drive without traffic.
    pub fn open_one_file(&self) -> Operation<'_, ()> {
        self.run(self.partition.log.open_one_file())
    }

    /// Checks that every file can be written.
    pub fn probe_files(&self) -> Operation<'_, Probe> {
        self.run(self.partition.log.probe_files())
    }

    /// Closes the active segment unless it is empty.
    pub fn roll(&self) -> Operation<'_, ()> {
        self.run(self.partition.log.roll())
    }

    /// Releases the descriptors and caches of a log that has nothing to flush.
    pub fn hibernate<'a>(&'a self, _: &'a MaintenanceLock) -> Operation<'a, ()> {
        self.run(async move {
            if self.partition.queued.get() { Ok(()) } else { self.partition.log.hibernate().await }
        })
    }

    /// Applies `retention.ms` and `retention.bytes`, and changes nothing.
    pub fn expired(&self, now_ms: i64) -> Operation<'_, Option<Expired>> {
        self.run(async move {
            // The cold log is older, and its owner expires it first.
            if self.partition.state().cold_end().is_some() {
                return Ok(None);
            }
            Ok(self.partition.log.expired_until(now_ms).await?.map(Expired))
        })
    }

    /// Deletes the segments before the checkpointed log start offset. A corrupt one that is released
    /// to the cold log, which lacks some of its records, is first copied to a stray. It stays in the
    /// log while there is no space for that copy, or the cold log cannot be read.
    pub fn delete_obsolete_segments(
        &self,
        cold: Option<Rc<dyn ColdReader>>,
    ) -> Operation<'_, Retained> {
        self.run(async move {
            let (log, now_ms) = (&self.partition.log, wall_clock_ms());
            let state = || self.partition.state();
            let released = state().earliest_offset()..state().log_start_offset();
            let mut uncopied = Vec::new();
            if !released.is_empty() {
                let holes = log.load_holes().await?;
                for offsets in holes.of(HoleKind::Unrepairable) {
                    let first = offsets.start.max(released.start);
                    let end = offsets.end.min(released.end);
                    let is_redundant = match cold.clone() {
                        Some(cold) => cold.has_all(&self.partition, first..end).await,
                        None => Some(first >= end),
                    };
                    match is_redundant {
                        Some(true) => {}
                        Some(false) => match self.keep_segments(first..first + 1).await {
                            Err(error) if error.is_disk_full() => uncopied.push(offsets.start),
                            copied => copied?,
                        },
                        None => uncopied.push(offsets.start),
                    }
                    // A release during the wait is not checked yet, and schedules another call.
                    if state().log_start_offset() > released.end {
                        let log_start_offset = log.log_start_offset();
                        return Ok(Retained { log_start_offset, ..Retained::default() });
                    }
                }
            }
            self.check()?;
            log.delete_segments(now_ms, &uncopied).await
        })
    }

    /// Erases the deleted records before `offset` from the segment in which the log begins, if that
    /// leaves `reserve_bytes` of the drive free.
    pub fn erase_before(&self, offset: i64, reserve_bytes: u64) -> Operation<'_, Erasure> {
        self.run(async move {
            let erasure = self.partition.log.erase_before(offset, reserve_bytes).await?;
            if !matches!(erasure, Erasure::Done { .. }) || self.check().is_err() {
                return Ok(erasure);
            }
            let partition = &self.partition;
            partition.state.borrow_mut().erased_before(offset);

            // Otherwise readers and new replicas would still get the whole first batch.
            let cached_end = partition.state().tail().end_of_flushed_before(offset);
            if let Some(end) = cached_end {
                let freed = partition.state.borrow_mut().trim_cache(end);
                partition.tail.shrank(freed);
            }
            Ok(erasure)
        })
    }

    /// Copies each closed segment that has some of these offsets to a stray.
    pub fn keep_segments(&self, offsets: Range<i64>) -> Operation<'_, ()> {
        self.run(keep_segments(&self.partition.log, offsets))
    }

    /// Measures the part of the log that is not compacted.
    pub fn dirty(&self) -> Operation<'_, Dirty> {
        self.run(self.partition.log.dirty(wall_clock_ms()))
    }

    /// Since when the active segment has held records, at most `backdated_ms_max` before it began.
    pub fn active_since_ms(&self, backdated_ms_max: i64) -> Option<i64> {
        self.partition.log.active_since_ms(backdated_ms_max)
    }

    /// Whether the next flush closes the active segment.
    pub fn rolls_with_next_flush(&self, now_ms: i64) -> bool {
        let state = self.partition.state();
        let last = state.tail().iter_unflushed().last();
        last.and_then(|batch| BatchHeader::parse_prefix(&batch.bytes).ok()).is_some_and(|last| {
            self.partition.log.would_roll(&last, state.tail().unflushed_bytes(), now_ms)
        })
    }

    /// Compacts the closed segments below the last stable offset. Tombstones and markers go only
    /// below `purge_offset`, and only as far as a crash cannot take that permission back.
    pub fn compact(
        &self,
        now_ms: i64,
        purge_offset: i64,
        map_bytes_max: usize,
    ) -> Operation<'_, Compacted> {
        self.run(async move {
            let partition = &self.partition;
            let bounds = {
                let state = partition.state();
                if !state.config().cleanup_policy.compact {
                    return Ok(Compacted::default());
                }
                let (purge, id) = (state.purge(), partition.id);
                assert!(
                    purge_offset <= purge.offset().max(0),
                    "{id:?}: purging up to {purge_offset}, beyond the purge offset {}",
                    purge.offset()
                );
                let purge_offset = purge.durable(purge_offset);
                CompactionBounds { stable_offset: state.flushed_stable_offset(), purge_offset }
            };
            let compacted = partition.log.compact(now_ms, bounds, map_bytes_max).await?;
            if compacted.segments_before > 0 {
                // Otherwise readers would still get the removed records from the tail cache.
                let freed = partition.state.borrow_mut().trim_cache(compacted.cleaned_offset);
                partition.tail.shrank(freed);
            }
            Ok(compacted)
        })
    }

    /// Begins to verify the segment that holds `offset`; `None` at the end of the log.
    pub fn scrub(&self, offset: i64) -> Operation<'_, Option<LogScrub<'_>>> {
        self.run(async move {
            let segment = self.partition.log.scrub(offset).await?;
            Ok(segment.map(|segment| LogScrub { log: self, segment }))
        })
    }

    /// Restores leader epochs that the log's file has lost. Returns whether there were any.
    pub fn restore_epochs(&self) -> Operation<'_, bool> {
        self.run(restore_epochs(&self.partition.log, self.partition.state().epochs().clone()))
    }

    /// Records that a segment is corrupt here.
    pub fn note_corruption(&self, base_offset: i64) {
        if self.check().is_ok() {
            self.partition.log.note_corruption(base_offset, Corruption::Found);
        }
    }

    /// Records that all of a segment has just been found valid, in case compaction skips it.
    pub fn resume_compaction(&self, base_offset: i64) {
        if self.check().is_ok() {
            self.partition.log.resume_compaction(base_offset);
        }
    }

    /// Makes the next reads open the files by their names.
    pub fn close_files(&self) {
        self.partition().log.close_files();
    }

    /// Durably records that no replica has a valid copy of a corrupt segment.
    pub fn mark_unrepairable(&self, base_offset: i64) -> Operation<'_, ()> {
        self.run(async move {
            self.partition.log.note_corruption(base_offset, Corruption::Everywhere);
            self.partition.log.mark_unrepairable(base_offset).await
        })
    }

    /// Closes a corrupt segment, and writes the checkpoint that must precede its replacement.
    /// `None` if the segment no longer exists.
    pub fn begin_repair<'a>(
        &'a self,
        base_offset: i64,
        checkpointer: &'a Checkpointer,
    ) -> LocalBoxFuture<'a, Result<Option<LogRepair<'a>>, CheckpointFailure>> {
        Box::pin(async move {
            let begun = self.run(self.partition.log.begin_repair(base_offset)).await?;
            let Some(repair) = begun else { return Ok(None) };
            // Before the checkpoint, so that it survives a crash. An erasure waits for the repair.
            self.partition.note_copy_from(repair.offsets().start);
            checkpointer.checkpoint_now().await?;
            // The checkpoint leaves out the segments of a replica that went offline meanwhile.
            self.check()?;
            Ok(Some(LogRepair { log: self, repair }))
        })
    }

    /// Begins to copy the log to another drive.
    pub fn begin_relocation(&self, to: Arc<Drive>) -> Operation<'_, LogRelocation<'_>> {
        // The caller must get the copy in order to remove it, so the next step checks again.
        Box::pin(async move {
            self.check()?;
            let copy = Relocation::begin(self.partition.log.clone(), &to.path).await?;
            Ok(LogRelocation { log: self, to, copy })
        })
    }
}

#[cfg(test)]
mod tests {
    use metadata::PartitionId;

    use super::*;
    use crate::fixture::{Before, TOPIC, change_state, on_a_shard};

    #[test]
    fn a_repair_of_the_first_segment_requires_an_erasure_before_it_copies_anything() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            let partition = shard.partitions.get(PartitionId { topic: TOPIC, index: 0 }).unwrap();
            bench.write(0, 1_000).await;
            bench.write(0, 1_000).await;
            shard.flusher.flush().await.unwrap();
            partition.delete_records(&Before(1));
            change_state(&partition, |state| state.erased_before(1));

            let log = OnlineLog::of(&partition).unwrap();
            let repair = bench.run_with(log.begin_repair(0, &shard.checkpointer)).await.unwrap();
            assert!(repair.is_some());
            assert_eq!(partition.state().unerased_end(), Some(1));
        });
    }
}
