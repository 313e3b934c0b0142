//! Verifies one segment in small steps: checksums, offsets, leader epochs and indexes. Rebuilds
//! invalid indexes, and corrects wrong epochs.
//!
//! The caller sets the pace. A scrub holds no lock between steps, so appends, retention and
//! compaction continue; it ends without a finding if its segment is replaced or deleted. It uses a
//! descriptor of its own: a cached one would hide that the file was removed.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use record::BatchHeader;
use record::layout::BATCH_OVERHEAD;
use runtime::fs::{File, OpenOptions};

use super::aborted::Order;
use super::active_segment::PendingIndexes;
use super::corruption::read_small;
use super::epoch_check::{Neighbours, with_epoch};
use super::error::LogError;
use super::file_names::FileKind;
use super::index_check::IndexCheck;
use super::index_rebuild::replace_indexes;
use super::index_search::index_position;
use super::partition_log::Log;
use super::segment_check::{OffsetCheck, missing_file, missing_offsets};
use super::segment_scan::SegmentScan;
use super::txn_index_check::{Mismatch, TxnIndexCheck};
use super::txn_index_rebuild::rebuild_txn_index;

/// A step reads about this much, or one batch if that is larger.
pub const SCRUB_STEP_BYTES: u64 = 128 << 10;

/// The result of one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubStep {
    /// Bytes of batches that were verified.
    pub bytes: u64,
    /// The segment needs no further step.
    pub is_done: bool,
    /// The batches are valid but the indexes were not, and have been rebuilt.
    pub rebuilt_indexes: bool,
    /// Batches whose leader epoch was wrong, and has been corrected.
    pub corrected_epochs: u64,
}

/// The scrub of one segment, up to the size that it had when the scrub began.
pub struct SegmentScrub<'a> {
    log: &'a Log,
    base_offset: i64,
    /// The log refers to it until the segment is replaced.
    registration: Rc<i64>,
    /// From the log start, if that lies within the segment.
    offsets: Range<i64>,
    bytes: u64,
    is_closed: bool,
    /// Absent before the first step.
    cursor: Option<Cursor>,
}

struct Cursor {
    file: Rc<File>,
    scan: SegmentScan,
    offsets: OffsetCheck,
    previous: Option<BatchHeader>,
    /// Present for a closed segment that is read from its first batch.
    indexes: Option<IndexCheck>,
    txn_index: TxnIndexCheck,
    /// The first fault of the transaction index.
    mismatch: Option<Mismatch>,
}

impl Log {
    /// Begins the scrub of the segment that holds `offset`, or the log start if that is higher.
    /// Returns `None` at the end of the log.
    pub async fn scrub(&self, offset: i64) -> Result<Option<SegmentScrub<'_>>, LogError> {
        if offset.max(self.log_start_offset()) >= self.end_offset() {
            return Ok(None);
        }
        let _permit = self.lock_prepared().await?;
        let mut inner = self.inner.borrow_mut();
        let log_start_offset = inner.segments.state().log_start_offset;
        if log_start_offset >= inner.segments.state().end_offset {
            return Ok(None);
        }
        let place = inner.segments.place_of(offset.max(log_start_offset));
        let registration = inner.corruption.begin_scrub(place.base_offset);
        Ok(Some(SegmentScrub {
            log: self,
            registration,
            base_offset: place.base_offset,
            offsets: place.base_offset.max(log_start_offset)..place.end_offset,
            bytes: place.limit,
            is_closed: place.base_offset < inner.segments.state().active.base_offset,
            cursor: None,
        }))
    }
}

impl SegmentScrub<'_> {
    /// The offset at which the scrub of the next segment begins.
    pub fn end_offset(&self) -> i64 {
        self.offsets.end
    }

    /// Verifies the next batches. No step may follow an error or the last step.
    ///
    /// # Errors
    /// Corruption ([`LogError::corrupt_segment`]), and other failures to read the files.
    pub async fn step(&mut self) -> Result<ScrubStep, LogError> {
        let step = self.verify_next().await;
        self.log.dir.check()?;
        match self.is_current() {
            true => step,
            false => Ok(ScrubStep { is_done: true, ..ScrubStep::default() }),
        }
    }

    /// Whether the segment was neither replaced nor deleted since the scrub began.
    fn is_current(&self) -> bool {
        let inner = self.log.inner.borrow();
        Rc::weak_count(&self.registration) > 0
            && inner.segments.state().log_start_offset < self.offsets.end
    }

    fn verify_next(&mut self) -> LocalBoxFuture<'_, Result<ScrubStep, LogError>> {
        Box::pin(async move {
            let mut cursor = match self.cursor.take() {
                Some(cursor) => cursor,
                None => self.open().await?,
            };
            let start = cursor.scan.position;
            let mut step = ScrubStep::default();
            while cursor.scan.position - start < SCRUB_STEP_BYTES
                && let Some(header) = cursor.scan.header().await?
            {
                cursor.offsets.accept(&header).map_err(|reason| cursor.scan.corrupt(reason))?;
                if header.last_offset() < self.offsets.start {
                    cursor.scan.skip(&header);
                } else if let Some((_, batch)) = cursor.scan.next_verified().await? {
                    let checked = cursor.txn_index.accept(&header, &batch);
                    cursor.mismatch = cursor.mismatch.or(checked.err());
                    let is_corrected = self.correct_epoch(&cursor, &header, &batch).await?;
                    step.corrected_epochs += u64::from(is_corrected);
                }
                cursor.previous = Some(header);
                if let Some(indexes) = &mut cursor.indexes {
                    indexes.accept(&header);
                }
                runtime::task::yield_if_needed().await;
            }
            step.bytes = cursor.scan.position - start;
            if self.is_closed {
                // Cold data must not displace what consumers read, and the next pass must read the
                // disk. The range overlaps the previous one because only whole pages are dropped.
                let from = start.saturating_sub(SCRUB_STEP_BYTES);
                cursor.file.drop_cached(from, cursor.scan.position - from);
            }
            if cursor.scan.remaining() > 0 {
                self.cursor = Some(cursor);
                return Ok(step);
            }
            cursor.offsets.finish().map_err(|reason| cursor.scan.corrupt(reason))?;
            if let Some(rebuilt) = cursor.indexes.and_then(IndexCheck::finish) {
                step.rebuilt_indexes = self.replace_indexes(rebuilt).await?;
            }
            if let Some(mismatch) = cursor.mismatch {
                let generation = self.log.generation().await?;
                step.rebuilt_indexes |= self.is_current()
                    && rebuild_txn_index(self.log, self.base_offset, mismatch, generation).await?;
            }
            let is_continued = self.is_closed && cursor.txn_index.first_unstable_offset().is_some();
            self.log.inner.borrow_mut().indexes.last_scrub =
                is_continued.then(|| Box::new((self.offsets.end, cursor.txn_index)));
            Ok(ScrubStep { is_done: true, ..step })
        })
    }

    /// Overwrites the leader epoch of the batch before the cursor if it is wrong. Returns whether it
    /// did.
    async fn correct_epoch(
        &self,
        cursor: &Cursor,
        header: &BatchHeader,
        batch: &[u8],
    ) -> Result<bool, LogError> {
        let next = cursor.scan.header_ahead(0).await?;
        let known = Neighbours { previous: cursor.previous.as_ref(), next: next.as_ref() };
        let Some(epoch) = self.log.corrected_epoch(header, known).await? else { return Ok(false) };

        let _permit = self.log.lock().await?;
        if !self.is_current() {
            return Ok(false);
        }
        let (file, path) = self.log.dir.open_required(self.base_offset, FileKind::Log).await?;
        let position = cursor.scan.position - header.size as u64;
        // After a power cut the next pass corrects it again, so this needs no sync.
        let written =
            file.write_all_at(position, with_epoch(&batch[..BATCH_OVERHEAD], epoch)).await;
        written.map_err(LogError::io("write", &path))?;
        Ok(true)
    }

    async fn open(&self) -> Result<Cursor, LogError> {
        let (log, base) = (self.log, self.base_offset);
        let path = log.dir.file(base, FileKind::Log);
        let file = File::open(&path, &OpenOptions::READ).await;
        let file = file.map_err(LogError::io("open", &path)).map_err(missing_file)?;
        if self.bytes < BATCH_OVERHEAD as u64 {
            let reason = missing_offsets(&self.offsets);
            return Err(LogError::Corrupt { file: path, position: 0, reason });
        }
        let (mut position, mut indexes) = (0, None);
        if self.offsets.start > base {
            position = index_position(&log.dir, base, None, self.offsets.start).await?;
        } else if self.is_closed {
            let (index, time_index) =
                (self.read(FileKind::Index).await?, self.read(FileKind::TimeIndex).await?);
            let interval_bytes = log.config().index_interval_bytes;
            indexes = Some(IndexCheck::new(base, index, time_index, interval_bytes));
        }
        let file = Rc::new(file);
        let read_bytes = SCRUB_STEP_BYTES as usize;
        let scan = SegmentScan::new(file.clone(), path, position, self.bytes, read_bytes);
        let last_scrub = log.inner.borrow_mut().indexes.last_scrub.take();
        let continued = last_scrub.filter(|last| last.0 == self.offsets.start);
        let (mut txn_index, mut mismatch) = (continued.map(|it| it.1).unwrap_or_default(), None);
        match log.txn_entries(base, self.offsets.clone(), Order::Unchecked).await {
            Err(error) if error.is_corruption() => {
                mismatch = Some(Mismatch::at(self.offsets.start))
            }
            listed => txn_index.list(&listed?),
        }
        let offsets = OffsetCheck::new(base..self.offsets.end);
        Ok(Cursor { file, scan, offsets, previous: None, indexes, txn_index, mismatch })
    }

    async fn read(&self, kind: FileKind) -> Result<Bytes, LogError> {
        Ok(read_small(&self.log.dir.file(self.base_offset, kind)).await?.unwrap_or_default())
    }

    /// Returns false if the segment is busy or gone; the next pass checks it again.
    async fn replace_indexes(&self, rebuilt: PendingIndexes) -> Result<bool, LogError> {
        let Some(_maintenance) = self.log.maintenance.try_acquire(1) else { return Ok(false) };
        replace_indexes(self.log, self.base_offset, rebuilt, || self.is_current()).await
    }
}
