//! Directory and path operations on a simulated disk.

use std::io;
use std::path::Path;

use super::disk::Inode;
use super::disk_faults::DiskOperation;
use super::file::{disk, operate};
use super::observer::change_names;
use crate::fs::{DirEntry, DiskSpace};

pub async fn create_dir_all(path: &Path) -> io::Result<()> {
    let disk = disk();
    operate(&disk, DiskOperation::Name, path, 2).await?;
    disk.borrow_mut().create_dir_all(path)
}

/// A simulated machine has one user.
pub async fn make_private(_: &Path) -> io::Result<()> {
    Ok(())
}

pub async fn remove_file(path: &Path) -> io::Result<()> {
    let disk = disk();
    operate(&disk, DiskOperation::Name, path, 3).await?;
    change_names(&disk, &[path], |disk| disk.remove(path, false))
}

pub async fn remove_dir_all(path: &Path) -> io::Result<()> {
    let disk = disk();
    operate(&disk, DiskOperation::Name, path, 4).await?;
    change_names(&disk, &[path], |disk| disk.remove(path, true))
}

pub async fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let disk = disk();
    operate(&disk, DiskOperation::Name, to, 5).await?;
    change_names(&disk, &[from, to], |disk| disk.rename(from, to))
}

pub async fn rename_if(
    from: &Path,
    to: &Path,
    name: &str,
    predicate: impl FnOnce(Option<&[u8]>) -> bool,
) -> io::Result<bool> {
    let disk = disk();
    operate(&disk, DiskOperation::Name, to, 5).await?;
    let content = disk.borrow().read(from.join(name));
    if !predicate(content.as_deref()) || disk.borrow().find(from).is_err() {
        return Ok(false);
    }
    change_names(&disk, &[from, to], |disk| disk.rename(from, to)).map(|()| true)
}

pub async fn sync_dir(path: &Path) -> io::Result<()> {
    let disk = disk();
    operate(&disk, DiskOperation::Sync, path, 6).await?;
    disk.borrow_mut().sync_dir(path)
}

pub async fn exists(path: &Path) -> io::Result<bool> {
    let disk = disk();
    operate(&disk, DiskOperation::Read, path, 7).await?;
    Ok(disk.borrow().find(path).is_ok())
}

/// No simulated fault replaces a directory under a running node, so all have the same.
pub async fn inode(path: &Path) -> io::Result<(u64, u64)> {
    disk().borrow().find(path).map(|_| (0, 0))
}

/// The simulated disk has no links.
pub async fn is_only_name(_: &Path) -> io::Result<bool> {
    Ok(true)
}

pub async fn allocate(path: &Path, len: u64) -> io::Result<()> {
    let file = crate::fs::File::open(path, &crate::fs::OpenOptions::READ_WRITE_CREATE).await?;
    file.set_len(len.max(file.len().await?)).await
}

/// The simulated disk has no holes, so this only zeroes the bytes.
pub async fn free_front(path: &Path, len: u64) -> io::Result<()> {
    let options = crate::fs::OpenOptions { write: true, ..Default::default() };
    crate::fs::File::open(path, &options).await?.write_all_at(0, vec![0; len as usize].into()).await
}

pub async fn read_dir(path: &Path) -> io::Result<Vec<DirEntry>> {
    let disk = disk();
    operate(&disk, DiskOperation::Read, path, 8).await?;
    let inode = disk.borrow().find(path)?;
    let directory = inode.directory()?.borrow();
    let entries = directory.names.iter().map(|(name, inode)| match &**inode {
        Inode::File(data) => {
            let data = data.borrow();
            let (len, modified_ms) = (data.len() as u64, data.modified_ms);
            DirEntry { name: name.clone(), is_dir: false, len, modified_ms }
        }
        Inode::Directory(_) => {
            DirEntry { name: name.clone(), is_dir: true, len: 0, modified_ms: 0 }
        }
    });
    Ok(entries.collect())
}

pub async fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    Ok(disk().borrow().space_at(path))
}

pub async fn is_mount_point(path: &Path) -> io::Result<bool> {
    disk().borrow().find(path).map(|_| false)
}

/// Identifies the machine whose paths the caller sees.
///
/// The node's index is not enough: a world that panics is not torn down, so its mirrors are still
/// mounted when the next world runs on the thread.
pub fn machine() -> usize {
    let kernel = super::kernel::Kernel::current();
    let node = kernel.location().node;
    let nodes = kernel.nodes.borrow();
    nodes[node].machine
}
