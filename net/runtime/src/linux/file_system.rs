//! Syncs a whole file system with `syncfs`.
//!
//! Since 5.8, Linux records a failed write-back per file system, and `syncfs` reports it once to
//! each open descriptor. The descriptor is therefore opened before the first write. It then sees
//! the error even if the pages were written long before the call or their file is closed.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use super::blocking;

pub struct FileSystem {
    /// The directory's device and inode, which are not reused while it is open.
    id: (u64, u64),
    dir: Arc<OwnedFd>,
    /// The error number of a failed call, whose caller may have been cancelled. Locked during a call.
    failure: Arc<Mutex<Option<i32>>>,
}

impl FileSystem {
    pub async fn open(dir: &Path) -> io::Result<Option<FileSystem>> {
        let dir = dir.to_owned();
        let open = move || std::fs::File::open(dir).and_then(|dir| Ok((dir.metadata()?, dir)));
        let (stat, dir) = blocking::run(open).await?;
        let (id, dir) = ((stat.dev(), stat.ino()), Arc::new(OwnedFd::from(dir)));
        let dependable = kernel_reports_errors() && is_dependable(&dir)?;
        Ok(dependable.then(|| FileSystem { id, dir, failure: Arc::default() }))
    }

    pub fn is_same(&self, other: &FileSystem) -> bool {
        self.id == other.id
    }

    pub async fn sync(&self) -> io::Result<()> {
        let (dir, failure) = (Arc::clone(&self.dir), Arc::clone(&self.failure));
        blocking::run_on_new_thread(move || {
            let mut failure = failure.lock().unwrap_or_else(PoisonError::into_inner);
            // SAFETY: the descriptor is open.
            if unsafe { libc::syncfs(dir.as_raw_fd()) } != 0 {
                *failure = io::Error::last_os_error().raw_os_error();
            }
            failure.map_or(Ok(()), |code| Err(io::Error::from_raw_os_error(code)))
        })
        .await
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

/// On these, `syncfs` writes all data, commits the journal and flushes the device's cache. FUSE
/// does not ask its server to sync, and overlayfs does not pass on what its upper layer could not
/// write.
fn is_dependable(dir: &OwnedFd) -> io::Result<bool> {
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
    use super::reports_errors;

    #[test]
    fn syncfs_is_used_only_on_kernels_that_report_its_errors() {
        assert!(reports_errors("5.8.0\n") && reports_errors("6.1.0-18-amd64"));
        assert!(!reports_errors("5.4.0-150-generic") && !reports_errors("4.18.0-553.el8"));
        assert!(!reports_errors(""));
    }
}
