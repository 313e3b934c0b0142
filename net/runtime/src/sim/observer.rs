//! Reports the bytes that running code is about to destroy, so that a check can ask whether they
//! were the last copy of something. The faults that a test injects are not reported.

use std::cell::RefCell;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;

use super::disk::{Disk, Inode};
use super::file_data::FileData;

/// Watches the operations that remove, rename, truncate or overwrite files.
pub trait DiskObserver {
    /// The operation is about to affect `range` of a file. The disk must not be accessed.
    fn before(&self, path: &Path, content: &[u8], range: Range<usize>);

    /// The operation has taken effect, and no other task has run since.
    fn after(&self);
}

impl Disk {
    /// Sets the observer of this disk.
    pub fn observe(&mut self, observer: Rc<dyn DiskObserver>) {
        self.observer = Some(observer);
    }
}

/// Runs an operation that takes the names of all files at and below `paths` away.
pub(super) fn change_names<T>(
    disk: &RefCell<Disk>,
    paths: &[&Path],
    change: impl FnOnce(&mut Disk) -> T,
) -> T {
    let Some(observer) = disk.borrow().observer.clone() else {
        return change(&mut disk.borrow_mut());
    };
    for path in paths {
        if let Ok(inode) = disk.borrow().find(path) {
            report_files(&*observer, &inode, path);
        }
    }
    let result = change(&mut disk.borrow_mut());
    observer.after();
    result
}

fn report_files(observer: &dyn DiskObserver, inode: &Inode, path: &Path) {
    match inode {
        Inode::File(data) => {
            let data = data.borrow();
            observer.before(path, data.content(), 0..data.len());
        }
        Inode::Directory(directory) => {
            for (name, below) in &directory.borrow().names {
                report_files(observer, below, &path.join(name));
            }
        }
    }
}

/// Runs an operation that replaces or drops `range` of a file that was opened at `path`.
pub(super) fn change_bytes(
    disk: &RefCell<Disk>,
    (path, data): (&Path, &RefCell<FileData>),
    range: Range<usize>,
    change: impl FnOnce(&mut FileData),
) {
    let range = range.start..range.end.min(data.borrow().len());
    let Some(observer) = disk.borrow().observer.clone().filter(|_| !range.is_empty()) else {
        return change(&mut data.borrow_mut());
    };
    {
        let data = data.borrow();
        observer.before(data.name.as_deref().unwrap_or(path), data.content(), range);
    }
    change(&mut data.borrow_mut());
    observer.after();
}
