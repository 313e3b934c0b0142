//! Makes many logs durable with one `syncfs`.
//!
//! Each file or directory sync costs a device flush, and a log needs up to six. With thousands of
//! dirty logs that takes minutes, so everything is written first and one `syncfs` does the rest.
//! Runs on the shard that owns the logs; the caller (the segment flush task, or shutdown) runs one
//! such sync at a time. Drives are synced concurrently, and shards share the `syncfs` of a drive.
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
//!   permanently: none of its logs is checkpointed again, and the node exits. With several drives
//!   only that drive fails (`volumes.rs`).

use std::rc::Rc;

use futures_util::future::{LocalBoxFuture, join_all};
use runtime::Mutant;

use super::error::LogError;
use super::partition_log::Log;
use super::state::LogState;
use super::store::LogStore;
use super::sync::Unsynced;
use super::volumes::{Volume, VolumeLogs};

/// The number of dirty logs from which `syncfs` is used. Syncing fewer logs individually takes
/// under a second, and does not wait for other programs' writes to the same file system.
pub const SYNCFS_LOGS_MIN: usize = 256;
/// The number of logs processed concurrently on one drive. They wait for the device.
pub(super) const CONCURRENT_LOGS_MAX: usize = 32;

/// The state in which a sync leaves the logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    Open,
    /// Closed as by Kafka's clean shutdown ([`Log::close`]).
    Closed,
}

impl LogStore {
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
    pub fn sync_each<'a>(
        &'a self,
        logs: &'a [Rc<Log>],
        leave: Leave,
    ) -> LocalBoxFuture<'a, Result<Vec<Result<LogState, LogError>>, LogError>> {
        Box::pin(async move {
            let groups = self.by_volume(logs);
            let synced = groups.iter().map(|group| self.sync_volume(group, leave == Leave::Closed));
            let synced = join_all(synced).await;
            let mut results = Vec::with_capacity(logs.len());
            for (group, synced) in groups.into_iter().zip(synced) {
                results.extend(group.positions.into_iter().zip(synced?));
            }
            results.sort_by_key(|(position, _)| *position);
            Ok(results.into_iter().map(|(_, result)| result).collect())
        })
    }

    async fn sync_volume(
        &self,
        VolumeLogs { volume, logs, .. }: &VolumeLogs,
        closes: bool,
    ) -> Result<Vec<Result<LogState, LogError>>, LogError> {
        let needs_work = |log: &&Rc<Log>| log.needs_sync() || (closes && log.needs_closing());
        let is_many = logs.iter().filter(needs_work).count() >= self.syncfs_logs_min;
        let synced = match volume {
            Some(volume) if volume.check().is_err() => volume.check().map(|()| Vec::new()),
            Some(volume) if is_many => Self::sync_together(volume, logs, closes).await,
            _ if closes => Ok(run_concurrently(logs, Log::close).await),
            _ => Ok(run_concurrently(logs, Log::sync).await),
        };
        match synced {
            Err(error) if self.has_several_drives.get() => {
                let result = |log: &Rc<Log>| match log.needs_sync() {
                    true => Err(error.clone()),
                    false => log.dir.check().map(|()| log.synced_state()),
                };
                Ok(logs.iter().map(result).collect())
            }
            synced => synced,
        }
    }

    async fn sync_together(
        volume: &Volume,
        logs: &[Rc<Log>],
        closes: bool,
    ) -> Result<Vec<Result<LogState, LogError>>, LogError> {
        let mut written = run_concurrently(logs, |log| log.write_out(closes)).await;
        if !Mutant::WrittenOutNotSynced.is_on() {
            volume.sync().await?;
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
            volume.sync().await?;
        }
        let mut states = Vec::with_capacity(logs.len());
        for (log, unsynced) in logs.iter().zip(written) {
            if closes {
                log.dir.close_files();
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
        let new: Vec<Rc<Log>> = logs.iter().filter(|log| is_new(log)).cloned().collect();
        let groups = self.by_volume(&new);
        let many = groups.iter().filter(|group| group.logs.len() >= self.syncfs_logs_min);
        let made = many.filter_map(|it| Some(Self::make_dirs_on(it.volume.as_ref()?, &it.logs)));
        let made = join_all(made).await;
        // With several drives, the next sync reports the error for that drive's logs.
        if self.has_several_drives.get() { Ok(()) } else { made.into_iter().collect() }
    }

    async fn make_dirs_on(volume: &Volume, new: &[Rc<Log>]) -> Result<(), LogError> {
        volume.check()?;
        let begun = run_concurrently(new, |log| {
            Box::pin(async move {
                let _permit = log.lock().await?;
                log.dir.begin_creation().await
            })
        });
        let begun = begun.await;
        let made = begun.into_iter().zip(new).filter(|(begun, _)| matches!(begun, Ok(true)));
        let made: Vec<Rc<Log>> = made.map(|(_, log)| log.clone()).collect();
        if made.is_empty() {
            return Ok(());
        }
        volume.sync().await?;
        let finished = run_concurrently(&made, |log| async move {
            let _permit = log.lock().await?;
            log.dir.place_owner_file().await
        });
        let finished = finished.await;
        volume.sync().await?;
        for (log, finished) in made.iter().zip(finished) {
            log.dir.finish_creation(finished.is_ok());
        }
        Ok(())
    }
}

/// Whether the log is empty and its directory has not been listed.
fn is_new(log: &Log) -> bool {
    log.bytes() == 0 && !log.inner.borrow().segments.is_listed()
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
