//! The spill logs of a shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use context::ShardContext;
use context::drives::{Drive, DriveLease};
use local_store::log::{Log, LogError, LogState, LogStore, Proof, RenameReason};
use local_store::wal::Wal;
use metadata::PartitionId;
use runtime::Mutant;
use runtime::time::wall_clock_ms;

use crate::format::offline_checkpoint::OfflineCheckpoint;
use crate::handles::backlog::Backlog;
use crate::handles::maintenance::MaintenanceLock;
use crate::handles::membership::Membership;
use crate::handles::raft::Raft;
use crate::hooks::observers::Observers;
use crate::partitions::files::Spill;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::tail_bytes::TailBytes;
use crate::spill::directory::open_spill;

/// A spill log has no batch.
struct EmptySpill;

impl Proof for EmptySpill {}

/// Directs the flushes of partitions to spill logs, and back to their segments.
pub struct Spills {
    ids: RefCell<BTreeSet<PartitionId>>,
    /// How often a partition has begun to spill.
    failures: Cell<u64>,
    /// Spill logs that are no longer used but that the last checkpoint may still refer to.
    retired: RefCell<Vec<(Rc<Log>, RenameReason)>>,
    pub(super) shard: ShardContext,
    pub(super) membership: Membership,
    pub(super) raft: Rc<Raft>,
    pub(super) wal: Rc<Wal>,
    partitions: Partitions,
    log_store: Rc<LogStore>,
    backlog: Rc<Backlog>,
    tail: TailBytes,
    observers: Observers,
}

impl Spills {
    #[expect(clippy::too_many_arguments, reason = "the list of what this part may touch")]
    pub(crate) fn new(
        shard: &ShardContext,
        membership: &Membership,
        partitions: &Partitions,
        raft: &Rc<Raft>,
        wal: &Rc<Wal>,
        log_store: &Rc<LogStore>,
        backlog: &Rc<Backlog>,
        tail: &TailBytes,
        observers: &Observers,
    ) -> Rc<Spills> {
        Rc::new(Spills {
            ids: RefCell::default(),
            failures: Cell::new(0),
            retired: RefCell::default(),
            shard: shard.clone(),
            membership: membership.clone(),
            raft: raft.clone(),
            wal: wal.clone(),
            partitions: partitions.clone(),
            log_store: log_store.clone(),
            backlog: backlog.clone(),
            tail: tail.clone(),
            observers: observers.clone(),
        })
    }

    /// The partitions that have a spill log.
    pub fn partitions(&self) -> Vec<Rc<Partition>> {
        self.ids.borrow().iter().filter_map(|id| self.partitions.get(*id)).collect()
    }

    /// Increases whenever a partition begins to spill.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.get()
    }

    /// The directories of the spill logs that are in use, or that the last checkpoint may name.
    pub fn dirs(&self) -> Vec<PathBuf> {
        let active = self.partitions().into_iter().map(|partition| partition.flush_log());
        let retired = self.retired.borrow().clone().into_iter().map(|(log, _)| log);
        active.chain(retired).map(|log| log.dir().to_path_buf()).collect()
    }

    /// Reports a failed write or sync of [`Partition::flush_log`]. Returns the error if it concerns
    /// the whole node: the spill log has failed, or no observer has started one, as on a full disk.
    pub(crate) fn contain_failure(
        &self,
        lock: &MaintenanceLock,
        partition: &Rc<Partition>,
        error: LogError,
    ) -> Result<(), LogError> {
        if !partition.is_owned.get() {
            return Ok(());
        }
        if partition.is_offline() {
            if !error.is_disk_full() && !error.is_failed_sync() {
                partition.flush_log().recheck_files();
            }
            return Err(error);
        }
        self.observers.notify(|it| it.write_failed(lock, partition, &error));
        let is_ignored = Mutant::NeverOffline.is_on() && !error.is_disk_full();
        if partition.is_offline() || is_ignored { Ok(()) } else { Err(error) }
    }

    /// Takes a replica offline, and starts a spill log at the last sync of its segments. Returns
    /// false if it is offline already, or no longer owned.
    pub fn begin(&self, _: &MaintenanceLock, partition: &Rc<Partition>) -> bool {
        if partition.is_offline() || !partition.is_owned.get() {
            return false;
        }
        self.attach(partition, self.create(partition, partition.log.synced_state().end_offset));
        self.failures.set(self.failures.get() + 1);
        self.backlog.mark_dirty(partition);
        partition.state.mark_changed();
        partition.waiters.borrow_mut().wake_fetches();
        true
    }

    /// Restores a spill log from a checkpoint, at the state `spilled`.
    pub(crate) fn resume(
        &self,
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
        let drive = DriveLease::new(drive, partition.id.topic);
        let spill = open_spill(&self.log_store, partition, checkpoint.spill_id, spilled, drive);
        self.attach(partition, spill);
    }

    /// Starts a spill log for a partition that is opened while its drive is not in use.
    pub(crate) fn open_without_drive(&self, partition: &Partition) {
        tracing::warn!(dir = %partition.log.dir().display(), "replica is offline with its drive");
        self.attach(partition, self.create(partition, partition.log.end_offset()));
    }

    /// An empty spill log that starts at `offset`. Touches no file.
    fn create(&self, partition: &Partition, offset: i64) -> Spill {
        let state = LogState::new(offset, wall_clock_ms());
        let drive = self.shard.node.drives.place_spill(partition.id.topic, &partition.drive());
        open_spill(&self.log_store, partition, runtime::random::u64(), state, drive)
    }

    fn attach(&self, partition: &Partition, spill: Spill) {
        partition.log.take_offline();
        partition.files.replace_spill(Some(spill));
        self.ids.borrow_mut().insert(partition.id);
        self.observers.notify(|it| it.spill_changed(partition));
    }

    /// Ends the spilling of a partition whose segments are complete again, or that this shard no
    /// longer owns.
    pub(crate) fn detach(&self, partition: &Partition, reason: RenameReason) {
        let reason = unless_empty(partition, reason);
        if let Some(spill) = self.take(partition) {
            self.retire(spill, reason);
        }
    }

    /// Like [`Spills::detach`], but keeps the spill log's files.
    pub(crate) fn take(&self, partition: &Partition) -> Option<Spill> {
        let spill = partition.files.replace_spill(None)?;
        self.ids.borrow_mut().remove(&partition.id);
        self.observers.notify(|it| it.spill_changed(partition));
        Some(spill)
    }

    /// Replaces the spill log by an empty one at `offset`. The old one becomes an unconfirmed
    /// stray.
    pub fn restart(&self, _: &MaintenanceLock, partition: &Partition, offset: i64) {
        self.replace(partition, offset, unless_empty(partition, RenameReason::UnconfirmedStray));
    }

    fn replace(&self, partition: &Partition, offset: i64, reason: RenameReason) {
        if let Some(old) = partition.files.spill() {
            partition.files.replace_spill(Some(self.create(partition, offset)));
            self.retire(old, reason);
        }
    }

    /// Like [`Spills::restart`], but leaves the old files alone, because their batches may exist
    /// nowhere else.
    pub fn abandon(&self, _: &MaintenanceLock, partition: &Partition, offset: i64) {
        let spill = self.create(partition, offset);
        partition.files.replace_spill(Some(spill)).inspect(|old| old.log.take_offline());
        self.backlog.schedule_checkpoint();
    }

    /// Moves a follower that spills forward to `offset` without the batches in between; those that
    /// still exist must be copied before it ends spilling.
    ///
    /// Replicas that cannot supply the skipped batches may lack the spilled ones too, so those
    /// become an unconfirmed stray. The caller has synced them.
    pub fn skip_to(&self, _: &MaintenanceLock, partition: &Partition, offset: i64) {
        self.skip(partition, offset, unless_empty(partition, RenameReason::UnconfirmedStray));
    }

    /// Like [`Spills::skip_to`], with the reason for which the old spill log is renamed.
    pub(crate) fn skip(&self, partition: &Partition, offset: i64, reason: RenameReason) {
        let skipped = partition.change_offsets(|state| state.skip_to(offset));
        if let Some(freed) = skipped {
            self.tail.shrank(freed);
            self.replace(partition, offset, reason);
        }
    }

    fn retire(&self, spill: Spill, reason: RenameReason) {
        self.retired.borrow_mut().push((spill.log, reason));
        self.backlog.schedule_checkpoint();
    }

    /// The number of spill logs that a checkpoint taken now would make obsolete.
    pub(crate) fn retired_count(&self) -> usize {
        self.retired.borrow().len()
    }

    /// Deletes or sets aside the `count` oldest retired spill logs, after a checkpoint that omits
    /// them.
    pub(crate) async fn delete_retired(&self, count: usize) {
        let retired: Vec<_> = self.retired.borrow_mut().drain(..count).collect();
        for alike in retired.chunk_by(|one, next| one.1 == next.1) {
            let logs: Vec<_> = alike.iter().map(|(log, _)| log.clone()).collect();
            if let Err(error) = self.log_store.remove_logs(&logs, alike[0].1).await {
                tracing::warn!(%error, "failed to delete a spill log; will retry at the next start");
            }
        }
    }
}

/// What becomes of the partition's spill log: one without batches is always deleted.
fn unless_empty(partition: &Partition, reason: RenameReason) -> RenameReason {
    if partition.flush_log().bytes() == 0 { RenameReason::deletion(EmptySpill) } else { reason }
}
