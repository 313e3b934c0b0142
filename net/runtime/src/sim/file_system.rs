//! Syncs a whole simulated disk.

use std::cell::RefCell;
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::disk::Disk;
use super::disk_faults::DiskOperation;
use super::file::{disk, operate};

pub struct FileSystem {
    disk: Rc<RefCell<Disk>>,
    dir: PathBuf,
}

impl FileSystem {
    pub async fn open(dir: &Path) -> io::Result<Option<FileSystem>> {
        let disk = disk();
        disk.borrow().find(dir)?.directory()?;
        Ok(Some(FileSystem { disk, dir: dir.to_owned() }))
    }

    /// Syncs the files one by one, then the directories. Each step takes time, and may crash the
    /// machine or fail. A failed file does not stop the others, but its error is returned.
    pub async fn sync(&self) -> io::Result<()> {
        let mut unsynced = self.disk.borrow().unsynced();
        if let Some((volume, _)) = self.disk.borrow().volume_of(&self.dir) {
            unsynced.files.retain(|file| file.path.starts_with(volume));
        }
        let mut failed = None;
        for file in unsynced.files {
            let synced = operate(&self.disk, DiskOperation::Sync, &file.path, 10).await;
            file.end(synced.is_ok());
            failed = failed.or(synced.err());
        }
        operate(&self.disk, DiskOperation::Sync, &self.dir, 11).await?;
        match failed {
            Some(error) => Err(error),
            None => {
                self.disk.borrow_mut().names_synced(unsynced.names);
                Ok(())
            }
        }
    }
}
