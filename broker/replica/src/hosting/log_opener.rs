//! Opens and closes partitions and their logs, and resumes deletions.
//!
//! Lives on: the shard that owns the partition. Opening touches no file: the last checkpoint
//! describes the segments, and the WAL replays the rest.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use config::TopicConfig;
use context::drives::DriveLease;
use context::{Images, NodeContext, ShardContext};
use local_store::checkpoint::{ChangeList, Tracked};
use local_store::log::{LeaderEpochs, Log, LogConfig, LogState, LogStore, LogStoreOptions};
use metadata::{Extensions, FormatVersion, Image, PartitionId, PartitionPlacement, Topic};
use partition::{ColdLog, PartitionState, Purge, StoredLog};
use runtime::Mutant;
use runtime::sync::Semaphore;

use crate::apply::extent_replay::ExtentReplay;
use crate::extents::queue::ExtentQueues;
use crate::format::offline_checkpoint::OfflineCheckpoint;
use crate::format::partition_extra::PartitionExtra;
use crate::handles::backlog::Backlog;
use crate::hooks::cold_logs::ColdLogs;
use crate::hooks::hook::Hook;
use crate::hooks::observers::Observers;
use crate::hosting::obsolete_files::disposal_of_dropped;
use crate::partitions::log_summary::LogSummary;
use crate::partitions::partition::Partition;
use crate::partitions::tail_bytes::TailBytes;
use crate::partitions::traffic::TrafficCounters;
use crate::partitions::waiters::Waiters;
use crate::producers::limiter::ProducerLimiter;
use crate::spill::spills::Spills;
use crate::startup::recovered_logs::{RecoveredLog, RecoveredLogs, checkpointed_drive};

/// The segment store of one shard.
pub(crate) fn log_store(node: &NodeContext) -> Rc<LogStore> {
    let descriptors = node.setup.descriptors.unwrap_or_default();
    let defaults = LogStoreOptions::default();
    LogStore::new(LogStoreOptions {
        open_files_max: descriptors.segment_files_per_shard,
        close_idle_after: defaults.close_idle_after.max(2 * node.config.checkpoint_interval),
        syncfs_logs_min: node.config.checkpoint_syncfs_partitions_min,
    })
}

/// What a shard needs to open its partitions.
#[derive(Default)]
pub(crate) struct OpenerState {
    /// The number of partitions opened so far.
    incarnations: Cell<u64>,
    /// Partitions are opened topic by topic, and those with equal configs share one.
    last_log_config: RefCell<Option<Rc<LogConfig>>>,
}

/// Opens and closes partitions and their logs.
pub struct LogOpener {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) tail: TailBytes,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) traffic: Rc<TrafficCounters>,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) observers: Observers,
    pub(crate) cold_logs: Hook<dyn ColdLogs>,
    pub(crate) spills: Rc<Spills>,
    pub(crate) producers: Rc<ProducerLimiter>,
    pub(crate) extent_queues: Rc<ExtentQueues>,
    pub(crate) extent_replay: Rc<ExtentReplay>,
    pub(crate) recovered: Rc<RecoveredLogs>,
    pub(crate) changes: Rc<ChangeList>,
    pub(crate) state: OpenerState,
}

impl LogOpener {
    /// Whether a checkpoint listed the partition when the node started.
    pub fn was_checkpointed(&self, id: PartitionId) -> bool {
        self.recovered.logs.borrow().contains_key(&id)
    }

    /// Whether a checkpoint listed the partition when the node started, with its segments on the
    /// drive at this path.
    pub fn was_checkpointed_on(&self, id: PartitionId, drive: &Path) -> bool {
        let drives = &self.shard.node.drives;
        self.recovered.logs.borrow().get(&id).is_some_and(|log| {
            !drives.is_several() || checkpointed_drive(drives, Some(log)).path == drive
        })
    }

    /// Whether a checkpoint listed the partition when the node started, as the copy that the
    /// reassignment with this id was making.
    pub(crate) fn was_checkpointed_as_copy(&self, id: PartitionId, reassignment: u64) -> bool {
        self.recovered.logs.borrow().get(&id).is_some_and(|log| {
            let extra = PartitionExtra::decode_any(&log.extra);
            extra.expect("recovery has checked the checkpoint").added_by == Some(reassignment)
        })
    }

    /// Keeps the checkpointed logs until metadata says which partitions this shard owns.
    pub fn keep_recovered_logs(&self, logs: Arc<BTreeMap<PartitionId, RecoveredLog>>) {
        self.recovered.logs.replace(logs);
    }

    /// The partition as the last checkpoint left it, or a new one.
    pub(crate) fn open_partition(
        &self,
        topic: &Topic,
        placement: &PartitionPlacement,
        leads: bool,
    ) -> Rc<Partition> {
        let recovered = self.recovered.logs.borrow().get(&placement.id).cloned();
        self.open_from(topic, placement, leads, recovered)
    }

    /// The partition as an entry of any shard's checkpoint describes it, or a new one.
    pub(crate) fn open_from(
        &self,
        topic: &Topic,
        placement: &PartitionPlacement,
        leads: bool,
        recovered: Option<RecoveredLog>,
    ) -> Rc<Partition> {
        let now_ms = runtime::time::wall_clock_ms();
        let offline = recovered.as_ref().and_then(|log| {
            OfflineCheckpoint::decode(&log.extra).expect("recovery has checked the checkpoint")
        });
        let (log_state, extra) = match &recovered {
            Some(log) => {
                let extra = offline.as_ref().map_or(&log.extra, |offline| &offline.extra);
                (
                    log.state,
                    PartitionExtra::decode(extra).expect("recovery has checked the checkpoint"),
                )
            }
            None => (LogState::new(0, now_ms), PartitionExtra::default()),
        };
        let mut epochs = LeaderEpochs::default();
        for (epoch, start) in &extra.epochs {
            epochs.assign(*epoch, *start);
        }
        let known: &[u8] = if Mutant::ProducersForgotten.is_on() { &[] } else { &extra.producers };
        let producers = self.producers.restore(known).unwrap_or_else(|error| {
            panic!("checkpoint of {:?}: {error}: written by another version?", placement.id)
        });
        let stored = StoredLog {
            leader_epoch: log_state.latest_epoch.max(0),
            log_start_offset: offline
                .as_ref()
                .map_or(log_state.log_start_offset, |it| it.log_start_offset),
            end: log_state.end_offset,
            epochs,
            producers,
            cold_log: self.decode_cold_log(extra.sections),
            handovers: extra.handovers,
            purge: Purge::default(),
            lost_ranges: extra.lost_ranges.into_iter().collect(),
            unerased_end: extra.unerased_end,
        };
        let drives = &self.shard.node.drives;
        let drive = match &recovered {
            Some(_) => DriveLease::new(drives.find(extra.drives.map(|it| it.segments)), topic.id),
            // Extents were written while the node had only its first drive.
            None if self.extent_replay.refers_to(placement.id, placement.group) => {
                DriveLease::new(drives.find(None), topic.id)
            }
            None => drives.place(placement.id, None),
        };
        let dir = drive.path.join(format!("{}-{}", topic.name, placement.id.index));
        let config = self.log_config(&topic.config, placement.replicas.len() > 1);
        let segments = offline.as_ref().map_or(log_state, OfflineCheckpoint::segments);
        let log = Log::open(&self.log_store, dir, topic.id.0, config, segments);
        if let Some(end) = extra.compacted_end {
            log.restore_compacted_end(end);
        }
        for run in extra.skipped_runs {
            log.protect(run.into());
        }
        let purge = Purge::restore(extra.purge, LogSummary::of(&log).effective_cleaned_offset());
        let stored = StoredLog { purge, ..stored };
        let mut state =
            PartitionState::new(placement.id, placement.group, topic.config.clone(), stored);
        // Another stream's entry outlives this shard's first checkpoint, and must lose against it.
        if recovered.as_ref().is_some_and(|log| log.sole_stream != Some(self.shard.id.0))
            && self.images.current().format_version() >= FormatVersion::V5
        {
            state.count_shard_move();
        }
        // No request waits yet.
        let _ = state.observe_epoch(placement.leader_epoch);
        if leads {
            state.lead(placement.leader_epoch);
        }
        self.protect_surplus(&log, placement, log_state.end_offset);
        let partition = self.new_partition(state, log, drive, self.images.current().index);
        if let Some(offline) = &offline {
            let spill_drive = drives.find(extra.drives.and_then(|it| it.spill));
            self.spills.resume(&partition, offline, log_state, spill_drive);
        } else if !partition.drive().is_online() {
            self.spills.open_without_drive(&partition);
        }
        self.extent_replay.partition_opened(&partition);
        partition
    }

    fn decode_cold_log(&self, mut fields: Extensions) -> Option<Box<dyn ColdLog>> {
        let decoded = self.cold_logs.get().map_or(Ok(None), |owner| owner.decode(&mut fields));
        decoded
            .and_then(|cold| fields.finish().map(|()| cold))
            .expect("recovery has checked the checkpoint")
    }

    /// Keeps the records in a log's files that neither its checkpoint nor the WAL has. For an
    /// offline replica, `checkpointed_end` is the end of its spill log.
    fn protect_surplus(&self, log: &Log, placement: &PartitionPlacement, checkpointed_end: i64) {
        let wal = &self.recovered.wal_ends;
        // A log that opens offline forgets its extents when it is reopened.
        let referenced_end = self.extent_replay.referenced_end(placement.id, placement.group);
        let end = wal.of(placement.id).max(checkpointed_end).max(referenced_end);
        let replayed = wal.batches(placement.id, placement.group);
        if *placement.replicas == [self.shard.node.node_id()] {
            log.surplus_begins_at(end, &replayed);
        } else if log.config().compact && log.end_offset() == 0 && checkpointed_end > 0 {
            // A stale replica may have stopped before it set its segments aside.
            log.all_may_be_surplus();
        } else {
            log.surplus_may_begin_at(end, &replayed);
        }
        // A replica that is being added holds only what it has copied.
        let is_added = !placement.replicas.contains(&self.shard.node.node_id());
        if is_added || !self.extent_queues.are_enabled_in(placement.group) {
            log.rule_out_extents();
        }
    }

    /// The next incarnation of a partition that is in the metadata from index `created_at` on.
    pub(crate) fn new_partition(
        &self,
        state: PartitionState,
        log: Rc<Log>,
        drive: DriveLease,
        created_at: u64,
    ) -> Rc<Partition> {
        let (id, state) = (state.id(), Tracked::new(state));
        let mark = self.changes.new_mark((id.topic.0, id.index));
        state.track(&mark);
        if !Mutant::CheckpointMissesLogChanges.is_on() {
            log.track_changes(&mark);
        }
        let partition = Rc::new(Partition {
            drive: RefCell::new(drive),
            id,
            traffic: self.traffic.of(id.topic),
            state,
            mark,
            log,
            incarnation: self.state.incarnations.replace(self.state.incarnations.get() + 1),
            files: Default::default(),
            is_owned: Cell::new(false),
            tail: self.tail.clone(),
            waiters: RefCell::new(Waiters::new(id)),
            load: Default::default(),
            queued: Cell::new(false),
            created_at: Cell::new(created_at),
            leads_since: Cell::new(runtime::time::Instant::now()),
            append_lock: Semaphore::new(1),
            lock_times: Default::default(),
            extents: Default::default(),
        });
        self.observers.notify(|it| it.partition_created(&partition));
        partition
    }

    /// Enables syncing many logs together. Must be called before anything is written.
    pub async fn open_file_system(&self) {
        if self.shard.node.drives.is_several() {
            self.log_store.use_several_drives();
        }
        for drive in self.shard.node.drives.online() {
            if let Err(error) = self.log_store.open_file_system(&drive.path).await {
                tracing::warn!(%error, "failed to open the file system; syncing segments one by one");
            }
        }
    }

    /// The log config for a topic.
    pub(crate) fn log_config(&self, topic: &TopicConfig, has_replicas: bool) -> Rc<LogConfig> {
        let expiration = self.images.settings().producer_id_expiration.as_millis();
        let config = LogConfig {
            segment_bytes: u32::try_from(topic.segment_bytes).unwrap_or(u32::MAX),
            segment_ms: match topic.cleanup_policy.compact {
                // Otherwise overdue records would stay in the active segment.
                true => topic.segment_ms.min(topic.max_compaction_lag_ms),
                false => topic.segment_ms,
            },
            index_interval_bytes: u32::try_from(topic.index_interval_bytes).unwrap_or(u32::MAX),
            segment_index_bytes: u32::try_from(topic.segment_index_bytes).unwrap_or(u32::MAX),
            retention_ms: topic.retention_ms,
            retention_bytes: topic.retention_bytes,
            delete: topic.cleanup_policy.delete,
            compact: topic.cleanup_policy.compact,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
            delete_retention_ms: topic.delete_retention_ms,
            file_delete_delay_ms: u64::try_from(topic.file_delete_delay_ms).unwrap_or(0),
            producer_id_expiration_ms: i64::try_from(expiration).unwrap_or(i64::MAX),
            has_replicas,
        };
        let mut last = self.state.last_log_config.borrow_mut();
        last.take_if(|last| **last != config);
        last.get_or_insert_with(|| Rc::new(config)).clone()
    }

    /// Deletes the files of partitions whose topics `image` no longer has.
    pub(crate) async fn delete_logs(&self, gone: &[Rc<Partition>], image: &Image) {
        let reason = |partition: &Partition| disposal_of_dropped(image, partition);
        for alike in gone.chunk_by(|one, next| reason(one) == reason(next)) {
            let logs: Vec<_> = alike.iter().map(|partition| partition.log.clone()).collect();
            if let Err(error) = self.log_store.remove_logs(&logs, reason(&alike[0])).await {
                tracing::warn!(%error, "failed to delete partition files; will retry at the next start");
            }
        }
    }

    /// Closes partitions whose topics `image` no longer has, and retires their spill logs.
    pub(crate) fn close_dropped(&self, gone: &[Rc<Partition>], image: &Image) {
        gone.iter().for_each(|it| self.spills.detach(it, disposal_of_dropped(image, it)));
        self.close(gone);
    }

    /// Releases the memory and the waiters of partitions that have left the shard. The caller has
    /// taken their spill logs.
    pub(crate) fn close(&self, partitions: &[Rc<Partition>]) {
        self.backlog.forget(partitions);
        for partition in partitions {
            self.extent_queues.forget(partition);
            let held = {
                let mut state = partition.state.borrow_mut();
                partition.waiters.borrow_mut().close();
                // A flush in progress may list the partition as cached again; it must find nothing
                // to evict.
                state.clear_cache()
            };
            self.tail.shrank(held);
        }
    }
}
