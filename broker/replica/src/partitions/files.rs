//! The condition of a replica's files, which is independent of its role in the partition.
//!
//! A leader, a follower and an adding replica can each be offline, and a reset can overlap with a
//! change of role. The condition is kept beside the pure state because it owns an open log.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;

use context::drives::DriveLease;
use local_store::log::{Log, LogError, ReadBatches, ReadRequest};
use record::BatchHeader;

use self::Condition::{Offline, OfflineWhileResetting, Online, Resetting};
use crate::partitions::log_summary::LogSummary;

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
pub(crate) struct Files {
    condition: RefCell<Condition>,
    /// Increases whenever the replica goes offline or online.
    generation: Cell<u64>,
}

impl Files {
    /// Whether the log is online and the directory holds its own files.
    pub fn are_usable(&self) -> bool {
        matches!(*self.condition.borrow(), Online)
    }

    /// Whether the replica is offline.
    pub fn are_offline(&self) -> bool {
        matches!(*self.condition.borrow(), Offline(_) | OfflineWhileResetting(_))
    }

    /// Whether the directory still has the files of the partition that this one replaces.
    pub fn are_resetting(&self) -> bool {
        matches!(*self.condition.borrow(), Resetting | OfflineWhileResetting(_))
    }

    /// The spill log of an offline replica.
    pub fn spill(&self) -> Option<Spill> {
        match &*self.condition.borrow() {
            Online | Resetting => None,
            Offline(spill) | OfflineWhileResetting(spill) => Some(spill.clone()),
        }
    }

    pub fn generation(&self) -> u64 {
        self.generation.get()
    }

    /// Goes offline with `spill`, or online without one. Returns the previous spill log.
    pub fn replace_spill(&self, spill: Option<Spill>) -> Option<Spill> {
        let previous = self.spill();
        self.enter(spill, self.are_resetting());
        previous
    }

    /// Begins or ends a reset.
    pub fn set_resetting(&self, is_resetting: bool) {
        self.enter(self.spill(), is_resetting);
    }

    fn enter(&self, spill: Option<Spill>, is_resetting: bool) {
        self.generation.update(|it| it + u64::from(spill.is_some() != self.are_offline()));
        self.condition.replace(match (spill, is_resetting) {
            (None, false) => Online,
            (None, true) => Resetting,
            (Some(spill), false) => Offline(spill),
            (Some(spill), true) => OfflineWhileResetting(spill),
        });
    }
}

/// Where an offline replica flushes committed batches.
#[derive(Clone)]
pub struct Spill {
    /// Makes the directory name unique.
    pub(crate) id: u64,
    /// The batches.
    pub(crate) log: Rc<Log>,
    /// The drive that holds them.
    pub drive: Rc<DriveLease>,
}

impl Spill {
    /// Its directory.
    pub fn dir(&self) -> Rc<PathBuf> {
        self.log.dir()
    }

    /// Its offsets and size.
    pub fn summary(&self) -> LogSummary {
        LogSummary::of(&self.log)
    }

    /// Whether all its batches are durable.
    pub fn is_synced(&self) -> bool {
        self.log.state_if_synced().is_some()
    }

    /// Reads at least one batch, from the one that contains `offset` on.
    pub async fn read(&self, offset: i64, bytes_max: usize) -> Result<ReadBatches, LogError> {
        self.log
            .read(ReadRequest { offset, bytes_max, min_one_batch: true, offset_end: i64::MAX })
            .await
    }

    /// The base offset of the batch that contains `offset`, which may also be the end of the log.
    pub async fn batch_start(&self, offset: i64) -> Result<i64, LogError> {
        let first = self.read(offset, 1).await?;
        Ok(BatchHeader::parse(&first.bytes).map_or(offset, |header| header.base_offset))
    }
}
