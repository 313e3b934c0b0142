//! Extents: batches that are written and synced past the end of a log, before they are committed.
//!
//! The log's state does not include them, so no reader, index or checkpoint sees them. Once they
//! are committed, [`Log::append`] takes them like any other batches and skips only the write.
//!
//! Invariants, for as long as a log has bytes ahead of its end ([`WrittenAhead`]):
//! - They are exactly the batches that will be appended next, without a gap.
//! - The active segment is neither rolled nor truncated below them.
//! - The last checkpoint names that segment as active, so recovery finds the same positions.

use bytes::Bytes;
use record::BatchHeader;
use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};

use super::active_segment::PendingIndexes;
use super::error::LogError;
use super::file_names::FileKind;
use super::partition_log::{Inner, Log};
use super::state::ActiveState;

/// Earlier batches are gathered without yielding, at most about this many bytes per write.
const EARLIER_WRITE_BYTES: usize = 4 << 20;

/// A position in a segment's `.log` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentPosition {
    /// The base offset of the segment.
    pub segment: i64,
    pub position: u32,
}

/// The durable bytes after the end of a log that a WAL entry refers to.
#[derive(Clone, Copy, Debug)]
pub(super) struct WrittenAhead {
    /// The active segment once they are appended. After a restart only `log_bytes` is exact.
    pub active: ActiveState,
    pub end_offset: i64,
    /// False if the file turned out to be shorter, so that appends must write the batches.
    pub is_in_file: bool,
}

impl Log {
    /// The offset and the position after everything that was appended or written ahead.
    pub fn extents_end(&self) -> (i64, u32) {
        let end = self.inner.borrow().written_end();
        (end.end_offset, end.active.log_bytes)
    }

    /// Whether [`Log::write_extent`] may succeed now.
    pub fn accepts_extents(&self) -> bool {
        let inner = self.inner.borrow();
        !self.extents_await_checkpoint()
            && !inner.is_full_for_extents
            && !inner.needs_roll
            && inner.failed.is_none()
            && inner.written_end().is_in_file
    }

    /// Whether the active segment is newer than the last checkpoint.
    pub fn extents_await_checkpoint(&self) -> bool {
        let inner = self.inner.borrow();
        inner.checkpointed_base != inner.state.active.base_offset
    }

    /// Writes and syncs `extent`, which holds whole stamped batches. `earlier` are the committed
    /// batches before it, from [`Log::extents_end`] or below; those that the file lacks are written
    /// too.
    ///
    /// `refer` then gets the extent's position, and returns whether it has put a reference into the
    /// WAL. Only then are the bytes kept. Returns false, with the log unchanged, if it has not or
    /// if the active segment cannot take the batches.
    ///
    /// # Errors
    /// Those of [`Log::append`] and [`Log::sync`]. Nothing refers to the extent then.
    pub async fn write_extent(
        &self,
        earlier: &[Bytes],
        extent: Bytes,
        refer: impl FnOnce(SegmentPosition) -> bool,
    ) -> Result<bool, LogError> {
        let _permit = self.lock().await?;
        self.prepare().await?;
        if !self.accepts_extents() {
            return Ok(false);
        }
        let start = self.inner.borrow().written_end();
        let is_written = |batch: &Bytes| {
            BatchHeader::parse(batch).is_ok_and(|it| it.base_offset < start.end_offset)
        };
        let earlier = &earlier[earlier.partition_point(is_written)..];
        let Some(end) = self.plan_extent(start, earlier, &extent)? else {
            self.inner.borrow_mut().is_full_for_extents = true;
            return Ok(false);
        };
        let segment = start.active.base_offset;
        let position = end.active.log_bytes - extent.len() as u32;
        self.write_and_sync_extent(segment, start.active.log_bytes, earlier, extent).await?;
        self.check()?;
        let is_kept = refer(SegmentPosition { segment, position });
        if is_kept {
            self.inner.borrow_mut().ahead = Some(Box::new(end));
        }
        Ok(is_kept)
    }

    /// The end after these batches; `None` if one of them belongs into the next segment.
    fn plan_extent(
        &self,
        mut end: WrittenAhead,
        earlier: &[Bytes],
        extent: &Bytes,
    ) -> Result<Option<WrittenAhead>, LogError> {
        let (config, now_ms) = (self.config(), runtime::time::wall_clock_ms());
        let mut indexes = PendingIndexes::default();
        for bytes in earlier.iter().chain([extent]) {
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let expected = end.end_offset;
                let header = BatchHeader::parse(rest)
                    .map_err(|source| LogError::BadBatch { offset: expected, source })?;
                if header.base_offset != expected {
                    return Err(LogError::Gap { expected, found: header.base_offset });
                }
                if end.active.should_roll(&header, &config, now_ms) {
                    return Ok(None);
                }
                end.active.add_batch(&header, config.index_interval_bytes, &mut indexes);
                end.end_offset = header.next_offset();
                rest = &rest[header.size..];
            }
        }
        Ok(Some(end))
    }

    async fn write_and_sync_extent(
        &self,
        segment: i64,
        position: u32,
        mut earlier: &[Bytes],
        extent: Bytes,
    ) -> Result<(), LogError> {
        let path = self.path(segment, FileKind::Log);
        let file = self.store.files.open((self.id, segment, FileKind::Log), &path, true).await?;
        let mut position = u64::from(position);
        while !earlier.is_empty() {
            let (mut count, mut bytes) = (0, 0);
            while count < earlier.len() && bytes < EARLIER_WRITE_BYTES {
                bytes += earlier[count].len();
                count += 1;
            }
            let written = file.write_vectored_at(position, earlier[..count].to_vec()).await;
            written.map_err(LogError::io("write", &path))?;
            (earlier, position) = (&earlier[count..], position + bytes as u64);
        }
        file.write_all_at(position, extent).await.map_err(LogError::io("write", &path))?;
        // A failed sync may also have lost earlier appends, so it fails the log.
        if !Mutant::ExtentNotSynced.is_on() {
            file.sync_data().await.map_err(|error| self.fail(&path, &error))?;
        }
        if !self.inner.borrow().is_active_name_synced {
            let dir = self.dir();
            fs::sync_dir(&**dir).await.map_err(|error| self.fail(&dir, &error))?;
            self.inner.borrow_mut().is_active_name_synced = true;
        }
        Ok(())
    }

    /// Keeps the bytes up to `end`, where the last extent that the WAL refers to ends with
    /// `end_offset`. Must be called after a restart before the log is used.
    pub fn restore_extent(&self, end: SegmentPosition, end_offset: i64) {
        let mut inner = self.inner.borrow_mut();
        let state = inner.state;
        if end.segment == state.active.base_offset && end_offset > state.end_offset {
            let active = ActiveState { log_bytes: end.position, ..state.active };
            inner.ahead = Some(Box::new(WrittenAhead { active, end_offset, is_in_file: true }));
        }
    }

    /// Reads up to `bytes` at a position, whatever the log's state; none if the file is missing.
    ///
    /// # Errors
    /// The file exists but cannot be read.
    pub async fn read_extent(&self, at: SegmentPosition, bytes: usize) -> Result<Bytes, LogError> {
        let path = self.path(at.segment, FileKind::Log);
        match File::open(&path, &OpenOptions::READ).await.map_err(LogError::io("open", &path)) {
            Ok(file) => {
                file.read_at(at.position.into(), bytes).await.map_err(LogError::io("read", &path))
            }
            Err(error) if error.is_not_found() => Ok(Bytes::new()),
            Err(error) => Err(error),
        }
    }
}

impl Inner {
    /// The end of the bytes written ahead, or of the log if there are none.
    fn written_end(&self) -> WrittenAhead {
        let (active, end_offset) = (self.state.active, self.state.end_offset);
        let of_log = WrittenAhead { active, end_offset, is_in_file: true };
        self.ahead.as_deref().copied().unwrap_or(of_log)
    }

    /// Forgets the bytes written ahead once the log has reached their end.
    pub fn release_ahead(&mut self) {
        let state = self.state;
        if let Some(ahead) = self.ahead.take_if(|ahead| ahead.end_offset <= state.end_offset) {
            assert_eq!(
                (state.end_offset, state.active.log_bytes),
                (ahead.end_offset, ahead.active.log_bytes),
                "the appended batches do not end where those written ahead do"
            );
        }
    }
}
