//! Creates and deletes the files that the pool asks for, in a background task or in a writer that
//! has run out of files.
//!
//! A released file is recycled by renaming it. Zeroing a new file and truncating an unneeded one
//! both wait in the drive's queue, so commits continue meanwhile.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::time::Duration;

use runtime::fs::{self, DirectFile, File, OpenOptions};
use runtime::recorder::Timer;
use runtime::sync::Notify;
use runtime::task;

use super::file_pool::{WalFile, file_path};
use super::{Wal, WalError, WalPosition};

/// Pause before a file that could not be prepared (full disk) is tried again.
const PREPARE_RETRY: Duration = Duration::from_secs(1);

/// With space for fewer files, the stream gives up none that it has reserved.
const FREE_FILES_MIN: u64 = 8;

/// Name of the file that is being zeroed; recovery ignores it.
pub(super) const UNFINISHED_FILE: &str = "new.tmp";

#[derive(Default)]
pub(super) struct FileSupply {
    preparing: Cell<bool>,
    /// The last file preparation failed because the disk was full.
    lacks_space: Cell<bool>,
    /// Notified when the background task has work.
    wanted: Rc<Notify>,
    /// Notified when a preparation ends.
    prepared: Notify,
    supply_task: RefCell<Option<task::Task<()>>>,
}

impl FileSupply {
    /// Wakes the background task after the pool has planned a file or queued one for deletion.
    pub fn wake(&self) {
        self.wanted.notify_one();
    }
}

impl Wal {
    /// Starts the background task.
    pub(super) fn keep_files_ready(self: &Rc<Self>) {
        let supply_task = run_file_supply_loop(Rc::downgrade(self), Rc::clone(&self.supply.wanted));
        self.supply.supply_task.replace(Some(task::spawn(task::Class::Latency, supply_task)));
    }

    /// Releases the frames before `position`, once a checkpoint that replays from there is durable.
    /// Files wholly before it are recycled or deleted in the background.
    pub fn release_before(&self, position: WalPosition) {
        self.released.set(position);
        let mut state = self.state.borrow_mut();
        let file = position.file.min(state.durable.file);
        state.pool.release_before(file);
        drop(state);
        self.supply.wake();
    }

    /// Deletes the files kept for recycling. On a full disk segments need the space first, because
    /// no checkpoint can release other files until they are written.
    pub fn delete_spare_files(&self) {
        self.state.borrow_mut().pool.delete_released();
        self.supply.wake();
    }

    /// Waits until the planned files are ready and surplus files are deleted; for a clean shutdown.
    pub async fn settle(&self) -> Result<(), WalError> {
        loop {
            if self.supply.preparing.get() {
                self.supply.prepared.notified().await;
                continue;
            }
            self.state.borrow_mut().pool.delete_surplus();
            if !self.prepare_next().await? {
                return Ok(());
            }
        }
    }

    /// Returns the open file with this number, preparing it here unless the background task is
    /// doing so. Waits while the disk is full: the frames for this file are not acknowledged yet,
    /// so nothing is lost.
    pub(super) async fn file_for(&self, number: u64) -> Result<WalFile, WalError> {
        let mut wait = None::<Timer>;
        loop {
            if let Some(file) = self.state.borrow().pool.get(number) {
                wait.map(|wait| wait.stop(0));
                return Ok(file.clone());
            }
            if wait.is_none() {
                wait = Some(Timer::drive("waiting for a WAL file"));
                self.state.borrow_mut().stats.file_waits += 1;
            }
            if self.supply.preparing.get() {
                self.supply.prepared.notified().await;
                continue;
            }
            match self.prepare_next().await {
                Ok(_) => self.supply.wake(),
                Err(error) if error.is_disk_full() => runtime::time::sleep(PREPARE_RETRY).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Whether the disk has no space for the next file. The rest of the current file is then
    /// reserved for writes that cannot be rejected.
    pub fn lacks_space(&self) -> bool {
        self.supply.lacks_space.get()
    }

    /// Bytes that can be written before the next file is needed.
    pub fn bytes_left_in_file(&self) -> u64 {
        self.state.borrow().pool.bytes_left_in_file()
    }

    /// Bytes of the files that are kept for reuse or wait to be deleted.
    pub fn spare_bytes(&self) -> u64 {
        self.state.borrow().pool.spare_bytes()
    }

    /// Deletes queued files, then works on the first missing planned file or else on a surplus
    /// file. Returns `false` if there is neither.
    pub(super) async fn prepare_next(&self) -> Result<bool, WalError> {
        let prepared = self.prepare_one().await;
        self.supply.lacks_space.set(prepared.as_ref().is_err_and(WalError::is_disk_full));
        prepared
    }

    async fn prepare_one(&self) -> Result<bool, WalError> {
        let _guard = PreparingGuard::new(self);
        if self.state.borrow().pool.has_slow_files() {
            let wanted = FREE_FILES_MIN * self.options.file_bytes;
            let has_room = fs::disk_space(&self.dir).await.is_ok_and(|it| it.available >= wanted);
            self.state.borrow_mut().pool.replace_slow_files(has_room);
        }
        self.delete_queued().await?;
        let preparation = self.state.borrow_mut().pool.next_preparation();
        let Some(preparation) = preparation else {
            return Ok(self.truncate_surplus().await);
        };
        let recycled = preparation.recycled.is_some();
        let file = match preparation.recycled {
            Some(file) => file,
            None => self.create_file(preparation.bytes).await?,
        };
        let path = file_path(&self.dir, preparation.number);
        fs::rename(&file.path, &path).await.map_err(WalError::io("rename", &file.path))?;
        fs::sync_dir(&self.dir).await.map_err(WalError::io("sync", &self.dir))?;
        let mut state = self.state.borrow_mut();
        state.pool.supply(preparation.number, WalFile { path, ..file });
        state.stats.files_recycled += u64::from(recycled);
        state.stats.files_created += u64::from(!recycled);
        Ok(true)
    }

    async fn delete_queued(&self) -> Result<(), WalError> {
        loop {
            let to_delete = self.state.borrow_mut().pool.next_to_delete();
            let Some(file) = to_delete else { return Ok(()) };
            drop(file.handle);
            fs::remove_file(&file.path).await.map_err(WalError::io("delete", &file.path))?;
        }
    }

    /// Truncates a surplus file by one step, if there is one. Queues it for deletion if that fails
    /// or empties it.
    async fn truncate_surplus(&self) -> bool {
        let Some(file) = self.state.borrow_mut().pool.next_surplus() else { return false };
        let options = OpenOptions { write: true, ..OpenOptions::default() };
        let truncate = async { File::open(&file.path, &options).await?.free_step().await };
        let timer = Timer::background("truncating a WAL file");
        let truncated = truncate.await;
        timer.stop(0);
        match truncated {
            Ok(left) if left > 0 => self.state.borrow_mut().pool.keep_rest(file.path, left),
            _ => self.state.borrow_mut().pool.schedule_deletion(file),
        }
        true
    }

    /// A new file that reads as zeros, under a temporary name.
    async fn create_file(&self, bytes: u64) -> Result<WalFile, WalError> {
        let path = self.dir.join(UNFINISHED_FILE);
        self.prepare_new_file(&path, bytes).await?;
        let is_unwritten = self.state.borrow().pool.has_large_writes();
        let created = if is_unwritten {
            DirectFile::allocate(&path, bytes, self.options.backend).await
        } else {
            let timer = Timer::background("zeroing a WAL file");
            DirectFile::open(&path, bytes, self.options.backend)
                .await
                .inspect(|_| _ = timer.stop(bytes))
        };
        match created {
            Ok(file) => Ok(WalFile::open(path, file, is_unwritten)),
            Err(error) => {
                // A partial file on a full disk would take the last free bytes from the rest of the
                // node.
                let _ = fs::remove_file(&path).await;
                Err(WalError::io("create", &path)(error))
            }
        }
    }

    /// Removes any file at `path`, and checks that the disk has space for `bytes`.
    async fn prepare_new_file(&self, path: &Path, bytes: u64) -> Result<(), WalError> {
        if fs::exists(path).await.map_err(WalError::io("stat", path))? {
            fs::remove_file(path).await.map_err(WalError::io("delete", path))?;
        }
        let is_short = async || {
            let space = fs::disk_space(&self.dir).await;
            space
                .map(|space| space.available < bytes)
                .map_err(WalError::io("check free space of", &self.dir))
        };
        if !is_short().await? {
            return Ok(());
        }
        self.state.borrow_mut().pool.delete_surplus();
        self.delete_queued().await?;
        // Fail early: a checkpoint may need the space that a futile attempt would briefly use.
        if is_short().await? {
            return Err(WalError::io("create", path)(io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }
}

/// Keeps files ready until the stream is dropped.
async fn run_file_supply_loop(wal: Weak<Wal>, wanted: Rc<Notify>) {
    let mut has_failed = false;
    loop {
        let Some(strong) = wal.upgrade() else { return };
        // A writer that is out of files prepares one itself; both at once would race for a number.
        let outcome =
            if strong.supply.preparing.get() { Ok(false) } else { strong.prepare_next().await };
        drop(strong);
        match outcome {
            Ok(true) => has_failed = false,
            Ok(false) => wanted.notified().await,
            Err(error) => {
                if !has_failed {
                    tracing::warn!(%error, "failed to prepare WAL file; will retry");
                }
                has_failed = true;
                runtime::time::sleep(PREPARE_RETRY).await;
            }
        }
    }
}

struct PreparingGuard<'a>(&'a Wal);

impl<'a> PreparingGuard<'a> {
    fn new(wal: &'a Wal) -> PreparingGuard<'a> {
        assert!(!wal.supply.preparing.replace(true), "concurrent WAL file preparations");
        PreparingGuard(wal)
    }
}

impl Drop for PreparingGuard<'_> {
    fn drop(&mut self) {
        self.0.supply.preparing.set(false);
        self.0.supply.prepared.notify_waiters();
    }
}
