//! Operations on directories and paths.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;

use super::mirror::{mirror_at, mirror_of_file};
use super::{File, OpenOptions};
use crate::world;

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The last component of the path.
    pub name: String,
    /// A directory (not a link to one).
    pub is_dir: bool,
    /// Bytes of a file; unspecified for a directory.
    pub len: u64,
    /// Wall clock of the last write to a file, ms; unspecified for a directory.
    pub modified_ms: i64,
}

/// The size and free space of a file system, in bytes.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// The total size.
    pub total: u64,
    /// The space available to this process.
    pub available: u64,
}

/// Creates a directory and its missing parents.
pub async fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    match mirror_at(path.as_ref()) {
        Some(_) => Ok(()),
        None => world::names::create_dir_all(path.as_ref()).await,
    }
}

/// Removes all permissions of the group and of others.
pub async fn make_private(path: impl AsRef<Path>) -> io::Result<()> {
    world::names::make_private(path.as_ref()).await
}

/// Unlinks a file.
pub async fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    match mirror_of_file(path.as_ref()) {
        Some((mirror, name)) => Box::pin(mirror.remove_file(name)).await,
        None => world::names::remove_file(path.as_ref()).await,
    }
}

/// Removes a directory and its contents.
pub async fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    world::names::remove_dir_all(path.as_ref()).await
}

/// Renames within a file system, atomically replacing a file at `to`.
pub async fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    match (mirror_of_file(from.as_ref()), mirror_of_file(to.as_ref())) {
        (None, None) => world::names::rename(from.as_ref(), to.as_ref()).await,
        (Some((mirror, from)), Some((other, to))) if Rc::ptr_eq(&mirror, &other) => {
            Box::pin(mirror.rename(from, to)).await
        }
        _ => Err(io::ErrorKind::CrossesDevices.into()),
    }
}

/// Renames a directory if `predicate` accepts the content of its file `name` (`None` if that file
/// is missing). Returns false if the content is rejected or the directory does not exist.
///
/// Calls from all shards of the process are serialised, so another call cannot replace the
/// directory between the check and the rename.
pub async fn rename_if(
    from: impl AsRef<Path>,
    to: impl AsRef<Path>,
    name: &str,
    predicate: impl FnOnce(Option<&[u8]>) -> bool + Send + 'static,
) -> io::Result<bool> {
    world::names::rename_if(from.as_ref(), to.as_ref(), name, predicate).await
}

/// Makes the creations, renames and removals in a directory durable.
pub async fn sync_dir(path: impl AsRef<Path>) -> io::Result<()> {
    match mirror_at(path.as_ref()) {
        Some(mirror) => Box::pin(mirror.sync_dir()).await,
        None => world::names::sync_dir(path.as_ref()).await,
    }
}

/// The entries of a directory, sorted; a name that is not UTF-8 is an error.
pub async fn read_dir(path: impl AsRef<Path>) -> io::Result<Vec<DirEntry>> {
    let mut entries = match mirror_at(path.as_ref()) {
        Some(mirror) => Box::pin(mirror.read_dir()).await?,
        None => world::names::read_dir(path.as_ref()).await?,
    };
    entries.sort_unstable();
    Ok(entries)
}

/// Whether the path exists.
pub async fn exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match mirror_of_file(path.as_ref()) {
        Some((mirror, name)) => Box::pin(mirror.exists(name)).await,
        None if mirror_at(path.as_ref()).is_some() => Ok(true),
        None => world::names::exists(path.as_ref()).await,
    }
}

/// The device and inode of a path. They differ from those of a copy that has taken its place.
pub async fn inode(path: impl AsRef<Path>) -> io::Result<(u64, u64)> {
    world::names::inode(path.as_ref()).await
}

/// Whether this is a file without another hard link, and no symbolic link. Only then may its content
/// be destroyed before it is unlinked: another name may be an operator's backup.
pub async fn is_only_name(path: impl AsRef<Path>) -> io::Result<bool> {
    world::names::is_only_name(path.as_ref()).await
}

/// Gives a file at least `len` bytes of blocks without writing them, and creates it if it is absent.
pub async fn allocate(path: impl AsRef<Path>, len: u64) -> io::Result<()> {
    world::names::allocate(path.as_ref(), len).await
}

/// Frees the blocks of up to `len` bytes at the front of a file, which then read as zeros. The length
/// stays. Returns whether it freed any, which needs [`is_only_name`].
pub async fn free_front(path: impl AsRef<Path>, len: u64) -> io::Result<bool> {
    let len = len - len % super::TRUNCATION_BYTES;
    match len > 0 && is_only_name(&path).await? {
        true => world::names::free_front(path.as_ref(), len).await.map(|()| true),
        false => Ok(false),
    }
}

/// Whether the directory is on another file system than its parent.
pub async fn is_mount_point(path: impl AsRef<Path>) -> io::Result<bool> {
    world::names::is_mount_point(path.as_ref()).await
}

/// The whole content of a file.
pub async fn read(path: impl AsRef<Path>) -> io::Result<Bytes> {
    let file = File::open(path, &OpenOptions::READ).await?;
    let len = usize::try_from(file.len().await?).map_err(io::Error::other)?;
    file.read_at(0, len).await
}

/// Replaces a file so that a crash leaves either the old or the new content: writes `<name>.tmp`,
/// syncs it, renames it, and syncs the directory.
pub async fn write_atomic(path: impl AsRef<Path>, content: &[u8]) -> io::Result<()> {
    let path = path.as_ref();
    let (file, tmp) = create_temp_file(path, content).await?;
    file.sync_data().await?;
    file.close().await?;
    rename(&tmp, path).await?;
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent).await,
        _ => sync_dir(".").await,
    }
}

/// The first step of [`write_atomic`], for many files that one [`FileSystem::sync`] makes durable:
/// writes `<name>.tmp` and returns its path. The caller must then sync, rename, and sync again.
///
/// [`FileSystem::sync`]: super::FileSystem::sync
pub async fn write_temp_file(path: impl AsRef<Path>, content: &[u8]) -> io::Result<PathBuf> {
    let (file, tmp) = create_temp_file(path.as_ref(), content).await?;
    file.close().await?;
    Ok(tmp)
}

/// The temporary file in which [`write_temp_file`] and [`write_atomic`] prepare `path`.
pub fn temp_path(path: impl AsRef<Path>) -> PathBuf {
    let mut tmp = path.as_ref().as_os_str().to_owned();
    tmp.push(".tmp");
    PathBuf::from(tmp)
}

async fn create_temp_file(path: &Path, content: &[u8]) -> io::Result<(File, PathBuf)> {
    let tmp = temp_path(path);
    let file = File::open(&tmp, &OpenOptions::REPLACE).await?;
    file.write_all_at(0, Bytes::copy_from_slice(content)).await?;
    Ok((file, tmp))
}

/// The size and free space of the file system that holds `path`.
pub async fn disk_space(path: impl AsRef<Path>) -> io::Result<DiskSpace> {
    match mirror_at(path.as_ref()) {
        Some(mirror) => Box::pin(mirror.disk_space()).await,
        None => world::names::disk_space(path.as_ref()).await,
    }
}
