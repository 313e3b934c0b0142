//! Makes many logs durable with one `syncfs`.
//!
//! Each file or directory sync costs a device flush, and a log needs up to six. With thousands of
//! dirty logs that takes minutes, so everything is written first and one `syncfs` does the rest.
//! Runs on the shard that owns the logs; the caller (the segment flush task, or shutdown) runs one
//! such sync at a time.
//!
//! The checkpoint is stored only after [`LogStore::sync_all`] returns, and the WAL is released only
//! after that. These rules make every crash point safe:
//! - A state is captured after its bytes are written and before the sync begins, so the sync covers
//!   it, including the names of new files. Until then the last checkpoint and the WAL hold the
//!   data.
//! - A file that replaces another (`leader-epoch-checkpoint`) is renamed only once its content is
//!   durable, or a power loss could keep the name and lose the content. A second sync covers the
//!   name.
//! - The same holds for `partition.metadata` in new directories ([`LogStore::make_dirs`]). It
//!   exists before the first segment is written, so a directory with records but no owner is
//!   corrupt.
//! - A failed sync means that some unknown write since the last sync is lost. The store then fails
//!   permanently: none of its logs is checkpointed again, and the node exits.

use std::path::Path;
use std::rc::Rc;

use futures_util::future::join_all;
use runtime::Mutant;
use runtime::fs::{self, FileSystem};

use super::error::LogError;
use super::partition_log::{Log, LogStore};
use super::prepare::DirRecovery;
use super::state::LogState;
use super::sync::Syncer;
use super::sync::Unsynced;

/// The number of dirty logs from which `syncfs` is used. Syncing fewer logs individually takes
/// under a second, and does not wait for other programs' writes to the same file system.
pub const SYNCFS_LOGS_MIN: usize = 256;
/// The number of logs processed concurrently. They wait for the device, not for this shard.
pub(super) const CONCURRENT_LOGS_MAX: usize = 32;

/// The state in which a sync leaves the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    Open,
    /// Closed as by Kafka's clean shutdown ([`Log::close`]).
    Closed,
}

impl LogStore {
    /// Opens the file system of `data_dir`, so that [`LogStore::sync_all`] and
    /// [`LogStore::make_dirs`] can use `syncfs`. Call it before anything is written.
    pub async fn open_file_system(&self, data_dir: &Path) -> Result<(), LogError> {
        let opened = FileSystem::open(data_dir).await.map_err(LogError::io("open", data_dir))?;
        let _ = self.file_system.set(opened.map(|disk| (data_dir.to_owned(), disk)));
        Ok(())
    }

    /// Makes logs durable, as [`Log::sync`] or [`Log::close`] of each; returns their states for the
    /// checkpoint, `None` for a log that was deleted.
    pub async fn sync_all(
        &self,
        logs: &[Rc<Log>],
        leave: Leave,
    ) -> Result<Vec<Option<LogState>>, LogError> {
        self.sync_each(logs, leave).await?.into_iter().map(unless_deleted).collect()
    }

    /// Like [`LogStore::sync_all`], with one result per log: a log that fails does not keep the
    /// others from becoming durable. The outer error is a failed sync of the file system.
    pub async fn sync_each(
        &self,
        logs: &[Rc<Log>],
        leave: Leave,
    ) -> Result<Vec<Result<LogState, LogError>>, LogError> {
        self.check()?;
        let closes = leave == Leave::Closed;
        let needs_work = |log: &&Rc<Log>| {
            Syncer::of(log).needs_sync() || (closes && Syncer::of(log).needs_shutdown_files())
        };
        if self.should_use_syncfs(logs.iter().filter(needs_work).count()) {
            return self.sync_together(logs, closes).await;
        }
        Ok(match leave {
            Leave::Open => run_concurrently(logs, Log::sync).await,
            Leave::Closed => run_concurrently(logs, Log::close).await,
        })
    }

    async fn sync_together(
        &self,
        logs: &[Rc<Log>],
        closes: bool,
    ) -> Result<Vec<Result<LogState, LogError>>, LogError> {
        let mut written = run_concurrently(logs, |log| Syncer::of(log).write_out(closes)).await;
        if !Mutant::WrittenOutNotSynced.is_on() {
            self.sync_file_system().await?;
        }
        let mut has_renamed = false;
        for together in written.chunks_mut(CONCURRENT_LOGS_MAX) {
            let placed = together.iter_mut().map(|written| async move {
                let Ok(unsynced) = written else { return false };
                unsynced.place_epochs().await.unwrap_or_else(|error| {
                    *written = Err(error);
                    false
                })
            });
            has_renamed |= join_all(placed).await.contains(&true);
            runtime::task::yield_if_needed().await;
        }
        if has_renamed {
            self.sync_file_system().await?;
        }
        let mut states = Vec::with_capacity(logs.len());
        for (log, unsynced) in logs.iter().zip(written) {
            if closes {
                Syncer::of(log).forget_files();
            }
            states.push(unsynced.map(Unsynced::made_durable));
            runtime::task::yield_if_needed().await;
        }
        Ok(states)
    }

    /// Creates the directories of new logs in bulk, if there are many; [`Log::append`] would need
    /// several syncs for each. Existing directories are left unchanged. A directory that cannot be
    /// created is skipped: the log's first append reports the error.
    pub async fn make_dirs(&self, logs: &[Rc<Log>]) -> Result<(), LogError> {
        let new: Vec<Rc<Log>> =
            logs.iter().filter(|log| Syncer::of(log).is_new()).cloned().collect();
        if !self.should_use_syncfs(new.len()) {
            return Ok(());
        }
        self.check()?;
        let begun = run_concurrently(&new, |log| Syncer::of(log).begin_dir()).await;
        let made = begun.into_iter().zip(new).filter(|(begun, _)| matches!(begun, Ok(true)));
        let made: Vec<Rc<Log>> = made.map(|(_, log)| log).collect();
        if made.is_empty() {
            return Ok(());
        }
        self.sync_file_system().await?;
        let finished = run_concurrently(&made, |log| Syncer::of(log).finish_dir()).await;
        self.sync_file_system().await?;
        for (log, finished) in made.iter().zip(finished) {
            log.inner.borrow_mut().made_dir = finished.is_ok();
        }
        Ok(())
    }

    fn should_use_syncfs(&self, logs: usize) -> bool {
        logs >= self.syncfs_logs_min && self.file_system.get().is_some_and(Option::is_some)
    }

    async fn sync_file_system(&self) -> Result<(), LogError> {
        let Some(Some((data_dir, disk))) = self.file_system.get() else { return Ok(()) };
        disk.sync().await.map_err(|error| {
            let message = error.to_string();
            let failed = LogError::Failed { file: data_dir.clone(), message };
            self.failed.borrow_mut().get_or_insert(failed).clone()
        })
    }

    /// Fails if an earlier file system sync failed.
    fn check(&self) -> Result<(), LogError> {
        match &*self.failed.borrow() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}

impl Syncer<'_> {
    /// Whether the log has unsynced writes.
    fn needs_sync(self) -> bool {
        self.log.is_dirty() || self.log.inner.borrow().dir_dirty
    }

    /// Whether the log is empty and its directory has not been listed.
    fn is_new(self) -> bool {
        let inner = self.log.inner.borrow();
        inner.closed.is_none() && inner.state.active.log_bytes == 0 && inner.state.closed_bytes == 0
    }

    /// Creates the directory and a temporary `partition.metadata`. Returns false if the directory
    /// exists.
    async fn begin_dir(self) -> Result<bool, LogError> {
        let _permit = self.log.lock().await?;
        let dir = self.log.dir();
        if fs::exists(&**dir).await.map_err(LogError::io("stat", &dir))? {
            return Ok(false);
        }
        self.log.inner.borrow_mut().began_dir = true;
        fs::create_dir_all(&**dir).await.map_err(LogError::io("create", &dir))?;
        let (path, text) = DirRecovery::of(self.log).owner_file();
        let written = fs::write_temp_file(&path, text.as_bytes()).await;
        written.map_err(LogError::io("write", &path))?;
        Ok(true)
    }

    /// Renames the temporary `partition.metadata` into place.
    async fn finish_dir(self) -> Result<(), LogError> {
        let _permit = self.log.lock().await?;
        let (path, _) = DirRecovery::of(self.log).owner_file();
        // Retention or the cleaner may have prepared the directory since `begin_dir`.
        if fs::exists(&path).await.map_err(LogError::io("stat", &path))? {
            return Ok(());
        }
        let temp_path = fs::temp_path(&path);
        fs::rename(&temp_path, &path).await.map_err(LogError::io("rename", &temp_path))
    }
}

/// Runs `work` on all logs, with bounded concurrency.
async fn run_concurrently<'a, T, F: Future<Output = Result<T, LogError>>>(
    logs: &'a [Rc<Log>],
    work: impl Fn(&'a Log) -> F,
) -> Vec<Result<T, LogError>> {
    let mut done = Vec::with_capacity(logs.len());
    for together in logs.chunks(CONCURRENT_LOGS_MAX) {
        done.extend(join_all(together.iter().map(|log| work(log))).await);
        runtime::task::yield_if_needed().await;
    }
    done
}

fn unless_deleted<T>(outcome: Result<T, LogError>) -> Result<Option<T>, LogError> {
    match outcome {
        Err(LogError::Deleted { .. }) => Ok(None),
        other => other.map(Some),
    }
}
