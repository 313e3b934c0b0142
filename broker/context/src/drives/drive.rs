//! One drive. All shards share it; only shard 0 changes its state.

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use metadata::TopicId;

use super::probe_status::{DriveCondition, ProbeStatus};

/// Whether a drive is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum DriveState {
    /// It works.
    Online,
    /// It is listed in `log.dirs` but unusable. Its replicas wait for it or for a replacement.
    Failed,
    /// It was replaced or is no longer listed. Its replicas are refilled elsewhere.
    Retired,
}

/// A directory of `log.dirs`.
#[derive(Debug)]
pub struct Drive {
    /// `directory.id`; zero on a node that has only ever had one directory.
    pub id: TopicId,
    /// Where it is, or was last seen.
    pub path: PathBuf,
    state: AtomicU8,
    replicas: AtomicUsize,
    /// Its free space is below the reserve.
    pub(super) full: AtomicBool,
    pub(super) cordoned: AtomicBool,
    suspected: AtomicBool,
    probe: Mutex<Option<Arc<ProbeStatus>>>,
    /// It had been retired when it came back, so its replicas may have been given up.
    pub was_retired: bool,
}

impl Drive {
    /// A drive without replicas.
    pub fn new(id: TopicId, path: PathBuf, state: DriveState, was_retired: bool) -> Arc<Drive> {
        Arc::new(Drive {
            id,
            path,
            state: AtomicU8::new(state as u8),
            replicas: AtomicUsize::new(0),
            full: AtomicBool::new(false),
            cordoned: AtomicBool::new(false),
            suspected: AtomicBool::new(false),
            probe: Mutex::default(),
            was_retired,
        })
    }

    pub(super) fn set_state(&self, state: DriveState) {
        self.suspected.store(false, Ordering::Relaxed);
        self.state.store(state as u8, Ordering::Release);
    }

    /// Whether it is [`DriveState::Online`].
    pub fn is_online(&self) -> bool {
        self.state.load(Ordering::Acquire) == DriveState::Online as u8
    }

    /// Whether it is [`DriveState::Retired`].
    pub fn is_retired(&self) -> bool {
        self.state.load(Ordering::Acquire) == DriveState::Retired as u8
    }

    /// Whether its partitions reject produce for lack of space.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Relaxed)
    }

    /// Sets [`Drive::is_full`], and returns the previous value.
    pub fn set_full(&self, is_full: bool) -> bool {
        self.full.swap(is_full, Ordering::Relaxed)
    }

    /// Whether `cordoned.log.dirs` names it.
    pub fn is_cordoned(&self) -> bool {
        self.cordoned.load(Ordering::Relaxed)
    }

    /// Asks shard 0 to fail the drive, because writes to it may have been lost.
    pub fn suspect(&self) {
        self.suspected.store(true, Ordering::Relaxed);
    }

    /// Whether [`Drive::suspect`] was called since the state last changed.
    pub fn is_suspected(&self) -> bool {
        self.suspected.load(Ordering::Relaxed)
    }

    /// The status of its probe, while one runs.
    pub fn probe(&self) -> Option<Arc<ProbeStatus>> {
        self.probe.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets [`Drive::probe`].
    pub fn set_probe(&self, status: Option<Arc<ProbeStatus>>) {
        *self.probe.lock().unwrap_or_else(PoisonError::into_inner) = status;
    }

    /// `None` while it completes writes promptly.
    pub fn condition(&self) -> Option<DriveCondition> {
        if self.is_online() { self.probe()?.condition() } else { Some(DriveCondition::Failed) }
    }

    /// The number of replicas on it.
    pub fn replicas(&self) -> usize {
        self.replicas.load(Ordering::Relaxed)
    }
}

/// Counts one replica as being on a drive, until it is dropped.
#[derive(Debug)]
pub struct DriveLease(Arc<Drive>);

impl DriveLease {
    /// Counts a replica on `drive`.
    pub fn new(drive: Arc<Drive>) -> DriveLease {
        drive.replicas.fetch_add(1, Ordering::Relaxed);
        DriveLease(drive)
    }
}

impl Deref for DriveLease {
    type Target = Arc<Drive>;

    fn deref(&self) -> &Arc<Drive> {
        &self.0
    }
}

impl Drop for DriveLease {
    fn drop(&mut self) {
        self.0.replicas.fetch_sub(1, Ordering::Relaxed);
    }
}
