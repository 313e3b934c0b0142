//! Gives up the local copy of uploaded records, after reading their objects back.
//!
//! That an upload was committed proves only that the store once had it. If the store has lost it
//! since, the segment and all later ones are dropped from the list, so that they are uploaded again.
//! A segment that has lost only its index stays listed if its local copy has lost records.
//!
//! Both run in the partition's job, and a release waits until it is applied. A rewind therefore never
//! drops a segment whose local copy an earlier entry gives up.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use context::{Images, ShardContext};
use futures_util::future::try_join_all;
use metadata::FormatVersion;
use remote_log::{RemoteChange, SegmentIndex, SegmentName, StoreError};
use replica::{OnlineLog, Partition};
use runtime::Mutant;
use runtime::time::Instant;

use crate::bucket::Bucket;
use crate::changes::Changes;
use crate::findings::{Finding, Findings};
use crate::reindex::Reindexer;
use crate::salvage::{Salvage, Salvaged};
use crate::schedule::Schedule;
use crate::state::{RemoteState, is_uploaded, local_start};

/// Segments that one job releases.
const SEGMENTS_MAX: usize = 64;
/// A job reads no further segment back after this long, because the partition's uploads wait.
const READ_BACK_TIME: Duration = Duration::from_secs(5);
/// Parts that are probed at a time.
const PROBES_MAX: usize = 8;

/// Moves the local starts of the partitions that a shard leads.
pub(crate) struct Releaser {
    pub shard: ShardContext,
    pub images: Images,
    pub changes: Rc<Changes>,
    pub salvage: Rc<Salvage>,
    pub reindexer: Rc<Reindexer>,
    pub schedule: Rc<Schedule>,
    pub findings: Rc<Findings>,
}

impl Releaser {
    /// Moves the local start towards `to`, the end of a remote segment. Fails if a segment is not
    /// confirmed; those before it are released.
    pub async fn release(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        (bucket, dir): (&Bucket, &str),
        to: i64,
    ) -> Result<(), StoreError> {
        let names: Vec<_> = {
            let state = partition.state();
            let in_both = state
                .remote()
                .into_iter()
                .flat_map(|it| it.segments_from(state.log_start_offset()));
            in_both
                .map(|it| it.name)
                .take_while(|it| it.end_offset <= to)
                .take(SEGMENTS_MAX)
                .collect()
        };
        let (mut confirmed_end, mut lost) = (None, Ok(None));
        let began = Instant::now();
        for name in names {
            let is_usable = match bucket.read_index(dir, name).await {
                Ok(Some(index)) => may_release(partition, bucket, dir, &index).await,
                Ok(None) => self.is_better_upload(partition, bucket, dir, name).await,
                Err(error) => Err(error),
            };
            lost = is_usable.map(|is_usable| (!is_usable).then_some(name));
            if lost != Ok(None) && !Mutant::ReleasedWithoutReadingBack.is_on() {
                break;
            }
            confirmed_end = Some(name.end_offset);
            if began.elapsed() > READ_BACK_TIME {
                break;
            }
        }
        if !Mutant::ReleasedWithoutReadingBack.is_on() {
            // Another owner may delete the objects at any time.
            bucket.confirm().await?;
        }
        if let Some(end) = confirmed_end {
            self.changes.commit_local_start(partition, leader_epoch, end).await;
        }
        let is_listed =
            |name: &SegmentName| partition.state().remote().is_some_and(|it| it.contains(*name));
        let Some(name) = lost?.filter(is_listed) else { return Ok(()) };
        if self.can_rewind(partition, name) && self.rewind(partition, leader_epoch, name).await {
            return Ok(());
        }
        let add = |it: &mut Finding| {
            if !it.missing.contains(&name) {
                it.missing.push(name);
            }
        };
        let problems = &self.shard.node.problems;
        self.findings.change(partition.id, partition.name(), problems, add);
        Err(StoreError::NotFound)
    }

    /// Whether a listed segment, and with it every later one, can be uploaded again.
    pub fn can_rewind(&self, partition: &Partition, name: SegmentName) -> bool {
        let first = name.base_offset.max(partition.state().earliest_offset());
        self.images.current().format_version() >= FormatVersion::V7
            && is_uploaded(partition, &self.images.current())
            && local_start(partition) <= first
            && !Mutant::LostUploadsNotRepeated.is_on()
    }

    /// Drops a segment and the later ones from the list. Returns whether that was committed.
    pub async fn rewind(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        first: SegmentName,
    ) -> bool {
        let offset = first.base_offset;
        let dropped: Vec<_> = {
            let state = partition.state();
            state
                .remote()
                .into_iter()
                .flat_map(|it| it.segments_from(offset))
                .map(|it| it.name)
                .collect()
        };
        let change = |version, _| RemoteChange::Rewind { version, offset };
        let is_committed = self.changes.commit(partition, leader_epoch, change).await;
        if is_committed {
            self.schedule.note_rewound(partition.id, dropped);
            tracing::warn!(
                partition = partition.name(),
                offset,
                "the object store lacks records that are still local; uploading them again"
            );
        }
        is_committed
    }

    /// Whether the parts of a segment without an index are complete, while a new upload would not be.
    /// Reads rebuild its index.
    async fn is_better_upload(
        &self,
        partition: &Rc<Partition>,
        bucket: &Bucket,
        dir: &str,
        name: SegmentName,
    ) -> Result<bool, StoreError> {
        let offsets = name.base_offset.max(local_start(partition))..name.end_offset;
        if !self.has_lost_records(partition, offsets).await? {
            return Ok(false);
        }
        let index = self.reindexer.index_of_parts(bucket, dir, name).await?;
        Ok(index.lost().next().is_none())
    }

    /// Whether no replica can read some of these local records.
    async fn has_lost_records(
        &self,
        partition: &Rc<Partition>,
        mut offsets: Range<i64>,
    ) -> Result<bool, StoreError> {
        while !offsets.is_empty() {
            match self.salvage.read(partition, offsets.clone()).await {
                Ok(Salvaged::Batches(read)) => offsets.start = read.next_offset,
                Ok(Salvaged::LostUntil(_)) => return Ok(true),
                Err(error) => return Err(StoreError::Failed(error.to_string())),
            }
            runtime::task::yield_if_needed().await;
        }
        Ok(false)
    }
}

/// Whether the upload is intact. The local segments of offsets that it lacks become strays then.
async fn may_release(
    partition: &Rc<Partition>,
    bucket: &Bucket,
    dir: &str,
    index: &SegmentIndex,
) -> Result<bool, StoreError> {
    if !is_intact(bucket, dir, index).await? {
        return Ok(false);
    }
    for offsets in index.lost() {
        let kept = async { OnlineLog::of(partition)?.keep_segments(offsets).await }.await;
        kept.map_err(|error| StoreError::Failed(error.to_string()))?;
    }
    Ok(true)
}

/// Whether the store has every part of a segment at its full length, and a valid last block.
/// Reading all blocks doubles the traffic, so that is done only if the store has no checksums.
pub(crate) async fn is_intact(
    bucket: &Bucket,
    dir: &str,
    index: &SegmentIndex,
) -> Result<bool, StoreError> {
    let name = index.name;
    if !bucket.guards_objects() {
        for block in index.blocks.iter().filter(|block| !block.is_lost()) {
            if bucket.read_block(dir, name, *block).await?.is_none() {
                return Ok(false);
            }
        }
        return Ok(true);
    }
    let mut ends = Vec::from_iter(index.blocks.iter().rev().filter(|block| block.bytes > 0));
    ends.dedup_by_key(|block| block.part);
    let Some((last, others)) = ends.split_first() else { return Ok(true) };
    for blocks in others.chunks(PROBES_MAX) {
        let probes = blocks.iter().map(async |block| {
            let (key, end) = (name.part_key(dir, block.part), block.range().end);
            let is_there = |byte: bytes::Bytes| (byte.len() == 1).then_some(());
            bucket.read_valid(&key, Some(end - 1..end), is_there).await
        });
        if try_join_all(probes).await?.contains(&None) {
            return Ok(false);
        }
    }
    Ok(bucket.read_block(dir, name, **last).await?.is_some())
}
