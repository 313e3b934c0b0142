//! A ballast file on each drive: space that the node gives up when a deletion needs it.
//!
//! Records that the WAL still holds or refers to are deleted only after a checkpoint, which must
//! first flush every partition of its shard. The reserve has room for that, but another program
//! may take the reserve. It cannot take the ballast.
//!
//! The ballast grows with the bytes that the node has written, so a node that writes little has
//! none. A flush would use it up and free nothing, so it is released for a flush only while another
//! drive has space: the replicas there need the shard's checkpoints, and so does a relocation.
//!
//! Lives on: shard 0, in one task.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::Drive;
use context::{Router, ShardContext, Sharded, data_dir};
use metadata::{METADATA_SHARD, TopicId};
use runtime::fs::{self, File, OpenOptions};
use runtime::sync::Notify;

/// The ballast is at most this fraction of the reserve, which is about one flush of every shard.
const RESERVE_SHARE: u64 = 4;
/// A node that has written less has no ballast.
const WRITTEN_BYTES_MIN: u64 = 1 << 20;

/// Allocates and releases the ballast files.
pub(crate) struct Ballast {
    pub shard: ShardContext,
    /// The bytes that this process has allocated, by the id of the drive.
    pub allocated: RefCell<BTreeMap<TopicId, u64>>,
    pub wake: Notify,
}

impl Ballast {
    /// Starts to grow the files that are too small; on shard 0.
    pub fn grow_if_due(&self) {
        if !self.drives_with_less(self.wanted_bytes()).is_empty() {
            self.wake.notify_one();
        }
    }

    pub async fn run_growth_loop(self: Rc<Self>) {
        loop {
            self.wake.notified().await;
            let bytes = self.wanted_bytes();
            for drive in self.drives_with_less(bytes) {
                if let Err(error) = self.grow(&drive, bytes).await {
                    tracing::debug!(dir = %drive.path.display(), %error, "failed to allocate the ballast file; will retry");
                    self.allocated.borrow_mut().remove(&drive.id);
                }
            }
        }
    }

    /// Empties the files of the drives that lack space. Returns whether that freed any.
    pub async fn release(self: &Rc<Self>) -> bool {
        self.on(METADATA_SHARD, |there| async move { there.release_files().await }).await
    }

    async fn release_files(&self) -> bool {
        let (mut drives, mut has_freed) = (self.shard.node.drives.online(), false);
        drives.retain(|drive| drive.is_full());
        for drive in drives {
            let (emptied, dir) = (empty(&drive).await, drive.path.display());
            self.allocated.borrow_mut().remove(&drive.id);
            match emptied {
                Ok(0) => {}
                Ok(bytes) => {
                    tracing::info!(%dir, bytes, "released the ballast file");
                    has_freed = true;
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(%dir, %error, "failed to release the ballast file; will retry")
                }
            }
        }
        has_freed
    }

    /// A checkpoint flushes no more than was written, and no more than the backlog holds.
    fn wanted_bytes(&self) -> u64 {
        let (shards, plan) = (self.shard.node.metrics.shards.iter(), &self.shard.data.space);
        let written: u64 =
            shards.map(|it| it.destaged_bytes.get() + it.undestaged_bytes.get()).sum();
        if written < WRITTEN_BYTES_MIN {
            return 0;
        }
        let backlog = (plan.backlog_bytes_max as u64).saturating_mul(self.shard.count as u64);
        (2 * written).next_power_of_two().min(backlog).min(plan.reserve_bytes / RESERVE_SHARE)
    }

    fn drives_with_less(&self, bytes: u64) -> Vec<Arc<Drive>> {
        let (mut drives, allocated) = (self.shard.node.drives.online(), self.allocated.borrow());
        drives.retain(|it| !it.is_full() && allocated.get(&it.id).copied().unwrap_or(0) < bytes);
        drives
    }

    /// Does nothing near the reserve, so that the ballast never stops producers.
    async fn grow(&self, drive: &Drive, bytes: u64) -> io::Result<()> {
        let available = fs::disk_space(&drive.path).await?.available;
        if available / 2 < self.shard.data.space.reserve_bytes {
            return Ok(());
        }
        // Recorded first, so that a concurrent release has the last word.
        self.allocated.borrow_mut().insert(drive.id, bytes);
        fs::allocate(path(drive), bytes).await
    }
}

impl Sharded for Ballast {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

fn path(drive: &Drive) -> PathBuf {
    data_dir::private_dir(&drive.path).join("ballast")
}

/// Returns the size that the file had. Removing it would free nothing if it has a hard link.
async fn empty(drive: &Drive) -> io::Result<u64> {
    let file =
        File::open(path(drive), &OpenOptions { write: true, ..OpenOptions::default() }).await?;
    let bytes = file.len().await?;
    file.set_len(0).await.map(|()| bytes)
}
