//! Decides which failures take a replica offline, and finds failed files of idle partitions.
//!
//! Lives on: every shard.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use local_store::log::{LogError, PARTITION_METADATA};
use metadata::PartitionId;
use replica::{
    CheckpointFailure, Checkpointer, DiskState, Maintenance, MaintenanceLock, OnlineLog, Partition,
    Partitions, ReplicaObserver, ReplicaShard, Spills,
};
use runtime::Mutant;
use runtime::task::{self, Class};
use runtime::time::sleep;

use crate::copy::SkippedEntries;

/// Partitions whose files are checked per checkpoint interval, and the shortest such interval.
const CHECKS_PER_ROUND: usize = 256;
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Takes replicas offline.
pub(crate) struct OfflineReplicas {
    /// Online replicas whose files are being probed after an error.
    probing: RefCell<BTreeSet<PartitionId>>,
    skipped: SkippedEntries,
    shard: ShardContext,
    partitions: Partitions,
    maintenance: Maintenance,
    spills: Rc<Spills>,
    disk: Rc<DiskState>,
    checkpointer: Rc<Checkpointer>,
}

impl OfflineReplicas {
    pub(crate) fn new(replicas: &ReplicaShard) -> Rc<OfflineReplicas> {
        let part = Rc::new(OfflineReplicas {
            probing: RefCell::default(),
            skipped: SkippedEntries::new(replicas),
            shard: replicas.shard.clone(),
            partitions: replicas.partitions.clone(),
            maintenance: replicas.maintenance.clone(),
            spills: replicas.spills.clone(),
            disk: replicas.disk.clone(),
            checkpointer: replicas.checkpointer.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    /// Takes a replica offline, if it is online.
    pub(crate) fn take_offline(
        &self,
        lock: &MaintenanceLock,
        partition: &Rc<Partition>,
        cause: &dyn Display,
    ) {
        if Mutant::NeverOffline.is_on() || !self.spills.begin(lock, partition) {
            return;
        }
        tracing::error!(
            dir = %partition.dir().display(), %cause,
            "replica is offline; it is rebuilt automatically once its files work again"
        );
        self.shard.metrics.replica_failures.add(1);
    }

    /// Takes a follower offline whose log cannot be continued up to `offset` right now.
    pub(crate) async fn skip_offline(
        &self,
        partition: &Rc<Partition>,
        offset: i64,
        cause: &dyn Display,
    ) -> Result<(), CheckpointFailure> {
        let lock = self.maintenance.lock().await;
        // Secures what this replica already has.
        self.skipped.keep(partition, offset).await?;
        self.checkpointer.checkpoint(&lock).await?;
        if partition.check_owned().is_ok() && partition.state().high_watermark() < offset {
            self.take_offline(&lock, partition, cause);
            self.spills.skip_to(&lock, partition, offset);
        }
        Ok(())
    }

    /// Finds failed files of partitions that are neither read nor written, in round-robin order.
    async fn run_check_loop(self: Rc<Self>) {
        let mut pending = Vec::new();
        loop {
            if pending.is_empty() {
                pending = self.partitions.ids();
            }
            for id in pending.split_off(pending.len().saturating_sub(CHECKS_PER_ROUND)) {
                if let Some(Ok(log)) = self.partitions.get(id).as_ref().map(OnlineLog::of)
                    && let Err(error) = log.open_one_file().await
                {
                    self.clone().file_error(log.partition(), &error);
                }
            }
            sleep(self.shard.node.config.checkpoint_interval.max(CHECK_INTERVAL_MIN)).await;
        }
    }
}

impl ReplicaObserver for OfflineReplicas {
    fn hosting_started(self: Rc<Self>) {
        task::spawn(Class::Background, self.run_check_loop()).detach();
    }

    fn write_failed(
        self: Rc<Self>,
        lock: &MaintenanceLock,
        partition: &Rc<Partition>,
        error: &LogError,
    ) {
        match error {
            _ if error.is_disk_full() && !self.disk.must_spill(partition) => {}
            LogError::Deleted { .. } => {
                let topic = partition.id.topic;
                let cause = format!("{PARTITION_METADATA} must name `topic_id: {topic}`");
                self.take_offline(lock, partition, &cause);
            }
            _ => self.take_offline(lock, partition, error),
        }
    }

    /// Takes the replica offline if a probe of its files fails too. Without the probe, a race with
    /// a deletion could cause a failover.
    fn file_error(self: Rc<Self>, partition: &Partition, error: &LogError) {
        let Some(partition) = self.partitions.get(partition.id) else { return };
        let Ok(log) = OnlineLog::of(&partition) else { return };
        if !error.is_file_failure() || !self.probing.borrow_mut().insert(partition.id) {
            return;
        }
        let probe = async move {
            if let Err(error) = log.probe_files().await
                && error.is_file_failure()
            {
                let lock = self.maintenance.lock().await;
                self.take_offline(&lock, &partition, &error);
            }
            self.probing.borrow_mut().remove(&partition.id);
        };
        task::spawn(Class::Background, probe).detach();
    }
}
