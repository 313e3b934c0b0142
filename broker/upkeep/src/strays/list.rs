//! The stray directories that a node has kept because nothing proved their records obsolete: lists
//! and counts them, and deletes one at an operator's request.
//!
//! Runs on any shard. The names on the drives are the only state.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use context::{Router, ShardContext, Sharded, private_dir};
use local_store::log::{
    LogError, LogStore, Proof, RenameReason, STRAY_DIR_SUFFIX, UNCONFIRMED_DIR_SUFFIX,
};
use metadata::METADATA_SHARD;
use replica::ReplicaObserver;
use runtime::fs;
use runtime::task::Class;

use super::scan::unreadable;
use super::unconfirmed::UnconfirmedStrays;

/// A stray directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    /// Where it is.
    pub path: PathBuf,
    /// The size of its files.
    pub bytes: u64,
}

/// The strays on a drive, former spill logs included.
///
/// # Errors
/// If the drive cannot be listed.
pub async fn list_strays(drive: &Path) -> std::io::Result<Vec<Stray>> {
    let mut strays = Vec::new();
    for parent in [drive.to_owned(), private_dir(drive)] {
        for entry in fs::read_dir(&parent).await? {
            if entry.is_dir && entry.name.ends_with(STRAY_DIR_SUFFIX) {
                let path = parent.join(entry.name);
                let files = fs::read_dir(&path).await.unwrap_or_default();
                strays.push(Stray { path, bytes: files.iter().map(|file| file.len).sum() });
            }
        }
    }
    Ok(strays)
}

/// An operator has named a directory, and it is a stray.
struct Requested;

impl Proof for Requested {}

/// Deletes the stray with this file name from a drive. Returns whether there was one.
///
/// # Errors
/// If the drive cannot be listed, or the directory cannot be renamed.
pub async fn delete_stray(
    log_store: &Rc<LogStore>,
    drive: &Path,
    name: &str,
) -> Result<bool, LogError> {
    let strays = list_strays(drive).await.map_err(|it| unreadable(drive, &it))?;
    let is_named = |stray: &Stray| stray.path.file_name().is_some_and(|it| it == name);
    let Some(Stray { path, bytes }) = strays.into_iter().find(is_named) else { return Ok(false) };
    log_store.dispose_of(std::slice::from_ref(&path), RenameReason::deletion(Requested)).await?;
    tracing::info!(dir = %path.display(), bytes, "deleting a stray directory on request");
    Ok(true)
}

/// Keeps the node's gauge current, and has unconfirmed strays examined. One task counts, so that an
/// older count never overwrites a newer.
pub(crate) struct StrayCounter {
    pub shard: ShardContext,
    pub log_store: Rc<LogStore>,
    pub unconfirmed: Rc<UnconfirmedStrays>,
}

impl ReplicaObserver for StrayCounter {
    fn hosting_started(self: Rc<Self>) {
        if self.shard.id == METADATA_SHARD {
            self.unconfirmed.spawn(Class::Background, UnconfirmedStrays::run_loop);
        }
        self.spawn(Class::Background, StrayCounter::run_count_loop);
    }
}

impl StrayCounter {
    async fn run_count_loop(self: Rc<Self>) {
        loop {
            if self.shard.id == METADATA_SHARD {
                let mut dirs: Vec<PathBuf> = Vec::new();
                for drive in self.shard.node.drives.online() {
                    let strays = list_strays(&drive.path).await.unwrap_or_default();
                    dirs.extend(strays.into_iter().map(|stray| stray.path));
                }
                self.shard.metrics.stray_dirs.set(dirs.len() as u64);
                dirs.retain(|dir| dir.to_string_lossy().ends_with(UNCONFIRMED_DIR_SUFFIX));
                self.unconfirmed.set(dirs);
            }
            self.log_store.strays_changed().await;
            if self.shard.id != METADATA_SHARD {
                self.send_to(METADATA_SHARD, |there| there.log_store.note_strays_changed());
            }
        }
    }
}

impl Sharded for StrayCounter {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
