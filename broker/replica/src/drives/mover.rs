//! Moves this shard's replicas to the drives that AlterReplicaLogDirs has requested, one at a time.
//!
//! The replica serves throughout. Flushes wait only for the last pass of the copy. An offline
//! replica is not moved here but refilled (`refill.rs`).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::{Drive, DriveLease};
use limiter::TokenBucket;
use local_store::log::{LogError, Relocation};
use runtime::time::{Instant, sleep};

use super::failure::POLL_INTERVAL;
use super::leftovers::{delete_leftovers, find_leftovers, may_be_lost};
use crate::shard::{Partition, ReplicaShard};

/// The most bytes that the last pass copies.
const LAST_PASS_BYTES_MAX: u64 = 4 << 20;
/// Moves that end within this time share one checkpoint.
const BATCH_TIME: Duration = Duration::from_secs(1);

pub(super) async fn run_move_loop(shard: Rc<ReplicaShard>) {
    // After a change of the shard count, an old checkpoint may still name a replica's drive.
    shard.checkpointer().wait_checkpoints_pruned().await;
    let (drives, mut searched) = (&shard.node.drives, None);
    loop {
        let version = drives.version();
        if searched.replace(version) != Some(version) {
            // A drive takes its strays away, and brings them back.
            shard.log_store.note_strays_changed();
            for drive in drives.online() {
                find_leftovers(&shard, &drive).await;
            }
        }
        let mut batch_began = Instant::now();
        for (id, requested) in drives.moves() {
            if let Some(partition) = shard.partition(id) {
                move_replica(&shard, &partition, drives.find(Some(requested.to))).await;
            }
            if batch_began.elapsed() >= BATCH_TIME {
                delete_leftovers(&shard).await;
                batch_began = Instant::now();
            }
        }
        delete_leftovers(&shard).await;
        sleep(POLL_INTERVAL).await;
    }
}

async fn move_replica(shard: &Rc<ReplicaShard>, partition: &Rc<Partition>, to: Arc<Drive>) {
    let (drives, from) = (&shard.node.drives, partition.drive());
    let is_old_dir = |(id, drive): &(_, Arc<Drive>)| *id == partition.id && drive.id == to.id;
    if from.id == to.id {
        // The move ends once the replica is complete here, and a checkpoint says so.
        let has_switched = drives.move_of(partition.id).is_some_and(|it| it.from.is_some());
        let has_leftover = || shard.leftover_dirs.borrow().iter().any(|it| it.0 == partition.id);
        if !(has_switched && (partition.is_offline() || has_leftover())) {
            drives.end_move(partition.id, to.id);
        }
        return;
    }
    // The last checkpoint may still name a directory that has not been deleted.
    if partition.is_offline()
        || partition.files.are_resetting()
        || shard.leftover_dirs.borrow().iter().any(is_old_dir)
        || !drives.note_copied(partition.id, to.id, Some(0))
    {
        return;
    }
    let (name, dir) = (partition.name(), to.path.display());
    let failure = match to.is_online() && !to.is_full() {
        false => "the directory is full or has failed".to_owned(),
        true => match copy_and_switch(shard, partition, &to).await {
            Ok(true) => {
                tracing::info!(partition = name, %dir, "moved a replica to another directory");
                return shard.leftover_dirs.borrow_mut().push((partition.id, from));
            }
            Err(error) if shard.still_has(partition) && !partition.is_offline() => {
                error.to_string()
            }
            Ok(false) | Err(_) => {
                drives.note_copied(partition.id, to.id, None);
                return;
            }
        },
    };
    tracing::error!(partition = name, %dir, failure, "cancelled the move of a replica");
    drives.end_move(partition.id, to.id);
}

/// Returns false if the move was interrupted.
async fn copy_and_switch(
    shard: &Rc<ReplicaShard>,
    partition: &Rc<Partition>,
    to: &Arc<Drive>,
) -> Result<bool, LogError> {
    let mut copy = Relocation::begin(partition.log.clone(), &to.path).await?;
    let moved = copy_until_switched(shard, partition, to, &mut copy).await;
    match moved {
        Ok(true) => {}
        _ if copy.copied_bytes() > 0 && may_be_lost(shard, partition.id) => copy.keep().await?,
        _ => copy.abort().await,
    }
    moved
}

async fn copy_until_switched(
    shard: &Rc<ReplicaShard>,
    partition: &Rc<Partition>,
    to: &Arc<Drive>,
    copy: &mut Relocation,
) -> Result<bool, LogError> {
    let failures = shard.spills.failures();
    let continues = |copy: &Relocation| {
        shard.still_has(partition)
            && shard.spills.failures() == failures
            && to.is_online()
            && !to.is_full()
            && shard.node.drives.note_copied(partition.id, to.id, Some(copy.copied_bytes()))
    };
    loop {
        let is_short = copy.begin_pass().await? <= LAST_PASS_BYTES_MAX;
        let mut bucket = TokenBucket::default();
        throttle_time(shard, &mut bucket);
        while let Some(bytes) = copy.step().await? {
            bucket.take(bytes as f64);
            // In slices, so that a cancellation or a higher limit takes effect soon.
            while let Some(left) = throttle_time(shard, &mut bucket) {
                sleep(left.min(POLL_INTERVAL)).await;
                if !continues(copy) {
                    return Ok(false);
                }
            }
            if !continues(copy) {
                return Ok(false);
            }
        }
        if is_short {
            let lock = shard.maintenance.acquire(1).await;
            if !continues(copy) {
                return Ok(false);
            }
            if copy.finish(LAST_PASS_BYTES_MAX).await? {
                shard.node.drives.note_switched(partition.id, partition.drive().id, to.id);
                partition.assign_drive(DriveLease::new(to.clone()));
                return Ok(true);
            }
            drop(lock);
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The time until the bytes copied so far are paid for. The shards that are copying share the limit.
fn throttle_time(shard: &Rc<ReplicaShard>, bucket: &mut TokenBucket) -> Option<Duration> {
    let limit = shard.settings().drives.move_bytes_per_second;
    let rate = limit as f64 / shard.node.drives.moves_in_progress().max(1) as f64;
    bucket.refill(rate, 0.0, Instant::now().since_origin());
    Some(bucket.time_until(0.0, rate)).filter(|left| !left.is_zero() && limit < i64::MAX as u64)
}
