//! Syncs a whole file system, once for all shards that wait for it.
//!
//! All handles of a directory share one descriptor and its sequence of syncs. Invariants:
//! - A caller returns only after a sync that began after its call.
//! - One sync runs at a time, so all callers that arrive meanwhile share the next one.
//! - A failure is permanent for every handle, because the kernel reports it only once.

use std::future::poll_fn;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Poll, Waker};

use crate::{Mutant, world};

static OPEN: Mutex<Vec<Weak<Shared>>> = Mutex::new(Vec::new());

/// The file system that holds a directory. One sync makes many files and directory entries durable.
///
/// The sync includes other programs' writes and may take long, so it runs on its own thread.
pub struct FileSystem(Arc<Shared>);

struct Shared {
    file_system: world::file_system::FileSystem,
    syncs: Mutex<Syncs>,
}

#[derive(Default)]
struct Syncs {
    /// The number of the last sync that has begun, and of the last one that has succeeded.
    begun: u64,
    succeeded: u64,
    is_running: bool,
    failure: Option<Arc<io::Error>>,
    waiters: Vec<Waker>,
}

impl FileSystem {
    /// Opens the file system of the directory `dir`. Returns `None` unless a file system sync is
    /// known to be as durable as syncing each file and directory, and to report every failed write.
    ///
    /// Open it before the writes that it will sync: only later errors are reported.
    pub async fn open(dir: impl AsRef<Path>) -> io::Result<Option<FileSystem>> {
        let opened = world::file_system::FileSystem::open(dir.as_ref()).await?;
        let Some(file_system) = opened else { return Ok(None) };
        let mut open = OPEN.lock().unwrap_or_else(PoisonError::into_inner);
        open.retain(|shared| shared.strong_count() > 0);
        let is_usable =
            |it: &Arc<Shared>| it.file_system.is_same(&file_system) && it.syncs().failure.is_none();
        let found = open.iter().filter_map(Weak::upgrade).find(is_usable);
        Ok(Some(FileSystem(found.unwrap_or_else(|| {
            let shared = Arc::new(Shared { file_system, syncs: Mutex::default() });
            open.push(Arc::downgrade(&shared));
            shared
        }))))
    }

    /// Makes everything durable that was written, created, renamed or removed before the call.
    ///
    /// An error, from this handle or another, may concern any file. The kernel marks pages that it
    /// failed to write as clean, so no later sync repairs the loss.
    pub async fn sync(&self) -> io::Result<()> {
        let needed = {
            let syncs = self.0.syncs();
            syncs.begun + u64::from(!(syncs.is_running && Mutant::RunningSyncShared.is_on()))
        };
        while let Some(_running) = poll_fn(|cx| self.0.poll_begin(needed, cx.waker())).await? {
            let synced = self.0.file_system.sync().await;
            let mut syncs = self.0.syncs();
            match synced {
                Ok(()) => syncs.succeeded = syncs.begun,
                Err(error) if Mutant::SyncErrorNotShared.is_on() => return Err(error),
                Err(error) => syncs.failure = Some(Arc::new(error)),
            }
        }
        Ok(())
    }
}

impl Shared {
    fn syncs(&self) -> MutexGuard<'_, Syncs> {
        self.syncs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the caller run the next sync; `None` once sync `needed` or a later one has succeeded.
    fn poll_begin(&self, needed: u64, waker: &Waker) -> Poll<io::Result<Option<Running<'_>>>> {
        let mut syncs = self.syncs();
        if let Some(failure) = &syncs.failure {
            return Poll::Ready(Err(io::Error::new(failure.kind(), Arc::clone(failure))));
        }
        if syncs.succeeded >= needed {
            return Poll::Ready(Ok(None));
        }
        if syncs.is_running {
            syncs.waiters.push(waker.clone());
            return Poll::Pending;
        }
        syncs.is_running = true;
        syncs.begun += 1;
        Poll::Ready(Ok(Some(Running(self))))
    }
}

/// A sync in progress. If its caller is cancelled, a waiter begins another one.
struct Running<'a>(&'a Shared);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut syncs = self.0.syncs();
        syncs.is_running = false;
        let waiters = std::mem::take(&mut syncs.waiters);
        drop(syncs);
        waiters.into_iter().for_each(Waker::wake);
    }
}
