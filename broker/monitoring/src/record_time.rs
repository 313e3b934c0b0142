//! Finds the timestamp of the first record at or after an offset.
//!
//! Lag in seconds comes from the log itself, so it is the same after a restart or a failover.
//! Interpolating between sampled end offsets would need no reads, but would lose its history then.
//! A consumer that keeps up needs only the tail cache, and one that is stuck costs one read.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::run_to_completion;
use local_store::log::ReadRequest;
use metadata::PartitionId;
use record::{BatchView, Decompressor, TimestampType};
use replica::{OnlineLog, Partition};
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, timeout};

use crate::MonitorShard;
use crate::partition_ends::Next;

/// Timestamps in each of the cache's two generations.
const CACHED_MAX: usize = 1 << 16;
/// Consecutive transaction markers and emptied batches that a lookup skips.
const SKIPPED_BATCHES_MAX: usize = 32;
/// Within a larger batch, its newest timestamp stands for every record but the first.
const SCANNED_BYTES_MAX: usize = 256 << 10;
/// Reads in progress on one shard. They outlive their lookups while a disk hangs.
const READS_MAX: usize = 64;
/// A read that began just before the deadline gets this long, so that its result is cached.
const READ_GRACE: Duration = Duration::from_millis(100);

type Timestamps = BTreeMap<(PartitionId, i64), i64>;

/// The timestamps that a shard has found, by position.
#[derive(Default)]
pub(crate) struct RecordTimes {
    recent: RefCell<Timestamps>,
    older: RefCell<Timestamps>,
    reads: Rc<Cell<usize>>,
}

impl RecordTimes {
    fn get(&self, position: (PartitionId, i64)) -> Option<i64> {
        if let Some(timestamp) = self.recent.borrow().get(&position) {
            return Some(*timestamp);
        }
        let timestamp = self.older.borrow_mut().remove(&position)?;
        self.insert(position, timestamp);
        Some(timestamp)
    }

    fn insert(&self, position: (PartitionId, i64), timestamp: i64) {
        if self.recent.borrow().len() >= CACHED_MAX {
            self.older.replace(self.recent.take());
        }
        self.recent.borrow_mut().insert(position, timestamp);
    }
}

/// The lookups of one call.
pub(crate) struct Lookup<'a> {
    times: &'a RecordTimes,
    deadline: Instant,
    decompressor: Decompressor,
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(shard: &'a MonitorShard, deadline: Instant) -> Lookup<'a> {
        let decompressor = Decompressor::new(SCANNED_BYTES_MAX);
        Lookup { times: &shard.record_times, deadline, decompressor }
    }

    /// The first committed record at or after `offset` that retention has not deleted.
    pub(crate) async fn next_record(&mut self, partition: &Rc<Partition>, offset: i64) -> Next {
        let (start, end) = {
            let state = partition.state();
            let start = offset.max(state.earliest_offset());
            // A scrape does not read the object store; the segment's newest record stands in.
            let cold = state.cold_log().filter(|_| start < state.log_start_offset());
            if let Some(timestamp) = cold.and_then(|cold| cold.max_timestamp_near(start)) {
                return Next::Record { timestamp };
            }
            (start, state.high_watermark())
        };
        if let Some(timestamp) = self.times.get((partition.id, start)) {
            return Next::Record { timestamp };
        }
        let mut offset = start;
        for _ in 0..SKIPPED_BATCHES_MAX {
            if offset >= end {
                return Next::Nothing;
            }
            let Some(bytes) = self.batch_at(partition, offset, end).await else { break };
            let Some(Ok(batch)) = record::batches(&bytes).next() else { break };
            if let Some(timestamp) = first_timestamp(&batch, offset, &mut self.decompressor) {
                self.times.insert((partition.id, start), timestamp);
                return Next::Record { timestamp };
            }
            offset = batch.header.next_offset();
            yield_if_slice_used().await;
        }
        Next::Unknown
    }

    async fn batch_at(&self, partition: &Rc<Partition>, offset: i64, end: i64) -> Option<Bytes> {
        let mut cached = Vec::new();
        partition.state().read(offset, end, 0, true, &mut cached);
        if !cached.is_empty() {
            return cached.pop();
        }
        let (left, reads) = (self.deadline - Instant::now(), self.times.reads.clone());
        let log = OnlineLog::of(partition).ok()?;
        if left.is_zero() || reads.get() >= READS_MAX {
            return None;
        }
        reads.set(reads.get() + 1);
        let read = run_to_completion(async move {
            let request =
                ReadRequest { offset, bytes_max: 0, min_one_batch: true, offset_end: end };
            let read = log.read(request).await;
            reads.set(reads.get() - 1);
            read
        });
        // A consumer's fetch reports the error, and starts the repair.
        Some(timeout(left + READ_GRACE, read).await.ok()?.ok()?.bytes)
    }
}

/// The timestamp of the batch's first record at or after `offset`, if a consumer would get one.
fn first_timestamp(
    batch: &BatchView<'_>,
    offset: i64,
    decompressor: &mut Decompressor,
) -> Option<i64> {
    let header = &batch.header;
    if header.is_control() || header.records_count == 0 {
        return None;
    }
    if header.timestamp_type() == TimestampType::LogAppendTime {
        return Some(header.max_timestamp);
    }
    // Compaction stores a delete horizon in place of the base timestamp.
    if offset <= header.base_offset && !header.attributes.has_delete_horizon() {
        return Some(header.base_timestamp);
    }
    let records = (header.size <= SCANNED_BYTES_MAX).then(|| batch.plain_records(decompressor));
    let Some(Ok(mut records)) = records else { return Some(header.max_timestamp) };
    while let Some(Ok(record)) = records.next() {
        if records.offset_of(&record) >= offset {
            return Some(records.timestamp_of(&record));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;
    use record::BatchBuilder;

    use super::*;

    fn first_in(timestamps: &[i64], value_bytes: usize, offset: i64) -> Option<i64> {
        let mut batch = BatchBuilder::new();
        for at in timestamps {
            batch.push(*at, None, Some(&vec![0; value_bytes]), &[]).unwrap();
        }
        let batch = BatchView::parse(batch.finish().unwrap()).unwrap();
        first_timestamp(&batch, offset, &mut Decompressor::new(SCANNED_BYTES_MAX))
    }

    #[test]
    fn a_position_inside_a_batch_has_the_timestamp_of_its_record_unless_the_batch_is_large() {
        let at = |value_bytes| [0, 1, 2].map(|offset| first_in(&[10, 20, 30], value_bytes, offset));
        assert_eq!(at(1), [10, 20, 30].map(Some));
        assert_eq!(at(SCANNED_BYTES_MAX), [10, 30, 30].map(Some));
    }

    #[test]
    fn the_cache_is_bounded_and_keeps_the_positions_in_use() {
        let times = RecordTimes::default();
        let at = |offset| (PartitionId { topic: TopicId([1; 16]), index: 0 }, offset);
        times.insert(at(0), 7);
        for offset in 1..3 * CACHED_MAX as i64 {
            times.insert(at(offset), 8);
            if offset % 1000 == 0 {
                assert_eq!(times.get(at(0)), Some(7));
            }
        }
        assert_eq!(times.get(at(1)), None);
        assert!(times.recent.borrow().len() + times.older.borrow().len() <= 2 * CACHED_MAX);
    }
}
