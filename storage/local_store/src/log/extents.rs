//! Extents: batches that are written and synced past the end of a log, before they are committed.
//!
//! The log's state does not include them, so no reader, index or checkpoint sees them. Once they
//! are committed, [`Log::append`] takes them like any other batches, but they are neither written
//! nor synced again.
//!
//! Invariants, for as long as a log has bytes ahead of its end ([`WrittenAhead`]):
//! - They follow the log without a gap. Those that are committed are appended next.
//! - The uncommitted ones are from one leader epoch, so they are one leader's history. If another
//!   batch is committed in the place of one, that one and all later ones are discarded.
//! - The active segment is neither rolled nor truncated below them.
//! - The last checkpoint names that segment as active, so recovery finds the same positions.

use std::io;
use std::path::Path;

use bytes::Bytes;
use record::BatchHeader;
use runtime::Mutant;
use runtime::fs::{File, OpenOptions};

use super::active_segment::PendingIndexes;
use super::config::LogConfig;
use super::error::LogError;
use super::file_names::{FileKind, segment_path};
use super::partition_log::{Inner, Log};
use super::state::{ActiveState, LogState};

/// Earlier batches are gathered without yielding, at most about this many bytes per write.
const EARLIER_WRITE_BYTES: usize = 4 << 20;

/// A position in a segment's `.log` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentPosition {
    /// The base offset of the segment.
    pub segment: i64,
    pub position: u32,
}

/// What a log has written past the end of its active segment.
#[derive(Default)]
pub(super) struct Extents {
    ahead: Option<Box<WrittenAhead>>,
    /// The file may continue with extents that nothing needs.
    has_discarded: bool,
    /// An extent did not fit into the segment.
    is_full: bool,
    is_name_synced: bool,
}

/// The durable bytes after the end of a log that a WAL entry refers to.
#[derive(Clone, Copy, Debug)]
struct WrittenAhead {
    /// The active segment once they are appended. After a restart only `log_bytes` is exact.
    active: ActiveState,
    end_offset: i64,
    /// False if the file may lack the batches, so that appends must write them.
    is_in_file: bool,
    /// This process has synced the file with the batches, and has had no reason to distrust it since.
    is_synced: bool,
    /// False if `log_bytes` is only an upper bound. No extent can follow then.
    is_exact: bool,
    uncommitted: Option<UncommittedExtents>,
}

/// The last of the batches that are written ahead, which another leader may still replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UncommittedExtents {
    pub base_offset: i64,
    pub leader_epoch: i32,
}

/// Why a log takes no extent now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtentObstacle {
    /// The active segment is newer than the last checkpoint.
    NewSegment,
    /// The active segment is about to be rolled.
    FullSegment,
    /// The log has failed, is offline or was deleted.
    Closed,
    /// Extents were discarded or restored, and the batches before their end are not appended yet.
    EarlierExtents,
}

impl Log {
    /// The offset and the position after everything that was appended or written ahead.
    pub fn extents_end(&self) -> (i64, u32) {
        let end = self.inner.borrow().written_end();
        (end.end_offset, end.active.log_bytes)
    }

    /// Whether appending this many bytes would roll the active segment for its size.
    pub fn rolls_within(&self, bytes: usize) -> bool {
        let inner = self.inner.borrow();
        inner.segments.state().active.log_bytes as usize + bytes
            > inner.config.segment_bytes as usize
    }

    /// What would keep [`Log::write_extent`] from writing now.
    pub fn extent_obstacle(&self) -> Option<ExtentObstacle> {
        let Inner { extents, segments, checkpointed, .. } = &*self.inner.borrow();
        if checkpointed.active_base() != segments.state().active.base_offset {
            Some(ExtentObstacle::NewSegment)
        } else if self.dir.check().is_err() {
            Some(ExtentObstacle::Closed)
        } else if extents.is_full || segments.needs_roll() {
            Some(ExtentObstacle::FullSegment)
        } else if extents.ahead.as_ref().is_some_and(|ahead| !ahead.is_in_file || !ahead.is_exact) {
            Some(ExtentObstacle::EarlierExtents)
        } else {
            None
        }
    }

    /// Whether a batch directly follows uncommitted extents of its own leader epoch.
    pub fn continues_extents(&self, base_offset: i64, leader_epoch: i32) -> bool {
        let end = self.inner.borrow().written_end();
        end.end_offset == base_offset
            && end.uncommitted.is_some_and(|it| it.leader_epoch == leader_epoch)
    }

    /// Must be called for each batch when it is committed. Discards the extents that it replaces.
    pub fn batch_committed(&self, batch: &BatchHeader) {
        let Inner { extents, segments, .. } = &mut *self.inner.borrow_mut();
        let Some(ahead) = &mut extents.ahead else { return };
        let next_offset = batch.next_offset();
        let Some(next) = ahead.uncommitted.filter(|it| it.base_offset < next_offset) else {
            return;
        };
        // A leader assigns an offset once.
        if next.leader_epoch == batch.partition_leader_epoch || Mutant::ReplacedExtentKept.is_on() {
            let rest = UncommittedExtents { base_offset: next_offset, ..next };
            ahead.uncommitted = (next_offset < ahead.end_offset).then_some(rest);
        } else {
            extents.discard_from(next.base_offset.min(batch.base_offset), segments.state());
        }
    }

    /// Discards the uncommitted extents, which can no longer be committed.
    pub fn discard_uncommitted_extents(&self) {
        let Inner { extents, segments, .. } = &mut *self.inner.borrow_mut();
        if let Some(uncommitted) = extents.ahead.as_ref().and_then(|ahead| ahead.uncommitted)
            && !Mutant::ReplacedExtentKept.is_on()
        {
            extents.discard_from(uncommitted.base_offset, segments.state());
        }
    }

    /// Writes and syncs `extent`, which holds whole stamped batches. `earlier` are the committed
    /// batches before it, from [`Log::extents_end`] or below; those that the file lacks are written
    /// too.
    ///
    /// `refer` then gets the extent's position, and returns whether the WAL may refer to it, which
    /// it must not if any of its offsets is committed. Only then are the bytes kept. Returns false,
    /// with the log unchanged, if it may not or if the active segment cannot take the batches.
    ///
    /// # Errors
    /// Those of [`Log::append`] and [`Log::sync`]. Nothing refers to the extent then.
    pub async fn write_extent(
        &self,
        earlier: &[Bytes],
        extent: Bytes,
        refer: impl FnOnce(SegmentPosition) -> bool,
    ) -> Result<bool, LogError> {
        let _permit = self.lock_prepared().await?;
        let start = self.inner.borrow().written_end();
        let first = BatchHeader::parse(&extent)
            .map_err(|source| LogError::BadBatch { offset: start.end_offset, source })?;
        let (base_offset, leader_epoch) = (first.base_offset, first.partition_leader_epoch);
        let follows =
            start.uncommitted.is_none() || self.continues_extents(base_offset, leader_epoch);
        if self.extent_obstacle().is_some() || !follows {
            return Ok(false);
        }
        let is_written = |batch: &Bytes| {
            BatchHeader::parse(batch).is_ok_and(|it| it.base_offset < start.end_offset)
        };
        let earlier = &earlier[earlier.partition_point(is_written)..];
        let Some(end) = start.followed_by(earlier, &extent, &self.config())? else {
            self.inner.borrow_mut().extents.is_full = true;
            return Ok(false);
        };
        let segment = start.active.base_offset;
        let position = end.active.log_bytes - extent.len() as u32;
        let had_discarded =
            std::mem::replace(&mut self.inner.borrow_mut().extents.has_discarded, true);
        self.write_and_sync_extent(segment, start.active.log_bytes, earlier, extent).await?;
        self.dir.check()?;
        // The extents before it may have been committed or discarded meanwhile.
        let before = self.inner.borrow().written_end();
        let is_kept = before.is_exact
            && before.end_offset == start.end_offset
            && refer(SegmentPosition { segment, position });
        if is_kept {
            let own = UncommittedExtents { base_offset, leader_epoch };
            let uncommitted = before.uncommitted.or(Some(own));
            let mut inner = self.inner.borrow_mut();
            inner.extents.ahead =
                Some(Box::new(WrittenAhead { uncommitted, is_synced: true, ..end }));
            inner.extents.has_discarded = had_discarded;
        }
        Ok(is_kept)
    }

    async fn write_and_sync_extent(
        &self,
        segment: i64,
        position: u32,
        mut earlier: &[Bytes],
        extent: Bytes,
    ) -> Result<(), LogError> {
        let (file, path) = self.dir.open(segment, FileKind::Log, true).await?;
        let mut position = u64::from(position);
        while !earlier.is_empty() {
            let (mut count, mut bytes) = (0, 0);
            while count < earlier.len() && bytes < EARLIER_WRITE_BYTES {
                bytes += earlier[count].len();
                count += 1;
            }
            let written = file.write_vectored_at(position, earlier[..count].to_vec()).await;
            written.map_err(|error| self.dir.write_failed(&path, error))?;
            (earlier, position) = (&earlier[count..], position + bytes as u64);
        }
        file.write_all_at(position, extent)
            .await
            .map_err(|error| self.dir.write_failed(&path, error))?;
        // A failed sync may also have lost earlier appends, so it fails the log.
        let is_replica = Mutant::ReplicaExtentNotSynced.is_on() && self.config().has_replicas;
        if !Mutant::ExtentNotSynced.is_on() && !is_replica {
            file.sync_data().await.map_err(|error| self.dir.fail(&path, &error))?;
            self.dir.update_dirty(|dirty| dirty.segment_synced(segment));
        }
        if !self.inner.borrow().extents.is_name_synced {
            self.dir.sync_new_names().await?;
            self.inner.borrow_mut().extents.is_name_synced = true;
        }
        Ok(())
    }

    /// Keeps the bytes up to `end`, where the last extent that the WAL refers to ends with
    /// `end_offset`. Must be called after a restart before the log is used.
    pub fn restore_extent(&self, end: SegmentPosition, end_offset: i64) {
        let mut inner = self.inner.borrow_mut();
        let state = *inner.segments.state();
        if end.segment == state.active.base_offset && end_offset > state.end_offset {
            let log_bytes = end.position.max(state.active.log_bytes);
            let active = ActiveState { log_bytes, ..state.active };
            inner.extents.ahead = Some(Box::new(WrittenAhead::of_log(active, end_offset)));
        }
    }

    /// Like [`Log::restore_extent`], for a log with replicas. The file may hold another history by
    /// now, so appends write every batch again. Those that are in place keep their bytes.
    pub fn restore_replicated_extent(
        &self,
        end: SegmentPosition,
        end_offset: i64,
        uncommitted: UncommittedExtents,
    ) {
        self.restore_extent(end, end_offset);
        let base_offset = uncommitted.base_offset.max(self.end_offset());
        if let Some(ahead) = &mut self.inner.borrow_mut().extents.ahead {
            ahead.uncommitted = Some(UncommittedExtents { base_offset, ..uncommitted });
            (ahead.is_in_file, ahead.is_exact) = (false, false);
        }
    }

    /// Rolls the active segment, or fails if extents defer that. The caller holds the lock.
    pub(super) async fn roll_now(&self) -> Result<(), LogError> {
        let base = self.state().active.base_offset;
        self.roll_segment(runtime::time::wall_clock_ms()).await?;
        if self.state().active.base_offset == base {
            let waiting = io::Error::new(io::ErrorKind::WouldBlock, "the roll waits for an extent");
            return Err(LogError::io("roll", &self.dir.file(base, FileKind::Log))(waiting));
        }
        Ok(())
    }

    /// Removes the bytes of discarded extents, unless others are written ahead. The caller holds
    /// the lock.
    pub(super) async fn truncate_discarded(&self) -> Result<(), LogError> {
        let is_due =
            matches!(self.inner.borrow().extents, Extents { has_discarded: true, ahead: None, .. });
        if is_due {
            self.dir.truncate_after(&self.state().active).await?;
            self.inner.borrow_mut().extents.has_discarded = false;
        }
        Ok(())
    }
}

/// Reads up to `bytes` at a position of the log in `dir`; none if the file is missing.
///
/// # Errors
/// The file exists but cannot be read.
pub async fn read_extent(dir: &Path, at: SegmentPosition, bytes: usize) -> Result<Bytes, LogError> {
    let path = segment_path(dir, at.segment, FileKind::Log);
    match File::open(&path, &OpenOptions::READ).await.map_err(LogError::io("open", &path)) {
        Ok(file) => {
            file.read_at(at.position.into(), bytes).await.map_err(LogError::io("read", &path))
        }
        Err(error) if error.is_not_found() => Ok(Bytes::new()),
        Err(error) => Err(error),
    }
}

impl WrittenAhead {
    fn of_log(active: ActiveState, end_offset: i64) -> WrittenAhead {
        WrittenAhead {
            active,
            end_offset,
            is_in_file: true,
            is_synced: false,
            is_exact: true,
            uncommitted: None,
        }
    }

    /// The end after these batches; `None` if one of them belongs into the next segment.
    fn followed_by(
        mut self,
        earlier: &[Bytes],
        extent: &Bytes,
        config: &LogConfig,
    ) -> Result<Option<WrittenAhead>, LogError> {
        let now_ms = runtime::time::wall_clock_ms();
        let mut indexes = PendingIndexes::default();
        for bytes in earlier.iter().chain([extent]) {
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let expected = self.end_offset;
                let header = BatchHeader::parse(rest)
                    .map_err(|source| LogError::BadBatch { offset: expected, source })?;
                if header.base_offset != expected {
                    return Err(LogError::Gap { expected, found: header.base_offset });
                }
                if self.active.should_roll(&header, config, now_ms) {
                    return Ok(None);
                }
                self.active.add_batch(&header, config.index_interval_bytes, &mut indexes);
                self.end_offset = header.next_offset();
                rest = &rest[header.size..];
            }
        }
        Ok(Some(self))
    }
}

impl Inner {
    /// The end of the bytes written ahead, or of the log if there are none.
    fn written_end(&self) -> WrittenAhead {
        let state = self.segments.state();
        let of_log = || WrittenAhead::of_log(state.active, state.end_offset);
        self.extents.ahead.as_deref().copied().unwrap_or_else(of_log)
    }
}

impl Extents {
    /// The offset after the batches that are written ahead, if there are any.
    pub fn end_offset(&self) -> Option<i64> {
        self.ahead.as_ref().map(|ahead| ahead.end_offset)
    }

    /// Whether the next batches need no write.
    pub fn are_in_file(&self) -> bool {
        self.ahead.as_ref().is_some_and(|ahead| ahead.is_in_file)
    }

    /// Whether the next batches need neither a write nor a sync.
    pub fn are_synced(&self) -> bool {
        self.ahead.as_ref().is_some_and(|ahead| ahead.is_in_file && ahead.is_synced)
    }

    /// Takes note of the size of the segment's file. Returns the size up to which it must be kept.
    pub fn reconcile(&mut self, found_bytes: u64) -> Option<u64> {
        let ahead = self.ahead.as_mut()?;
        ahead.is_synced = false;
        ahead.is_in_file &= found_bytes >= ahead.active.log_bytes.into();
        Some(ahead.active.log_bytes.into())
    }

    pub fn forget_full(&mut self) {
        self.is_full = false;
    }

    pub fn forget_name_sync(&mut self) {
        self.is_name_synced = false;
    }

    /// Starts over in a new active segment.
    pub fn begin_segment(&mut self) {
        let previous = std::mem::take(self).ahead;
        assert!(previous.is_none(), "rolled a segment with extents: {previous:?}");
    }

    /// Discards the batches that are written ahead from `offset` on.
    pub fn discard_from(&mut self, offset: i64, log: &LogState) {
        if let Some(ahead) = &mut self.ahead {
            (ahead.end_offset, ahead.is_exact, ahead.uncommitted) = (offset, false, None);
            self.has_discarded = true;
            self.release(log);
        }
    }

    /// Forgets the bytes written ahead once the log has reached their end.
    pub fn release(&mut self, log: &LogState) {
        let released = self.ahead.take_if(|ahead| ahead.end_offset <= log.end_offset);
        if let Some(ahead) = released.filter(|ahead| ahead.is_exact) {
            assert_eq!(
                (log.end_offset, log.active.log_bytes),
                (ahead.end_offset, ahead.active.log_bytes),
                "the appended batches do not end where those written ahead do"
            );
        }
    }
}
