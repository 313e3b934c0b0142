//! Syncs a whole file system with `syncfs`.
//!
//! Since 5.8, Linux records a failed write-back per file system, and `syncfs` reports it once to
//! each open descriptor. The descriptor is therefore opened before the first write. It then sees
//! the error even if the pages were written long before the call or their file is closed.
//!
//! One synced write follows each call. On XFS, `syncfs` flushes the device's cache only if it has to
//! write the journal, which an overwrite may not need, and before Linux 5.17 it drops the journal's
//! errors. `fsync` always flushes the cache, and reports those errors.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use super::blocking;
use crate::embedding;
use crate::seccomp::OptionalCall;

pub struct FileSystem {
    /// The directory's device and inode, which are not reused while it is open.
    id: (u64, u64),
    /// `None` only while it is dropped.
    files: Option<Arc<Files>>,
}

impl Drop for FileSystem {
    /// Closing a file without a name waits for the journal, so a drive that hangs would block the shard.
    fn drop(&mut self) {
        let files = self.files.take();
        // Without a thread, the files are closed here.
        let _ = embedding::spawn_thread("close-drive".to_owned(), move || drop(files));
    }
}

struct Files {
    dir: File,
    /// Takes the synced write. It has no name, so it is no part of the data directory.
    scratch: File,
    /// The error number of a failed sync, whose caller may have been cancelled. Locked during a sync.
    failure: Mutex<Option<i32>>,
}

impl FileSystem {
    pub async fn open(path: &Path) -> io::Result<Option<FileSystem>> {
        let path = path.to_owned();
        blocking::run(move || {
            let dir = File::open(&path)?;
            let is_usable = OptionalCall::Syncfs.is_allowed() && kernel_reports_errors();
            if !is_usable || !is_dependable(&dir)? {
                return Ok(None);
            }
            let scratch = File::options().write(true).custom_flags(libc::O_TMPFILE).open(&path)?;
            let stat = dir.metadata()?;
            let files = Arc::new(Files { dir, scratch, failure: Mutex::default() });
            Ok(Some(FileSystem { id: (stat.dev(), stat.ino()), files: Some(files) }))
        })
        .await
    }

    pub fn is_same(&self, other: &FileSystem) -> bool {
        self.id == other.id
    }

    pub async fn sync(&self) -> io::Result<()> {
        let files = self.files.clone().expect("it is open");
        blocking::run_on_new_thread(move || files.sync()).await
    }
}

impl Files {
    fn sync(&self) -> io::Result<()> {
        let mut failure = self.failure.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(error) = self.sync_and_flush() {
            *failure = Some(error.raw_os_error().unwrap_or(libc::EIO));
        }
        failure.map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(code)))
    }

    fn sync_and_flush(&self) -> io::Result<()> {
        // SAFETY: the descriptor is open.
        if unsafe { libc::syncfs(self.dir.as_raw_fd()) } != 0 {
            return Err(io::Error::last_os_error());
        }
        match self.scratch.write_all_at(b"\n", 0) {
            // A full drive has not failed, and the sync of an unchanged file flushes its cache too.
            Err(it) if matches!(it.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {}
            written => written?,
        }
        self.scratch.sync_all()
    }
}

fn kernel_reports_errors() -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    reports_errors(&release)
}

/// Before Linux 5.8 `syncfs` succeeds even if write-back has failed.
fn reports_errors(release: &str) -> bool {
    let mut numbers = release.trim().split(['.', '-']).map_while(|n| n.parse::<u32>().ok());
    numbers.next().zip(numbers.next()).is_some_and(|version| version >= (5, 8))
}

/// On these, `syncfs` writes all data and commits the journal. FUSE does not ask its server to
/// sync, and overlayfs does not pass on what its upper layer could not write.
fn is_dependable(dir: &File) -> io::Result<bool> {
    // SAFETY: an all-zero statfs is valid; it is valid for writing.
    let mut stat: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: see above.
    if unsafe { libc::fstatfs(dir.as_raw_fd(), &mut stat) } != 0 {
        return Err(io::Error::last_os_error());
    }
    let known = [libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC, libc::BTRFS_SUPER_MAGIC];
    Ok(known.contains(&stat.f_type))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_succeeds_only_with_the_synced_write_that_follows_syncfs() {
        let dir = tempfile::tempdir().unwrap();
        let sync = |scratch| {
            Files { dir: File::open(dir.path()).unwrap(), scratch, failure: Mutex::default() }
                .sync()
        };
        let path = dir.path().join("scratch");
        sync(File::create(&path).unwrap()).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"\n");
        assert!(sync(File::open(&path).unwrap()).is_err(), "the write fails");
        assert!(sync(File::create("/dev/null").unwrap()).is_err(), "its sync fails");
    }

    #[test]
    fn syncfs_is_used_only_on_kernels_that_report_its_errors() {
        assert!(reports_errors("5.8.0\n") && reports_errors("6.1.0-18-amd64"));
        assert!(!reports_errors("5.4.0-150-generic") && !reports_errors("4.18.0-553.el8"));
        assert!(!reports_errors(""));
    }
}
