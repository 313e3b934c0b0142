//! The queue of each device that this process uses.

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, OwnedFd};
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
    Arc::clone(queues.entry((stat.stx_dev_major, stat.stx_dev_minor)).or_default())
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
        let path = std::fs::read_link(format!("/sys/dev/block/{numbers}")).unwrap_or_default();
        (path.file_name().map_or(numbers, |name| name.to_string_lossy().into_owned()), queue)
    };
    queues.into_iter().map(named).collect()
}
