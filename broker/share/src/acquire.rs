//! Reads and acquires records from the share partitions of this shard.
//!
//! Acquisitions are not stored, so nothing else would stop a deposed leader from delivering records
//! that were accepted through its successor. A majority therefore confirms the leadership after the
//! records are acquired and before they are returned.

use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::join_all;
use metadata::{LeaderEpoch, Offset, PartitionId};
use record::AbortFilter;
use replica::{Read, ReadError, ReadLimits, ReadOutcome, ReadPart};
use runtime::time::Instant;
use runtime::{Mutant, task};
use share_coordinator::{AcquireLimits, AcquiredRange, FetchedBatch};

use crate::hosted::Hosted;
use crate::{Member, ShareGroupError, ShareShard};

/// The bounds of one read, which is otherwise sized for the wanted number of records.
const READ_BYTES: std::ops::RangeInclusive<usize> = (16 << 10)..=(8 << 20);

/// One partition of a fetch.
#[derive(Clone, Copy, Debug)]
pub struct FetchPart {
    pub id: PartitionId,
    /// This request has added the partition to its session.
    pub is_new: bool,
}

/// What a fetch may still acquire.
#[derive(Clone, Copy, Debug)]
pub struct FetchLimits {
    pub records: AcquireLimits,
    /// The first batch of a response may exceed this.
    pub bytes_max: usize,
}

/// The records that a fetch has acquired from one partition.
#[derive(Clone, Debug, Default)]
pub struct Acquired {
    /// The whole batches that contain the ranges.
    pub batches: Vec<Bytes>,
    pub ranges: Vec<AcquiredRange>,
}

impl Acquired {
    fn bytes(&self) -> usize {
        self.batches.iter().map(Bytes::len).sum()
    }
}

/// What a fetch saw of a partition without acquirable records, in order to wait for a change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seen {
    pub id: PartitionId,
    /// `None` if new records would not help.
    pub high_watermark: Option<Offset>,
    pub last_wake: u64,
    /// The next records have yet to arrive from the object store.
    pub is_loading: bool,
}

/// A fetch on its way from shard to shard.
#[derive(Debug)]
pub(crate) struct Progress {
    pub limits: FetchLimits,
    pub results: Vec<(PartitionId, Result<Acquired, ShareGroupError>)>,
    pub seen: Vec<Seen>,
    pub has_records: bool,
}

impl Progress {
    pub fn is_full(&self) -> bool {
        self.limits.records.records_max <= 0 || self.limits.bytes_max == 0
    }
}

enum Attempt {
    Acquired(Acquired),
    Nothing(Seen),
}

/// Acquires from `parts` in order, until the limits are reached.
pub(crate) async fn acquire_parts(
    shard: Rc<ShareShard>,
    member: Member,
    parts: Vec<FetchPart>,
    mut progress: Progress,
) -> Progress {
    let mut unconfirmed = Vec::new();
    for FetchPart { id, .. } in parts {
        if progress.is_full() {
            break;
        }
        let attempt = async {
            let hosted = Hosted::open(&shard, &member.group_id, id)?;
            Ok::<_, ShareGroupError>((acquire(&hosted, &member, &progress).await?, hosted))
        };
        match attempt.await {
            Ok((Attempt::Acquired(acquired), hosted)) => {
                let records: i64 = acquired.ranges.iter().map(AcquiredRange::records).sum();
                shard.context.metrics.share_records_acquired.add(records as u64);
                if let Some(partition) = shard.partitions.get(id) {
                    partition.load.count_out(acquired.bytes());
                    shard.traffic.of(id.topic).count_out(records as u64, acquired.bytes());
                }
                progress.limits.records.records_max -= records;
                progress.limits.bytes_max =
                    progress.limits.bytes_max.saturating_sub(acquired.bytes());
                progress.has_records = true;
                unconfirmed.push(confirm(hosted, acquired));
            }
            Ok((Attempt::Nothing(seen), _)) => progress.seen.push(seen),
            Err(error) => progress.results.push((id, Err(error))),
        }
    }
    progress.results.extend(join_all(unconfirmed).await);
    progress
}

async fn confirm(
    hosted: Rc<Hosted>,
    acquired: Acquired,
) -> (PartitionId, Result<Acquired, ShareGroupError>) {
    let (shard, id) = (&hosted.shard, hosted.id);
    let leads = shard.lookups.still_leads(id).await && hosted.is_current();
    // A sealed partition may already have a leader in another Raft group.
    if leads && shard.led(id).is_ok_and(|partition| !partition.state().is_sealed()) {
        return (id, Ok(acquired));
    }
    hosted.remove(ReadError::NotLeader.into());
    (id, Err(ReadError::NotLeader.into()))
}

async fn acquire(
    hosted: &Hosted,
    member: &Member,
    progress: &Progress,
) -> Result<Attempt, ShareGroupError> {
    let _reading = hosted.read_lock.acquire(1).await;
    let (id, limits) = (hosted.id, progress.limits);
    loop {
        let (log_start_offset, high_watermark) = {
            let partition = hosted.shard.led(id)?;
            let state = partition.state();
            (state.earliest_offset(), state.high_watermark())
        };
        let offset = hosted.update(|machine, _| {
            machine.follow_log_start(log_start_offset);
            machine.fetch_offset()
        });
        let offset = offset.flatten().filter(|_| !hosted.is_validating());
        let seen = Seen {
            id,
            high_watermark: offset.map(|_| Offset(high_watermark)),
            last_wake: hosted.last_wake(),
            is_loading: false,
        };
        let Some(offset) = offset.filter(|offset| *offset < high_watermark) else {
            return Ok(Attempt::Nothing(seen));
        };
        let wanted = hosted.record_bytes.get().saturating_mul(limits.records.records_max as usize);
        let wanted =
            wanted.saturating_add(wanted / 2).clamp(*READ_BYTES.start(), *READ_BYTES.end());
        let read_committed = hosted.config().read_committed;
        let read = match read(hosted, offset, wanted.min(limits.bytes_max), read_committed).await {
            // Retention has overtaken the read.
            Err(ReadError::OutOfRange) => return Ok(Attempt::Nothing(seen)),
            read => read?,
        };
        if read.bytes == 0 || (progress.has_records && read.bytes > limits.bytes_max) {
            let is_loading = read.outcome == ReadOutcome::Loading;
            return Ok(Attempt::Nothing(Seen { is_loading, ..seen }));
        }
        let acquired = take(hosted, member, offset, &read, limits.records);
        if !acquired.ranges.is_empty() {
            return Ok(Attempt::Acquired(acquired));
        }
        if hosted.last_wake() == seen.last_wake {
            return Ok(Attempt::Nothing(seen));
        }
        // The read held only offsets without deliverable records.
        task::yield_now().await;
    }
}

/// Reads at least one batch, if there is one.
pub(crate) async fn read(
    hosted: &Hosted,
    offset: i64,
    bytes_max: usize,
    read_committed: bool,
) -> Result<Read, ReadError> {
    let part = ReadPart {
        slot: 0,
        partition: hosted.id,
        offset: Offset(offset),
        bytes_max: Some(bytes_max),
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        preferred: None,
    };
    let deadline = Instant::now();
    let limits =
        ReadLimits { bytes_max, bytes_min: 0, read_committed, from_any_replica: false, deadline };
    hosted.shard.reader.read_parts(&[part], &limits).await.remove(0).1
}

fn take(
    hosted: &Hosted,
    member: &Member,
    offset: i64,
    read: &Read,
    limits: AcquireLimits,
) -> Acquired {
    let batches = classify(read);
    let offsets: i64 = batches.iter().map(|(it, _)| it.last_offset - it.first_offset + 1).sum();
    hosted.record_bytes.set(read.bytes / offsets.max(1) as usize + 1);
    let ranges = hosted.update(|machine, now_ms| {
        machine.acquire(&member.member_id, offset, batches.iter().map(|it| it.0), limits, now_ms)
    });
    let ranges = ranges.unwrap_or_default();
    let is_acquired = |batch: &FetchedBatch| {
        let next = ranges.partition_point(|range| range.last_offset < batch.first_offset);
        ranges.get(next).is_some_and(|range| range.first_offset <= batch.last_offset)
    };
    let batches = batches.into_iter().filter(|(batch, _)| is_acquired(batch));
    let mut batches: Vec<Bytes> = batches.map(|(_, bytes)| bytes).collect();
    runtime::buffer_pool::detach_if_sparse(&mut batches, read.bytes);
    Acquired { batches, ranges }
}

/// Splits a read into batches.
fn classify(read: &Read) -> Vec<(FetchedBatch, Bytes)> {
    let aborted = read.aborted.iter().filter(|_| !Mutant::ShareAbortedDelivered.is_on());
    let mut aborts = AbortFilter::new(aborted.map(|it| (it.producer_id, it.first_offset)));
    let mut batches = Vec::new();
    for chunk in &read.records {
        for batch in record::batches(chunk).map_while(Result::ok) {
            let fetched = FetchedBatch {
                first_offset: batch.header.base_offset,
                last_offset: batch.header.last_offset(),
                is_deliverable: aborts.is_visible(&batch) && batch.header.records_count > 0,
            };
            batches.push((fetched, chunk.slice_ref(batch.bytes())));
        }
    }
    batches
}
