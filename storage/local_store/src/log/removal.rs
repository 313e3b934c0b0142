//! Deletes partition directories: they are renamed first and removed later.
//!
//! The shard's [`Reaper`] removes a directory's files only after the rename is durable, so that a
//! power loss cannot bring back the old name with only some of the files. Startup finds unfinished
//! deletions by their suffix. Directories deleted together (the partitions of a topic) share one
//! sync of their parent directory.
//!
//! [`Reaper`]: super::reaper::Reaper

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::{FutureExt, LocalBoxFuture, join_all};
use runtime::fs;

use super::error::LogError;
use super::file_names::{
    DELETED_DIR_SUFFIX, PARTITION_METADATA, STRAY_DIR_SUFFIX, UNCONFIRMED_DIR_SUFFIX,
};
use super::partition_log::Log;
use super::partition_metadata::{TopicId, topic_id_from_file};
use super::store::LogStore;
use super::sync_together::CONCURRENT_LOGS_MAX;

/// The file name limit of Linux file systems.
const FILE_NAME_BYTES_MAX: usize = 255;

/// Evidence that the records in a directory may be destroyed.
///
/// Each proof is a type beside the function that checks the evidence, and cannot be constructed
/// outside that file. `docs/internals/deletions.md` lists them, and `cargo xtask tidy` checks both.
pub trait Proof {}

/// The name of a [`Proof`] that was presented to [`RenameReason::deletion`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proven(&'static str);

/// The purpose for which a directory is renamed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RenameReason {
    /// The directory is deleted, now or after a restart ([`LogStore::resume_deletions`]).
    Deletion(Proven),
    /// Nothing proves the directory's records obsolete, so it is left for an operator to handle.
    /// Kafka renames stray partitions the same way.
    Stray,
    /// Like [`RenameReason::Stray`], until the partition's replicas are shown to have the records.
    UnconfirmedStray,
}

impl RenameReason {
    /// The only way to delete a directory.
    pub fn deletion<P: Proof>(_: P) -> RenameReason {
        RenameReason::Deletion(Proven(std::any::type_name::<P>()))
    }
}

impl LogStore {
    /// While set, deleted files are removed without `file.delete.delay.ms` and without pauses.
    pub fn remove_files_at_once(&self, at_once: bool) {
        self.reaper.set_urgent(at_once);
    }

    /// Removes the files of a data directory that wait for `file.delete.delay.ms`.
    pub async fn remove_deleted_files(&self, data_dir: &Path) {
        self.reaper.remove_below(data_dir).await;
    }

    /// Supplies the proof that a topic was deleted. Without it, a directory of another topic that is
    /// in a new log's way is kept as a stray.
    pub fn know_deleted_topics<P: Proof>(&self, prove: impl Fn(TopicId) -> Option<P> + 'static) {
        let deletion = move |topic| prove(topic).map(RenameReason::deletion);
        let _ = self.deletion_of_topic.set(Box::new(deletion));
    }

    /// Waits until this store has kept or deleted a stray directory.
    pub async fn strays_changed(&self) {
        self.strays_changed.notified().await;
    }

    /// Wakes the task in [`LogStore::strays_changed`].
    pub fn note_strays_changed(&self) {
        self.strays_changed.notify_one();
    }

    pub(super) fn report_stray(&self, dir: &Path) {
        tracing::warn!(
            dir = %dir.display(),
            "kept records that no replica of this node holds; `millrace drive delete-stray` \
             deletes them"
        );
        self.strays_changed.notify_one();
    }

    pub(super) fn report_unconfirmed_stray(&self, dir: &Path) {
        tracing::warn!(
            dir = %dir.display(),
            "set records aside until the partition's replicas are shown to have them"
        );
        self.strays_changed.notify_one();
    }

    /// Whether a log is moving records to a stray, which is then incomplete.
    pub fn is_setting_aside(&self) -> bool {
        Rc::strong_count(&self.setting_aside) > 1
    }

    /// Durably turns an unconfirmed stray into one that only an operator deletes.
    pub async fn confirm_stray(&self, dir: &Path) -> Result<(), LogError> {
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let Some(stem) = name.strip_suffix(UNCONFIRMED_DIR_SUFFIX) else { return Ok(()) };
        let stray = dir.with_file_name(format!("{stem}{STRAY_DIR_SUFFIX}"));
        fs::rename(dir, &stray).await.map_err(LogError::io("rename", dir))?;
        tracing::error!(
            dir = %stray.display(),
            "the partition has continued without these records; they were never committed, its \
             WALs are from a disk snapshot or have lost writes, or its replicas are corrupt"
        );
        self.report_stray(&stray);
        sync_parents(std::iter::once(&*stray)).await
    }

    /// Durably renames directories that no open log uses, of any topic. With
    /// [`RenameReason::Deletion`], their files are removed in the background.
    pub async fn dispose_of(&self, dirs: &[PathBuf], reason: RenameReason) -> Result<(), LogError> {
        let renamed = rename_dirs(dirs, reason).await?.into_iter().flatten();
        renamed.for_each(|dir| self.follow_rename(dir, reason, Duration::ZERO));
        if dirs.iter().any(|dir| dir.to_string_lossy().ends_with(STRAY_DIR_SUFFIX)) {
            self.strays_changed.notify_one();
        }
        Ok(())
    }

    pub(super) fn follow_rename(&self, renamed: PathBuf, reason: RenameReason, delay: Duration) {
        match reason {
            RenameReason::Deletion(Proven(proof)) => {
                tracing::debug!(dir = %renamed.display(), proof, "deleting a directory");
                self.reaper.add_dir(renamed, delay);
            }
            RenameReason::Stray => self.report_stray(&renamed),
            RenameReason::UnconfirmedStray => self.report_unconfirmed_stray(&renamed),
        }
    }

    /// Closes logs and durably renames their directories. With [`RenameReason::Deletion`], their
    /// files are removed in the background. Continues after an error and returns the first one.
    pub async fn remove_logs(
        &self,
        logs: &[Rc<Log>],
        reason: RenameReason,
    ) -> Result<(), LogError> {
        let (renamed, failed) = close_and_rename(logs, reason).await?;
        renamed.into_iter().for_each(|(dir, delay)| self.follow_rename(dir, reason, delay));
        failed.map_or(Ok(()), Err)
    }

    /// Durably renames directories of the given topics that no open log uses, and returns the new
    /// names. With [`RenameReason::Deletion`], their files are removed in the background. A directory that
    /// now belongs to another topic is skipped.
    pub async fn rename_topic_dirs(
        &self,
        dirs: &[(PathBuf, TopicId)],
        reason: RenameReason,
    ) -> Result<Vec<PathBuf>, LogError> {
        let mut renamed = Vec::with_capacity(dirs.len());
        for (dir, topic_id) in dirs {
            let topic_id = *topic_id;
            renamed.extend(rename_if(dir, reason, move |owner| owner == Some(topic_id)).await?);
        }
        sync_parents(renamed.iter().map(PathBuf::as_path)).await?;
        renamed.iter().for_each(|dir| self.follow_rename(dir.clone(), reason, Duration::ZERO));
        Ok(renamed)
    }

    /// Queues the partition directories that an earlier process was deleting for the reaper.
    pub async fn resume_deletions(&self, data_dir: &Path) -> Result<(), LogError> {
        let listed = fs::read_dir(data_dir).await.map_err(LogError::io("list", data_dir))?;
        let to_delete =
            |entry: &fs::DirEntry| entry.is_dir && entry.name.ends_with(DELETED_DIR_SUFFIX);
        let to_delete: Vec<_> = listed.into_iter().filter(to_delete).collect();
        if !to_delete.is_empty() {
            // The process that renamed them may have been killed before the rename was durable.
            fs::sync_dir(data_dir).await.map_err(LogError::io("sync", data_dir))?;
        }
        for entry in to_delete {
            self.reaper.add_dir(data_dir.join(&entry.name), Duration::ZERO);
        }
        Ok(())
    }
}

/// Renames a partition directory if `fits` accepts its owner. Returns the new name, which is not
/// durable yet.
pub(super) async fn rename_if(
    dir: &Path,
    reason: RenameReason,
    fits: impl FnOnce(Option<TopicId>) -> bool + Send + 'static,
) -> Result<Option<PathBuf>, LogError> {
    let renamed = renamed_path(dir, reason);
    let owner = |bytes: &[u8]| topic_id_from_file(&String::from_utf8_lossy(bytes));
    let fits = move |found: Option<&[u8]>| fits(found.and_then(owner));
    let done = fs::rename_if(dir, &renamed, PARTITION_METADATA, fits).await;
    Ok(done.map_err(LogError::io("rename", dir))?.then_some(renamed))
}

/// Closes logs and renames their directories, durably on return. Returns the new names, each with
/// the delay after which its files may be deleted, and the first error.
async fn close_and_rename(
    logs: &[Rc<Log>],
    reason: RenameReason,
) -> Result<(Vec<(PathBuf, Duration)>, Option<LogError>), LogError> {
    let mut failed = None;
    let mut dirs = Vec::with_capacity(logs.len());
    for together in logs.chunks(CONCURRENT_LOGS_MAX) {
        let renamed = together.iter().map(|log| async move {
            let _permit = log.mutation.acquire(1).await;
            log.dir.close_and_rename(reason).await
        });
        let renamed = join_all(renamed.map(FutureExt::boxed_local)).await;
        for (log, renamed) in together.iter().zip(renamed) {
            match renamed {
                Ok(Some(dir)) => dirs.push((dir, log.dir.delete_delay.get())),
                Ok(None) | Err(LogError::Deleted { .. }) => {}
                Err(error) => failed = failed.or(Some(error)),
            }
        }
    }
    sync_parents(dirs.iter().map(|(dir, _)| &**dir)).await?;
    Ok((dirs, failed))
}

/// Renames partition directories, durably on return. Returns the new names in input order, with
/// `None` for a directory that does not exist.
pub fn rename_dirs(
    dirs: &[PathBuf],
    reason: RenameReason,
) -> LocalBoxFuture<'_, Result<Vec<Option<PathBuf>>, LogError>> {
    Box::pin(async move {
        let mut renamed = Vec::with_capacity(dirs.len());
        for dir in dirs {
            renamed.push(match rename(dir, reason).await {
                Err(error) if error.is_not_found() => None,
                renamed => Some(renamed?),
            });
        }
        sync_parents(renamed.iter().flatten().map(PathBuf::as_path)).await?;
        Ok(renamed)
    })
}

async fn rename(dir: &Path, reason: RenameReason) -> Result<PathBuf, LogError> {
    let renamed = renamed_path(dir, reason);
    fs::rename(dir, &renamed).await.map_err(LogError::io("rename", dir))?;
    Ok(renamed)
}

fn renamed_path(dir: &Path, reason: RenameReason) -> PathBuf {
    match reason {
        RenameReason::Deletion(_) => unique_path(dir, DELETED_DIR_SUFFIX),
        RenameReason::Stray => unique_path(dir, STRAY_DIR_SUFFIX),
        RenameReason::UnconfirmedStray => unique_path(dir, UNCONFIRMED_DIR_SUFFIX),
    }
}

/// A unique new name.
pub(super) fn unique_path(dir: &Path, suffix: &str) -> PathBuf {
    path_with_id(dir, u128::from_be_bytes(runtime::random::uuid_bytes()), suffix)
}

/// A new name with this id. A long topic name is shortened to fit the file name limit, as in Kafka.
pub(super) fn path_with_id(dir: &Path, id: u128, suffix: &str) -> PathBuf {
    let name = dir.file_name().unwrap_or_default().to_string_lossy();
    let (topic, partition) = name.split_at(name.rfind('-').unwrap_or(name.len()));
    let end = format!("{partition}.{id:032x}{suffix}");
    let topic = topic.get(..FILE_NAME_BYTES_MAX - end.len()).unwrap_or(topic);
    dir.with_file_name(format!("{topic}{end}"))
}

/// Makes the names of directories durable.
pub(super) async fn sync_parents<'a>(dirs: impl Iterator<Item = &'a Path>) -> Result<(), LogError> {
    let parents: BTreeSet<&Path> = dirs.filter_map(Path::parent).collect();
    for parent in parents {
        fs::sync_dir(parent).await.map_err(LogError::io("sync", parent))?;
    }
    Ok(())
}
