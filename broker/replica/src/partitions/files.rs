//! The condition of a replica's files, which is independent of its role in the partition.
//!
//! A leader, a follower and an adding replica can each be offline, and a reset can overlap with a
//! change of role. The condition is kept beside the pure state because it owns an open log.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::Drive;
use local_store::log::Log;

use self::Condition::{Offline, OfflineWhileResetting, Online, Resetting};

#[derive(Default)]
enum Condition {
    #[default]
    Online,
    /// The directory still has the files of the partition that this one replaces; they must not be
    /// accessed.
    Resetting,
    /// The spill log takes the place of the partition's log for new batches.
    Offline(Spill),
    /// The checkpoint of the reset found the replica's files failing.
    OfflineWhileResetting(Spill),
}

/// Whether a replica's log may be used, and what replaces it if not.
#[derive(Default)]
pub struct Files(RefCell<Condition>);

impl Files {
    /// Whether the log is online and the directory holds its own files.
    pub fn are_usable(&self) -> bool {
        matches!(*self.0.borrow(), Online)
    }

    /// Whether the replica is offline.
    pub fn are_offline(&self) -> bool {
        matches!(*self.0.borrow(), Offline(_) | OfflineWhileResetting(_))
    }

    /// Whether the directory still has the files of the partition that this one replaces.
    pub fn are_resetting(&self) -> bool {
        matches!(*self.0.borrow(), Resetting | OfflineWhileResetting(_))
    }

    /// The spill log of an offline replica.
    pub fn spill(&self) -> Option<Spill> {
        match &*self.0.borrow() {
            Online | Resetting => None,
            Offline(spill) | OfflineWhileResetting(spill) => Some(spill.clone()),
        }
    }

    /// Goes offline with `spill`, or online without one. Returns the previous spill log.
    pub(crate) fn replace_spill(&self, spill: Option<Spill>) -> Option<Spill> {
        let previous = self.spill();
        self.enter(spill, self.are_resetting());
        previous
    }

    /// Begins or ends a reset.
    pub(crate) fn set_resetting(&self, is_resetting: bool) {
        self.enter(self.spill(), is_resetting);
    }

    fn enter(&self, spill: Option<Spill>, is_resetting: bool) {
        self.0.replace(match (spill, is_resetting) {
            (None, false) => Online,
            (None, true) => Resetting,
            (Some(spill), false) => Offline(spill),
            (Some(spill), true) => OfflineWhileResetting(spill),
        });
    }
}

/// The offset below which `log` is compacted; 0 if compaction has changed none of its records.
pub fn compacted_offset(log: &Log) -> i64 {
    Some(log.cleaned_offset()).filter(|offset| *offset > log.log_start_offset()).unwrap_or(0)
}

/// Where an offline replica flushes committed batches.
#[derive(Clone)]
pub struct Spill {
    /// Makes the directory name unique.
    pub(crate) id: u64,
    /// The batches.
    pub log: Rc<Log>,
    /// The drive that holds them.
    pub drive: Arc<Drive>,
}
