//! Surplus records: those in a log's directory that lie beyond both its checkpoint and the WAL.
//!
//! Recovery truncates a directory to its checkpoint because the WAL replays the rest. If the WAL and
//! the checkpoint were put back to a backup, it does not, and the directory may have the last copy.
//! Such records go to a stray directory, as valid segments, before anything is truncated. A crash
//! meanwhile leaves the last segment in place, so they are found again.
//!
//! The WAL may have taken new writes at those offsets, and the node crashed, before the directory was
//! first used. The surplus then begins at the first batch that differs from the WAL's.
//!
//! A crash leaves surplus too. Extents that the WAL never came to refer to were never acknowledged by
//! this replica (`extents.rs`), and are truncated unless another file shows that the log took them.
//! A partition with other replicas may also have batches that were copied, or that a majority
//! elsewhere committed. Nothing local tells those from a rollback, so their stray is *unconfirmed*:
//! the caller deletes it once it has seen that the partition has the records.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use record::BatchHeader;
use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};

use super::corruption::read_small;
use super::dir_batches::{last_batch_of, last_index_entry, scan};
use super::error::LogError;
use super::file_names::{
    FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, STRAY_DIR_SUFFIX,
    UNCONFIRMED_DIR_SUFFIX, segment_path,
};
use super::leader_epochs::{EpochStart, LeaderEpochs};
use super::listing::Listing;
use super::log_dir::LogDir;
use super::partition_log::Log;
use super::partition_metadata::{self, TopicId};
use super::removal::unique_path;
use super::segment_scan::SegmentScan;
use super::state::{ActiveState, LogState};
use super::store::LogStore;
use super::time_index;

const COPY_BYTES: usize = 1 << 20;
/// Kafka's default. With a sparser index, many committed batches in a row may have no entry.
const INDEX_INTERVAL_BYTES_MAX: u32 = 4096;

impl LogStore {
    /// Declares that logs may hold extents, and that a smaller batch never begins a run of them.
    pub fn expect_extents(&self, batch_bytes_min: usize) {
        self.extent_batch_bytes_min.set(Some(batch_bytes_min));
    }
}

/// The records of a directory that may exist nowhere else.
#[derive(Clone)]
pub(super) struct Surplus {
    /// Those from this offset on.
    from: i64,
    /// And those that differ from these batches, which the WAL replays: base offset and checksum.
    replayed: Box<[(i64, u32)]>,
    /// Other replicas are expected to have the records.
    is_replicated: bool,
    may_be_extents: bool,
}

/// Finds the surplus of a listed directory, and copies it.
struct Search<'a> {
    surplus: Surplus,
    dir: &'a LogDir,
    listing: &'a Listing<'a>,
    /// The checkpointed part of the active segment.
    active: ActiveState,
    index_interval_bytes: u32,
}

impl Log {
    /// Declares that records from `offset` on exist nowhere else, unless they are extents.
    /// Neither do those that differ from the `replayed` batches, which the WAL has up to there.
    /// Takes effect when the directory is next reconciled.
    pub fn surplus_begins_at(&self, offset: i64, replayed: &[Bytes]) {
        let end = self.end_offset();
        let headers = replayed.iter().filter_map(|batch| BatchHeader::parse(batch).ok());
        let headers = headers.filter(|header| header.base_offset >= end);
        let replayed = headers.map(|header| (header.base_offset, header.crc)).collect();
        let surplus =
            Surplus { from: offset, replayed, is_replicated: false, may_be_extents: true };
        self.inner.borrow_mut().surplus = Some(Box::new(surplus));
    }

    /// Like [`Log::surplus_begins_at`], for records that other replicas are expected to have.
    pub fn surplus_may_begin_at(&self, offset: i64, replayed: &[Bytes]) {
        self.surplus_begins_at(offset, replayed);
        self.inner.borrow_mut().surplus.iter_mut().for_each(|it| it.is_replicated = true);
    }

    /// Declares that the surplus which was just declared cannot be extents, so that all is kept.
    pub fn rule_out_extents(&self) {
        self.inner.borrow_mut().surplus.iter_mut().for_each(|it| it.may_be_extents = false);
    }

    /// Declares that the whole directory of a stale replica is surplus, as it must be copied again.
    pub fn all_may_be_surplus(&self) {
        self.surplus_may_begin_at(0, &[]);
        self.rule_out_extents();
    }

    /// Sets any surplus aside now, because the directory is about to be deleted.
    pub async fn secure_surplus(&self) -> Result<(), LogError> {
        let is_unchecked = self.inner.borrow().surplus.is_some();
        if is_unchecked && self.dir.exists().await? {
            self.lock_prepared().await?;
        }
        Ok(())
    }

    /// Moves any surplus to a stray directory, and out of `listing`. The caller holds the lock.
    pub(super) async fn set_surplus_aside(
        &self,
        listing: &mut Listing<'_>,
    ) -> Result<(), LogError> {
        let Some(surplus) = self.inner.borrow().surplus.as_deref().cloned() else { return Ok(()) };
        let (dir, LogState { active, end_offset, .. }) = (&self.dir, self.state());
        let index_interval_bytes = self.config().index_interval_bytes;
        let mut search = Search { surplus, dir, listing, active, index_interval_bytes };
        let from = search.first_replaced(end_offset).await?.unwrap_or(search.surplus.from);
        search.surplus.from = from.max(self.extents_end().0);
        let follows_extent = || self.inner.borrow().extents.end_offset().is_some();
        if search.has_surplus(follows_extent).await? && !Mutant::NewerRecordsTruncated.is_on() {
            let _in_progress = Rc::clone(&dir.store.setting_aside);
            let stray = search.create_stray().await?;
            listing.move_later_segments(&stray).await?;
            for dir in [&stray, &*dir.path()] {
                fs::sync_dir(dir).await.map_err(LogError::io("sync", dir))?;
            }
        }
        self.inner.borrow_mut().surplus = None;
        Ok(())
    }
}

impl Search<'_> {
    /// The offset of the first valid batch in the files at which the WAL has another one.
    /// The checkpointed batches end at `next`.
    async fn first_replaced(&self, mut next: i64) -> Result<Option<i64>, LogError> {
        let (active, replayed, dir) = (self.active, &self.surplus.replayed, self.dir.path());
        let Some(&(last, _)) = replayed.last() else { return Ok(None) };
        for (base, bytes) in self.listing.of_kind(FileKind::Log) {
            let start = if base == active.base_offset { u64::from(active.log_bytes) } else { 0 };
            if !(active.base_offset..=last).contains(&base) || bytes <= start {
                continue;
            }
            let mut cursor = scan(&dir, base, start).await?;
            while let Some(header) = valid_header(&mut cursor).await? {
                // No checksum covers the base offset, which a power loss may have zeroed.
                if !(next..=last).contains(&header.base_offset) {
                    break;
                }
                let found = replayed.binary_search_by_key(&header.base_offset, |it| it.0);
                if found.is_ok_and(|at| replayed[at].1 != header.crc) {
                    match cursor.verify().await {
                        Ok(()) => return Ok(Some(header.base_offset)),
                        Err(error) if error.is_corruption() => break,
                        Err(error) => return Err(error),
                    }
                }
                next = header.next_offset();
                cursor.skip(&header);
            }
        }
        Ok(None)
    }

    async fn has_surplus(&self, follows_extent: impl Fn() -> bool) -> Result<bool, LogError> {
        let (active, from, dir) = (self.active, self.surplus.from, self.dir.path());
        let Some((last, bytes)) = self.listing.of_kind(FileKind::Log).next_back() else {
            return Ok(false);
        };
        if (last, bytes) <= (active.base_offset, u64::from(active.log_bytes)) {
            let is_shorter = active.log_bytes > 0
                && (last, bytes) < (active.base_offset, u64::from(active.log_bytes));
            return Ok(is_shorter && self.compacted_into().await?.is_some());
        }
        if last > from {
            return Ok(true);
        }
        if last_batch_of(&dir, last).await?.is_none_or(|batch| batch.next_offset() <= from) {
            return Ok(false);
        }
        Ok(last > active.base_offset || !self.is_unreferenced_extent(follows_extent).await?)
    }

    /// The segment with surplus records that compaction has put in the active one's place, if the
    /// active one is gone or has not grown.
    async fn compacted_into(&self) -> Result<Option<i64>, LogError> {
        let active = self.active;
        let found = self.listing.of_kind(FileKind::Log).rfind(|it| it.0 <= active.base_offset);
        let Some((base, bytes)) = found else { return Ok(None) };
        if base == active.base_offset && bytes > u64::from(active.log_bytes) {
            return Ok(None);
        }
        let last = last_batch_of(&self.dir.path(), base).await?;
        Ok(last.filter(|batch| batch.next_offset() > self.surplus.from).map(|_| base))
    }

    /// Whether the surplus is the end of the active segment, and was only written ahead.
    /// Only committed batches get index entries, producer snapshots and listed leader epochs.
    async fn is_unreferenced_extent(
        &self,
        follows_extent: impl Fn() -> bool,
    ) -> Result<bool, LogError> {
        let Some(bytes_min) = self.dir.store.extent_batch_bytes_min.get() else { return Ok(false) };
        let Surplus { from, may_be_extents, .. } = self.surplus;
        let has_snapshot = self.listing.of_kind(FileKind::Snapshot).any(|it| it.0 > from);
        if !may_be_extents || self.index_may_cover().await? || has_snapshot {
            return Ok(false);
        }
        let Some((_, first)) = self.first_in_active().await? else { return Ok(false) };
        Ok((follows_extent() || first.size >= bytes_min)
            && !self.begins_listed_epoch(&first).await?)
    }

    /// Whether the active segment's indexes have an entry for the surplus, or cannot be relied on.
    async fn index_may_cover(&self) -> Result<bool, LogError> {
        let active = self.active;
        let found = self.listing.bytes(active.base_offset, FileKind::Index);
        if found < u64::from(active.index_bytes)
            || self.index_interval_bytes > INDEX_INTERVAL_BYTES_MAX
        {
            return Ok(true);
        }
        let last = last_index_entry(&self.dir.path(), active.base_offset).await?;
        // A clean stop adds an entry to the time index, even if it cannot write a snapshot.
        let last_timed = last_timed_offset(&self.dir.path(), active.base_offset).await?;
        Ok(last.map(|(offset, _)| offset).max(last_timed) >= Some(self.surplus.from))
    }

    /// Whether `leader-epoch-checkpoint` names this batch. A log's first one has no index entry.
    async fn begins_listed_epoch(&self, batch: &BatchHeader) -> Result<bool, LogError> {
        let file =
            read_small(&self.dir.path().join(LEADER_EPOCH_CHECKPOINT)).await?.unwrap_or_default();
        let listed = LeaderEpochs::from_file(&String::from_utf8_lossy(&file)).unwrap_or_default();
        let own =
            EpochStart { epoch: batch.partition_leader_epoch, start_offset: batch.base_offset };
        Ok(listed.entries().contains(&own))
    }

    /// The position and the header of the first surplus batch, if it follows the checkpointed ones.
    async fn first_in_active(&self) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let (active, from) = (self.active, self.surplus.from);
        let mut scan = scan(&self.dir.path(), active.base_offset, active.log_bytes.into()).await?;
        while let Some(header) = valid_header(&mut scan).await? {
            if header.next_offset() > from {
                return Ok((header.base_offset == from).then_some((scan.position, header)));
            }
            scan.skip(&header);
        }
        Ok(None)
    }

    /// Creates and reports the stray, which still lacks the segments after the active one.
    async fn create_stray(&self) -> Result<PathBuf, LogError> {
        let (dir, Surplus { from, is_replicated, .. }) = (self.dir.path(), &self.surplus);
        let suffix = if *is_replicated { UNCONFIRMED_DIR_SUFFIX } else { STRAY_DIR_SUFFIX };
        let stray = unique_path(&dir, suffix);
        if let Err(error) = self.copy_active(&stray).await {
            // On a full disk every attempt would leave a part behind.
            let _ = fs::remove_dir_all(&stray).await;
            return Err(error);
        }
        if *is_replicated {
            self.dir.store.report_unconfirmed_stray(&stray);
        } else {
            tracing::error!(
                dir = %dir.display(), offset = from,
                "the partition's files are newer than the WAL, which is from a disk snapshot or \
                 has lost writes; the partition continues at this offset without its later records"
            );
            self.dir.store.report_stray(&stray);
        }
        Ok(stray)
    }

    /// Durably creates `stray`, with what a truncation would take from the active segment.
    async fn copy_active(&self, stray: &Path) -> Result<(), LogError> {
        self.dir.store.create_log_dir(stray).await?;
        let (active, from) = (self.active, self.surplus.from);
        let bytes = self.listing.bytes(active.base_offset, FileKind::Log);
        let next = self.listing.of_kind(FileKind::Log).find(|it| it.0 > active.base_offset);
        if bytes > u64::from(active.log_bytes) && next.is_none_or(|(next, _)| next > from) {
            // Compaction may have moved the batches since the checkpoint.
            let first = self.first_in_active().await?;
            let (position, base) = first.map_or((0, active.base_offset), |(at, _)| (at, from));
            let source = self.dir.file(active.base_offset, FileKind::Log);
            let target = segment_path(stray, base, FileKind::Log);
            copy(&source, position, &target).await.map_err(LogError::io("write", &target))?;
        }
        if let Some(base) = self.compacted_into().await? {
            let source = self.dir.file(base, FileKind::Log);
            let target = segment_path(stray, base, FileKind::Log);
            copy(&source, 0, &target).await.map_err(LogError::io("write", &target))?;
        }
        finish_stray(stray, &self.dir.topic_id).await
    }
}

/// Durably writes batches that no log takes to a stray, which is named after `dir`.
pub async fn keep_batches(
    store: &LogStore,
    dir: &Path,
    topic_id: TopicId,
    batches: &[Bytes],
) -> Result<(), LogError> {
    let stray = unique_path(dir, STRAY_DIR_SUFFIX);
    if write_stray(store, &stray, topic_id, batches).await? {
        store.report_stray(&stray);
    }
    Ok(())
}

/// Like [`keep_batches`], for batches that other replicas are expected to have.
pub async fn keep_unconfirmed_batches(
    store: &LogStore,
    dir: &Path,
    topic_id: TopicId,
    batches: &[Bytes],
) -> Result<(), LogError> {
    let _incomplete = store.setting_aside.clone();
    let stray = unique_path(dir, UNCONFIRMED_DIR_SUFFIX);
    if write_stray(store, &stray, topic_id, batches).await? {
        store.report_unconfirmed_stray(&stray);
    }
    Ok(())
}

/// Returns whether there were batches to write.
async fn write_stray(
    store: &LogStore,
    stray: &Path,
    topic_id: TopicId,
    batches: &[Bytes],
) -> Result<bool, LogError> {
    let first = batches.first().and_then(|batch| BatchHeader::parse(batch).ok());
    let Some(first) = first else { return Ok(false) };
    store.create_log_dir(stray).await?;
    let path = segment_path(stray, first.base_offset, FileKind::Log);
    let bytes: Vec<u8> = batches.concat();
    if let Err(error) = fs::write_atomic(&path, &bytes).await {
        let _ = fs::remove_dir_all(stray).await;
        return Err(LogError::io("write", &path)(error));
    }
    finish_stray(stray, &topic_id).await?;
    Ok(true)
}

/// Names the topic of a new stray, and makes the directory durable.
pub(super) async fn finish_stray(stray: &Path, topic_id: &TopicId) -> Result<(), LogError> {
    let (path, text) = (stray.join(PARTITION_METADATA), partition_metadata::to_file(topic_id));
    fs::write_atomic(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))?;
    let parent = stray.parent().unwrap_or(stray);
    fs::sync_dir(parent).await.map_err(LogError::io("sync", parent))
}

/// The offset in the last entry of a segment's time index.
async fn last_timed_offset(dir: &Path, base: i64) -> Result<Option<i64>, LogError> {
    let path = segment_path(dir, base, FileKind::TimeIndex);
    let index = read_small(&path).await?.unwrap_or_default();
    let entries = (0..index.len() / time_index::ENTRY_BYTES).rev();
    // A power loss may leave zeros.
    let last = entries.map(|at| time_index::entry(&index, at)).find(|entry| *entry != (0, 0));
    Ok(last.map(|(_, relative)| base + i64::from(relative)))
}

async fn valid_header(scan: &mut SegmentScan) -> Result<Option<BatchHeader>, LogError> {
    runtime::task::yield_if_needed().await;
    match scan.header().await {
        Err(error) if error.is_corruption() => Ok(None),
        header => header,
    }
}

/// Copies a file from `start` on, and syncs the copy.
async fn copy(source: &Path, start: u64, target: &Path) -> std::io::Result<()> {
    let source = File::open(source, &OpenOptions::READ).await?;
    let target = File::open(target, &OpenOptions::REPLACE).await?;
    let mut copied = 0;
    loop {
        let bytes = source.read_at(start + copied, COPY_BYTES).await?;
        if bytes.is_empty() {
            return target.sync_data().await;
        }
        let position = copied;
        copied += bytes.len() as u64;
        target.write_all_at(position, bytes).await?;
    }
}
