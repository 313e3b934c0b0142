//! The queue of each device that this process uses.

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use crate::fs::DriveQueue;

/// By major and minor device number.
static QUEUES: Mutex<BTreeMap<(u32, u32), Arc<DriveQueue>>> = Mutex::new(BTreeMap::new());

/// The queue of the device that holds a file. Where `statx` is denied, all files share one.
pub(super) fn queue_of(fd: &OwnedFd) -> Arc<DriveQueue> {
    // SAFETY: an all-zero statx is valid.
    let mut stat: libc::statx = unsafe { std::mem::zeroed() };
    // Unlike `fstat`, this never asks a network or FUSE file system, which may hang.
    let flags = libc::AT_EMPTY_PATH | libc::AT_STATX_DONT_SYNC;
    // SAFETY: the path is a C string and `stat` is valid for writing.
    unsafe { libc::statx(fd.as_raw_fd(), c"".as_ptr(), flags, 0, &mut stat) };
    let mut queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner);
    let device = (stat.stx_dev_major, stat.stx_dev_minor);
    let new = || {
        let dir = sysfs_dir(device);
        Arc::new(DriveQueue::new(commits_bypass_cache(&dir), dir.join("stat")))
    };
    Arc::clone(queues.entry(device).or_insert_with(new))
}

fn sysfs_dir((major, minor): (u32, u32)) -> PathBuf {
    format!("/sys/dev/block/{major}:{minor}").into()
}

/// Whether the device is known to have FUA, or no volatile cache. A RAID or a logical volume
/// claims FUA even if it has to flush the drives below it.
fn commits_bypass_cache(device: &Path) -> bool {
    let disk = if device.join("partition").exists() { &device.join("..") } else { device };
    let has = |name, value| std::fs::read_to_string(disk.join(name)).is_ok_and(|it| it == value);
    let mut below = std::fs::read_dir(disk.join("slaves")).into_iter().flatten().flatten();
    (has("queue/fua", "1\n") || has("queue/write_cache", "write through\n"))
        && below.all(|it| commits_bypass_cache(&it.path()))
}

/// The fifth field of a device's `stat` file.
pub fn writes_completed(stat_file: &Path) -> Option<u64> {
    std::fs::read_to_string(stat_file).ok()?.split_whitespace().nth(4)?.parse().ok()
}

/// Every queue.
pub fn queues() -> Vec<Arc<DriveQueue>> {
    QUEUES.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
}

/// Every queue, with the name of its device as `iostat` shows it, or else the device's numbers.
pub fn all() -> Vec<(String, Arc<DriveQueue>)> {
    let queues = QUEUES.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let named = |((major, minor), queue)| {
        let numbers = format!("{major}:{minor}");
        let path = std::fs::read_link(sysfs_dir((major, minor))).unwrap_or_default();
        (path.file_name().map_or(numbers, |name| name.to_string_lossy().into_owned()), queue)
    };
    queues.into_iter().map(named).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn completed_writes_are_read_from_the_counters_of_a_device() {
        let root = tempfile::tempdir().unwrap();
        let stat = root.path().join("stat");
        assert_eq!(writes_completed(&stat), None);
        fs::write(&stat, "   91     2  7310   44   685    13  9120  570    0  612  614\n").unwrap();
        assert_eq!(writes_completed(&stat), Some(685));
    }

    #[test]
    fn commits_bypass_the_cache_only_if_every_drive_of_the_device_allows_it() {
        let root = tempfile::tempdir().unwrap();
        let bypasses = |name: &str| commits_bypass_cache(&root.path().join(name));
        let add = |name: &str, fua, cache| {
            let queue = root.path().join(name).join("queue");
            fs::create_dir_all(&queue).unwrap();
            fs::write(queue.join("fua"), format!("{fua}\n")).unwrap();
            fs::write(queue.join("write_cache"), format!("write {cache}\n")).unwrap();
            bypasses(name)
        };
        assert!(!bypasses("unknown"));
        assert!(add("md0", 1, "back") && add("md0/slaves/a", 0, "through"));
        fs::create_dir_all(root.path().join("md0/p1/partition")).unwrap();
        assert!(bypasses("md0/p1"));
        assert!(!add("md0/slaves/b", 0, "back") && !bypasses("md0/p1"));
    }
}
