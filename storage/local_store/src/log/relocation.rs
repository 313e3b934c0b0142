//! Moves a log to another drive while it is in use (KIP-113).
//!
//! Files are copied into `<name>.<32 hex>-future` in passes, without a lock. Each pass copies what
//! has changed since the one before. The last pass holds the log's locks, and then the copy is
//! renamed and the log switches to it. The old directory stays valid for the last checkpoint: the
//! caller deletes it after the next one. Future directories are garbage after a restart.
//!
//! An unreadable block is copied as zeros, so the caller must then keep the old directory.
//!
//! The last pass also copies the extents past the log's end, so the WAL's references resolve in both
//! directories. An earlier pass cannot, because another leader may still replace them.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use runtime::Mutant;
use runtime::fs::{self, ALIGNMENT, File, OpenOptions};

use super::error::LogError;
use super::file_names::{self, FileKind, LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};
use super::partition_log::Log;
use super::readable::read_with_zeros;
use super::removal::{RenameReason, unique_path};

/// The suffix of a directory that a log is being copied to.
pub const FUTURE_DIR_SUFFIX: &str = "-future";
/// Bytes per step.
const STEP_BYTES: u64 = 1 << 20;
/// The copy is synced after this many bytes, so that no single sync takes long.
const UNSYNCED_BYTES_MAX: u64 = 16 << 20;

/// The progress of one file.
#[derive(Clone, Copy)]
struct FileProgress {
    /// The bytes to copy and the time of the last write, as of the last pass.
    version: (u64, i64),
    /// [`None`] if the file has to be created or replaced.
    copied: Option<u64>,
}

/// A copy of a log that is in progress. The log must not go offline meanwhile.
pub struct Relocation {
    log: Rc<Log>,
    future: PathBuf,
    files: BTreeMap<String, FileProgress>,
    /// The files that this pass has yet to copy.
    queue: VecDeque<String>,
    /// The name and the size of the active segment's file at the last pass.
    active: Option<(String, u64)>,
    /// The log's generation at the last pass.
    generation: u64,
    unsynced_bytes: u64,
    has_met_bad_sector: bool,
}

impl Relocation {
    /// Begins to copy `log` to the data directory `drive`.
    pub async fn begin(log: Rc<Log>, drive: &Path) -> Result<Relocation, LogError> {
        let name = drive.join(log.dir().file_name().unwrap_or_default());
        let future = unique_path(&name, FUTURE_DIR_SUFFIX);
        log.dir.store.create_log_dir(&future).await?;
        Ok(Relocation {
            log,
            future,
            files: BTreeMap::new(),
            queue: VecDeque::new(),
            active: None,
            generation: 0,
            unsynced_bytes: 0,
            has_met_bad_sector: false,
        })
    }

    /// Whether the copy has zeros for a block of batches that could not be read.
    pub fn has_met_bad_sector(&self) -> bool {
        self.has_met_bad_sector
    }

    /// Begins a pass, and returns the bytes that it has to copy.
    pub async fn begin_pass(&mut self) -> Result<u64, LogError> {
        let log = self.log.clone();
        let _permit = log.lock().await?;
        self.list_changes(false).await
    }

    /// The bytes of batches that the copy holds.
    pub fn copied_bytes(&self) -> u64 {
        let segments = self.files.iter().filter(|(name, _)| name.ends_with(FileKind::Log.suffix()));
        segments.filter_map(|(_, file)| file.copied).sum()
    }

    /// The caller holds the log's lock.
    async fn list_changes(&mut self, is_last: bool) -> Result<u64, LogError> {
        self.log.prepare().await?;
        self.log.flush_indexes().await?;
        let dir = self.log.dir();
        let listed = fs::read_dir(&**dir).await.map_err(LogError::io("list", &dir))?;
        let (active, generation, stable_from) = {
            let inner = self.log.inner.borrow();
            (
                inner.segments.state().active,
                inner.segments.generation(),
                inner.checkpointed.active_base(),
            )
        };
        let is_rewritten = std::mem::replace(&mut self.generation, generation) != generation;
        let mut before = std::mem::take(&mut self.files);
        self.queue.clear();
        self.active = None;
        let mut remaining = 0;
        for entry in listed {
            let file = file_names::parse(&entry.name);
            if file.is_none()
                && ![PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT].contains(&&*entry.name)
            {
                continue;
            }
            // A failed append may have left bytes after the end, which the next one overwrites.
            let is_active = file == Some((active.base_offset, FileKind::Log));
            let len = if is_active { entry.len.min(active.log_bytes.into()) } else { entry.len };
            if is_active {
                self.active = Some((entry.name.clone(), entry.len));
            }
            let version = (len, entry.modified_ms);
            let only_grew =
                matches!(file, Some((base, FileKind::Log)) if base >= stable_from || !is_rewritten);
            let copied = match before.remove(&entry.name) {
                // These files are replaced with ones of the same length.
                _ if file.is_none() && is_last => None,
                Some(old) if old.version == version || only_grew => {
                    old.copied.filter(|it| *it <= len)
                }
                _ => None,
            };
            if copied != Some(len) {
                remaining += len - copied.unwrap_or(0);
                self.queue.push_back(entry.name.clone());
            }
            self.files.insert(entry.name, FileProgress { version, copied });
        }
        for name in before.keys() {
            let path = self.future.join(name);
            match fs::remove_file(&path).await.map_err(LogError::io("delete", &path)) {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => {}
            }
        }
        Ok(remaining)
    }

    /// Copies the next bytes, and returns their number; `None` at the end of the pass.
    pub async fn step(&mut self) -> Result<Option<u64>, LogError> {
        let Some(name) = self.queue.front().cloned() else { return Ok(None) };
        let FileProgress { version: (len, _), copied } = self.files[&name];
        let (from, to) = (self.log.dir().join(&name), self.future.join(&name));
        let position = copied.unwrap_or(0);
        let wanted = (len - position).min(STEP_BYTES);
        let read = self.read(&name, position, wanted as usize);
        let bytes = match read.await.map_err(LogError::io("read", &from)) {
            Err(error) if !error.is_not_found() => return Err(error),
            read => read.ok().filter(|bytes| bytes.len() as u64 == wanted),
        };
        let copied_now = bytes.as_ref().map(|_| position + wanted);
        if let Some(bytes) = bytes {
            self.unsynced_bytes += wanted;
            let syncs = copied_now == Some(len) || self.unsynced_bytes >= UNSYNCED_BYTES_MAX;
            let write = async {
                let options = OpenOptions { truncate: copied.is_none(), ..OpenOptions::REPLACE };
                let file = File::open(&to, &options).await?;
                if wanted > 0 {
                    file.write_all_at(position, bytes).await?;
                }
                if syncs {
                    file.sync_data().await?;
                    file.drop_cached(0, position + wanted);
                }
                io::Result::Ok(())
            };
            write.await.map_err(LogError::io("write", &to))?;
            self.unsynced_bytes *= u64::from(!syncs);
        }
        // Without bytes the file was deleted or replaced, which the next pass finds.
        self.files.entry(name).and_modify(|file| file.copied = copied_now);
        if copied_now.is_none_or(|copied| copied == len) {
            self.queue.pop_front();
        }
        Ok(Some(wanted))
    }

    async fn read(&mut self, name: &str, position: u64, len: usize) -> io::Result<Bytes> {
        let file = File::open(self.log.dir().join(name), &OpenOptions::READ).await?;
        let (bytes, unreadable_bytes) = read_with_zeros(&file, position, len).await?;
        if unreadable_bytes == 0 {
            return Ok(bytes);
        }

        // A drive that reads nothing is failing, and may come back with all records.
        let is_derived = !name.ends_with(FileKind::Log.suffix()) && name != PARTITION_METADATA;
        if unreadable_bytes == len && (!is_derived || len > ALIGNMENT) {
            return file.read_at(position, len).await;
        }
        self.has_met_bad_sector |= !is_derived;
        Ok(bytes)
    }

    /// Copies the rest and switches the log to the copy. Returns false, and changes nothing, while
    /// compaction, retention or a repair is at work, or if more than `bytes_max` are left.
    pub async fn finish(&mut self, bytes_max: u64) -> Result<bool, LogError> {
        let log = self.log.clone();
        let Some(_maintenance) = log.maintenance.try_acquire(1) else { return Ok(false) };
        let _permit = log.lock().await?;
        log.prepare().await?;
        // They would make the old directory look like the last copy of some records.
        log.truncate_discarded().await?;
        if self.list_changes(true).await? > bytes_max {
            return Ok(false);
        }
        if !self.copy_queued().await? || !self.copy_extents().await? {
            return Ok(false);
        }
        fs::sync_dir(&self.future).await.map_err(LogError::io("sync", &self.future))?;
        let dir = self.future.with_file_name(log.dir().file_name().unwrap_or_default());
        // The caller deletes the copies that it can prove obsolete before it begins.
        let earlier_copy = [(dir.clone(), log.topic_id())];
        log.dir.store.rename_topic_dirs(&earlier_copy, RenameReason::Stray).await?;
        fs::rename(&self.future, &dir).await.map_err(LogError::io("rename", &self.future))?;
        // From here on, a failure has to remove the copy under its new name.
        self.future = dir.clone();
        let drive = dir.parent().unwrap_or(&dir);
        fs::sync_dir(drive).await.map_err(LogError::io("sync", drive))?;
        log.dir.check()?;
        log.set_dir(dir);
        log.forget_listing();
        Ok(true)
    }

    /// Ends the pass. Returns whether all files are complete.
    async fn copy_queued(&mut self) -> Result<bool, LogError> {
        while self.step().await?.is_some() {}
        Ok(self.files.values().all(|file| file.copied == Some(file.version.0)))
    }

    /// Extends the complete copy by the bytes that are written ahead: at most what one flush takes,
    /// and the uncommitted batches. The caller holds the log's lock.
    async fn copy_extents(&mut self) -> Result<bool, LogError> {
        if let Some((name, file_bytes)) = self.active.take()
            && let Some(file) = self.files.get_mut(&name)
            && !Mutant::RelocationDropsExtents.is_on()
        {
            file.version.0 = file_bytes.min(self.log.extents_end().1.into());
            self.queue.extend((file.copied < Some(file.version.0)).then_some(name));
        }
        self.copy_queued().await
    }

    /// Keeps the unfinished copy as a stray directory, because its source has failed.
    pub async fn keep(self) -> Result<(), LogError> {
        self.log.dir.store.dispose_of(&[self.future], RenameReason::Stray).await
    }

    /// Removes the unfinished copy.
    pub async fn abort(self) {
        if let Err(error) = fs::remove_dir_all(&self.future).await {
            tracing::debug!(dir = %self.future.display(), %error, "failed to remove a future log");
        }
    }
}
