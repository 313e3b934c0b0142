//! The drives of a simulated disk, one per volume. Each has a queue and, if its faults say so, a
//! bandwidth.

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use super::disk::Disk;
use super::file::disk;
use super::time::{now_ns, sleep_until};
use crate::fs::DriveQueue;

#[derive(Default)]
pub(super) struct Drive {
    pub queue: Arc<DriveQueue>,
    /// When the drive will have moved all bytes that it has accepted.
    busy_until_ns: Cell<u64>,
    moved_bytes: Cell<u64>,
}

impl Drive {
    /// Waits until the drive has moved `bytes`, after all that it accepted before.
    pub async fn transfer(&self, bytes: u64, bytes_per_second: u64) {
        self.moved_bytes.update(|moved| moved + bytes);
        let duration_ns = bytes * 1_000_000_000 / bytes_per_second;
        self.busy_until_ns.update(|busy_until| busy_until.max(now_ns()) + duration_ns);
        sleep_until(self.busy_until_ns.get()).await;
    }
}

impl Disk {
    /// The bytes that all drives have read and written while they had a bandwidth.
    pub fn moved_bytes(&self) -> u64 {
        self.drives.values().map(|drive| drive.moved_bytes.get()).sum()
    }

    /// The drive that holds `path`.
    pub(super) fn drive_of(&mut self, path: &Path) -> Rc<Drive> {
        let volume = self.volume_of(path).map_or(Path::new("/"), |(dir, _)| dir).to_owned();
        Rc::clone(self.drives.entry(volume).or_default())
    }
}

/// Only the node writes to a simulated drive, which has no counters of its own.
pub fn writes_completed(_stat_file: &Path) -> Option<u64> {
    None
}

/// The queues of the current node.
pub fn queues() -> Vec<Arc<DriveQueue>> {
    all().into_iter().map(|(_, queue)| queue).collect()
}

/// The queues of the current node, with the directories of their volumes.
pub fn all() -> Vec<(String, Arc<DriveQueue>)> {
    let disk = disk();
    let drives = &disk.borrow().drives;
    drives.iter().map(|(dir, it)| (dir.display().to_string(), Arc::clone(&it.queue))).collect()
}
