//! Looking offsets up by timestamp (`UnifiedLog.fetchOffsetByTimestamp` of Kafka).

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use record::{BatchError, BatchHeader, BatchView, Decompressor};

use super::error::LogError;
use super::file_names::FileKind;
use super::index_rebuild::{rebuild_if_unindexed, verified_largest_timestamp};
use super::index_search::IndexFile;
use super::partition_log::Log;
use super::read::SEARCH_BYTES;
use super::time_index::{self, TimestampOffset};

/// The largest batch, before and after decompression, that a shard searches itself.
const INLINE_BYTES_MAX: usize = 1 << 20;

const SCAN_BYTES: usize = 256 << 10;

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampHit {
    pub timestamp: i64,
    pub offset: i64,
    /// Leader epoch of its batch.
    pub leader_epoch: i32,
}

impl Log {
    /// The first record at or after the log start offset whose timestamp is at least `timestamp`.
    pub async fn offset_for_timestamp(
        &self,
        timestamp: i64,
    ) -> Result<Option<TimestampHit>, LogError> {
        self.unless_replaced(async || {
            for (base, largest) in self.largest_timestamps().await? {
                if largest.timestamp >= timestamp
                    && let Some(hit) = self.search_segment(base, timestamp).await?
                {
                    return Ok(Some(hit));
                }
            }
            Ok(None)
        })
        .await
    }

    /// The first record with the largest timestamp of the log; `None` if no record has one.
    pub async fn offset_of_max_timestamp(&self) -> Result<Option<TimestampHit>, LogError> {
        self.unless_replaced(async || self.find_max_timestamp().await).await
    }

    /// Searches again if compaction replaced a segment meanwhile.
    async fn unless_replaced<T>(
        &self,
        search: impl AsyncFn() -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        loop {
            let generation = self.generation().await?;
            let found = search().await;
            if self.inner.borrow().segments.generation() == generation {
                // The search might have matched a missing record.
                let Some(base) = self.inner.borrow().segments.first_placeholder() else {
                    return found;
                };
                let (file, reason) =
                    (self.dir.file(base, FileKind::Log), "its batches are missing");
                return Err(LogError::Corrupt { file, position: 0, reason: reason.to_owned() });
            }
        }
    }

    async fn find_max_timestamp(&self) -> Result<Option<TimestampHit>, LogError> {
        let mut best: Option<(i64, TimestampOffset)> = None;
        for (base, largest) in self.largest_timestamps().await? {
            if largest.timestamp >= 0
                && best.is_none_or(|(_, best)| largest.timestamp > best.timestamp)
            {
                best = Some((base, largest));
            }
        }
        let Some((_, largest)) = best else { return Ok(None) };
        let from = largest.offset.max(self.log_start_offset());
        let exactly = |header: &BatchHeader| header.max_timestamp == largest.timestamp;
        self.scan_records(from, exactly, move |timestamp, _| timestamp == largest.timestamp).await
    }

    /// Base offset and largest timestamp of each segment, oldest first.
    pub(super) fn largest_timestamps(
        &self,
    ) -> LocalBoxFuture<'_, Result<Vec<(i64, TimestampOffset)>, LogError>> {
        Box::pin(async move {
            if !self.inner.borrow().segments.is_listed() {
                self.lock_prepared().await?;
            }
            let unknown: Vec<i64> = {
                let inner = self.inner.borrow();
                let closed = inner.segments.closed().iter();
                closed
                    .filter(|segment| segment.max_timestamp.is_none())
                    .map(|segment| segment.base_offset)
                    .collect()
            };
            for base in unknown {
                rebuild_if_unindexed(self, base).await?;
                let last = match IndexFile::open(&self.dir, base, FileKind::TimeIndex, None).await?
                {
                    Some(index) => index.time_entry(i64::MAX).await?,
                    None if self.inner.borrow().segments.contains(base) => None,
                    None => continue,
                };
                let last = last.unwrap_or(TimestampOffset { timestamp: -1, offset: base });
                let last = verified_largest_timestamp(self, base, last).await?;
                self.inner.borrow_mut().segments.set_max_timestamp(base, Some(last));
            }
            let inner = self.inner.borrow();
            let closed = inner.segments.closed().iter();
            let closed = closed
                .filter_map(|segment| Some((segment.base_offset, segment.max_timestamp?.known())));
            let active = inner.segments.state().active;
            Ok(closed.chain([(active.base_offset, active.max_timestamp)]).collect())
        })
    }

    async fn search_segment(
        &self,
        base: i64,
        timestamp: i64,
    ) -> Result<Option<TimestampHit>, LogError> {
        let indexed = self.time_index_offset(base, timestamp).await?;
        if indexed == base && base > self.log_start_offset() {
            // The first matching record may have been in a missing segment.
            let place = self.find_segment(base - 1).await?;
            if self.scan_from(&place, base - 1, SEARCH_BYTES).await?.is_none() {
                return Err(place.ends_before(&self.dir, base - 1));
            }
        }
        let log_start_offset = self.log_start_offset();
        let from = indexed.max(log_start_offset).max(base);
        let late = |header: &BatchHeader| header.max_timestamp >= timestamp;
        self.scan_records(from, late, move |found, offset| {
            found >= timestamp && offset >= log_start_offset
        })
        .await
    }

    /// A lower bound for the offset of the first record with at least this timestamp.
    async fn time_index_offset(&self, base: i64, timestamp: i64) -> Result<i64, LogError> {
        let index_bytes = {
            let inner = self.inner.borrow();
            let active = &inner.segments.state().active;
            if active.base_offset == base {
                let pending = &inner.segments.pending().time_index;
                if let Some((_, relative)) = time_index::lookup(pending, timestamp) {
                    return Ok(base + i64::from(relative));
                }
                Some(u64::from(active.time_index_bytes) - pending.len() as u64)
            } else {
                None
            }
        };
        let index = IndexFile::open(&self.dir, base, FileKind::TimeIndex, index_bytes).await?;
        let Some(index) = index else { return Ok(base) };
        Ok(index.time_entry(timestamp).await?.map_or(base, |entry| entry.offset))
    }

    /// The first record, from `offset` to the end of its segment, whose batch passes `batch_fits`
    /// and whose timestamp and offset pass `record_fits`.
    async fn scan_records(
        &self,
        offset: i64,
        batch_fits: impl Fn(&BatchHeader) -> bool,
        record_fits: impl Fn(i64, i64) -> bool + Copy + Send + 'static,
    ) -> Result<Option<TimestampHit>, LogError> {
        if offset >= self.end_offset() {
            return Ok(None);
        }
        let place = self.find_segment(offset).await?;
        let Some((mut scan, _)) = self.scan_from(&place, offset, SCAN_BYTES).await? else {
            return Ok(None);
        };
        while let Some(header) = scan.header().await? {
            if !batch_fits(&header) {
                scan.skip(&header);
                continue;
            }
            let bytes = scan.peek(header.size).await?;
            let hit = first_record(bytes, record_fits).await;
            if let Some(hit) = hit.map_err(|error| scan.corrupt(error.to_string()))? {
                return Ok(Some(hit));
            }
            scan.skip(&header);
            runtime::task::yield_if_needed().await;
        }
        Ok(None)
    }
}

/// The first record of a stored batch whose timestamp and offset pass `fits`. A large batch is
/// searched on the compute thread.
pub async fn first_record(
    batch: Bytes,
    fits: impl Fn(i64, i64) -> bool + Send + 'static,
) -> Result<Option<TimestampHit>, BatchError> {
    if batch.len() <= INLINE_BYTES_MAX
        && let Ok(hit) = search_batch(&batch, &mut Decompressor::new(INLINE_BYTES_MAX), &fits)
    {
        return Ok(hit);
    }
    runtime::task::compute(move || search_batch(&batch, &mut Decompressor::default(), &fits)).await
}

fn search_batch(
    bytes: &[u8],
    decompressor: &mut Decompressor,
    fits: &impl Fn(i64, i64) -> bool,
) -> Result<Option<TimestampHit>, BatchError> {
    let batch = BatchView::parse(bytes)?;
    batch.verify_crc()?;
    let mut records = batch.plain_records(decompressor)?;
    while let Some(record) = records.next() {
        let record = record?;
        let (timestamp, offset) = (records.timestamp_of(&record), records.offset_of(&record));
        if fits(timestamp, offset) {
            let leader_epoch = batch.header.partition_leader_epoch;
            return Ok(Some(TimestampHit { timestamp, offset, leader_epoch }));
        }
    }
    Ok(None)
}
