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

use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use record::BatchHeader;
use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};

use super::corruption::read_small;
use super::error::LogError;
use super::file_names::{
    self, FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA, STRAY_DIR_SUFFIX,
    UNCONFIRMED_DIR_SUFFIX, segment_path,
};
use super::leader_epochs::{EpochStart, LeaderEpochs};
use super::partition_log::Log;
use super::partition_metadata::{self, TopicId};
use super::prepare::Listing;
use super::read::SEARCH_BYTES;
use super::removal::unique_path;
use super::segment_scan::SegmentScan;
use super::store::LogStore;
use super::{offset_index, time_index};

const COPY_BYTES: usize = 1 << 20;
/// Kafka's default. With a sparser index, many committed batches in a row may have no entry.
const INDEX_INTERVAL_BYTES_MAX: u32 = 4096;

impl LogStore {
    /// Declares that logs may hold extents, and that a smaller batch never begins a run of them.
    pub fn expect_extents(&self, batch_bytes_min: usize) {
        self.extent_batch_bytes_min.set(Some(batch_bytes_min));
    }
}

impl Log {
    /// Declares that records from `offset` on exist nowhere else, unless they are extents.
    /// Neither do those that differ from the `replayed` batches, which the WAL has up to there.
    /// Takes effect when the directory is next reconciled.
    pub fn surplus_begins_at(&self, offset: i64, replayed: &[Bytes]) {
        let end = self.end_offset();
        let headers = replayed.iter().filter_map(|batch| BatchHeader::parse(batch).ok());
        let headers = headers.filter(|header| header.base_offset >= end);
        let mut inner = self.inner.borrow_mut();
        inner.replayed = headers.map(|header| (header.base_offset, header.crc)).collect();
        inner.surplus_from = Some(offset);
        (inner.is_surplus_replicated, inner.are_extents_ruled_out) = (false, false);
    }

    /// Like [`Log::surplus_begins_at`], for records that other replicas are expected to have.
    pub fn surplus_may_begin_at(&self, offset: i64, replayed: &[Bytes]) {
        self.surplus_begins_at(offset, replayed);
        self.inner.borrow_mut().is_surplus_replicated = true;
    }

    /// Declares that the surplus which was just declared cannot be extents, so that all is kept.
    pub fn rule_out_extents(&self) {
        self.inner.borrow_mut().are_extents_ruled_out = true;
    }

    /// Declares that the whole directory of a stale replica is surplus, as it must be copied again.
    pub fn all_may_be_surplus(&self) {
        self.surplus_may_begin_at(0, &[]);
        self.rule_out_extents();
    }

    /// Sets any surplus aside now, because the directory is about to be deleted.
    pub async fn secure_surplus(&self) -> Result<(), LogError> {
        let dir = self.dir();
        let is_unchecked = self.inner.borrow().surplus_from.is_some();
        if is_unchecked && fs::exists(&**dir).await.map_err(LogError::io("stat", &dir))? {
            let _permit = self.lock().await?;
            self.prepare().await?;
        }
        Ok(())
    }

    /// Moves any surplus to a stray directory, and out of `listing`. The caller holds the lock.
    pub(super) async fn set_surplus_aside(&self, listing: &mut Listing) -> Result<(), LogError> {
        let Some(from) = self.inner.borrow().surplus_from else { return Ok(()) };
        let from = self.first_replaced(listing).await?.unwrap_or(from);
        let from = from.max(self.extents_end().0);
        if self.has_surplus(from, listing).await? && !Mutant::NewerRecordsTruncated.is_on() {
            self.keep_surplus(from, listing).await?;
        }
        let mut inner = self.inner.borrow_mut();
        inner.surplus_from = None;
        inner.replayed = Box::default();
        Ok(())
    }

    /// The offset of the first valid batch in the files at which the WAL has another one.
    async fn first_replaced(&self, listing: &Listing) -> Result<Option<i64>, LogError> {
        let (active, mut next, replayed) = {
            let inner = self.inner.borrow();
            (inner.state.active, inner.state.end_offset, inner.replayed.clone())
        };
        let dir = self.dir();
        let Some(&(last, _)) = replayed.last() else { return Ok(None) };
        for (&(base, kind), listed) in listing {
            let start = if base == active.base_offset { u64::from(active.log_bytes) } else { 0 };
            let is_replayed = kind == FileKind::Log && (active.base_offset..=last).contains(&base);
            if !is_replayed || listed.bytes <= start {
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

    async fn has_surplus(&self, from: i64, listing: &Listing) -> Result<bool, LogError> {
        let (active, dir) = (self.inner.borrow().state.active, self.dir());
        let Some((&(last, _), listed)) = listing.iter().rfind(|(it, _)| it.1 == FileKind::Log)
        else {
            return Ok(false);
        };
        if (last, listed.bytes) <= (active.base_offset, u64::from(active.log_bytes)) {
            let is_shorter = active.log_bytes > 0
                && (last, listed.bytes) < (active.base_offset, u64::from(active.log_bytes));
            return Ok(is_shorter && self.compacted_into(from, listing).await?.is_some());
        }
        if last > from {
            return Ok(true);
        }
        if last_batch_of(&dir, last).await?.is_none_or(|batch| batch.next_offset() <= from) {
            return Ok(false);
        }
        Ok(last > active.base_offset || !self.is_unreferenced_extent(from, listing).await?)
    }

    /// The segment with surplus records that compaction has put in the active one's place, if the
    /// active one is gone or has not grown.
    async fn compacted_into(&self, from: i64, listing: &Listing) -> Result<Option<i64>, LogError> {
        let active = self.inner.borrow().state.active;
        let found =
            listing.iter().rfind(|(it, _)| it.1 == FileKind::Log && it.0 <= active.base_offset);
        let Some((&(base, _), listed)) = found else { return Ok(None) };
        if base == active.base_offset && listed.bytes > u64::from(active.log_bytes) {
            return Ok(None);
        }
        let last = last_batch_of(&self.dir(), base).await?;
        Ok(last.filter(|batch| batch.next_offset() > from).map(|_| base))
    }

    /// Whether the active segment ends, from `from` on, with batches that were only written ahead.
    /// Only committed batches get index entries, producer snapshots and listed leader epochs.
    async fn is_unreferenced_extent(&self, from: i64, listing: &Listing) -> Result<bool, LogError> {
        let Some(bytes_min) = self.store.extent_batch_bytes_min.get() else { return Ok(false) };
        if self.inner.borrow().are_extents_ruled_out
            || self.index_may_cover(from, listing).await?
            || listing.keys().any(|(offset, kind)| *kind == FileKind::Snapshot && *offset > from)
        {
            return Ok(false);
        }
        let Some((_, first)) = self.first_in_active(from).await? else { return Ok(false) };
        let follows_extent = self.inner.borrow().ahead.is_some();
        Ok((follows_extent || first.size >= bytes_min) && !self.begins_listed_epoch(&first).await?)
    }

    /// Whether the active segment's indexes have an entry from `from` on, or cannot be relied on.
    async fn index_may_cover(&self, from: i64, listing: &Listing) -> Result<bool, LogError> {
        let active = self.inner.borrow().state.active;
        let found = listing.get(&(active.base_offset, FileKind::Index)).map_or(0, |it| it.bytes);
        if found < u64::from(active.index_bytes)
            || self.config().index_interval_bytes > INDEX_INTERVAL_BYTES_MAX
        {
            return Ok(true);
        }
        let last = last_index_entry(&self.dir(), active.base_offset).await?;
        // A clean stop adds an entry to the time index, even if it cannot write a snapshot.
        let last_timed = last_timed_offset(&self.dir(), active.base_offset).await?;
        Ok(last.map(|(offset, _)| offset).max(last_timed) >= Some(from))
    }

    /// Whether `leader-epoch-checkpoint` names this batch. A log's first one has no index entry.
    async fn begins_listed_epoch(&self, batch: &BatchHeader) -> Result<bool, LogError> {
        let file = read_small(&self.dir().join(LEADER_EPOCH_CHECKPOINT)).await?.unwrap_or_default();
        let listed = LeaderEpochs::from_file(&String::from_utf8_lossy(&file)).unwrap_or_default();
        let own =
            EpochStart { epoch: batch.partition_leader_epoch, start_offset: batch.base_offset };
        Ok(listed.entries().contains(&own))
    }

    /// The position and the header of the batch at `from`, if it follows the checkpointed ones.
    async fn first_in_active(&self, from: i64) -> Result<Option<(u64, BatchHeader)>, LogError> {
        let active = self.inner.borrow().state.active;
        let mut scan = scan(&self.dir(), active.base_offset, active.log_bytes.into()).await?;
        while let Some(header) = valid_header(&mut scan).await? {
            if header.next_offset() > from {
                return Ok((header.base_offset == from).then_some((scan.position, header)));
            }
            scan.skip(&header);
        }
        Ok(None)
    }

    async fn keep_surplus(&self, from: i64, listing: &mut Listing) -> Result<(), LogError> {
        let dir = self.dir();
        let _in_progress = Rc::clone(&self.store.setting_aside);
        let is_replicated = self.inner.borrow().is_surplus_replicated;
        let suffix = if is_replicated { UNCONFIRMED_DIR_SUFFIX } else { STRAY_DIR_SUFFIX };
        let stray = unique_path(&dir, suffix);
        if let Err(error) = self.copy_active(from, listing, &stray).await {
            // On a full disk every attempt would leave a part behind.
            let _ = fs::remove_dir_all(&stray).await;
            return Err(error);
        }
        if is_replicated {
            self.store.report_unconfirmed_stray(&stray);
        } else {
            tracing::error!(
                dir = %dir.display(), offset = from,
                "the partition's files are newer than the WAL, which was put back to a backup or \
                 has lost writes; the partition continues at this offset without its later records"
            );
            self.store.report_stray(&stray);
        }
        let active = self.inner.borrow().state.active.base_offset;
        let later = listing.keys().filter(|(base, kind)| *base > active && *kind == FileKind::Log);
        for (base, kind) in later.copied().collect::<Vec<_>>() {
            let path = self.path(base, kind);
            let renamed = fs::rename(&path, segment_path(&stray, base, kind)).await;
            renamed.map_err(LogError::io("rename", &path))?;
            listing.remove(&(base, kind));
        }
        for dir in [&stray, &*dir] {
            fs::sync_dir(dir).await.map_err(LogError::io("sync", dir))?;
        }
        Ok(())
    }

    /// Durably creates `stray`, with what a truncation would take from the active segment.
    async fn copy_active(
        &self,
        from: i64,
        listing: &Listing,
        stray: &Path,
    ) -> Result<(), LogError> {
        self.store.create_log_dir(stray).await?;
        let active = self.inner.borrow().state.active;
        let bytes = listing.get(&(active.base_offset, FileKind::Log)).map_or(0, |it| it.bytes);
        let next = (active.base_offset + 1, FileKind::Log);
        let next = listing.range(next..).find(|(it, _)| it.1 == FileKind::Log).map(|(it, _)| it.0);
        if bytes > u64::from(active.log_bytes) && next.is_none_or(|next| next > from) {
            // Compaction may have moved the batches since the checkpoint.
            let first = self.first_in_active(from).await?;
            let (position, base) = first.map_or((0, active.base_offset), |(at, _)| (at, from));
            let source = self.path(active.base_offset, FileKind::Log);
            let target = segment_path(stray, base, FileKind::Log);
            copy(&source, position, &target).await.map_err(LogError::io("write", &target))?;
        }
        if let Some(base) = self.compacted_into(from, listing).await? {
            let source = self.path(base, FileKind::Log);
            let target = segment_path(stray, base, FileKind::Log);
            copy(&source, 0, &target).await.map_err(LogError::io("write", &target))?;
        }
        finish_stray(stray, &self.topic_id()).await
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

/// The header of the first valid batch that begins a segment of a partition directory.
pub async fn first_batch_in(dir: &Path) -> Result<Option<BatchHeader>, LogError> {
    for entry in fs::read_dir(dir).await.map_err(LogError::io("list", dir))? {
        let Some((base, FileKind::Log)) = file_names::parse(&entry.name) else { continue };
        let mut cursor = scan(dir, base, 0).await?;
        match cursor.next_verified().await {
            // No checksum covers the base offset, which a power loss may have zeroed.
            Ok(Some((header, _))) if header.base_offset >= base => return Ok(Some(header)),
            Err(error) if !error.is_corruption() => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(None)
}

/// The header of the last valid batch in a partition directory, whatever any checkpoint says.
pub async fn last_batch_in(dir: &Path) -> Result<Option<BatchHeader>, LogError> {
    let listed = match fs::read_dir(dir).await.map_err(LogError::io("list", dir)) {
        Err(error) if error.is_not_found() => return Ok(None),
        listed => listed?,
    };
    for entry in listed.iter().rev() {
        if let Some((base, FileKind::Log)) = file_names::parse(&entry.name)
            && let Some(batch) = last_batch_of(dir, base).await?
        {
            return Ok(Some(batch));
        }
    }
    Ok(None)
}

async fn last_batch_of(dir: &Path, base: i64) -> Result<Option<BatchHeader>, LogError> {
    let indexed = last_index_entry(dir, base).await?.map(|(_, position)| position);
    for position in indexed.into_iter().chain([0]) {
        let (mut scan, mut last) = (scan(dir, base, position).await?, None);
        loop {
            match scan.next_verified().await {
                Ok(Some((header, _))) => last = Some(header),
                Err(error) if !error.is_corruption() => return Err(error),
                Ok(None) | Err(_) => break,
            }
            runtime::task::yield_if_needed().await;
        }
        if last.is_some() {
            return Ok(last);
        }
    }
    Ok(None)
}

/// The offset and the position in the last entry of a segment's index.
async fn last_index_entry(dir: &Path, base: i64) -> Result<Option<(i64, u64)>, LogError> {
    let index = read_small(&segment_path(dir, base, FileKind::Index)).await?.unwrap_or_default();
    let entries = (0..index.len() / offset_index::ENTRY_BYTES).rev();
    // A power loss may leave zeros, and no entry points to the first batch.
    let last = entries.map(|at| offset_index::entry(&index, at)).find(|(_, at)| *at > 0);
    Ok(last.map(|(relative, position)| (base + i64::from(relative), u64::from(position))))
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

async fn scan(dir: &Path, base: i64, position: u64) -> Result<SegmentScan, LogError> {
    let path = segment_path(dir, base, FileKind::Log);
    let file = File::open(&path, &OpenOptions::READ).await.map_err(LogError::io("open", &path))?;
    let bytes = file.len().await.map_err(LogError::io("stat", &path))?;
    Ok(SegmentScan::new(Rc::new(file), path, position, bytes, SEARCH_BYTES))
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
