//! Shard checkpoints: each frees the WAL before it, and a restart replays only the WAL after it.
//!
//! Lives on: every shard, in the segment flush task and at a clean shutdown. This order makes every
//! crash point safe: record the applied indexes -> flush to segments -> sync the segments -> write
//! the checkpoint -> release the Raft logs and the WAL. Only the partitions that may have changed
//! are visited (`update.rs`).
//!
//! After a change of the shard count, this shard's stream may hold logs that another shard hosts
//! now. They are carried along until every shard has written its own checkpoint, so a crash in
//! between loses no log's state. The new shard counts a move between shards, so its entry wins
//! (`startup/recovered_logs.rs`).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;

use context::{Images, Router, ShardContext, Sharded, checkpoint_path};
use futures_util::future::LocalBoxFuture;
use local_store::checkpoint::{
    ChangeList, Checkpoint, CheckpointError, CheckpointWriter, LogCheckpoint,
};
use local_store::log::{Leave, LogError, LogStore};
use local_store::wal::Wal;
use metadata::{FormatVersion, METADATA_GROUP, METADATA_SHARD, PartitionId};
use raft_group::{GroupError, RaftIndex};
use runtime::Mutant;
use runtime::fs::IoClass;
use runtime::recorder::Timer;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, sleep};

use crate::checkpoint::audit::audit_checkpoint;
use crate::checkpoint::update::CheckpointUpdate;
use crate::extents::queue::ExtentQueues;
use crate::flush::flusher::Flusher;
use crate::format::checkpoint::{log_name, owner, parse_log_name};
use crate::format::offline_checkpoint::OfflineCheckpoint;
use crate::handles::backlog::Backlog;
use crate::handles::maintenance::{Maintenance, MaintenanceLock};
use crate::handles::raft::Raft;
use crate::hooks::cluster_events::ClusterEvents;
use crate::hooks::hook::Hook;
use crate::partitions::table::Partitions;
use crate::spill::spills::Spills;
use crate::startup::recovered_logs::RecoveredLogs;

/// The delay between attempts at checkpoints that omit the reassigned partitions.
const PRUNE_RETRY_AFTER: Duration = Duration::from_secs(1);

/// A checkpoint is due when more than this many WAL files are in use.
const WAL_FILES_MAX: u64 = 4;

/// The reason why a checkpoint failed; the previous one stays valid.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointFailure {
    /// Writing or syncing segments failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// The Raft groups could not be checkpointed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// Reading or writing the checkpoint file failed.
    #[error(transparent)]
    File(#[from] CheckpointError),
}

impl CheckpointFailure {
    /// Whether the node must stop. Failures of one partition's files never get here, so this is a
    /// spill log or the whole file system. Errors that may pass, such as a lack of file
    /// descriptors, are retried.
    pub(crate) fn is_fatal(&self) -> bool {
        use ErrorKind::{FileTooLarge, PermissionDenied, ReadOnlyFilesystem};
        match self {
            CheckpointFailure::Log(LogError::Io { kind, .. }) => {
                matches!(kind, FileTooLarge | PermissionDenied | ReadOnlyFilesystem)
            }
            CheckpointFailure::Log(error) => error.is_failed_sync(),
            CheckpointFailure::Group(_) | CheckpointFailure::File(_) => false,
        }
    }

    /// Blames an error that would stop a node with one drive on the drive of its file. Returns
    /// whether there is such a drive.
    pub(crate) fn blame_drive(&self, drives: &context::drives::Drives) -> bool {
        let CheckpointFailure::Log(LogError::Io { file, .. } | LogError::Failed { file, .. }) =
            self
        else {
            return false;
        };
        let drive = drives.holding(file).filter(|_| drives.is_several());
        drive.inspect(|drive| drive.suspect()).is_some()
    }

    /// Whether the cause is a full disk.
    pub fn is_disk_full(&self) -> bool {
        match self {
            CheckpointFailure::Log(error) => error.is_disk_full(),
            CheckpointFailure::File(error) => error.is_disk_full(),
            CheckpointFailure::Group(_) => false,
        }
    }
}

/// The checkpoint state of a shard.
pub(crate) struct CheckpointState {
    pub carried_logs: RefCell<BTreeMap<String, LogCheckpoint>>,
    last_checkpoint: Cell<Instant>,
    /// Logs that changed shards at startup are durable on their new shards.
    settled: Cell<bool>,
    /// A checkpoint was written after settling, so it lists no recovered log that was not opened.
    checkpoint_pruned: Cell<bool>,
    /// Absent while a checkpoint is written, and after one that did not complete.
    pub writer: Cell<Option<Box<CheckpointWriter>>>,
    /// The format version of the last checkpoint since the start.
    pub format: Cell<Option<FormatVersion>>,
    /// The last checkpoint of a shutdown has closed every log as Kafka does.
    logs_closed: Cell<bool>,
}

impl Default for CheckpointState {
    fn default() -> CheckpointState {
        CheckpointState {
            carried_logs: RefCell::default(),
            last_checkpoint: Cell::new(Instant::now()),
            settled: Cell::new(false),
            checkpoint_pruned: Cell::new(false),
            writer: Cell::new(None),
            format: Cell::new(None),
            logs_closed: Cell::new(false),
        }
    }
}

/// Writes checkpoints.
pub struct Checkpointer {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) raft: Rc<Raft>,
    pub(crate) wal: Rc<Wal>,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) maintenance: Maintenance,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) spills: Rc<Spills>,
    pub(crate) events: Hook<dyn ClusterEvents>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) flusher: Rc<Flusher>,
    pub(crate) recovered: Rc<RecoveredLogs>,
    pub(crate) changes: Rc<ChangeList>,
    pub(crate) state: CheckpointState,
}

impl Checkpointer {
    /// Never due before startup has settled, because a checkpoint omits logs hosted elsewhere.
    pub(crate) fn checkpoint_is_due(&self) -> bool {
        if !self.state.settled.get() {
            return false;
        }
        let interval = self.shard.node.config.checkpoint_interval;
        // A start after a crash reads everything since the last checkpoint into memory.
        let replayed_bytes_max = self.shard.node.memory.per_shard_bytes() / 4;
        self.wal_exceeds_limit()
            || self
                .extent_queues
                .state
                .is_checkpoint_due(WAL_FILES_MAX * self.shard.data.space.wal_file_bytes)
            || self.backlog.since_checkpoint() > replayed_bytes_max
            || self.state.last_checkpoint.get().elapsed() >= interval
    }

    /// Whether the WAL holds enough files to call for a checkpoint.
    pub fn wal_exceeds_limit(&self) -> bool {
        self.wal.live_bytes() > WAL_FILES_MAX * self.shard.data.space.wal_file_bytes
    }

    /// Writes a checkpoint of everything applied so far.
    pub async fn checkpoint(&self, lock: &MaintenanceLock) -> Result<(), CheckpointFailure> {
        let timer = Timer::background("checkpoint");
        self.checkpoint_and(lock, None).await.inspect(|()| _ = timer.stop(0))
    }

    /// Takes the maintenance lock and writes a checkpoint.
    pub async fn checkpoint_now(&self) -> Result<(), CheckpointFailure> {
        let lock = self.maintenance.lock().await;
        self.checkpoint(&lock).await
    }

    /// The last checkpoint, at a clean shutdown. Segments are closed as Kafka closes them, unless
    /// too many logs need it: each costs several file operations, even if it has long been idle.
    pub(crate) async fn final_checkpoint(&self) -> Result<(), CheckpointFailure> {
        let lock = self.maintenance.lock().await;
        let closed_max = self.shard.node.config.stop_close_partitions_max;
        let open: Vec<_> = {
            let partitions = self.partitions.table();
            let open = partitions.values().filter(|it| it.queued.get() || it.log.needs_closing());
            open.map(|partition| partition.id).take(closed_max.saturating_add(1)).collect()
        };
        let closes = open.len() <= closed_max;
        self.checkpoint_and(&lock, closes.then_some(open)).await?;
        self.state.logs_closed.set(closes);
        Ok(())
    }

    /// Whether the shutdown has left all logs so that Kafka need not recover them.
    pub fn has_closed_logs(&self) -> bool {
        self.state.logs_closed.get()
    }

    /// Makes a metadata image durable that was installed from a snapshot. During startup, groups in
    /// the WAL may not be hosted yet, and a regular checkpoint would release them. In that case
    /// only the metadata group is updated in the last checkpoint, and the WAL is kept.
    pub async fn checkpoint_metadata(&self) -> Result<(), CheckpointFailure> {
        if self.state.settled.get() {
            return self.checkpoint_now().await;
        }
        let _lock = self.maintenance.lock().await;
        let path = checkpoint_path(&self.shard.node.config.data_dir, self.shard.id.0);
        let mut checkpoint = Checkpoint::load(&path).await?.unwrap_or_default();
        self.state.writer.take();
        let snapshot = self.metadata_snapshot().map(|(index, records)| (index, Some(records)));
        let applied = self.raft.checkpoint(&BTreeMap::new())?;
        let metadata = applied.groups.iter().filter(|group| group.raft_group == METADATA_GROUP);
        checkpoint.owners.extend(metadata.map(|group| owner(group, &snapshot)));
        checkpoint.store(&path).await?;
        Ok(())
    }

    /// The applied index of the metadata log, and the image encoded as records.
    fn metadata_snapshot(&self) -> Option<(u64, Vec<u8>)> {
        (self.shard.id == METADATA_SHARD).then(|| self.events.wired().metadata_snapshot())
    }

    /// `to_close` lists the logs to close, if this is the last checkpoint and it closes any.
    fn checkpoint_and<'a>(
        &'a self,
        lock: &'a MaintenanceLock,
        to_close: Option<Vec<PartitionId>>,
    ) -> LocalBoxFuture<'a, Result<(), CheckpointFailure>> {
        Box::pin(IoClass::Ingest.run(async move {
            self.state.last_checkpoint.set(Instant::now());
            let settled = self.state.settled.get();
            let is_sweep = !self.state.checkpoint_pruned.get();
            let mut update = CheckpointUpdate::begin(self, is_sweep).await?;
            let (snapshot, retired) = (update.snapshot.take(), self.spills.retired_count());
            let leave = if to_close.is_some() { Leave::Closed } else { Leave::Open };
            to_close.into_iter().flatten().for_each(|id| update.include(id));
            // The unsynced batches of a replica that goes offline here must reach its spill log
            // first.
            let (mut applied, synced) = loop {
                let applied = self.flusher.flush_to_segments(lock).await?;
                let failures = self.spills.failures();
                let partitions = update.partitions().await;
                let synced = self.sync_logs(lock, partitions, leave).await?;
                if failures == self.spills.failures() {
                    break (applied, synced);
                }
            };
            let recorded = self.record_logs(&mut update, synced).await?;
            if let Some((index, _)) = &snapshot {
                // After a snapshot, the image may be ahead of the entries that Raft has delivered.
                let delivered = self.raft.status(METADATA_GROUP).map_or(0, |s| s.delivered.0);
                applied.insert(METADATA_GROUP, RaftIndex((*index).min(delivered)));
            }
            if Mutant::CheckpointClaimsTooMuch.is_on() {
                applied.extend(self.backlog.all_applied());
            }
            applied.retain(|group, index| {
                self.raft.status(*group).is_some_and(|status| status.log_start < *index)
            });
            let raft = self.raft.checkpoint(&applied)?;
            let owners = raft.groups.iter().map(|group| owner(group, &snapshot)).collect();
            let replay_from = self.wal.replay_point(raft.release_before);
            update.store(Checkpoint { replay_from, owners, ..Checkpoint::default() }).await?;
            for (partition, state) in recorded {
                self.log_checkpointed(&partition, state);
                yield_if_slice_used().await;
            }
            self.raft.checkpointed(&raft);
            self.wal.release_before(raft.release_before);
            self.backlog.checkpointed();
            self.extent_queues.state.checkpointed();
            self.state.checkpoint_pruned.set(settled);
            self.shard.metrics.checkpoints.add(1);
            let image = update.metadata.take().map(|metadata| metadata.image);
            let format = update.format;
            update.finish();
            if cfg!(any(simulation, test)) && settled {
                audit_checkpoint(self, format, image.as_deref()).await;
            }
            self.spills.delete_retired(retired).await;
            self.raft.finish_truncation(&raft).await;
            Ok(())
        }))
    }

    /// Writes the current log start offsets into the last checkpoint, so that older segments can be
    /// deleted. Needs no free space: on a full disk nothing can be flushed to segments, which a new
    /// checkpoint would require.
    pub async fn amend_checkpoint(&self) -> Result<(), CheckpointFailure> {
        let _lock = self.maintenance.lock().await;
        let path = checkpoint_path(&self.shard.node.config.data_dir, self.shard.id.0);
        let Some(checkpoint) = Checkpoint::load(&path).await? else { return Ok(()) };
        let (mut amended, mut log_starts) = (Vec::new(), BTreeMap::new());
        for partition in
            self.partitions.owned().into_iter().filter(|partition| !partition.files.are_resetting())
        {
            if let Some(log) = checkpoint.logs.get(&log_name(partition.id))
                && !OfflineCheckpoint::matches(&log.blob)
            {
                let state = partition.log.with_log_start(&log.state);
                if state != log.state {
                    log_starts.insert(log_name(partition.id), state.log_start_offset);
                    amended.push((partition, state));
                }
            }
            yield_if_slice_used().await;
        }
        if amended.is_empty() {
            return Ok(());
        }
        self.state.writer.take();
        Checkpoint::amend_log_starts(&path, log_starts).await?;
        for (partition, state) in amended {
            partition.log.mark_checkpointed(&state);
            partition.follow_log_start();
        }
        Ok(())
    }

    /// Keeps the logs from the checkpoints of this shard's streams until
    /// `Checkpointer::drop_carried`.
    pub fn carry(&self, logs: BTreeMap<String, LogCheckpoint>) {
        self.state.carried_logs.replace(logs);
    }

    /// Keeps `log` in this shard's checkpoints while it does not own the partition, until
    /// [`Checkpointer::drop_log`]. Startup must be complete.
    pub(crate) fn keep_log(&self, id: PartitionId, log: LogCheckpoint) {
        self.state.carried_logs.borrow_mut().insert(log_name(id), log);
    }

    /// Ends [`Checkpointer::keep_log`], with the next checkpoint that begins.
    pub(crate) fn drop_log(&self, id: PartitionId) {
        self.state.carried_logs.borrow_mut().remove(&log_name(id));
        self.changes.new_mark((id.topic.0, id.index));
    }

    /// Whether this shard carries logs that it does not host; they may be in no other checkpoint
    /// yet.
    pub fn carries_for_others(&self) -> bool {
        let carried = self.state.carried_logs.borrow();
        carried
            .keys()
            .filter_map(|name| parse_log_name(name))
            .any(|id| self.partitions.get(id).is_none())
    }

    /// Whether node startup is complete, so that no logs are carried any more
    /// (`Checkpointer::carry`).
    pub fn is_settled(&self) -> bool {
        self.state.settled.get()
    }

    /// Waits until every shard's checkpoint lists only partitions that the shard owns.
    pub async fn wait_checkpoints_pruned(self: &Rc<Self>) {
        let forgotten = |there: Rc<Self>| async move { there.ensure_checkpoint_pruned().await };
        while !self.all_shards(forgotten).await {
            sleep(PRUNE_RETRY_AFTER).await;
        }
    }

    /// Whether this shard's checkpoint lists only partitions that it owns; writes one if necessary.
    pub(crate) async fn ensure_checkpoint_pruned(&self) -> bool {
        if !self.state.settled.get() {
            return false;
        }
        if !self.state.checkpoint_pruned.get()
            && let Err(error) = self.checkpoint_now().await
        {
            tracing::warn!(%error, "checkpoint failed; reassignments to this node wait for one");
            return false;
        }
        true
    }

    /// Called once every shard has written a checkpoint, so each log's state is with its host.
    pub fn drop_carried(&self) {
        self.state.settled.set(true);
        self.state.carried_logs.take();
        self.recovered.clear();
    }
}

impl Sharded for Checkpointer {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}
