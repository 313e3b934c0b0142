//! The file systems that hold a shard's logs.
//!
//! With one drive, a failed file system sync fails the whole store. With several it fails only the
//! logs on that drive.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use runtime::fs::{self, FileSystem};

use super::error::LogError;
use super::partition_log::Log;
use super::store::LogStore;

/// Every drive has this file at its top.
const DRIVE_MARKER: &str = "meta.properties";

/// A data directory whose file system can be synced as a whole.
pub(super) struct Volume {
    dir: PathBuf,
    file_system: FileSystem,
    /// The error of a failed sync.
    failed: RefCell<Option<LogError>>,
}

impl Volume {
    pub async fn sync(&self) -> Result<(), LogError> {
        self.file_system.sync().await.map_err(|error| {
            let failed = LogError::Failed { file: self.dir.clone(), message: error.to_string() };
            self.failed.borrow_mut().get_or_insert(failed).clone()
        })
    }

    /// Fails if an earlier sync failed.
    pub fn check(&self) -> Result<(), LogError> {
        self.failed.borrow().clone().map_or(Ok(()), Err)
    }
}

/// Some logs on one volume, with their positions in a list of logs.
pub(super) struct VolumeLogs {
    /// `None` for the logs that can only be synced one by one.
    pub volume: Option<Rc<Volume>>,
    pub logs: Vec<Rc<Log>>,
    pub positions: Vec<usize>,
}

/// One drive may be mounted inside another, so a common prefix is not enough. Spill logs are in the
/// drive's private directory.
pub(super) fn is_on_drive(log_dir: &Path, drive: &Path) -> bool {
    let Some(parent) = log_dir.parent() else { return false };
    parent == drive || (parent.ends_with(".millrace") && parent.parent() == Some(drive))
}

impl LogStore {
    /// Opens the file system of `data_dir`, so that [`LogStore::sync_all`] and
    /// [`LogStore::make_dirs`] can use `syncfs`. Call it before anything is written there.
    pub async fn open_file_system(&self, data_dir: &Path) -> Result<(), LogError> {
        self.close_file_system(data_dir);
        let opened = FileSystem::open(data_dir).await.map_err(LogError::io("open", data_dir))?;
        self.volumes.borrow_mut().extend(opened.map(|file_system| {
            Rc::new(Volume { dir: data_dir.to_owned(), file_system, failed: RefCell::new(None) })
        }));
        Ok(())
    }

    /// Releases the file system of a drive that has failed.
    pub fn close_file_system(&self, data_dir: &Path) {
        self.volumes.borrow_mut().retain(|volume| volume.dir != data_dir);
    }

    /// Closes the segments on these drives. Until the next call, they are open only during an
    /// operation.
    pub fn set_failed_drives(&self, drives: Vec<PathBuf>) {
        self.files.set_failed_drives(drives);
    }

    /// Declares that the logs are on several drives, any of which may fail or vanish.
    pub fn use_several_drives(&self) {
        self.has_several_drives.set(true);
    }

    /// The data directories whose file system has failed a sync.
    pub fn failed_file_systems(&self) -> Vec<PathBuf> {
        let volumes = self.volumes.borrow();
        volumes.iter().filter(|it| it.check().is_err()).map(|it| it.dir.clone()).collect()
    }

    /// Groups logs by their volume.
    pub(super) fn by_volume(&self, logs: &[Rc<Log>]) -> Vec<VolumeLogs> {
        let empty = |volume| VolumeLogs { volume, logs: Vec::new(), positions: Vec::new() };
        let volumes = self.volumes.borrow();
        let mut groups: Vec<_> =
            volumes.iter().cloned().map(Some).chain([None]).map(empty).collect();
        for (position, log) in logs.iter().enumerate() {
            let nth = match self.has_several_drives.get() {
                true => volumes.iter().position(|volume| is_on_drive(&log.dir(), &volume.dir)),
                false => Some(0),
            };
            let group = &mut groups[nth.unwrap_or(volumes.len())];
            group.logs.push(log.clone());
            group.positions.push(position);
        }
        groups
    }

    /// Creates the directory of a log. With several drives, that must not recreate a drive that
    /// was removed, or fill the mount point of one that was unmounted.
    pub(super) async fn create_log_dir(&self, dir: &Path) -> Result<(), LogError> {
        let mut has_drive = !self.has_several_drives.get();
        // A spill log is one level further down.
        for drive in dir.ancestors().skip(1).take(2) {
            has_drive = has_drive
                || fs::exists(drive.join(DRIVE_MARKER))
                    .await
                    .map_err(LogError::io("stat", drive))?;
        }
        if !has_drive {
            let gone = std::io::Error::new(ErrorKind::NotConnected, "its drive is gone");
            return Err(LogError::io("create", dir)(gone));
        }
        fs::create_dir_all(dir).await.map_err(LogError::io("create", dir))
    }
}
