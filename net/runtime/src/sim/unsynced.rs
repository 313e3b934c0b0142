//! The unsynced data of a simulated disk, as a file system sync finds it.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::disk::Inode;
use super::file_data::Snapshot;

/// The data that a sync of the whole disk covers.
pub(super) struct Unsynced {
    pub files: Vec<UnsyncedFile>,
    /// Covers the directory changes numbered below this.
    pub names: u64,
}

/// A file with unsynced changes.
pub(super) struct UnsyncedFile {
    pub path: PathBuf,
    inode: Rc<Inode>,
    snapshot: Snapshot,
}

impl UnsyncedFile {
    /// Records the result of the file's sync.
    pub fn end(self, is_durable: bool) {
        let Inode::File(data) = &*self.inode else { return };
        match is_durable {
            true => data.borrow_mut().made_durable(self.snapshot),
            false => data.borrow_mut().sync_failed(self.snapshot),
        }
    }
}

/// Adds the unsynced files at and below `path`, except direct files, which bypass the page cache.
pub(super) fn find(inode: &Rc<Inode>, path: &Path, found: &mut Vec<UnsyncedFile>) {
    match &**inode {
        Inode::File(data) => {
            let data_ref = data.borrow();
            if !data_ref.is_direct && !data_ref.is_durable() {
                let snapshot = data_ref.snapshot();
                found.push(UnsyncedFile {
                    path: path.to_owned(),
                    inode: Rc::clone(inode),
                    snapshot,
                });
            }
        }
        Inode::Directory(directory) => {
            for (name, below) in &directory.borrow().names {
                find(below, &path.join(name), found);
            }
        }
    }
}
