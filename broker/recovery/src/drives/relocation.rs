//! Relocates replicas to the drives that AlterReplicaLogDirs has requested, one at a time.
//!
//! The replica serves throughout. Flushes wait only for the last pass of the copy. An offline
//! replica is not relocated here but refilled (`refill.rs`).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::Drive;
use context::{Images, ShardContext};
use limiter::TokenBucket;
use local_store::log::{LogError, LogStore};
use replica::{
    Checkpointer, LogRelocation, Maintenance, OnlineLog, Partition, Partitions, ReplicaObserver,
    ReplicaShard,
};
use runtime::time::{Instant, next_round, sleep};

use super::failure::POLL_INTERVAL;
use super::leftovers::{Leftovers, Origin};
use crate::job::spawn_recovery;

/// The most bytes that the last pass copies.
const LAST_PASS_BYTES_MAX: u64 = 4 << 20;
/// Relocations that end within this time share one checkpoint.
const BATCH_TIME: Duration = Duration::from_secs(1);

/// Relocates this shard's replicas between drives.
pub(crate) struct Relocator {
    leftovers: Rc<Leftovers>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    log_store: Rc<LogStore>,
    maintenance: Maintenance,
    checkpointer: Rc<Checkpointer>,
}

impl Relocator {
    pub(crate) fn new(replicas: &ReplicaShard, leftovers: &Rc<Leftovers>) -> Rc<Relocator> {
        let part = Rc::new(Relocator {
            leftovers: leftovers.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            log_store: replicas.log_store.clone(),
            maintenance: replicas.maintenance.clone(),
            checkpointer: replicas.checkpointer.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    async fn run_relocation_loop(self: Rc<Self>) {
        // After a change of the shard count, an old checkpoint may still name a replica's drive.
        self.checkpointer.wait_checkpoints_pruned().await;
        let (drives, mut searched) = (&self.shard.node.drives, None);
        loop {
            let version = drives.version();
            if searched.replace(version) != Some(version) {
                // A drive takes its strays away, and brings them back.
                self.log_store.note_strays_changed();
                for drive in drives.online() {
                    self.leftovers.find_on(&drive).await;
                }
            }
            let mut batch_began = Instant::now();
            for (id, requested) in drives.relocations() {
                if let Some(partition) = self.partitions.get(id) {
                    self.relocate(&partition, drives.find(Some(requested.to))).await;
                }
                if batch_began.elapsed() >= BATCH_TIME {
                    self.leftovers.delete_due().await;
                    batch_began = Instant::now();
                }
            }
            self.leftovers.delete_due().await;
            next_round(POLL_INTERVAL).await;
        }
    }

    async fn relocate(&self, partition: &Rc<Partition>, to: Arc<Drive>) {
        let (drives, from) = (&self.shard.node.drives, partition.drive());

        if from.id == to.id {
            // The relocation ends once the replica is complete here, and a checkpoint says so.
            let has_switched =
                drives.relocation_of(partition.id).is_some_and(|it| it.from.is_some());
            let has_leftover = || self.leftovers.has(partition.id, |_| true);
            if !(has_switched && (partition.is_offline() || has_leftover())) {
                drives.end_relocation(partition.id, to.id);
            }
            return;
        }
        let Ok(log) = OnlineLog::of(partition) else { return };
        // The last checkpoint may still name a directory that has not been deleted.
        if self.leftovers.has(partition.id, |drive| drive.id == to.id)
            || !drives.note_progress(partition.id, to.id, Some(0))
        {
            return;
        }
        let (name, dir) = (partition.name(), to.path.display());
        let failure = match to.is_online() && !to.is_full() {
            false => "the directory is full or has failed".to_owned(),
            true => match self.transfer_and_switch(&log, &to).await {
                Ok(Some(origin)) => {
                    tracing::info!(partition = name, %dir, "moved a replica to another directory");
                    return self.leftovers.note_from(partition.id, from, origin);
                }
                Err(error) if log.check().is_ok() => error.to_string(),
                Ok(None) | Err(_) => {
                    drives.note_progress(partition.id, to.id, None);
                    return;
                }
            },
        };
        tracing::error!(partition = name, %dir, failure, "cancelled the move of a replica");
        drives.end_relocation(partition.id, to.id);
    }

    /// Returns `None` if the relocation was interrupted.
    async fn transfer_and_switch(
        &self,
        log: &OnlineLog,
        to: &Arc<Drive>,
    ) -> Result<Option<Origin>, LogError> {
        let mut relocation = log.begin_relocation(to.clone()).await?;
        let switched = self.transfer_until_switched(log, to, &mut relocation).await;
        let origin = match relocation.has_met_bad_sector() {
            true => Origin::CopiedInPart,
            false => Origin::Copied,
        };

        match switched {
            Ok(true) => {}
            _ if relocation.copied_bytes() > 0
                && self.leftovers.may_be_lost(log.partition().id) =>
            {
                relocation.keep().await?
            }
            _ => relocation.abort().await,
        }
        Ok(switched?.then_some(origin))
    }

    async fn transfer_until_switched(
        &self,
        log: &OnlineLog,
        to: &Arc<Drive>,
        relocation: &mut LogRelocation<'_>,
    ) -> Result<bool, LogError> {
        let partition = log.partition();
        let continues = |relocation: &LogRelocation<'_>| {
            log.check().is_ok()
                && to.is_online()
                && !to.is_full()
                && self.shard.node.drives.note_progress(
                    partition.id,
                    to.id,
                    Some(relocation.copied_bytes()),
                )
        };
        loop {
            let is_short = relocation.begin_pass().await? <= LAST_PASS_BYTES_MAX;
            let mut bucket = TokenBucket::default();
            self.throttle_time(&mut bucket);
            while let Some(bytes) = relocation.step().await? {
                bucket.take(bytes as f64);
                // In slices, so that a cancellation or a higher limit takes effect soon.
                while let Some(left) = self.throttle_time(&mut bucket) {
                    sleep(left.min(POLL_INTERVAL)).await;
                    if !continues(relocation) {
                        return Ok(false);
                    }
                }
                if !continues(relocation) {
                    return Ok(false);
                }
            }
            if is_short {
                let lock = self.maintenance.lock().await;
                if !continues(relocation) {
                    return Ok(false);
                }
                let from = partition.drive().id;
                if relocation.switch(&lock, LAST_PASS_BYTES_MAX).await? {
                    self.shard.node.drives.note_switched(partition.id, from, to.id);
                    return Ok(true);
                }
                drop(lock);
                sleep(POLL_INTERVAL).await;
            }
        }
    }

    /// The time until the bytes copied so far are paid for. The shards that are copying share the
    /// limit.
    fn throttle_time(&self, bucket: &mut TokenBucket) -> Option<Duration> {
        let limit = self.images.settings().drives.move_bytes_per_second;
        let rate = limit as f64 / self.shard.node.drives.relocations_in_progress().max(1) as f64;
        bucket.refill(rate, 0.0, Instant::now().since_origin());
        Some(bucket.time_until(0.0, rate)).filter(|left| !left.is_zero() && limit < i64::MAX as u64)
    }
}

impl ReplicaObserver for Relocator {
    fn hosting_started(self: Rc<Self>) {
        if self.shard.node.drives.is_several() {
            spawn_recovery(self.run_relocation_loop());
        }
    }
}
