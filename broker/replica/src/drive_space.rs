//! The free space of each drive.
//!
//! A drive below the reserve rejects produce for its own partitions. The states of the whole node
//! (`disk_monitor.rs`) follow the drive with the most space.

use std::rc::Rc;
use std::time::Duration;

use context::LogRateLimiter;
use runtime::fs;

use crate::disk_monitor::is_below;
use crate::shard::ReplicaShard;

/// How often retention runs while a drive is full.
const RETENTION_INTERVAL: Duration = Duration::from_secs(5);

/// Measures all drives, each less the `unflushed` bytes, and returns the most; on shard 0.
pub(crate) async fn measure(shard: &Rc<ReplicaShard>, unflushed: u64) -> Option<u64> {
    let reserve = shard.node.space().reserve_bytes;
    let (mut spaces, mut full_drives) = (Vec::new(), 0);
    for drive in shard.node.drives.online() {
        // A drive that does not respond is about to be failed.
        let Ok(space) = fs::disk_space(&drive.path).await else { continue };
        let available = space.available.saturating_sub(unflushed);
        let is_full = is_below(drive.is_full(), available, reserve);
        let dir = drive.path.display();
        match (drive.set_full(is_full), is_full) {
            (false, true) => tracing::error!(
                "{dir} has {available} bytes free, less than the reserve of {reserve}: produce to \
                 its partitions is rejected until data is deleted or moved to another directory"
            ),
            (true, false) => tracing::warn!("{dir} has space again: produce is accepted"),
            _ => {}
        }
        full_drives += u64::from(is_full);
        spaces.push(space.available);
    }
    shard.metrics.log_dirs_full.set(full_drives);
    shard.metrics.disk_available_bytes.set(*spaces.iter().min()?);
    spaces.iter().max().map(|most| most.saturating_sub(unflushed))
}

/// Runs for the life of a shard of a node with several drives.
pub(crate) async fn follow_full_drives(shard: Rc<ReplicaShard>) {
    let mut full = FullDrives::default();
    loop {
        full.follow(&shard);
        runtime::time::sleep(Duration::from_millis(250)).await;
    }
}

/// Frees space sooner while any drive is full.
#[derive(Default)]
struct FullDrives {
    was_any_full: bool,
    retention: LogRateLimiter,
}

impl FullDrives {
    pub fn follow(&mut self, shard: &Rc<ReplicaShard>) {
        let is_any_full = shard.node.drives.online().iter().any(|drive| drive.is_full());
        if is_any_full || self.was_any_full {
            shard.log_store.remove_files_at_once(is_any_full || shard.disk.is_full());
        }
        if is_any_full && self.retention.is_due(RETENTION_INTERVAL) {
            shard.retention.check_now();
        }
        self.was_any_full = is_any_full;
    }
}
