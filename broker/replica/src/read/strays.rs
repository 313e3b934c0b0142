//! Reads from the node's strays, which may have the last copy of committed batches.
//!
//! Lives on: the shard that owns the partition. Nothing is cached: an operator may add a stray at
//! any time, and only reads that have failed elsewhere come here.

use std::path::PathBuf;

use context::{NodeContext, private_dir};
use local_store::log::{
    DirOwner, FoundBatches, LostRange, ReadBatches, ReadRequest, STRAY_DIR_SUFFIX,
    UNCONFIRMED_DIR_SUFFIX, end_offset_in, lost_batches_in, owner_of_dir,
};
use metadata::PartitionId;
use runtime::{Mutant, fs};

use crate::partitions::partition::Partition;
use crate::read::part::ReadError;
use crate::spill::directory::partition_of_spill;

/// Ends the name under which an operator puts a replica's directory back.
const RESTORED_SUFFIX: &str = ".restored-stray";

/// The partition index in the directory name of a stray.
pub fn index_of_stray(name: &str) -> Option<i32> {
    let (source, _) = name.rsplit_once('.')?;
    partition_of_spill(source)
        .map(|id| id.index)
        .or_else(|| source.rsplit_once('-')?.1.parse().ok())
}

/// The first batches of `range` that a stray on an online drive has.
///
/// # Errors
/// [`ReadError::Storage`] if a stray that may have the first batch cannot be read.
pub async fn find_in_strays(
    node: &NodeContext,
    id: PartitionId,
    range: LostRange,
) -> Result<FoundBatches, ReadError> {
    find_among(node, id, range, |_| true).await
}

async fn find_among(
    node: &NodeContext,
    id: PartitionId,
    range: LostRange,
    accepts: fn(&str) -> bool,
) -> Result<FoundBatches, ReadError> {
    let start = |found: &FoundBatches| found.first().map_or(i64::MAX, |it| it.0.base_offset);
    let (mut first, mut failed) = (Vec::new(), None);
    for dir in strays_named_like(node, id, accepts).await.or(Err(ReadError::Storage))? {
        let found = match owner_of_dir(&dir).await {
            Ok(DirOwner::Topic(topic)) if topic == id.topic.0 => lost_batches_in(&dir, range).await,
            owner => owner.map(|_| Vec::new()),
        };
        match found {
            Ok(found) if start(&found) <= range.base_offset => return Ok(found),
            Ok(found) => first = std::cmp::min_by_key(first, found, start),
            Err(error) => {
                tracing::debug!(%error, "failed to search a stray directory for lost records");
                failed = Some(ReadError::Storage);
            }
        }
    }
    failed.map_or(Ok(first), Err)
}

async fn strays_named_like(
    node: &NodeContext,
    id: PartitionId,
    accepts: fn(&str) -> bool,
) -> std::io::Result<Vec<PathBuf>> {
    let is_stray = |name: &str| {
        name.ends_with(STRAY_DIR_SUFFIX) && index_of_stray(name) == Some(id.index) && accepts(name)
    };
    let mut strays = Vec::new();
    for drive in node.drives.online() {
        for parent in [drive.path.clone(), private_dir(&drive.path)] {
            let dirs = fs::read_dir(&parent).await?.into_iter().filter(|it| it.is_dir);
            strays.extend(dirs.filter(|it| is_stray(&it.name)).map(|it| parent.join(it.name)));
        }
    }
    Ok(strays)
}

/// The first lost batches within `offsets` that the replica may take from a stray.
pub(super) async fn first_in_strays(
    node: &NodeContext,
    partition: &Partition,
    offsets: std::ops::Range<i64>,
) -> Result<FoundBatches, ReadError> {
    // Below the purge offset, a record could outlive its tombstone or its abort marker.
    let start = offsets.start.max(partition.state().purge().offset());
    let ranges: Vec<_> = partition.state().lost_ranges().within(start..offsets.end).collect();
    for range in ranges.into_iter().filter(|_| !Mutant::StrayNotRead.is_on()) {
        let found = find_in_strays(node, partition.id, range).await?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    Ok(Vec::new())
}

/// The first batches of `offsets` in a former log of this replica: a spill log that is not known to
/// differ from the partition, or a directory that an operator has restored. Other strays are likely
/// to be of a history that was rolled back, in which the same leader epochs had other records.
pub(super) async fn first_in_former_logs(
    node: &NodeContext,
    partition: &Partition,
    offsets: std::ops::Range<i64>,
) -> Result<FoundBatches, ReadError> {
    let may_take = offsets.start >= partition.state().purge().offset();
    match in_first_epoch(partition, offsets).filter(|_| may_take) {
        Some(range) => find_among(node, partition.id, range, is_former_log).await,
        None => Ok(Vec::new()),
    }
}

fn is_former_log(name: &str) -> bool {
    let spill = name.rsplit_once('.').and_then(|(source, _)| partition_of_spill(source));
    (spill.is_some() && name.ends_with(UNCONFIRMED_DIR_SUFFIX)) || name.ends_with(RESTORED_SUFFIX)
}

/// Those of `offsets` that have the leader epoch of the first.
fn in_first_epoch(partition: &Partition, offsets: std::ops::Range<i64>) -> Option<LostRange> {
    let state = partition.state();
    let epoch = state.epochs().epoch_of(offsets.start).filter(|_| !Mutant::StrayNotRead.is_on())?;
    let (_, epoch_end) = state.epochs().end_offset_for(epoch, state.high_watermark());
    Some(LostRange::from((offsets.start, offsets.end.min(epoch_end), epoch)))
}

/// The end offset and the path of the restored directory that ends last.
///
/// # Errors
/// [`ReadError::Storage`] if one cannot be read.
pub async fn longest_restored(
    node: &NodeContext,
    id: PartitionId,
) -> Result<Option<(i64, PathBuf)>, ReadError> {
    let restored = strays_named_like(node, id, |name| name.ends_with(RESTORED_SUFFIX)).await;
    let mut longest = None;
    for dir in restored.or(Err(ReadError::Storage))? {
        let owner = owner_of_dir(&dir).await.or(Err(ReadError::Storage))?;
        if matches!(owner, DirOwner::Topic(topic) if topic == id.topic.0)
            && let Some(end_offset) = end_offset_in(&dir).await.or(Err(ReadError::Storage))?
        {
            longest = longest.max(Some((end_offset, dir)));
        }
    }
    Ok(longest)
}

/// The first batches within `offsets` that the replica may take from any stray, perhaps with gaps.
/// The caller takes all of `offsets` from strays, so they may begin below the purge offset.
///
/// # Errors
/// [`ReadError::Storage`] if a stray cannot be read, or an unused spill log has yet to become one.
pub async fn first_supplied_by_strays(
    node: &NodeContext,
    partition: &Partition,
    offsets: std::ops::Range<i64>,
) -> Result<FoundBatches, ReadError> {
    if Mutant::SkipIgnoresStray.is_on() {
        return Ok(Vec::new());
    }
    if has_unused_spill(node, partition).await.unwrap_or(true) {
        return Err(ReadError::Storage);
    }
    let (log_start, purged) =
        (partition.state().log_start_offset(), partition.state().purge().offset());
    let mut offset = offsets.start.max(log_start);
    // A directory that reaches the purge offset has the tombstone and the marker of each record
    // that it still has.
    let cleaned_part = match offset < purged && purged <= offsets.end {
        true => longest_restored(node, partition.id).await?.filter(|(end, _)| *end >= purged),
        false => None,
    };
    if cleaned_part.is_none() {
        offset = offset.max(purged);
    }
    while offset < offsets.end {
        // One search covers a lost range, or other offsets of one leader epoch.
        let (is_lost, end) = {
            let state = partition.state();
            let lost = state.lost_ranges().within(offset..offsets.end);
            let epochs = state.epochs().entries().iter().map(|it| it.start_offset);
            let bounds = lost.flat_map(|it| [it.base_offset, it.end_offset]).chain(epochs);
            let end = bounds.filter(|it| *it > offset).fold(offsets.end, i64::min);
            (state.lost_ranges().at(offset).is_some(), end)
        };
        if let Some((_, dir)) = cleaned_part.as_ref().filter(|_| offset < purged) {
            let end = end.min(purged);
            if let Some(range) = in_first_epoch(partition, offset..end) {
                let found = lost_batches_in(dir, range).await.or(Err(ReadError::Storage))?;
                if !found.is_empty() {
                    return Ok(found);
                }
            }
            offset = end;
            continue;
        }
        let found = match is_lost {
            true => first_in_strays(node, partition, offset..end).await?,
            false => first_in_former_logs(node, partition, offset..end).await?,
        };
        offset = match found.first() {
            Some((first, _)) if first.base_offset.max(log_start) < purged => first.next_offset(),
            Some(_) => return Ok(found),
            None => end,
        };
    }
    Ok(Vec::new())
}

/// Whether an online drive has a spill log of the partition other than its current one.
async fn has_unused_spill(node: &NodeContext, partition: &Partition) -> std::io::Result<bool> {
    let current = partition.spill().map(|spill| spill.dir());
    for parent in node.drives.online().iter().map(|drive| private_dir(&drive.path)) {
        let is_unused = |entry: &fs::DirEntry| {
            partition_of_spill(&entry.name) == Some(partition.id)
                && current.as_deref() != Some(&parent.join(&entry.name))
        };
        if fs::read_dir(&parent).await?.iter().any(is_unused) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The batches that a read returns; `None` unless the first one contains its offset.
pub(super) fn select(found: &FoundBatches, request: ReadRequest) -> Option<ReadBatches> {
    found.first().filter(|(first, _)| first.base_offset <= request.offset)?;
    let (mut bytes, mut next_offset) = (Vec::new(), request.offset);
    for (header, batch) in found {
        let is_forced = bytes.is_empty() && request.min_one_batch;
        let follows = header.base_offset <= next_offset && header.base_offset < request.offset_end;
        if !follows || (bytes.len() + batch.len() > request.bytes_max && !is_forced) {
            break;
        }
        bytes.extend_from_slice(batch);
        next_offset = header.next_offset();
    }
    Some(ReadBatches { bytes: bytes.into(), next_offset })
}
