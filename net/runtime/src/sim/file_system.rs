//! Syncs a whole simulated disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::disk_faults::DiskOperation;
use super::file::{disk, operate};
use super::kernel::{Kernel, Location};
use crate::fs::DriveQueue;

pub struct FileSystem {
    /// Identifies the drive among those of all worlds.
    queue: Arc<DriveQueue>,
    process: Location,
    dir: PathBuf,
}

impl FileSystem {
    pub async fn open(dir: &Path) -> io::Result<Option<FileSystem>> {
        let disk = disk();
        disk.borrow().find(dir)?.directory()?;
        let queue = Arc::clone(&disk.borrow_mut().drive_of(dir).queue);
        Ok(Some(FileSystem { queue, process: Kernel::current().location(), dir: dir.to_owned() }))
    }

    pub fn is_same(&self, other: &FileSystem) -> bool {
        Arc::ptr_eq(&self.queue, &other.queue)
            && (self.process, &self.dir) == (other.process, &other.dir)
    }

    /// Syncs the files one by one, then the directories. Each step takes time, and may crash the
    /// machine or fail. A failed file does not stop the others, but its error is returned.
    pub async fn sync(&self) -> io::Result<()> {
        let disk = disk();
        let mut unsynced = disk.borrow().unsynced();
        if let Some((volume, _)) = disk.borrow().volume_of(&self.dir) {
            unsynced.files.retain(|file| file.path.starts_with(volume));
        }
        let mut failed = None;
        for file in unsynced.files {
            let synced = operate(&disk, DiskOperation::Sync, &file.path, 10).await;
            file.end(synced.is_ok());
            failed = failed.or(synced.err());
        }
        operate(&disk, DiskOperation::Sync, &self.dir, 11).await?;
        match failed {
            Some(error) => Err(error),
            None => {
                disk.borrow_mut().names_synced(unsynced.names);
                Ok(())
            }
        }
    }
}
