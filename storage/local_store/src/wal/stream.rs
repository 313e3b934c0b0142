//! The writing end of a stream. Owned by one shard; one task writes, others may seal.
//!
//! Group commit has no timer: [`Wal::seal`] queues frames at any time, [`Wal::write_queued`] writes
//! all that is queued and returns when it is durable. A caller that loops over it gets one write at
//! low load, and batches exactly what arrived during the write in flight under load.
//!
//! Files are prepared ahead of time (`file_supply.rs`). A write never extends a file.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use runtime::Mutant;
use runtime::fs::{self, DirectFile, SmallCommit};
use runtime::recorder::Timer;
use runtime::task;

use super::file_pool::{FilePool, WalFile, file_number, file_path};
use super::file_supply::FileSupply;
use super::frame::{FRAME_ALIGNMENT, FrameHeader, HEADER_BYTES};
use super::new_file::counts_as_unwritten;
use super::reader::WalReader;
use super::staging::Staging;
use super::starts::Starts;
use super::stream_identity::StreamIdentity;
use super::write_queue::{Chunk, State, WalStats};
use super::{FrameBuilder, FrameTag, ReplayPoint, SealedFrame, WalError, WalOptions, WalPosition};

/// Whether other tasks on the shard are waiting to run during a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ShardLoad {
    Idle,
    Busy,
}

/// A stream that can be written.
pub struct Wal {
    pub(super) dir: PathBuf,
    pub(super) options: WalOptions,
    pub(super) identity: Cell<StreamIdentity>,
    /// The position of this epoch's first frame, which may not be written yet.
    begin: WalPosition,
    /// A durable checkpoint replays from here.
    pub(super) released: Cell<WalPosition>,
    pub(super) state: RefCell<State>,
    writing: Cell<bool>,
    may_block: Cell<bool>,
    longest_write: Cell<Duration>,
    pub(super) supply: FileSupply,
    pub(super) staging: Staging,
    write_observer: OnceCell<Box<dyn Fn(Duration)>>,
}

impl Wal {
    /// Continues the stream that `reader` has read to its end, under a new epoch.
    ///
    /// The new epoch is durable when this returns, and so is the file the first frame goes to.
    /// Panics if the reader has not reached the end.
    pub async fn start(mut reader: WalReader, options: WalOptions) -> Result<Rc<Wal>, WalError> {
        options.check();
        reader.make_durable().await?;
        let dir = reader.dir.clone();
        fs::create_dir_all(&dir).await.map_err(WalError::io("create", &dir))?;
        if reader.identity.is_none()
            && fs::mirror_at(&dir).is_none()
            && let Some(parent) = dir.parent()
        {
            fs::sync_dir(parent).await.map_err(WalError::io("sync", parent))?;
        }
        let identity = match reader.identity {
            Some(last) => StreamIdentity { epoch: last.epoch.max(reader.epoch_seen) + 1, ..last },
            None => StreamIdentity { stream: runtime::random::u64(), epoch: 1, is_packed: false },
        };
        identity.store(&dir).await?;
        Starts::record(&dir, identity.epoch, reader.next.sequence).await?;
        let state = State {
            pool: Self::adopt_files(&reader, &options).await?,
            next_sequence: reader.next.sequence,
            queue: VecDeque::new(),
            durable: reader.next,
            failed: None,
            stats: WalStats::default(),
        };
        let staging = Staging::create(&dir).await;
        let wal = Rc::new(Wal {
            dir,
            options,
            identity: Cell::new(identity),
            begin: reader.next,
            released: Cell::new(reader.from),
            state: RefCell::new(state),
            writing: Cell::new(false),
            may_block: Cell::new(true),
            longest_write: Cell::default(),
            supply: FileSupply::default(),
            write_observer: OnceCell::new(),
            staging,
        });
        wal.supply_files().await?;
        Ok(wal)
    }

    /// Opens an empty stream in `dir`, or panics if there is one that was not read.
    pub async fn create(dir: &Path, options: WalOptions) -> Result<Rc<Wal>, WalError> {
        let mut reader = WalReader::open(dir, ReplayPoint::START, options.backend).await?;
        assert!(reader.next().await?.is_none(), "the WAL in {} is not empty", dir.display());
        Wal::start(reader, options).await
    }

    async fn adopt_files(reader: &WalReader, options: &WalOptions) -> Result<FilePool, WalError> {
        let end = reader.next;
        let mut pool = FilePool::new(options.clone(), end.file, end.offset);
        for (&number, &bytes) in &reader.files {
            let path = file_path(&reader.dir, number);
            // A crash during the truncation of a released file may have left any length.
            let is_reusable = bytes.is_multiple_of(FRAME_ALIGNMENT as u64)
                && (options.first_file_bytes..=options.file_bytes).contains(&bytes);
            if number < reader.from.file && !is_reusable {
                pool.spares.keep_rest(path, bytes);
                continue;
            }
            let handle = DirectFile::open(&path, bytes, options.backend).await;
            let handle = handle.map_err(WalError::io("open", &path))?;
            let is_unwritten = counts_as_unwritten(handle.written_len().await, bytes);
            pool.adopt(number, WalFile::open(path, handle, is_unwritten), reader.from.file);
        }
        Ok(pool)
    }

    /// Converts `position` to a point from which a later recovery may replay.
    ///
    /// From the start of this epoch on, only this epoch's frames are valid; older ones are remnants
    /// of a torn write. Every earlier frame was validated when the stream was recovered.
    pub fn replay_point(&self, position: WalPosition) -> ReplayPoint {
        let epoch_min = if position >= self.begin { self.identity.get().epoch } else { 0 };
        ReplayPoint { position, epoch_min }
    }

    /// Assigns the payload its position in the stream and queues it. Costs one checksum pass,
    /// unless the checksum was supplied.
    ///
    /// The frame is not durable until [`Wal::write_queued`] returns a later position. If the stream
    /// is closed, fails with the error that closed it.
    pub fn seal(&self, payload: FrameBuilder, tag: FrameTag) -> Result<SealedFrame, WalError> {
        let mut state = self.state.borrow_mut();
        if let Some(error) = &state.failed {
            return Err(error.clone());
        }

        let identity = self.identity.get();
        let is_small = payload.is_small();
        let is_packed = is_small && identity.is_packed;
        let unit = if is_packed { HEADER_BYTES } else { FRAME_ALIGNMENT };
        let bytes = (HEADER_BYTES + payload.len()).next_multiple_of(unit);

        let file_before = state.pool.number;
        let (position, chunk) = state.place(bytes as u64, is_packed);
        if position.file != file_before {
            self.supply.wake();
        }

        let checksum = payload.checksum();
        let header = FrameHeader {
            stream: identity.stream,
            epoch: identity.epoch,
            position,
            write_first: chunk.begin.sequence,
            payload_bytes: payload.len() as u32,
            payload_checksum: checksum,
            tag,
        };
        let (mut frame, payload) = payload.finish(&header);
        if is_small {
            chunk.copy(&frame, bytes);
        } else {
            chunk.share(frame.clone());
        }

        frame.truncate(HEADER_BYTES + payload.len());
        self.staging.sealed(position, frame);
        Ok(SealedFrame { position, payload, checksum, bytes })
    }

    /// From now on, and after restarts, the small frames of a write share pages. Builds that do not
    /// know this format reject the stream.
    pub async fn pack_frames(&self) -> Result<(), WalError> {
        let packed = StreamIdentity { is_packed: true, ..self.identity.get() };
        if self.identity.get() != packed {
            packed.store(&self.dir).await?;
            self.identity.set(packed);
        }
        Ok(())
    }

    /// Announces that clients wait for small frames. The other work on the stream's drives then
    /// makes room for them ([`DirectFile::expect_small_commits`]).
    pub fn expect_small_commits(&self, commit: SmallCommit) {
        let state = self.state.borrow();
        if let Some(handle) = state.pool.get(state.durable.file).and_then(|it| it.handle.as_ref()) {
            handle.expect_small_commits(commit);
        }
    }

    /// Writes everything that was queued when it was called; returns up to where the stream is
    /// durable (exclusive: the position of the frame that comes next).
    ///
    /// One task calls this in a loop. After [`WalError::Failed`] every call fails the same way; the
    /// caller stops acknowledging and exits the process. Dropping the future during a write also
    /// closes the stream, since the durable position is then unknown.
    pub async fn write_queued(&self) -> Result<WalPosition, WalError> {
        self.write_all_queued(ShardLoad::Busy).await
    }

    /// Like [`Wal::write_queued`], for when the shard has no other work: the first poll may block
    /// the shard until the write completes ([`DirectFile::write_durable_alone`]).
    /// It does not if that could delay requests that need not wait for this disk.
    pub async fn write_queued_alone(&self) -> Result<WalPosition, WalError> {
        let may_block = self.may_block() && !self.staging.is_in_use();
        self.write_all_queued(if may_block { ShardLoad::Idle } else { ShardLoad::Busy }).await
    }

    /// From now on no write blocks the shard, which must stay responsive while its disk hangs.
    pub fn never_block(&self) {
        self.may_block.set(false);
    }

    /// False after [`Wal::never_block`].
    pub fn may_block(&self) -> bool {
        self.may_block.get()
    }

    /// The sequence of the next frame to be sealed.
    pub fn next_sequence(&self) -> u64 {
        self.state.borrow().next_sequence
    }

    async fn write_all_queued(&self, load: ShardLoad) -> Result<WalPosition, WalError> {
        assert!(!self.writing.get(), "two tasks write the WAL in {}", self.dir.display());
        let guard = WriteGuard::new(self);

        let chunks = self.state.borrow().queue.len();
        for _ in 0..chunks {
            self.check_open()?;
            self.write_first_chunk(load).await?;
        }

        guard.done();
        self.check_open()?;
        Ok(self.durable_end())
    }

    async fn write_first_chunk(&self, load: ShardLoad) -> Result<(), WalError> {
        let file_number = self.state.borrow().queue.front().map(|chunk| chunk.begin.file);
        let Some(file_number) = file_number else {
            return Ok(());
        };
        let file = match self.file_for(file_number).await {
            Ok(file) => file,
            Err(error) => return Err(self.fail(error)),
        };

        let Some(chunk) = self.state.borrow_mut().queue.pop_front() else {
            return Ok(());
        };
        let handle = file.handle.expect("files that are written are open");

        let begin = chunk.begin;
        let end = chunk.end();
        let bytes = chunk.bytes();
        let offset = begin.offset;
        let buffers = chunk.into_buffers();

        let timer = Timer::drive("WAL write");
        let written = match load {
            _ if Mutant::WalWriteNotAwaited.is_on() => {
                let write = async move { handle.write_durable(offset, buffers).await };
                task::spawn(task::Class::Latency, write).detach();
                Ok(())
            }
            ShardLoad::Idle => handle.write_durable_alone(offset, buffers).await,
            ShardLoad::Busy => handle.write_durable(offset, buffers).await,
        };

        let took = timer.stop(bytes);
        self.longest_write.update(|longest| longest.max(took));
        if let Some(observer) = self.write_observer.get() {
            observer(took);
        }

        if let Err(error) = written
            && !Mutant::WalErrorIgnored.is_on()
        {
            let message = error.to_string();
            return Err(self.fail(WalError::Failed { file: file.path, offset, message }));
        }

        let mut state = self.state.borrow_mut();
        assert!(
            state.durable.sequence == begin.sequence,
            "wrote from frame {} but the stream is durable up to {}",
            begin.sequence,
            state.durable.sequence
        );
        state.durable = end;
        self.staging.write_completed(begin.sequence);
        state.stats.writes += 1;
        state.stats.frames += end.sequence - begin.sequence;
        state.stats.written_bytes += bytes;
        drop(state);

        self.follow_write(bytes);
        Ok(())
    }

    /// Whether frames wait for [`Wal::write_queued`].
    pub fn has_queued(&self) -> bool {
        !self.state.borrow().queue.is_empty()
    }

    /// Bytes that wait for [`Wal::write_queued`]; the caller bounds them.
    pub fn queued_bytes(&self) -> u64 {
        self.state.borrow().queue.iter().map(Chunk::bytes).sum()
    }

    /// Everything before this position is durable.
    pub fn durable_end(&self) -> WalPosition {
        self.state.borrow().durable
    }

    /// Whether no recovery needs the block at `offset` of the file with this name: it lies after the
    /// last durable frame, or was released. A file's first block identifies the file, and stays.
    pub fn is_block_unused(&self, name: &str, offset: u64) -> bool {
        let (start, end) = (self.released.get(), self.durable_end());
        let block_end = offset + fs::ALIGNMENT as u64;
        file_number(name).is_some_and(|number| {
            (number, offset) >= (end.file, end.offset)
                || number < start.file
                || (number == start.file && offset > 0 && block_end <= start.offset)
        })
    }

    /// Bytes in files that hold frames which were not released; decides when to checkpoint.
    pub fn live_bytes(&self) -> u64 {
        self.state.borrow().pool.live_bytes()
    }

    /// Reports the latency of every durable write to `observer`. Only the first call has an effect.
    pub fn observe_writes(&self, observer: impl Fn(Duration) + 'static) {
        self.write_observer.get_or_init(|| Box::new(observer));
    }

    /// The time of the longest durable write since the previous call.
    pub fn take_longest_write(&self) -> Duration {
        self.longest_write.take()
    }

    /// Counters since the stream was started.
    pub fn stats(&self) -> WalStats {
        self.state.borrow().stats
    }

    /// The error that closed the stream, if it is closed.
    pub fn failure(&self) -> Option<WalError> {
        self.state.borrow().failed.clone()
    }

    fn check_open(&self) -> Result<(), WalError> {
        match &self.state.borrow().failed {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Closes the stream permanently. Returns the first error that closed it.
    fn fail(&self, error: WalError) -> WalError {
        let mut state = self.state.borrow_mut();
        state.queue.clear();
        state.failed.get_or_insert(error).clone()
    }
}

/// Marks a write in progress; poisons the stream if the write is abandoned.
struct WriteGuard<'a> {
    wal: &'a Wal,
    finished: bool,
}

impl<'a> WriteGuard<'a> {
    fn new(wal: &'a Wal) -> WriteGuard<'a> {
        wal.writing.set(true);
        WriteGuard { wal, finished: false }
    }

    fn done(mut self) {
        self.finished = true;
    }
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        self.wal.writing.set(false);
        if !self.finished {
            let end = self.wal.durable_end();
            self.wal.fail(WalError::Failed {
                file: file_path(&self.wal.dir, end.file),
                offset: end.offset,
                message: "the write was abandoned".to_owned(),
            });
        }
    }
}
