//! One drive. All shards share it; only shard 0 changes its state.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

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

/// How much free space a drive has. Each state includes the effects of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Space {
    /// At least the reserve.
    Ample,
    /// Less than the reserve: its partitions reject produce.
    Full,
    /// Less than a quarter of the reserve: its followers stop replicating.
    Scarce,
}

/// The logs on a drive: the segments of replicas, and spill logs.
#[derive(Debug, Default)]
struct LogCounts {
    total: usize,
    by_topic: BTreeMap<TopicId, usize>,
}

/// A directory of `log.dirs`.
#[derive(Debug)]
pub struct Drive {
    /// `directory.id`; zero on a node that has only ever had one directory.
    pub id: TopicId,
    /// Where it is, or was last seen.
    pub path: PathBuf,
    state: AtomicU8,
    logs: Mutex<LogCounts>,
    pub(super) space: AtomicU8,
    pub(super) cordoned: AtomicBool,
    suspected: AtomicBool,
    unused: AtomicBool,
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
            logs: Mutex::default(),
            space: AtomicU8::new(Space::Ample as u8),
            cordoned: AtomicBool::new(false),
            suspected: AtomicBool::new(false),
            unused: AtomicBool::new(false),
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

    /// Its free space at the last check.
    pub fn space(&self) -> Space {
        [Space::Ample, Space::Full, Space::Scarce][usize::from(self.space.load(Ordering::Relaxed))]
    }

    /// Whether its space is [`Space::Full`] or worse.
    pub fn is_full(&self) -> bool {
        self.space() >= Space::Full
    }

    /// Whether its space is [`Space::Scarce`].
    pub fn is_scarce(&self) -> bool {
        self.space() == Space::Scarce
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

    /// Whether it was emptied: it takes nothing new, and has no log.
    pub fn is_emptied(&self) -> bool {
        self.is_cordoned() && self.logs().total == 0
    }

    /// Whether it is emptied and has no WAL copy, so that no request waits for it.
    pub fn is_unused(&self) -> bool {
        self.unused.load(Ordering::Relaxed)
    }

    /// Records that; only the drive monitor knows the WAL copies of all shards.
    pub fn set_unused(&self, is_unused: bool) {
        self.unused.store(is_unused, Ordering::Relaxed);
    }

    /// The number of logs on it: of `topic`, and of all topics.
    pub(super) fn log_counts(&self, topic: TopicId) -> (usize, usize) {
        let logs = self.logs();
        (logs.by_topic.get(&topic).copied().unwrap_or(0), logs.total)
    }

    fn logs(&self) -> MutexGuard<'_, LogCounts> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Counts one log of a topic as being on a drive, until it is dropped.
#[derive(Debug)]
pub struct DriveLease {
    drive: Arc<Drive>,
    topic: TopicId,
}

impl DriveLease {
    /// Counts a log of `topic` on `drive`.
    pub fn new(drive: Arc<Drive>, topic: TopicId) -> DriveLease {
        let mut logs = drive.logs();
        logs.total += 1;
        *logs.by_topic.entry(topic).or_default() += 1;
        drop(logs);
        DriveLease { drive, topic }
    }
}

impl Deref for DriveLease {
    type Target = Arc<Drive>;

    fn deref(&self) -> &Arc<Drive> {
        &self.drive
    }
}

impl Drop for DriveLease {
    fn drop(&mut self) {
        let mut logs = self.drive.logs();
        logs.total -= 1;
        if let Some(count @ 2..) = logs.by_topic.get_mut(&self.topic) {
            *count -= 1;
        } else {
            logs.by_topic.remove(&self.topic);
        }
    }
}
