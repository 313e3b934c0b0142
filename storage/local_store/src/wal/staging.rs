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
//! A buffered write blocks while its file system does. After [`Wal::never_block`], staging therefore
//! runs beside the shard. So does a copy that would exceed the time slice. While frames are being
//! staged, the files are kept prepared, so that a write does not wait for ext4's journal.
//!
//! Invariants:
//! - when staging succeeds, every frame that was sealed before it began is durable or staged;
//! - at most one write to the staging files is in progress;
//! - a staging file is overwritten only when none of its frames is needed;
//! - a frame is staged only once its WAL file exists, so recovery needs no disk space.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use runtime::fs::{File, OpenOptions};
use runtime::sync::{Notify, Semaphore};
use runtime::task;
use runtime::time::Instant;

use super::new_file::PIECE_BYTES_MAX;
use super::{Wal, WalError, WalPosition};

/// Largest size of each staging file; smaller WAL files lower it to half of theirs.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// A stream without a write for this long is idle.
const IDLE_AFTER: Duration = Duration::from_millis(10);
/// For this long after a frame was staged, more are expected.
const IN_USE_FOR: Duration = Duration::from_secs(10);
/// The most that the shard itself copies to a staging file at once.
const INLINE_BYTES_MAX: usize = 512 << 10;
/// The prepared part of each file exceeds its recent use by this much, because frames accumulate
/// just when the journal stalls the WAL.
const HEADROOM_BYTES: u64 = 1 << 20;
/// How often the files are prepared, which the kernel's write-back undoes.
const PREPARE_INTERVAL: Duration = Duration::from_secs(1);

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

    /// Empties a file that has no frame from sequence `needed_from` on. Returns its used bytes.
    fn release(&mut self, file: usize, needed_from: u64) -> u64 {
        if self.extents[file].end_sequence <= needed_from {
            self.extents[file] = Extent::default();
        }
        self.extents[file].bytes
    }

    fn appended(&mut self, bytes: u64, end_sequence: u64) {
        let extent = &mut self.extents[self.current];
        *extent = Extent { bytes: extent.bytes + bytes, end_sequence };
    }
}

/// The frames for one write to a staging file.
struct StagingWrite<'a> {
    file: &'a File,
    offset: u64,
    frames: Vec<Bytes>,
    extent: Extent,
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
    /// Held during a write beside the shard.
    writer: Semaphore,
    /// When frames were last staged for an acknowledgement.
    used_at: Cell<Option<Instant>>,
    prepared_at: Cell<Option<Instant>>,
    /// The furthest end of a write since `prepared_at`.
    used_bytes: Cell<u64>,
    is_failing: Cell<bool>,
    idle_task: RefCell<Option<task::Task<()>>>,
}

impl Staging {
    /// Empties the staging files. The frames of the previous epoch must be durable.
    pub(super) async fn create(dir: &Path) -> Staging {
        let [first, second] = staging_paths(dir);
        let options = OpenOptions { read: true, ..OpenOptions::REPLACE };
        let open = |path| File::open(path, &options);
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
            writer: Semaphore::new(1),
            used_at: Cell::new(None),
            prepared_at: Cell::new(None),
            used_bytes: Cell::new(0),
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

    /// Whether some requests are acknowledged without waiting for the disk.
    pub(super) fn is_in_use(&self) -> bool {
        self.used_at.get().is_some_and(|at| Instant::recent() - at < IN_USE_FOR)
    }

    fn is_writer_free(&self) -> bool {
        self.writer.available() > 0 && !self.writer.is_awaited()
    }

    fn prepare_if_due(&self, bytes_max: u64) {
        let now = Instant::recent();
        if self.is_in_use() && self.prepared_at.get().is_none_or(|at| now - at >= PREPARE_INTERVAL)
        {
            self.prepared_at.set(Some(now));
            let len = (self.used_bytes.take() + HEADROOM_BYTES).min(bytes_max);
            self.files.iter().flatten().for_each(|file| file.prepare_cached(len as usize));
        }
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
    ///
    /// # Panics
    /// After [`Wal::never_block`], or during [`Wal::stage_beside`].
    pub fn stage(&self) -> bool {
        self.staging.used_at.set(Some(Instant::recent()));
        self.is_all_durable() || self.stage_from(self.durable_end().sequence)
    }

    /// As [`Wal::stage`], without blocking the shard. Frames that are sealed meanwhile may be left
    /// out.
    pub async fn stage_beside(&self) -> bool {
        self.staging.used_at.set(Some(Instant::recent()));
        self.is_all_durable() || self.stage_beside_from(self.durable_end().sequence).await
    }

    /// Whether to call [`Wal::stage`] now, and not [`Wal::stage_beside`].
    pub fn may_stage_inline(&self) -> bool {
        self.may_stage_inline_from(self.durable_end().sequence)
    }

    fn may_stage_inline_from(&self, needed_from: u64) -> bool {
        let unstaged = self.staging.unstaged.borrow();
        let needed = unstaged.iter().rev().take_while(|(at, _)| at.sequence >= needed_from);
        self.may_block()
            && self.staging.is_writer_free()
            && needed.map(|(_, frame)| frame.len()).sum::<usize>() <= INLINE_BYTES_MAX
    }

    fn staging_bytes_max(&self) -> u64 {
        FILE_BYTES_MAX.min(self.options.file_bytes / 2)
    }

    fn is_all_durable(&self) -> bool {
        self.durable_end().sequence == self.next_sequence()
    }

    /// Starts a task that stages the last write whenever the stream becomes idle, and keeps the
    /// staging files prepared.
    pub fn protect_last_write(self: &Rc<Self>) {
        let run = run_idle_loop(Rc::downgrade(self), Rc::clone(&self.staging.written));
        self.staging.idle_task.replace(Some(task::spawn(task::Class::Latency, run)));
    }

    /// Zeroes what the staging files hold besides the frames that a recovery may read.
    pub(super) async fn erase_staged(&self) -> Result<(), WalError> {
        let staging = &self.staging;
        let files = staging.files.iter().flatten().zip(staging_paths(&self.dir));
        for (nth, (file, path)) in files.enumerate() {
            let len = file.len().await.map_err(WalError::io("stat", &path))?;
            let mut offset = 0;
            loop {
                // Frames are staged between two pieces.
                let _writer = staging.writer.acquire(1).await;
                let needed_from = self.released.get().sequence.max(staging.last_write.get());
                offset = offset.max(staging.layout.borrow_mut().release(nth, needed_from));
                if offset >= len {
                    break;
                }

                let bytes = PIECE_BYTES_MAX.min(len - offset);
                let zeros = vec![Bytes::from(vec![0; bytes as usize])];
                let written = file.write_cached_beside(offset, zeros).await;
                written.map_err(WalError::io("zero", &path))?;
                offset += bytes;
            }
        }
        Ok(())
    }

    fn stage_from(&self, needed_from: u64) -> bool {
        assert!(self.may_block(), "staging must not block this shard");
        assert!(self.staging.is_writer_free(), "a write beside the shard is in progress");
        let Some(write) = self.plan_staging(needed_from) else { return false };
        write.frames.is_empty()
            || self.note_staged(write.extent, write.file.write_cached(write.offset, write.frames))
    }

    async fn stage_beside_from(&self, needed_from: u64) -> bool {
        let _writer = self.staging.writer.acquire(1).await;
        let Some(write) = self.plan_staging(needed_from) else { return false };
        let StagingWrite { file, offset, frames, extent } = write;
        frames.is_empty()
            || self.note_staged(extent, file.write_cached_beside(offset, frames).await)
    }

    /// The write of the unstaged frames from sequence `needed_from` on, if it is possible now.
    fn plan_staging(&self, needed_from: u64) -> Option<StagingWrite<'_>> {
        let (staging, state) = (&self.staging, self.state.borrow());
        let files = staging.files.as_ref().filter(|_| state.failed.is_none())?;
        staging.forget_before(needed_from);
        let unstaged = staging.unstaged.borrow();
        let bytes: u64 = unstaged.iter().map(|(_, frame)| frame.len() as u64).sum();
        let (file, offset) = staging.layout.borrow_mut().next_place(needed_from);
        staging.used_bytes.update(|used| used.max(offset + bytes));
        let fits = offset + bytes <= self.staging_bytes_max()
            && unstaged.iter().all(|(position, _)| state.pool.get(position.file).is_some());
        fits.then(|| StagingWrite {
            file: &files[file],
            offset,
            frames: unstaged.iter().map(|(_, frame)| frame.clone()).collect(),
            extent: Extent { bytes, end_sequence: state.next_sequence },
        })
    }

    /// Records the result of a write, and returns whether it succeeded.
    fn note_staged(&self, extent: Extent, written: std::io::Result<()>) -> bool {
        let was_failing = self.staging.is_failing.replace(written.is_err());
        match &written {
            Ok(()) => {
                self.staging.layout.borrow_mut().appended(extent.bytes, extent.end_sequence);
                self.staging.forget_before(extent.end_sequence);
            }
            Err(_) if was_failing => {}
            Err(error) => tracing::warn!(
                dir = %self.dir.display(),
                %error,
                "failed to stage WAL frames; memory durability waits for the disk"
            ),
        }
        written.is_ok()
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
        wal.staging.prepare_if_due(wal.staging_bytes_max());
        if wal.staging.last_write.get() == last_write && wal.is_all_durable() {
            let end = wal.next_sequence();
            match wal.may_stage_inline_from(last_write) {
                true => wal.stage_from(last_write),
                false => wal.stage_beside_from(last_write).await,
            };
            // Staged or not, these frames are durable and need not stay in memory.
            wal.staging.forget_before(end);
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
