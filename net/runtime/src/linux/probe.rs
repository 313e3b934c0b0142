//! A probe's thread, on which every operation blocks.

use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use super::watchdog::{Watchdog, start_named};

pub fn start(
    interval: Duration,
    mut round: impl AsyncFnMut() + Send + 'static,
) -> io::Result<Watchdog> {
    start_named("drive-probe", interval, move || futures_lite::future::block_on(round()))
}

pub async fn read(path: &Path) -> io::Result<Bytes> {
    std::fs::read(path).map(Bytes::from)
}

pub async fn inode(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|it| (it.dev(), it.ino()))
}

pub async fn write_synced(path: &Path, content: &'static [u8]) -> io::Result<()> {
    // Without a change of the length, the sync needs no commit of the file system's journal.
    let file = std::fs::File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all_at(content, 0)?;
    file.sync_data()
}
