//! Copies of WAL frames in the page cache, where they survive the process.
//!
//! WAL writes are direct and one at a time, so a sealed frame waits in process memory until the
//! write before it ends. [`Wal::stage`] appends such frames, unpadded, to one of two files that are
//! never synced. The next start continues the log from them (`staged_frames.rs`). Buffered writes
//! to the WAL files themselves were rejected: the direct write would first have to flush them.
//!
//! The last write of an idle stream is staged too. No later frame proves that it was complete, so
//! without a second copy, corruption there would pass for a torn write.
//!
//! Invariants:
//! - after `stage` returns true, every sealed frame is durable or staged;
//! - a staging file is overwritten only when none of its frames is needed;
//! - a frame is staged only once its WAL file exists, so recovery needs no disk space.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{File, OpenOptions};
use runtime::sync::Notify;
use runtime::task;

use super::{Wal, WalPosition};

/// Largest size of each staging file; smaller WAL files lower it to half of theirs.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// A stream without a write for this long is idle.
const IDLE_AFTER: Duration = Duration::from_millis(10);

/// The two staging files of the stream in `dir`.
pub(super) fn staging_paths(dir: &Path) -> [PathBuf; 2] {
    [dir.join("staged-0"), dir.join("staged-1")]
}

/// The used part of one staging file.
#[derive(Clone, Copy, Default)]
struct Extent {
    bytes: u64,
    /// All frames in it have a lower sequence.
    end_sequence: u64,
}

/// Which staging file is appended to. While the frames of one wait for the disk, the other fills.
#[derive(Default)]
struct Layout {
    extents: [Extent; 2],
    current: usize,
}

impl Layout {
    /// The file and offset for the next frames, keeping all frames from sequence `needed_from` on.
    fn next_place(&mut self, needed_from: u64) -> (usize, u64) {
        let mut files = [self.current, 1 - self.current].into_iter();
        if let Some(free) = files.find(|file| self.extents[*file].end_sequence <= needed_from) {
            self.current = free;
            self.extents[free] = Extent::default();
        }
        (self.current, self.extents[self.current].bytes)
    }

    fn appended(&mut self, bytes: u64, end_sequence: u64) {
        let extent = &mut self.extents[self.current];
        *extent = Extent { bytes: extent.bytes + bytes, end_sequence };
    }
}

/// The staging files of a stream, and the frames that are not in them.
pub(super) struct Staging {
    /// Absent if they could not be created; callers then wait for the disk.
    files: Option<[File; 2]>,
    layout: RefCell<Layout>,
    /// Header and payload of each frame from the last completed write on that is not staged.
    unstaged: RefCell<VecDeque<(WalPosition, Bytes)>>,
    /// First sequence of the last completed write.
    last_write: Cell<u64>,
    written: Rc<Notify>,
    is_failing: Cell<bool>,
    idle_task: RefCell<Option<task::Task<()>>>,
}

impl Staging {
    /// Empties the staging files. The frames of the previous epoch must be durable.
    pub(super) async fn create(dir: &Path) -> Staging {
        let [first, second] = staging_paths(dir);
        let open = |path| File::open(path, &OpenOptions::REPLACE);
        let files = async { std::io::Result::Ok([open(first).await?, open(second).await?]) };
        let files = files.await.inspect_err(|error| {
            tracing::warn!(
                dir = %dir.display(),
                %error,
                "failed to create WAL staging files; memory durability waits for the disk"
            );
        });
        Staging {
            files: files.ok(),
            layout: RefCell::default(),
            unstaged: RefCell::default(),
            last_write: Cell::new(0),
            written: Rc::default(),
            is_failing: Cell::new(false),
            idle_task: RefCell::default(),
        }
    }

    pub(super) fn sealed(&self, position: WalPosition, header_and_payload: Bytes) {
        self.unstaged.borrow_mut().push_back((position, header_and_payload));
    }

    /// The write that began with `first_sequence` is durable.
    pub(super) fn write_completed(&self, first_sequence: u64) {
        self.last_write.set(first_sequence);
        self.forget_before(first_sequence);
        self.written.notify_one();
    }

    fn forget_before(&self, sequence: u64) {
        let mut unstaged = self.unstaged.borrow_mut();
        while unstaged.front().is_some_and(|(position, _)| position.sequence < sequence) {
            unstaged.pop_front();
        }
    }
}

impl Wal {
    /// Hands every sealed frame that is not durable yet to the kernel, so that it survives a crash
    /// of this process. Costs one buffered write.
    ///
    /// Returns false if that is not possible now, because the disk is full or lagging. The frames
    /// are then safe only once they are durable.
    pub fn stage(&self) -> bool {
        let (durable, next_sequence) = {
            let state = self.state.borrow();
            (state.durable.sequence, state.next_sequence)
        };
        durable == next_sequence || self.stage_from(durable)
    }

    /// Starts a task that stages the last write whenever the stream becomes idle.
    pub fn protect_last_write(self: &Rc<Self>) {
        let run = run_idle_loop(Rc::downgrade(self), Rc::clone(&self.staging.written));
        self.staging.idle_task.replace(Some(task::spawn(task::Class::Latency, run)));
    }

    fn stage_from(&self, needed_from: u64) -> bool {
        let (staging, state) = (&self.staging, self.state.borrow());
        let (Some(files), None) = (&staging.files, &state.failed) else { return false };
        staging.forget_before(needed_from);
        let (mut unstaged, mut layout) =
            (staging.unstaged.borrow_mut(), staging.layout.borrow_mut());
        if unstaged.is_empty() {
            return true;
        }
        let bytes: u64 = unstaged.iter().map(|(_, frame)| frame.len() as u64).sum();
        let (file, offset) = layout.next_place(needed_from);
        if offset + bytes > FILE_BYTES_MAX.min(self.options.file_bytes / 2)
            || unstaged.iter().any(|(position, _)| state.pool.get(position.file).is_none())
        {
            return false;
        }
        let frames = unstaged.iter().map(|(_, frame)| frame.clone()).collect();
        if let Err(error) = files[file].write_cached(offset, frames) {
            if !staging.is_failing.replace(true) {
                tracing::warn!(
                    dir = %self.dir.display(),
                    %error,
                    "failed to stage WAL frames; memory durability waits for the disk"
                );
            }
            return false;
        }
        staging.is_failing.set(false);
        layout.appended(bytes, state.next_sequence);
        unstaged.clear();
        true
    }
}

async fn run_idle_loop(wal: Weak<Wal>, written: Rc<Notify>) {
    loop {
        written.notified().await;
        let Some(last_write) = wal.upgrade().map(|wal| wal.staging.last_write.get()) else {
            return;
        };
        runtime::time::sleep(IDLE_AFTER).await;
        let Some(wal) = wal.upgrade() else { return };
        let is_idle = wal.staging.last_write.get() == last_write
            && wal.durable_end().sequence == wal.state.borrow().next_sequence;
        if is_idle {
            wal.stage_from(last_write);
            // Staged or not, these frames are durable and need not stay in memory.
            wal.staging.unstaged.borrow_mut().clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_overwritten_only_when_none_of_its_frames_is_needed() {
        let mut layout = Layout::default();
        assert_eq!(layout.next_place(1), (0, 0));
        layout.appended(100, 3);
        assert_eq!(layout.next_place(1), (1, 0));
        layout.appended(50, 4);
        assert_eq!(layout.next_place(2), (1, 50));
        layout.appended(50, 5);
        assert_eq!(layout.next_place(3), (0, 0));
        layout.appended(10, 6);
        assert_eq!(layout.next_place(6), (0, 0), "the file in use is preferred");
    }
}
