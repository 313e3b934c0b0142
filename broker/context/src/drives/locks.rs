//! The locks that keep two processes from using one directory.
//!
//! This type holds every lock of the process, so that releasing a drive's lock closes its only
//! descriptor. All threads share it.
#![allow(
    clippy::disallowed_methods,
    reason = "runs before the shards start, or on a helper thread; no simulated node has locks"
)]

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The file in each data directory that a running node has locked.
pub const LOCK_FILE: &str = ".lock";

/// `millrace check` tests the lock by taking it for an instant, which must not fail a start.
const ATTEMPTS: usize = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Why a directory is not locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock.
    #[error("{dir} is in use by another process; stop it or choose another directory")]
    InUse {
        /// The directory.
        dir: PathBuf,
    },
    /// The lock file cannot be opened or locked.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The locked directories. Clones share the locks, which end with the last clone.
#[derive(Clone, Debug, Default)]
pub struct DriveLocks(Arc<Mutex<BTreeMap<PathBuf, File>>>);

impl DriveLocks {
    fn held(&self) -> MutexGuard<'_, BTreeMap<PathBuf, File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks a directory that exists, unless it is locked already. Blocks.
    ///
    /// # Errors
    /// [`LockError`].
    pub fn lock(&self, dir: &Path) -> Result<(), LockError> {
        if self.held().contains_key(dir) {
            return Ok(());
        }
        let mut options = fs::OpenOptions::new();
        let file = options.create(true).truncate(false).write(true).open(dir.join(LOCK_FILE))?;
        for _ in 0..ATTEMPTS {
            match file.try_lock() {
                Ok(()) => {
                    self.held().insert(dir.to_owned(), file);
                    return Ok(());
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(RETRY_INTERVAL),
                Err(TryLockError::Error(error)) => return Err(error.into()),
            }
        }
        Err(LockError::InUse { dir: dir.to_owned() })
    }

    pub(super) fn release(&self, dir: &Path) {
        // The file is closed after the mutex is released, because a failing drive may delay that.
        let _file = self.held().remove(dir);
    }
}
