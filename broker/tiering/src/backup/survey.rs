//! Reads a partition's generations from the store, finds lost objects in them, and marks those that do
//! not match its log.
//!
//! After an unclean recovery, or on a node that was started from an older copy of its directory, the
//! store may have other records at the same offsets. Extending such a generation would mix two
//! histories, and replacing it would delete the only copy of the other one.

use std::rc::Rc;

use bytes::Bytes;
use record::BatchHeader;
use remote_log::{BackupNote, GenerationName, SegmentIndex, SegmentName, StoreError};
use replica::{PartitionReader, ReadError};
use runtime::time::wall_clock_ms;

use super::generations::{Generation, chain_back, indexed};
use super::policy::Policy;
use super::progress::Job;
use crate::audit::stored_segments;
use crate::collect::Collector;
use crate::inventory::record_inventory;
use crate::schedule::{Mark, Schedule};

/// The segments in the directory of a generation.
pub(super) async fn segments_of(
    job: Job<'_>,
    name: GenerationName,
) -> Result<Vec<SegmentName>, StoreError> {
    let names = job.bucket.list(&name.dir(job.dir)).await?;
    Ok(names.iter().filter_map(|it| SegmentName::parse(it)).collect())
}

/// Fails unless no later leader can have seen the store before this call.
pub(crate) async fn confirm_leader(collector: &Collector, job: Job<'_>) -> Result<(), StoreError> {
    match collector.is_sole_leader(job.partition, job.leader_epoch).await {
        true => Ok(()),
        false => Err(StoreError::Failed("the leadership is not confirmed".to_owned())),
    }
}

/// Finds where the backups of a shard's partitions continue.
pub(crate) struct Surveyor {
    pub reader: Rc<PartitionReader>,
    pub collector: Rc<Collector>,
    pub schedule: Rc<Schedule>,
}

impl Surveyor {
    /// Reads the generations that a collection has listed since the last call. Returns whether they
    /// are known as of `mark`.
    pub async fn survey(&self, job: Job<'_>, mark: Mark) -> Result<bool, StoreError> {
        let (id, epoch) = (job.partition.id, job.leader_epoch);
        let state = self.schedule.backup(id, epoch, |it| {
            Some((it.listed.take()?, it.trusted.clone(), it.generations.clone()))
        });
        let Some((names, mut trusted, known)) = state.flatten() else {
            return Ok(self.schedule.backup(id, epoch, |it| it.surveyed) == Some(Some(mark)));
        };
        trusted.retain(|name| names.binary_search(name).is_ok());
        let (mut generations, mut is_replaced) = (Vec::new(), false);
        let mut has_inventory = false;
        for name in names.into_iter().rev() {
            // Generations that only await the end of their grace period are read once.
            let generation = match known.binary_search_by_key(&name, |it| it.name) {
                Ok(nth) if is_replaced => known[nth],
                _ => read(job, name).await?,
            };
            if trusted.contains(&name) || self.matches_log(job, &generation).await? {
                is_replaced |= generation.is_usable();
                trusted.insert(name);
                generations.push(generation);
            } else {
                // A deposed leader would take its successor's uploads for another history's.
                confirm_leader(&self.collector, job).await?;
                if !has_inventory {
                    record_inventory(job.bucket, job.dir, None).await?;
                    has_inventory = true;
                }
                job.bucket.keep(&name.dir(job.dir)).await?;
                self.schedule.collect_soon(id);
            }
        }
        generations.reverse();
        let state = job.partition.state();
        let policy = Policy::of(&state, &self.collector.images.current());
        let surveyed = self.schedule.backup(id, epoch, |it| {
            (it.generations, it.trusted, it.surveyed) = (generations, trusted, Some(mark));
            it.audits.surveyed();
            // If the last segments are lost, the next upload must not rely on their coverage.
            it.observe(&state, policy, mark, wall_clock_ms());
        });
        Ok(surveyed.is_some())
    }

    /// Compares the generation's last batch with the log: its leader epoch, and its checksum because a
    /// fork repeats epochs.
    ///
    /// A replica that has copied a compacted log counts each gap to the epoch before it. An earlier
    /// epoch therefore shows a divergence only in a batch with records.
    async fn matches_log(&self, job: Job<'_>, generation: &Generation) -> Result<bool, StoreError> {
        let Some((end, note)) = generation.tip else { return Ok(true) };
        let (high_watermark, own_epoch, is_compacted) = {
            let state = job.partition.state();
            let is_compacted = state.config().cleanup_policy.compact;
            (state.high_watermark(), state.epochs().epoch_of(end - 1), is_compacted)
        };
        let Some((epoch, crc)) = note.last_batch else { return Ok(end <= high_watermark) };
        if end > high_watermark || own_epoch > Some(epoch) {
            return Ok(false);
        }
        match self.reader.read_committed_batches(job.partition.id, end - 1, 1).await {
            Ok(batches) => {
                let own = batches.first().and_then(|it| BatchHeader::parse_prefix(it).ok());
                let own = own.filter(|it| it.base_offset < end && it.records_count > 0);
                // Compaction rewrites batches, and so does a trim within one.
                let start = job.partition.state().earliest_offset();
                Ok(own.is_none_or(|it| {
                    let may_differ = is_compacted || it.base_offset < start;
                    it.partition_leader_epoch == epoch && (it.crc == crc || may_differ)
                }))
            }
            Err(ReadError::Corrupt | ReadError::OutOfRange) => Ok(true),
            Err(error) => Err(StoreError::Failed(error.to_string())),
        }
    }
}

async fn read(job: Job<'_>, name: GenerationName) -> Result<Generation, StoreError> {
    let (mut generation, dir) = (Generation::new(name), name.dir(job.dir));
    let stored = stored_segments(job.bucket, &dir).await?;
    generation.set_segments(&Vec::from_iter(stored.keys().copied()));
    let indexed = indexed(&stored);
    for (nth, &(segment, _)) in indexed.iter().enumerate() {
        if let Some((note, _)) = read_note(job, &dir, segment).await? {
            generation.tip = Some((segment.end_offset, note));
            let start = job.partition.state().earliest_offset();
            generation.has_holes = segment.end_offset > start
                && !is_whole(job, &dir, chain_back(&indexed[nth..], start), note).await?;
            break;
        }
    }
    if generation.has_holes {
        tracing::warn!(
            partition = job.partition.name(),
            "the object store has lost objects of a backup; uploading the partition again"
        );
    }
    Ok(generation)
}

/// Whether the parts of a chain have the size that was uploaded. Each note counts all bytes up to its
/// segment, so the indexes at both ends are enough.
async fn is_whole(
    job: Job<'_>,
    dir: &str,
    chain: Option<(SegmentName, u64)>,
    last: BackupNote,
) -> Result<bool, StoreError> {
    let Some((first, stored_bytes)) = chain else { return Ok(false) };
    let before = read_note(job, dir, first).await?.map(|(_, bytes_before)| bytes_before);
    Ok(before.is_some_and(|before| before.wrapping_add(stored_bytes) == last.bytes))
}

/// A segment's note, and the bytes that were uploaded to its generation before the segment. That count
/// wraps below zero for a purge's copy that is larger than all uploads up to its original.
async fn read_note(
    job: Job<'_>,
    dir: &str,
    segment: SegmentName,
) -> Result<Option<(BackupNote, u64)>, StoreError> {
    let decode = |bytes: Bytes| {
        let note = BackupNote::decode(&bytes, segment).ok()?;
        let blocks = SegmentIndex::decode(&bytes, segment).ok()?.blocks;
        let own_bytes: u64 = blocks.iter().map(|it| u64::from(it.bytes)).sum();
        Some((note, note.bytes.wrapping_sub(own_bytes)))
    };
    job.bucket.read_valid(&segment.index_key(dir), None, decode).await
}
