//! A shard's extent writes on each drive: how many run at a time, and when one is abandoned.
//!
//! Drives share nothing here, so a slow drive takes no permit from another, and a busy drive does not
//! hide the stall of another.
//!
//! An abandoned extent is written twice more, to the WAL and in a flush. That helps if the disk or the
//! file hangs. On a busy drive it would lengthen the queue, until every extent is abandoned. Large
//! WAL writes that keep the drive busy therefore count as progress: after one stall, they are most of
//! its work.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use context::data_dir::META_PROPERTIES;
use context::drives::{Drive, Drives};
use metadata::TopicId;
use runtime::fs::{DriveWatch, File, OpenOptions, drive_progress};
use runtime::sync::{Permit, Semaphore};
use runtime::task::{self, Class};
use runtime::time::{Instant, timeout};

/// A leader writes the extents of a twelfth of its waiting partitions at a time, within these
/// bounds. Concurrent syncs share the file system's commits and the drive's flushes. The queues of
/// the others grow meanwhile, and with them the extents, which saves CPU time.
const WAITING_PER_WRITE: usize = 12;
const WRITES_MIN: usize = 4;
const WRITES_MAX: usize = 32;
/// The writes of a leader divide this many permits.
const LEADER_PERMITS: usize = WRITES_MAX * WRITES_MAX;
/// One file may hang on a drive that is otherwise at work.
const BUSY_WAIT_MAX: Duration = Duration::from_secs(4);

/// The writes of a shard, by directory id.
#[derive(Default)]
pub(super) struct WritesByDrive(RefCell<BTreeMap<TopicId, Rc<DriveWrites>>>);

impl WritesByDrive {
    /// The writes on `drive`, which is one of `drives`.
    pub fn on(&self, drive: &Drive, drives: &Drives) -> Rc<DriveWrites> {
        let writes = self.0.borrow_mut().entry(drive.id).or_default().clone();
        // A drive may return as another device.
        let version = Some(drives.version());
        if drives.is_several() && writes.drives_version.replace(version) != version {
            let (writes, path) = (writes.clone(), drive.path.join(META_PROPERTIES));
            let find_device = async move {
                let file = File::open(path, &OpenOptions::READ).await;
                writes.device.replace(file.and_then(|file| file.watch_drive()).ok());
            };
            task::spawn(Class::Latency, find_device).detach();
        }
        writes
    }
}

/// The writes of a shard on one drive.
pub(super) struct DriveWrites {
    as_leader: Semaphore,
    pub as_follower: Semaphore,
    /// Without it, as on a node with one drive, the progress of any device counts.
    device: RefCell<Option<DriveWatch>>,
    /// [`Drives::version`] when the device was last looked up.
    drives_version: Cell<Option<u64>>,
}

impl Default for DriveWrites {
    fn default() -> DriveWrites {
        DriveWrites {
            as_leader: Semaphore::new(LEADER_PERMITS),
            as_follower: Semaphore::new(WRITES_MAX),
            device: RefCell::default(),
            drives_version: Cell::default(),
        }
    }
}

impl DriveWrites {
    /// Waits for the turn of one of a leader's `waiting` partitions.
    pub async fn leader_turn(&self, waiting: usize) -> Permit {
        let writes = (waiting / WAITING_PER_WRITE).clamp(WRITES_MIN, WRITES_MAX);
        self.as_leader.acquire(LEADER_PERMITS / writes).await
    }

    /// Waits for `write` until the drive has completed nothing for `limit`.
    pub async fn unless_stalled<T>(
        &self,
        limit: Duration,
        write: impl Future<Output = T>,
    ) -> Option<T> {
        let (began, mut write, mut wait) = (Instant::now(), pin!(write), limit);
        while !wait.is_zero() {
            if let Ok(written) = timeout(wait, write.as_mut()).await {
                return Some(written);
            }
            let deadline = (self.last_progress()? + limit).min(began + BUSY_WAIT_MAX);
            wait = deadline.saturating_duration_since(Instant::now());
        }
        None
    }

    fn last_progress(&self) -> Option<Instant> {
        match &*self.device.borrow() {
            Some(device) => device.progress().last_bulk_end,
            None => drive_progress().filter_map(|drive| drive.last_bulk_end).max(),
        }
    }
}
