//! The open segment files of one shard: a bounded LRU cache.
//!
//! Idle partitions hold no descriptor: a background task closes files that were not used between
//! two of its checks, and sleeps without a timer while no file is open. A file that is evicted
//! while an operation uses it closes when the operation ends. Code that replaces or deletes a file
//! must close it here afterwards; from then on the cache never returns the old file.
//! It holds no file of a failed drive, which could otherwise not be unmounted.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

use runtime::fs::{File, OpenOptions};
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time;

use super::error::LogError;
use super::file_names::FileKind;
use super::volumes::is_on_drive;

/// Log, base offset, kind.
pub(crate) type FileKey = (u64, i64, FileKind);

pub(crate) struct OpenFiles {
    capacity: usize,
    inner: RefCell<Inner>,
    /// Notified when the cache stops being empty.
    first: Rc<Notify>,
    /// The background task; cancelled on drop.
    task: RefCell<Option<task::Task<()>>>,
}

#[derive(Default)]
struct Inner {
    /// Ordered, so that closing a log does not visit the files of the others.
    files: BTreeMap<FileKey, (u64, Rc<File>, PathBuf)>,
    /// Keys by time of last use.
    by_use: BTreeMap<u64, FileKey>,
    clock: u64,
    /// Counts invalidations: closes of files whose names may now refer to other files.
    closings: u64,
    failed_drives: Vec<PathBuf>,
}

impl OpenFiles {
    /// Keeps at most `capacity` files open. A file unused for `idle` is closed within `2 * idle`.
    pub fn start(capacity: usize, idle: Duration) -> Rc<OpenFiles> {
        assert!(capacity > 0, "the open file capacity must be positive");
        let first = Rc::new(Notify::new());
        let files = Rc::new(OpenFiles {
            capacity,
            inner: RefCell::default(),
            first: Rc::clone(&first),
            task: RefCell::default(),
        });
        let run = close_idle(Rc::downgrade(&files), first, idle);
        *files.task.borrow_mut() = Some(task::spawn(Class::Background, run));
        files
    }

    /// Returns the cached file or opens it for reading and writing. Creates it if `create` is set.
    pub async fn open(
        &self,
        key: FileKey,
        path: &Path,
        create: bool,
    ) -> Result<Rc<File>, LogError> {
        let options = OpenOptions { read: true, write: true, create, ..OpenOptions::default() };
        loop {
            if let Some(file) = self.inner.borrow_mut().touch(key) {
                return Ok(file);
            }
            let closings = self.inner.borrow().closings;
            let file = File::open(path, &options).await.map_err(LogError::io("open", path))?;
            if self.inner.borrow().closings != closings {
                // The file may have been replaced while it was being opened.
                continue;
            }
            let file = Rc::new(file);
            if self.len() == 0 {
                self.first.notify_one();
            }
            self.inner.borrow_mut().insert(key, Rc::clone(&file), path, self.capacity);
            return Ok(file);
        }
    }

    /// Closes the open files of one segment.
    pub fn close_segment(&self, log: u64, base_offset: i64) {
        let mut inner = self.inner.borrow_mut();
        inner.closings += 1;
        for kind in FileKind::ALL {
            inner.remove((log, base_offset, kind));
        }
    }

    /// Closes the open files of one log.
    pub fn close_log(&self, log: u64) {
        let mut inner = self.inner.borrow_mut();
        inner.closings += 1;
        let first_of = |log| (log, i64::MIN, FileKind::Log);
        let keys =
            Vec::from_iter(inner.files.range(first_of(log)..first_of(log + 1)).map(|it| *it.0));
        for key in keys {
            inner.remove(key);
        }
    }

    /// Closes the files on these drives, and keeps none of them open until the next call.
    pub fn set_failed_drives(&self, drives: Vec<PathBuf>) {
        let mut inner = self.inner.borrow_mut();
        inner.failed_drives = drives;
        let failed = inner.files.iter().filter(|(_, (_, _, path))| inner.is_on_failed_drive(path));
        for key in Vec::from_iter(failed.map(|(key, _)| *key)) {
            inner.remove(key);
        }
    }

    /// How many files are open.
    pub fn len(&self) -> usize {
        self.inner.borrow().files.len()
    }
}

async fn close_idle(files: Weak<OpenFiles>, first: Rc<Notify>, idle: Duration) {
    let mut seen = 0;
    loop {
        let Some(strong) = files.upgrade() else { return };
        while strong.inner.borrow_mut().close_one_unused_since(seen) {
            task::yield_if_slice_used().await;
        }
        seen = strong.inner.borrow().clock;
        let is_empty = strong.len() == 0;
        drop(strong);
        match is_empty {
            true => first.notified().await,
            false => time::sleep(idle).await,
        }
    }
}

impl Inner {
    /// Closes a file that was last used at or before `seen`. Returns false if there is none.
    fn close_one_unused_since(&mut self, seen: u64) -> bool {
        let Some((_, &key)) = self.by_use.range(..=seen).next() else { return false };
        self.remove(key);
        true
    }

    fn touch(&mut self, key: FileKey) -> Option<Rc<File>> {
        let (used, file, _) = self.files.get_mut(&key)?;
        self.by_use.remove(used);
        self.clock += 1;
        *used = self.clock;
        self.by_use.insert(self.clock, key);
        Some(Rc::clone(file))
    }

    fn is_on_failed_drive(&self, file: &Path) -> bool {
        let is_on = |drive: &PathBuf| file.parent().is_some_and(|dir| is_on_drive(dir, drive));
        self.failed_drives.iter().any(is_on)
    }

    fn insert(&mut self, key: FileKey, file: Rc<File>, path: &Path, capacity: usize) {
        self.remove(key);
        if self.is_on_failed_drive(path) {
            return;
        }
        while self.files.len() >= capacity {
            let Some((_, oldest)) = self.by_use.first_key_value() else { break };
            let oldest = *oldest;
            self.remove(oldest);
        }
        self.clock += 1;
        self.by_use.insert(self.clock, key);
        self.files.insert(key, (self.clock, file, path.to_owned()));
    }

    fn remove(&mut self, key: FileKey) {
        if let Some((used, ..)) = self.files.remove(&key) {
            self.by_use.remove(&used);
        }
    }
}

// A simulated disk opens files at once.
#[cfg(all(test, not(simulation)))]
mod tests {
    use std::task::Poll;

    use bytes::Bytes;
    use runtime::fs;

    use super::*;

    #[test]
    fn a_file_replaced_while_being_opened_is_not_cached() {
        runtime::block_on(async {
            let dir = tempfile::tempdir().unwrap();
            let (path, other) = (dir.path().join("a"), dir.path().join("b"));
            for (path, content) in [(&path, "old"), (&other, "new")] {
                let file = File::open(path, &OpenOptions::REPLACE).await.unwrap();
                file.write_all_at(0, Bytes::from_static(content.as_bytes())).await.unwrap();
            }
            let files = OpenFiles::start(10, Duration::from_secs(3600));
            let key = (0, 0, FileKind::Log);
            // An open that may create a file runs on a kernel worker thread.
            let mut opening = Box::pin(files.open(key, &path, true));
            let begun = std::future::poll_fn(|cx| Poll::Ready(opening.as_mut().poll(cx)));
            assert!(begun.await.is_pending());
            // Lets the operations already submitted to the kernel complete.
            fs::sync_dir(dir.path()).await.unwrap();
            fs::rename(&other, &path).await.unwrap();
            files.close_segment(0, 0);
            opening.await.unwrap();
            let file = files.open(key, &path, false).await.unwrap();
            assert_eq!(file.read_at(0, 3).await.unwrap(), "new");
        });
    }
}
