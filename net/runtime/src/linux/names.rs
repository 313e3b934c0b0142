//! Directory and path operations. They may block on the disk, so they run on the helper thread.

use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use super::blocking;
use super::descriptors::wait_for_descriptor;
use crate::fs::{DirEntry, DiskSpace};

async fn with_path<R: Send + 'static>(
    path: &Path,
    f: impl FnOnce(PathBuf) -> io::Result<R> + Send + 'static,
) -> io::Result<R> {
    let path = path.to_owned();
    blocking::run(move || f(path)).await
}

/// As [`with_path`], for an operation that opens descriptors and may be repeated.
async fn opening<R: Send + 'static>(path: &Path, f: fn(PathBuf) -> io::Result<R>) -> io::Result<R> {
    wait_for_descriptor(|| with_path(path, f)).await
}

pub async fn create_dir_all(path: &Path) -> io::Result<()> {
    with_path(path, std::fs::create_dir_all).await
}

pub async fn make_private(path: &Path) -> io::Result<()> {
    const GROUP_AND_OTHERS: u32 = 0o077;
    with_path(path, |path| match path.metadata()?.mode() {
        mode if mode & GROUP_AND_OTHERS == 0 => Ok(()),
        mode => std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !GROUP_AND_OTHERS)),
    })
    .await
}

pub async fn remove_file(path: &Path) -> io::Result<()> {
    with_path(path, std::fs::remove_file).await
}

pub async fn remove_dir_all(path: &Path) -> io::Result<()> {
    opening(path, std::fs::remove_dir_all).await
}

pub async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let to = to.to_owned();
    with_path(from, move |from| std::fs::rename(from, to)).await
}

pub async fn rename_if(
    from: &Path,
    to: &Path,
    name: &str,
    predicate: impl FnOnce(Option<&[u8]>) -> bool + Send + 'static,
) -> io::Result<bool> {
    static RENAME_LOCK: Mutex<()> = Mutex::new(());
    let (file, to) = (from.join(name), to.to_owned());
    with_path(from, move |from| {
        let _guard = RENAME_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
        let content = match if_found(std::fs::read(file)) {
            // An unreadable file is treated as empty.
            Err(error) if error.raw_os_error() == Some(libc::EIO) => Some(Vec::new()),
            content => content?,
        };
        Ok(predicate(content.as_deref()) && if_found(std::fs::rename(from, to))?.is_some())
    })
    .await
}

/// Maps `NotFound` to `None`.
fn if_found<T>(done: io::Result<T>) -> io::Result<Option<T>> {
    match done {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        done => done.map(Some),
    }
}

pub async fn sync_dir(path: &Path) -> io::Result<()> {
    opening(path, |path| std::fs::File::open(path)?.sync_all()).await
}

pub async fn exists(path: &Path) -> io::Result<bool> {
    with_path(path, |path| path.try_exists()).await
}

pub async fn inode(path: &Path) -> io::Result<(u64, u64)> {
    with_path(path, |path| path.metadata().map(|it| (it.dev(), it.ino()))).await
}

pub async fn is_only_name(path: &Path) -> io::Result<bool> {
    with_path(path, |path| path.symlink_metadata().map(|it| it.is_file() && it.nlink() == 1)).await
}

pub async fn allocate(path: &Path, len: u64) -> io::Result<()> {
    let open = |path| std::fs::File::options().write(true).create(true).truncate(false).open(path);
    let file = opening(path, open).await?;
    blocking::run(move || super::syscalls::allocate(&file.into(), len)).await
}

pub async fn free_front(path: &Path, len: u64) -> io::Result<()> {
    let file = opening(path, |path| std::fs::File::options().write(true).open(path)).await?;
    blocking::run(move || super::syscalls::punch_hole(&file.into(), len)).await
}

pub async fn is_mount_point(path: &Path) -> io::Result<bool> {
    with_path(path, |path| Ok(path.metadata()?.dev() != path.join("..").metadata()?.dev())).await
}

/// Identifies the machine whose paths the caller sees.
pub fn machine() -> usize {
    0
}

pub async fn read_dir(path: &Path) -> io::Result<Vec<DirEntry>> {
    opening(path, |path| {
        let mut entries = Vec::new();
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().into_string().map_err(|name| {
                let message = format!("the name {name:?} is not UTF-8");
                io::Error::new(io::ErrorKind::InvalidData, message)
            })?;

            let metadata = match entry.metadata() {
                // Removed or renamed since it was listed. A renamed directory must not seem gone.
                Err(e) if e.kind() == io::ErrorKind::NotFound => {
                    if entry.file_type().is_ok_and(|it| it.is_dir()) {
                        entries.push(DirEntry { name, is_dir: true, len: 0, modified_ms: 0 });
                    }
                    continue;
                }
                metadata => metadata?,
            };
            entries.push(DirEntry {
                name,
                is_dir: metadata.is_dir(),
                len: metadata.len(),
                modified_ms: metadata.mtime() * 1_000 + metadata.mtime_nsec() / 1_000_000,
            });
        }
        Ok(entries)
    })
    .await
}

pub async fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    with_path(path, |path| {
        let path = super::file::c_path(&path)?;
        // SAFETY: an all-zero statvfs is valid.
        let mut stat: libc::statvfs = unsafe { std::mem::zeroed() };
        // SAFETY: the path is a C string and `stat` is valid for writing.
        if unsafe { libc::statvfs(path.as_ptr(), &mut stat) } != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(DiskSpace {
            total: stat.f_blocks * stat.f_frsize,
            available: stat.f_bavail * stat.f_frsize,
        })
    })
    .await
}
