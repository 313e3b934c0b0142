//! The directory of one log: its place, its owner, and the operations on its segment files.
//!
//! Owned by the log's shard. Invariants:
//! - Every file that was written or truncated here is in [`DirtyFiles`] until it is synced.
//! - A failed sync closes the directory, because the kernel reports a lost write only once.

use std::cell::{Cell, Ref, RefCell};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use runtime::Mutant;
use runtime::fs::{self, File, OpenOptions};

use super::dirty_files::DirtyFiles;
use super::error::LogError;
use super::file_names::{DELETED_SUFFIX, FileKind, PARTITION_METADATA, segment_path, with_suffix};
use super::partition_metadata::{self, DirOwner, TopicId, owner_of_dir};
use super::removal::{RenameReason, rename_if, sync_parents};
use super::segment_check::missing_file;
use super::segment_scan::SegmentScan;
use super::state::ActiveState;
use super::store::LogStore;
use crate::checkpoint::{ChangeMark, Tracked};

const WRITE: OpenOptions = OpenOptions { write: true, read: false, ..OpenOptions::READ };

/// The directory of one log.
pub(super) struct LogDir {
    pub store: Rc<LogStore>,
    pub topic_id: TopicId,
    /// `file.delete.delay.ms`.
    pub delete_delay: Cell<Duration>,
    /// Identifies the directory's descriptors and cached batches in the store.
    pub id: u64,
    path: RefCell<Rc<PathBuf>>,
    status: Tracked<Status>,
}

#[derive(Default)]
struct Status {
    failed: Option<LogError>,
    dirty: DirtyFiles,
    creation: Creation,
}

/// How far this log has created the directory.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Creation {
    #[default]
    NotBegun,
    /// The log owns the directory even without `partition.metadata`.
    Begun,
    /// Its name and `partition.metadata` are durable.
    Durable,
}

impl LogDir {
    pub fn new(store: &Rc<LogStore>, path: PathBuf, topic_id: TopicId, delay: Duration) -> LogDir {
        LogDir {
            store: Rc::clone(store),
            topic_id,
            delete_delay: Cell::new(delay),
            id: store.next_log.replace(store.next_log.get() + 1),
            path: RefCell::new(Rc::new(path)),
            status: Tracked::new(Status::default()),
        }
    }

    pub fn track_changes(&self, mark: &Rc<ChangeMark>) {
        self.status.track(mark);
    }

    pub fn path(&self) -> Rc<PathBuf> {
        Rc::clone(&self.path.borrow())
    }

    pub fn set_path(&self, path: PathBuf) {
        self.path.replace(Rc::new(path));
    }

    /// The path of a segment's file.
    pub fn file(&self, base: i64, kind: FileKind) -> PathBuf {
        segment_path(&self.path.borrow(), base, kind)
    }

    pub fn dirty(&self) -> Ref<'_, DirtyFiles> {
        Ref::map(self.status.borrow(), |status| &status.dirty)
    }

    pub fn update_dirty<T>(&self, update: impl FnOnce(&mut DirtyFiles) -> T) -> T {
        update(&mut self.status.borrow_mut().dirty)
    }

    /// Fails with the error that closed the directory, if any.
    pub fn check(&self) -> Result<(), LogError> {
        self.status.borrow().failed.clone().map_or(Ok(()), Err)
    }

    pub fn is_offline(&self) -> bool {
        matches!(self.status.borrow().failed, Some(LogError::Offline { .. }))
    }

    /// Closes the directory after a failed sync of `path`, unless it is closed already.
    pub fn fail(&self, path: &Path, error: &io::Error) -> LogError {
        let failed = LogError::Failed { file: path.to_path_buf(), message: error.to_string() };
        self.status.borrow_mut().failed.get_or_insert(failed).clone()
    }

    /// The error for a failed write to a segment, which may have been a failed sync.
    pub fn write_failed(&self, path: &Path, error: io::Error) -> LogError {
        match fs::FailedSync::caused(&error) {
            true => self.fail(path, &error),
            false => LogError::io("write", path)(error),
        }
    }

    /// Closes the directory for good.
    pub fn mark_deleted(&self) {
        let dir = self.path().to_path_buf();
        self.status.borrow_mut().failed = Some(LogError::Deleted { dir });
    }

    /// Closes the directory until [`LogDir::reopen`].
    pub fn take_offline(&self) {
        let dir = self.path().to_path_buf();
        self.status.borrow_mut().failed = Some(LogError::Offline { dir });
        self.close_files();
    }

    /// Forgets the failure and the unsynced writes, which the log then truncates.
    pub fn reopen(&self) {
        let creation = self.status.borrow().creation.min(Creation::Begun);
        *self.status.borrow_mut() = Status { creation, ..Status::default() };
        self.close_files();
    }

    pub fn close_files(&self) {
        self.store.files.close_log(self.id);
    }

    /// Must follow the replacement or deletion of any of the segment's files.
    pub fn close_segment(&self, base: i64) {
        self.store.files.close_segment(self.id, base);
    }

    /// The cached descriptor of a segment's file, and its path.
    pub async fn open(
        &self,
        base: i64,
        kind: FileKind,
        create: bool,
    ) -> Result<(Rc<File>, PathBuf), LogError> {
        let (key, path) = ((self.id, base, kind), self.file(base, kind));
        let mut is_missing = false;
        loop {
            match self.store.files.open(key, &path, is_missing).await {
                Err(error) if create && !is_missing && error.is_not_found() => is_missing = true,
                opened => return Ok((opened?, path)),
            }
            if !Mutant::NewSegmentNameNotSynced.is_on() {
                self.update_dirty(DirtyFiles::distrust_names);
            }
        }
    }

    /// Like [`LogDir::open`], for a file whose absence is corruption.
    pub async fn open_required(
        &self,
        base: i64,
        kind: FileKind,
    ) -> Result<(Rc<File>, PathBuf), LogError> {
        self.open(base, kind, false).await.map_err(missing_file)
    }

    /// A cursor over these bytes of segment `base`.
    pub async fn scan(
        &self,
        base: i64,
        bytes: Range<u64>,
        read_bytes: usize,
    ) -> Result<SegmentScan, LogError> {
        let (file, path) = self.open_required(base, FileKind::Log).await?;
        Ok(SegmentScan::new(file, path, bytes.start, bytes.end, read_bytes))
    }

    /// Writes to a file of a segment, creating the file if necessary.
    pub async fn write(
        &self,
        base: i64,
        kind: FileKind,
        position: u64,
        bufs: Vec<Bytes>,
    ) -> Result<(), LogError> {
        self.write_untracked(base, kind, position, bufs).await?;
        self.update_dirty(|dirty| dirty.mark(base, kind));
        Ok(())
    }

    /// Like [`LogDir::write`], for bytes that no state relies on, and so no sync has to cover.
    pub async fn write_untracked(
        &self,
        base: i64,
        kind: FileKind,
        position: u64,
        bufs: Vec<Bytes>,
    ) -> Result<(), LogError> {
        let (file, path) = self.open(base, kind, true).await?;
        file.write_vectored_at(position, bufs).await.map_err(|e| self.write_failed(&path, e))
    }

    pub async fn truncate(&self, base: i64, kind: FileKind, bytes: u64) -> Result<(), LogError> {
        let path = self.file(base, kind);
        let file = File::open(&path, &WRITE).await.map_err(LogError::io("open", &path))?;
        file.set_len(bytes).await.map_err(LogError::io("truncate", &path))?;
        self.update_dirty(|dirty| dirty.mark(base, kind));
        Ok(())
    }

    /// Removes what a failed write or a discarded extent left after the end of the active segment.
    pub async fn truncate_after(&self, active: &ActiveState) -> Result<(), LogError> {
        let (base, expected) = (active.base_offset, u64::from(active.log_bytes));
        let (file, path) = self.open(base, FileKind::Log, true).await?;
        match file.len().await.map_err(LogError::io("stat", &path))? > expected {
            true => self.truncate(base, FileKind::Log, expected).await,
            false => Ok(()),
        }
    }

    /// Renames a segment file to `.deleted`. The reaper removes it, now or after a restart.
    pub async fn schedule_deletion(&self, base: i64, kind: FileKind) -> Result<(), LogError> {
        let path = self.file(base, kind);
        let to_delete = with_suffix(&path, DELETED_SUFFIX);
        match fs::rename(&path, &to_delete).await {
            Ok(()) => self.store.reaper.add_file(to_delete, self.delete_delay.get()),
            // The longer name may need another block of the directory.
            Err(error) if error.kind() == ErrorKind::StorageFull => {
                fs::remove_file(&path).await.map_err(LogError::io("delete", &path))?;
            }
            // Not every segment has every file.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(LogError::io("rename", &path)(error)),
        }
        Ok(())
    }

    pub async fn sync_file(&self, base: i64, kind: FileKind) -> Result<(), LogError> {
        let path = self.file(base, kind);
        let file = if kind == FileKind::Snapshot {
            File::open(&path, &WRITE).await.map(Rc::new).map_err(LogError::io("open", &path))
        } else {
            self.store.files.open((self.id, base, kind), &path, false).await
        };
        match file {
            _ if Mutant::CheckpointWithoutSync.is_on() => Ok(()),
            // Retention has already deleted the file.
            Err(error) if error.is_not_found() => Ok(()),
            Err(error) => Err(error),
            Ok(file) => file.sync_data().await.map_err(|error| self.fail(&path, &error)),
        }
    }

    /// Makes the names of written files durable. A failure closes the directory.
    pub async fn sync_new_names(&self) -> Result<(), LogError> {
        let dir = self.path();
        fs::sync_dir(&**dir).await.map_err(|error| self.fail(&dir, &error))
    }

    /// Makes renames durable. The caller may retry after a failure.
    pub async fn sync_renames(&self) -> Result<(), LogError> {
        let dir = self.path();
        fs::sync_dir(&**dir).await.map_err(LogError::io("sync", &dir))
    }

    pub async fn exists(&self) -> Result<bool, LogError> {
        exists(&self.path()).await
    }

    /// Makes sure that the directory exists and is this log's. `is_empty`: no checkpoint has data.
    pub async fn claim(&self, is_empty: bool) -> Result<(), LogError> {
        // The reconciliation that follows may rename and remove files.
        self.update_dirty(DirtyFiles::distrust_names);
        let dir = self.path();
        if self.exists().await? {
            if !is_empty || self.status.borrow().creation == Creation::Durable {
                return self.check_owner().await;
            }
            if self.set_foreign_dir_aside().await? {
                // The process that created it may have exited before it synced the name.
                return sync_parents(std::iter::once(dir.as_path())).await;
            }
        }
        self.create().await?;
        self.write_owner_file().await?;
        sync_parents(std::iter::once(dir.as_path())).await
    }

    /// Fails if another topic owns the directory. A deleted log may still receive writes after a
    /// new topic of the same name has taken over the directory.
    async fn check_owner(&self) -> Result<(), LogError> {
        match owner_of_dir(&self.path()).await? {
            DirOwner::Topic(owner)
                if partition_metadata::is_corrupt_form(&owner, &self.topic_id) =>
            {
                tracing::warn!(dir = %self.path().display(), "corrected a corrupt topic id; check this node's disk");
                self.write_owner_file().await
            }
            DirOwner::Topic(owner) if owner != self.topic_id => {
                self.mark_deleted();
                self.check()
            }
            // The file was removed; the checkpoint shows who owns the directory.
            DirOwner::Unknown if !exists(&self.owner_file().0).await? => {
                self.write_owner_file().await
            }
            DirOwner::Topic(_) | DirOwner::Unfinished(_) | DirOwner::Unknown => Ok(()),
        }
    }

    /// Moves the directory away unless it is the log's own. It is deleted only if it is empty or
    /// its topic was deleted. Returns whether the log's own directory exists.
    async fn set_foreign_dir_aside(&self) -> Result<bool, LogError> {
        let (dir, store) = (self.path(), &self.store);
        loop {
            let (found, deletion) = match owner_of_dir(&dir).await {
                Ok(DirOwner::Topic(id)) if id == self.topic_id => return Ok(true),
                Ok(DirOwner::Topic(id)) => {
                    (Some(id), store.deletion_of_topic.get().and_then(|deletion| deletion(id)))
                }
                Ok(DirOwner::Unfinished(proof)) => (None, Some(RenameReason::deletion(proof))),
                Ok(DirOwner::Unknown) => (None, None),
                Err(error) if error.is_not_found() => return Ok(false),
                Err(error) => return Err(error),
            };
            let reason = deletion.unwrap_or(RenameReason::Stray);
            // The shard that hosted the other topic may rename it meanwhile.
            if let Some(renamed) = rename_if(&dir, reason, move |owner| owner == found).await? {
                sync_parents(std::iter::once(&*renamed)).await?;
                store.follow_rename(renamed, reason, self.delete_delay.get());
                return Ok(false);
            }
        }
    }

    async fn create(&self) -> Result<(), LogError> {
        let creation = self.status.borrow().creation.max(Creation::Begun);
        self.status.borrow_mut().creation = creation;
        self.store.create_log_dir(&self.path()).await
    }

    /// The path and content of `partition.metadata`.
    fn owner_file(&self) -> (PathBuf, String) {
        (self.path().join(PARTITION_METADATA), partition_metadata::to_file(&self.topic_id))
    }

    async fn write_owner_file(&self) -> Result<(), LogError> {
        let (path, text) = self.owner_file();
        fs::write_atomic(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))
    }

    /// Creates the directory and a temporary `partition.metadata`, without a sync. Returns false if
    /// the directory exists.
    pub async fn begin_creation(&self) -> Result<bool, LogError> {
        if self.exists().await? {
            return Ok(false);
        }
        self.create().await?;
        let (path, text) = self.owner_file();
        fs::write_temp_file(&path, text.as_bytes()).await.map_err(LogError::io("write", &path))?;
        Ok(true)
    }

    /// Renames the temporary `partition.metadata` into place.
    pub async fn place_owner_file(&self) -> Result<(), LogError> {
        let (path, _) = self.owner_file();
        // Retention or the cleaner may have claimed the directory since `begin_creation`.
        if exists(&path).await? {
            return Ok(());
        }
        let temp_path = fs::temp_path(&path);
        fs::rename(&temp_path, &path).await.map_err(LogError::io("rename", &temp_path))
    }

    /// Records the outcome of [`LogDir::place_owner_file`] and of the sync after it.
    pub fn finish_creation(&self, is_durable: bool) {
        self.status.borrow_mut().creation =
            if is_durable { Creation::Durable } else { Creation::Begun };
    }

    /// Closes the directory for good and renames it, if it exists; the name is not durable yet.
    ///
    /// A new topic of the same name may already have renamed it and created its own directory.
    pub async fn close_and_rename(
        &self,
        reason: RenameReason,
    ) -> Result<Option<PathBuf>, LogError> {
        if !self.is_offline() {
            self.check()?;
        }
        let (own, began) = (self.topic_id, self.status.borrow().creation >= Creation::Begun);
        self.mark_deleted();
        self.close_files();
        rename_if(&self.path(), reason, move |owner| owner.map_or(began, |it| it == own)).await
    }
}

async fn exists(path: &Path) -> Result<bool, LogError> {
    fs::exists(path).await.map_err(LogError::io("stat", path))
}
