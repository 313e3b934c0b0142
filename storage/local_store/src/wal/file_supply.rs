//! Creates and deletes the files that the pool asks for, in a background task or in a writer that
//! has run out of files.
//!
//! A released file is recycled by renaming it. A second task zeroes the new file, and a writer never
//! waits for that task. Zeros and truncations wait in the drive's queue, so commits continue
//! meanwhile.

use std::cell::{Cell, RefCell};
use std::io;
use std::path::Path;
use std::rc::{Rc, Weak};
use std::time::Duration;

use runtime::fs::{self, DirectFile, File, OpenOptions};
use runtime::recorder::Timer;
use runtime::sync::Notify;
use runtime::task;

use super::file_list::FileList;
use super::file_pool::{Preparation, WalFile, file_path};
use super::{Wal, WalError, WalPosition};

/// Pause before a file that could not be prepared (full disk) is tried again.
const PREPARE_RETRY: Duration = Duration::from_secs(1);

/// With space for fewer files, the stream gives up none that it has reserved.
const FREE_FILES_MIN: u64 = 8;

/// The end of the last file on a full disk that is kept for the writes which free space.
const LAST_BYTES_MAX: u64 = 1 << 20;

/// Name of the file that is being zeroed; recovery ignores it.
const NEW_FILE: &str = "new.tmp";
/// Name of the file that is reserved if that one is needed during a write of zeros.
const SUBSTITUTE_FILE: &str = "substitute.tmp";

#[derive(Default)]
pub(super) struct FileSupply {
    preparing: Cell<bool>,
    /// The last file preparation failed because the disk was full.
    lacks_space: Cell<bool>,
    /// Notified when the background task has work.
    wanted: Rc<Notify>,
    /// Notified when a write has made a piece of zeros due.
    piece_due: Rc<Notify>,
    /// Notified when a preparation or a piece of zeros ends.
    pub(super) prepared: Notify,
    /// The durable list of files; `None` before its first write, and after a failed one.
    listed: RefCell<Option<FileList>>,
    tasks: RefCell<Vec<task::Task<()>>>,
}

impl FileSupply {
    /// Wakes the background task after the pool has planned a file or queued one for deletion.
    pub fn wake(&self) {
        self.wanted.notify_one();
    }
}

impl Wal {
    /// Prepares the file that the first frame goes to, and starts the background tasks.
    pub(super) async fn supply_files(self: &Rc<Self>) -> Result<(), WalError> {
        remove_if_present(&self.dir.join(SUBSTITUTE_FILE)).await?;
        self.update_list().await?;
        if !self.has_room().await {
            self.adopt_new_file().await?;
        }

        let number = self.durable_end().file;
        while self.state.borrow().pool.get(number).is_none() {
            self.prepare_next_with_zeros().await?;
        }
        self.state.borrow_mut().pool.plan_ahead();

        let supply = run_file_supply_loop(Rc::downgrade(self), Rc::clone(&self.supply.wanted));
        let zeroing = run_zeroing_loop(Rc::downgrade(self), Rc::clone(&self.supply.piece_due));
        self.supply.tasks.replace(vec![
            task::spawn(task::Class::Latency, supply),
            task::spawn(task::Class::Latency, zeroing),
        ]);
        Ok(())
    }

    /// Keeps the new file of an earlier run, whose space a full disk might not give back.
    async fn adopt_new_file(&self) -> Result<(), WalError> {
        let entries = fs::read_dir(&self.dir).await.map_err(WalError::io("list", &self.dir))?;
        let Some(entry) = entries.iter().find(|entry| entry.name == NEW_FILE) else {
            return Ok(());
        };

        // A file that a crash has cut short, or that cannot be opened, is replaced as usual.
        let path = self.dir.join(NEW_FILE);
        if entry.len > 0
            && let Ok(file) = DirectFile::open(&path, entry.len, self.options.backend).await
        {
            self.state.borrow_mut().pool.add_new_file(WalFile::open(path, file, true));
        }
        Ok(())
    }

    /// Starts the work that a completed write of `bytes` calls for.
    pub(super) fn follow_write(&self, bytes: u64) {
        let pool = &mut self.state.borrow_mut().pool;
        pool.count_write(bytes);

        if pool.has_slow_files() || pool.is_next_file_late() {
            self.supply.wake();
        }
        if pool.is_piece_due() {
            self.supply.piece_due.notify_one();
        }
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

    /// Waits until the planned files are ready and surplus files are deleted.
    pub async fn settle(&self) -> Result<(), WalError> {
        loop {
            if self.supply.preparing.get() || self.state.borrow().pool.is_zeroing() {
                self.supply.prepared.notified().await;
                continue;
            }
            self.state.borrow_mut().pool.delete_surplus();
            let has_worked = self.prepare_next_with_zeros().await?;
            if !has_worked && !self.state.borrow().pool.is_zeroing() {
                return Ok(());
            }
        }
    }

    /// Waits until no file is being prepared, so that the pool has all of them.
    pub(super) async fn wait_for_preparation(&self) {
        while self.supply.preparing.get() {
            self.supply.prepared.notified().await;
        }
    }

    /// Prepares the file after the current one, also if the stream is idle.
    pub(super) async fn prepare_next_file(&self) -> Result<(), WalError> {
        while self.state.borrow().pool.lacks_next_file() {
            if self.supply.preparing.get() || self.state.borrow().pool.is_zeroing() {
                self.supply.prepared.notified().await;
                continue;
            }

            self.state.borrow_mut().pool.forget_slow_file();
            let has_worked = self.prepare_next_with_zeros().await;
            self.supply.wake();
            if !has_worked? && !self.state.borrow().pool.is_zeroing() {
                break;
            }
        }
        Ok(())
    }

    /// Like [`Wal::prepare_next`], but zeroes a new file without waiting for writes.
    async fn prepare_next_with_zeros(&self) -> Result<bool, WalError> {
        if !self.state.borrow().pool.has_zeros_left() {
            return self.prepare_next().await;
        }

        let piece = self.state.borrow_mut().pool.begin_piece();
        let written = piece.write().await;
        self.end_piece(written).map(|()| true)
    }

    fn end_piece(&self, written: io::Result<()>) -> Result<(), WalError> {
        self.state.borrow_mut().pool.end_piece(written.is_ok());
        self.supply.prepared.notify_waiters();
        self.supply.wake();
        written.map_err(WalError::io("zero", &self.dir.join(NEW_FILE)))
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

    /// Whether so little of the last file is left that only deletions and metadata may use it.
    pub fn is_nearly_exhausted(&self) -> bool {
        let last_bytes = LAST_BYTES_MAX.min(self.options.file_bytes / 8);
        self.lacks_space() && self.bytes_left_in_file() < last_bytes
    }

    /// Bytes that can be written before the next file is needed.
    pub fn bytes_left_in_file(&self) -> u64 {
        self.state.borrow().pool.bytes_left_in_file()
    }

    /// Bytes of the files that are kept for reuse or wait to be deleted.
    pub fn spare_bytes(&self) -> u64 {
        self.state.borrow().pool.spares.bytes()
    }

    /// Bytes of a new file that the stream has reserved but does not need yet.
    /// [`Wal::delete_spare_files`] deletes that file too.
    pub fn unused_new_file_bytes(&self) -> u64 {
        self.state.borrow().pool.unused_new_file_bytes()
    }

    /// Deletes queued files, then works on the first missing planned file, or else on a surplus or
    /// stale file. Returns `false` if there is none.
    async fn prepare_next(&self) -> Result<bool, WalError> {
        let prepared = self.prepare_one().await;
        self.supply.lacks_space.set(prepared.as_ref().is_err_and(WalError::is_disk_full));
        prepared
    }

    async fn prepare_one(&self) -> Result<bool, WalError> {
        let _guard = PreparingGuard::new(self);
        if self.state.borrow().pool.has_slow_files() {
            let has_room = self.has_room().await;
            self.state.borrow_mut().pool.replace_slow_files(has_room);
        }
        self.delete_queued().await?;
        let preparation = self.state.borrow_mut().pool.next_preparation();
        let Some(preparation) = preparation else {
            return Ok(self.truncate_surplus().await || self.zero_stale_piece().await);
        };

        match preparation {
            Preparation::Recycle { number, file } => {
                self.add_to_stream(number, file).await?;
                self.state.borrow_mut().stats.files_recycled += 1;
            }
            Preparation::Reserve { bytes } => {
                let file = self.reserve_file(NEW_FILE, bytes).await?;
                self.state.borrow_mut().pool.add_new_file(file);
            }
            Preparation::Finish { number, file } => {
                self.add_to_stream(number, file).await?;
                self.state.borrow_mut().stats.files_created += 1;
            }
            Preparation::Substitute { number, bytes } => {
                let file = self.reserve_file(SUBSTITUTE_FILE, bytes).await?;
                self.add_to_stream(number, file).await?;
                self.state.borrow_mut().stats.files_created += 1;
            }
        }
        Ok(true)
    }

    /// Whether the disk has so much space that the stream may give up a file that it has reserved.
    async fn has_room(&self) -> bool {
        let wanted = FREE_FILES_MIN * self.options.file_bytes;
        fs::disk_space(&self.dir).await.is_ok_and(|space| space.available >= wanted)
    }

    async fn add_to_stream(&self, number: u64, file: WalFile) -> Result<(), WalError> {
        self.update_list().await?;
        let path = file_path(&self.dir, number);
        fs::rename(&file.path, &path).await.map_err(WalError::io("rename", &file.path))?;
        fs::sync_dir(&self.dir).await.map_err(WalError::io("sync", &self.dir))?;

        let mut list = self.state.borrow().pool.file_list();
        list.0.insert(number, file.bytes);
        self.store_list(list).await?;

        self.state.borrow_mut().pool.supply(number, WalFile { path, ..file });
        Ok(())
    }

    /// Takes the files that the pool has given up off the list, before one is deleted or replaced.
    /// Released files may stay, because no replay reaches them.
    async fn update_list(&self) -> Result<(), WalError> {
        let list = self.state.borrow().pool.file_list();
        let oldest = list.0.keys().next().copied().unwrap_or(0);
        let is_true = |listed: &FileList| listed.0.range(oldest..).eq(list.0.iter());
        if self.supply.listed.borrow().as_ref().is_some_and(is_true) {
            return Ok(());
        }
        self.store_list(list).await
    }

    async fn store_list(&self, list: FileList) -> Result<(), WalError> {
        self.supply.listed.take();
        list.store(&self.dir, self.identity.get()).await?;
        self.supply.listed.replace(Some(list));
        Ok(())
    }

    async fn delete_queued(&self) -> Result<(), WalError> {
        loop {
            let to_delete = self.state.borrow_mut().pool.spares.next_to_delete();
            let Some(file) = to_delete else { return Ok(()) };
            if let Err(error) = self.update_list().await {
                self.state.borrow_mut().pool.spares.schedule_deletion(file);
                return Err(error);
            }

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
            Ok(left) if left > 0 => self.state.borrow_mut().pool.spares.keep_rest(file.path, left),
            _ => self.state.borrow_mut().pool.spares.schedule_deletion(file),
        }
        true
    }

    /// An unwritten file that reads as zeros, under a temporary name.
    async fn reserve_file(&self, name: &str, bytes: u64) -> Result<WalFile, WalError> {
        let path = self.dir.join(name);
        remove_if_present(&path).await?;
        self.check_space(&path, bytes).await?;

        match DirectFile::allocate(&path, bytes, self.options.backend).await {
            Ok(file) => Ok(WalFile::open(path, file, true)),
            Err(error) => {
                // A partial file on a full disk would take the last free bytes from the rest of the
                // node.
                let _ = fs::remove_file(&path).await;
                Err(WalError::io("create", &path)(error))
            }
        }
    }

    /// Checks that the disk has space for `bytes` at `path`.
    async fn check_space(&self, path: &Path, bytes: u64) -> Result<(), WalError> {
        let is_short = async || {
            let space = fs::disk_space(&self.dir).await;
            space
                .map(|space| space.available < bytes)
                .map_err(WalError::io("check free space of", &self.dir))
        };
        if !is_short().await? {
            return Ok(());
        }

        // A released file that fits would have been recycled.
        self.state.borrow_mut().pool.spares.delete_all_but(0);
        self.delete_queued().await?;
        // Fail early: a checkpoint may need the space that a futile attempt would briefly use.
        if is_short().await? {
            return Err(WalError::io("create", path)(io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }
}

/// Removes the files of a stream in `dir` that have not joined it.
pub(super) async fn remove_unfinished_files(dir: &Path) -> Result<(), WalError> {
    remove_if_present(&dir.join(NEW_FILE)).await?;
    remove_if_present(&dir.join(SUBSTITUTE_FILE)).await
}

pub(super) async fn remove_if_present(path: &Path) -> Result<(), WalError> {
    if fs::exists(path).await.map_err(WalError::io("stat", path))? {
        fs::remove_file(path).await.map_err(WalError::io("delete", path))?;
    }
    Ok(())
}

/// Writes the pieces of zeros that become due, until the stream is dropped.
async fn run_zeroing_loop(wal: Weak<Wal>, piece_due: Rc<Notify>) {
    loop {
        piece_due.notified().await;
        let Some(strong) = wal.upgrade() else { return };
        if !strong.state.borrow().pool.is_piece_due() {
            continue;
        }
        let piece = strong.state.borrow_mut().pool.begin_piece();
        drop(strong);

        let written = piece.write().await;
        let Some(ended) = wal.upgrade().map(|wal| wal.end_piece(written)) else { return };
        if let Err(error) = ended {
            tracing::warn!(%error, "failed to zero a new WAL file; will retry");
            runtime::time::sleep(PREPARE_RETRY).await;
        }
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
