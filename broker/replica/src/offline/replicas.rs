//! The offline replicas of a shard, and the transitions between online and offline.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;
use std::sync::Arc;

use context::drives::Drive;
use local_store::log::{FileCheck, Log, LogError, LogState, PARTITION_METADATA};
use metadata::PartitionId;
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::task::{self, Class};

use super::spill::{OfflineCheckpoint, Spill};
use crate::checkpointing::CheckpointFailure;
use crate::drives::space::isolates_full_drive;
use crate::pace::Pace;
use crate::shard::{Partition, ReplicaShard};

/// What a shard tracks about offline replicas.
#[derive(Default)]
pub(crate) struct OfflineState {
    ids: RefCell<BTreeSet<PartitionId>>,
    /// How often a replica has gone offline.
    failures: Cell<u64>,
    /// Online replicas whose files are being probed after an error.
    probing: RefCell<BTreeSet<PartitionId>>,
    /// Spill logs that are no longer used but that the last checkpoint may still refer to.
    pub(super) retired: RefCell<Vec<Rc<Log>>>,
    /// Wakes the monitor when a replica goes offline or online.
    pub(super) changed: Notify,
    /// Wakes the rebuild loop when a replica goes offline.
    pub(super) added: Notify,
}

impl OfflineState {
    /// Increases whenever a replica goes offline.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.get()
    }

    /// The number of spill logs that a checkpoint taken now would make obsolete.
    pub(crate) fn retired_count(&self) -> usize {
        self.retired.borrow().len()
    }
}

impl Partition {
    /// Whether this replica is offline. Its `log` must then be left alone: it is closed, or it is
    /// being rebuilt.
    pub fn is_offline(&self) -> bool {
        self.files.are_offline()
    }

    /// The log that committed batches are flushed to.
    pub(crate) fn flush_log(&self) -> Rc<Log> {
        self.files.spill().map_or_else(|| self.log.clone(), |spill| spill.log)
    }
}

/// Takes replicas offline and brings them back.
#[derive(Clone, Copy)]
pub struct OfflineTransitions<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl OfflineTransitions<'_> {
    pub(crate) fn offline_partitions(self) -> Vec<Rc<Partition>> {
        self.shard.offline.ids.borrow().iter().filter_map(|id| self.shard.partition(*id)).collect()
    }

    /// Handles a failed write or sync of [`Partition::flush_log`] by taking the replica offline.
    /// Returns the error if it concerns the whole node: a full disk, or a failing spill log. The
    /// caller holds the maintenance lock.
    pub(crate) fn contain_failure(
        self,
        partition: &Rc<Partition>,
        error: LogError,
    ) -> Result<(), LogError> {
        match error {
            _ if !self.shard.still_has(partition) => {}
            _ if error.is_disk_full() && !isolates_full_drive(self.shard, partition) => {
                return Err(error);
            }
            _ if partition.is_offline() => {
                if !error.is_failed_sync() {
                    partition.flush_log().recheck_files();
                }
                return Err(error);
            }
            LogError::Deleted { .. } => {
                let topic = partition.id.topic;
                let cause = format!("{PARTITION_METADATA} must name `topic_id: {topic}`");
                self.take_offline(partition, &cause);
            }
            _ => self.take_offline(partition, &error),
        }
        Ok(())
    }

    /// Takes an online replica offline. The caller holds the maintenance lock.
    pub(crate) fn take_offline(self, partition: &Rc<Partition>, cause: &dyn Display) {
        if partition.is_offline()
            || !self.shard.still_has(partition)
            || Mutant::NeverOffline.is_on()
        {
            return;
        }
        tracing::error!(
            dir = %partition.log.dir().display(), %cause,
            "replica is offline; it is rebuilt automatically once its files work again"
        );
        let spill = Spill::create(self.shard, partition, partition.log.synced_state().end_offset);
        self.attach_spill(partition, spill);
        self.shard.offline.failures.set(self.shard.offline.failures.get() + 1);
        self.shard.metrics.replica_failures.add(1);
        self.shard.segment_flush.mark_dirty(partition);
        partition.state.mark_changed();
        partition.waiters.borrow_mut().wake_fetches();
    }

    /// Restores the offline state from a checkpoint; `spilled` is the state of the spill log.
    pub(crate) fn resume_offline(
        self,
        partition: &Partition,
        checkpoint: &OfflineCheckpoint,
        spilled: LogState,
        drive: Arc<Drive>,
    ) {
        tracing::error!(
            dir = %partition.log.dir().display(),
            "replica is offline since before the restart; it is rebuilt once its files work again"
        );
        partition.log.delete_before(checkpoint.log_start_offset);
        let config = partition.log.config();
        let spill =
            Spill::open(self.shard, partition.id, &config, checkpoint.spill_id, spilled, drive);
        self.attach_spill(partition, spill);
    }

    /// Starts a replica offline whose drive is not in use.
    pub(crate) fn open_offline(self, partition: &Partition) {
        tracing::warn!(dir = %partition.log.dir().display(), "replica is offline with its drive");
        self.attach_spill(
            partition,
            Spill::create(self.shard, partition, partition.log.end_offset()),
        );
    }

    fn attach_spill(self, partition: &Partition, spill: Spill) {
        partition.log.take_offline();
        partition.files.replace_spill(Some(spill));
        self.shard.offline.ids.borrow_mut().insert(partition.id);
        self.shard.offline.changed.notify_one();
        self.shard.offline.added.notify_one();
    }

    /// Ends the offline state of a replica that was rebuilt or that this shard no longer owns.
    pub(crate) fn detach_spill(self, partition: &Partition) {
        if let Some(spill) = self.take_spill(partition) {
            self.retire(spill);
        }
    }

    /// Like `OfflineTransitions::detach_spill`, but keeps the spill log's files.
    pub(crate) fn take_spill(self, partition: &Partition) -> Option<Spill> {
        let spill = partition.files.replace_spill(None)?;
        self.shard.offline.ids.borrow_mut().remove(&partition.id);
        self.shard.offline.changed.notify_one();
        Some(spill)
    }

    /// Replaces the spill log by an empty one at `offset`. Batches below it must be deleted or
    /// stored on another replica. The caller holds the maintenance lock.
    pub(crate) fn restart_spill(self, partition: &Partition, offset: i64) {
        if let Some(old) = partition.files.spill() {
            partition.files.replace_spill(Some(Spill::create(self.shard, partition, offset)));
            self.retire(old);
        }
    }

    /// Like [`OfflineTransitions::restart_spill`], but leaves the old files alone, because their
    /// batches may exist nowhere else (`unused_spills.rs`).
    pub(crate) fn abandon_spill(self, partition: &Partition, offset: i64) {
        let spill = Spill::create(self.shard, partition, offset);
        partition.files.replace_spill(Some(spill)).inspect(|old| old.log.take_offline());
        self.shard.segment_flush.schedule_checkpoint();
    }

    fn retire(self, spill: Spill) {
        self.shard.offline.retired.borrow_mut().push(spill.log);
        self.shard.segment_flush.schedule_checkpoint();
    }

    /// Deletes the `count` oldest retired spill logs, after a checkpoint that omits them.
    pub(crate) async fn delete_retired_spills(self, count: usize) {
        let logs: Vec<_> = self.shard.offline.retired.borrow_mut().drain(..count).collect();
        if let Err(error) = self.shard.log_store.delete_all(&logs).await {
            tracing::warn!(%error, "failed to delete a spill log; will retry at the next start");
        }
    }

    /// Moves an offline follower forward to `offset` without the batches in between; the rebuild
    /// fetches those that still exist. The caller holds the maintenance lock.
    pub(crate) fn skip_spill_to(self, partition: &Partition, offset: i64) {
        let skipped = partition.state.borrow_mut().skip_to(offset);
        if let Some(freed) = skipped {
            self.shard.tail_shrank(freed);
            self.restart_spill(partition, offset);
        }
    }

    /// Takes a follower offline whose log cannot be continued up to `offset` right now.
    pub async fn skip_offline(
        self,
        partition: &Rc<Partition>,
        offset: i64,
        cause: &dyn Display,
    ) -> Result<(), CheckpointFailure> {
        let _lock = self.shard.maintenance.acquire(1).await;
        // Secures what this replica already has.
        self.shard.checkpointer().checkpoint(Pace::Urgent).await?;
        if self.shard.still_has(partition) && partition.state.borrow().high_watermark() < offset {
            self.take_offline(partition, cause);
            self.skip_spill_to(partition, offset);
        }
        Ok(())
    }

    /// Handles an error outside the write path: takes the replica offline if a probe of its files
    /// fails too. Without the probe, a race with a deletion could cause a failover.
    pub(crate) fn suspect_files(self, partition: &Partition, error: &LogError) {
        let Some(partition) = self.shard.partition(partition.id) else { return };
        if !error.is_file_failure()
            || partition.is_offline()
            || !self.shard.offline.probing.borrow_mut().insert(partition.id)
        {
            return;
        }
        let shard = self.shard.clone();
        let probe = async move {
            if let Err(error) = FileCheck::of(&partition.log).probe().await
                && error.is_file_failure()
            {
                let _lock = shard.maintenance.acquire(1).await;
                shard.offline().take_offline(&partition, &error);
            }
            shard.offline.probing.borrow_mut().remove(&partition.id);
        };
        task::spawn(Class::Background, probe).detach();
    }
}
