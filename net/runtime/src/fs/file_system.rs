//! Syncs a whole file system.

use std::io;
use std::path::Path;

use crate::world;

/// The file system that holds a directory. One sync makes many files and directory entries durable.
///
/// The sync includes other programs' writes and may take long, so it runs on its own thread.
pub struct FileSystem(world::file_system::FileSystem);

impl FileSystem {
    /// Opens the file system of the directory `dir`. Returns `None` unless a file system sync is
    /// known to be as durable as syncing each file and directory, and to report every failed write.
    ///
    /// Open it before the writes that it will sync: only later errors are reported.
    pub async fn open(dir: impl AsRef<Path>) -> io::Result<Option<FileSystem>> {
        let opened = world::file_system::FileSystem::open(dir.as_ref()).await?;
        Ok(opened.map(FileSystem))
    }

    /// Makes everything durable that was written, created, renamed or removed before the call.
    ///
    /// An error, from this handle or another, may concern any file. The kernel marks pages that it
    /// failed to write as clean, so no later sync repairs the loss.
    pub async fn sync(&self) -> io::Result<()> {
        self.0.sync().await
    }
}
