//! Several drives on one simulated node: directories with a capacity and a sync of their own.

use std::io;
use std::path::Path;

use super::disk::{Disk, UNLIMITED, size};
use crate::fs::DiskSpace;

impl Disk {
    /// The directory and the capacity of the separate volume that holds `path`.
    pub(super) fn volume_of(&self, path: &Path) -> Option<(&Path, u64)> {
        let mut volumes = self.faults().volumes.iter();
        volumes.find(|(dir, _)| path.starts_with(dir)).map(|(dir, bytes)| (&**dir, *bytes))
    }

    /// Bytes of file content at and below `dir`.
    pub fn used_below(&self, dir: impl AsRef<Path>) -> u64 {
        self.find(dir.as_ref()).map_or(0, |inode| size(&inode))
    }

    /// The space at `path`: within both its volume and the node's total capacity.
    pub(super) fn space_at(&self, path: &Path) -> DiskSpace {
        let total = self.faults().capacity;
        let available = total.saturating_sub(self.used());
        match self.volume_of(path) {
            Some((dir, bytes)) => DiskSpace {
                total: total.min(bytes),
                available: available.min(bytes.saturating_sub(self.used_below(dir))),
            },
            None => DiskSpace { total, available },
        }
    }

    /// Fails unless the file at `path` can grow by `growth` bytes.
    pub(super) fn room_at(&self, path: &Path, growth: u64) -> io::Result<()> {
        let limited = self.volume_of(path).filter(|(_, bytes)| *bytes < UNLIMITED && growth > 0);
        match limited {
            Some((dir, bytes)) if self.used_below(dir) + growth > bytes => {
                Err(io::ErrorKind::StorageFull.into())
            }
            _ => self.room_for(growth),
        }
    }

    /// Renames a directory durably, as unmounting or mounting a drive does. Open files stay open.
    pub fn move_dir(&mut self, from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
        self.rename(from.as_ref(), to.as_ref())?;
        self.names_synced(u64::MAX);
        Ok(())
    }

    /// Creates a directory durably, as mounting an empty drive does.
    pub fn make_dir(&mut self, dir: impl AsRef<Path>) -> io::Result<()> {
        self.create_dir_all(dir.as_ref())?;
        self.names_synced(u64::MAX);
        Ok(())
    }
}
