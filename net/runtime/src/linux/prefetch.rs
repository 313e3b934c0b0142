//! Loads the next range of a sequential reader into the page cache.
//!
//! Each shard has one thread for this, which loads one piece at a time. A synced write therefore
//! queues after at most [`PIECE_BYTES`] of prefetching, however many readers there are. The
//! kernel's readahead has no such bound.

use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use super::blocking::HelperThread;
use super::syscalls;

/// The most that the disk is asked for at a time.
const PIECE_BYTES: usize = 1 << 20;
/// Longer ranges are cut to this size.
const RANGE_BYTES_MAX: usize = 4 << 20;
/// Further ranges are dropped: their readers would get there first.
const QUEUED_RANGES_MAX: usize = 64;

/// The ranges that wait for a shard's prefetch thread.
#[derive(Default)]
pub(super) struct PrefetchQueue {
    ranges: Arc<AtomicUsize>,
}

impl PrefetchQueue {
    /// Queues a range, unless the queue is full. A queued range does not keep its file open.
    pub fn push(&self, thread: &HelperThread, file: Weak<OwnedFd>, pos: u64, len: usize) {
        if self.ranges.load(Ordering::Relaxed) >= QUEUED_RANGES_MAX {
            return;
        }
        self.ranges.fetch_add(1, Ordering::Relaxed);
        let ranges = Arc::clone(&self.ranges);
        thread.queue(move || {
            let end = pos + len.min(RANGE_BYTES_MAX) as u64;
            for start in (pos..end).step_by(PIECE_BYTES) {
                let Some(fd) = file.upgrade() else { break };
                load(&fd, start, end.min(start + PIECE_BYTES as u64));
            }
            ranges.fetch_sub(1, Ordering::Relaxed);
        });
    }
}

/// Starts reading `start..end`, and waits for its last byte. The reader meets any error itself.
fn load(fd: &OwnedFd, start: u64, end: u64) {
    let (pos, len) = (start as libc::off_t, (end - start) as libc::off_t);
    // SAFETY: a plain call on a descriptor that is open.
    unsafe { libc::posix_fadvise(fd.as_raw_fd(), pos, len, libc::POSIX_FADV_WILLNEED) };
    let mut last = 0;
    // SAFETY: `last` is valid for writing one byte.
    let _ = unsafe { syscalls::read(fd, end - 1, &mut last, 1) };
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn a_stalled_disk_bounds_the_queue_and_keeps_no_file_open() {
        let (queue, thread) = (PrefetchQueue::default(), HelperThread::start("prefetch").unwrap());
        let (release, stalled) = mpsc::channel::<()>();
        thread.queue(move || _ = stalled.recv());
        let file = Arc::new(OwnedFd::from(tempfile::tempfile().unwrap()));
        for _ in 0..2 * QUEUED_RANGES_MAX {
            queue.push(&thread, Arc::downgrade(&file), 0, usize::MAX);
        }
        assert_eq!(Arc::weak_count(&file), QUEUED_RANGES_MAX);
        assert_eq!(Arc::strong_count(&file), 1);
        drop(release);
        thread.drain();
        assert_eq!(queue.ranges.load(Ordering::Relaxed), 0);
    }
}
