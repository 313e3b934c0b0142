//! A thread that tests one drive.
//!
//! A hung drive blocks the shards' helper threads, and sometimes a shard. A test that ran on them
//! would then blame every drive. A probe therefore shares no thread, and bypasses the drive's queue.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;

use crate::world;

/// A running probe. Dropping this ends it after its current round, without waiting.
pub struct Probe {
    _running: world::watchdog::Watchdog,
}

impl Probe {
    /// Calls `round` after every `interval`. Of this crate it may use only its [`ProbeFiles`].
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(
        interval: Duration,
        mut round: impl AsyncFnMut(&ProbeFiles) + Send + 'static,
    ) -> io::Result<Probe> {
        let round = async move || round(&ProbeFiles(())).await;
        Ok(Probe { _running: world::probe::start(interval, round)? })
    }
}

/// File operations on a probe's own thread. None leaves a file open.
pub struct ProbeFiles(());

impl ProbeFiles {
    /// The whole content of a file.
    pub async fn read(&self, path: &Path) -> io::Result<Bytes> {
        world::probe::read(path).await
    }

    /// As [`crate::fs::inode`].
    pub async fn inode(&self, path: &Path) -> io::Result<(u64, u64)> {
        world::probe::inode(path).await
    }

    /// Overwrites the start of a file, which is created if it is missing, and syncs its data.
    pub async fn write_synced(&self, path: &Path, content: &'static [u8]) -> io::Result<()> {
        world::probe::write_synced(path, content).await
    }
}
