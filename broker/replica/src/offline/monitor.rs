//! Background work for offline replicas: finding failures in idle partitions, reporting, moving
//! leadership away, and keeping spill logs small.
//!
//! Lives on: every shard. Only the check of idle partitions runs while all replicas are online.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use local_store::log::FileCheck;
use metadata::{METADATA_SHARD, OfflineSet};
use runtime::task::{self, Class};
use runtime::time::{Instant, sleep, timeout};

use super::rebuild::run_rebuild_loop;
use super::unused_spills::clean_up_spills;
use crate::hosting::replica_of;
use crate::shard::{Partition, ReplicaShard};

/// The pause between two rounds while a replica is offline.
const INTERVAL: Duration = Duration::from_millis(250);
/// The least pause between two attempts to transfer leadership: a group accepts no writes during
/// one.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(2);
/// Partitions whose files are checked per checkpoint interval, and the shortest such interval.
const CHECKS_PER_ROUND: usize = 256;
const CHECK_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Starts the background tasks of a shard that has opened its partitions.
pub(crate) fn start(shard: &Rc<ReplicaShard>) {
    task::spawn(Class::Latency, run_report_loop(shard.clone())).detach();
    task::spawn(Class::Background, run_rebuild_loop(shard.clone())).detach();
    task::spawn(Class::Background, run_check_loop(shard.clone())).detach();
    if shard.id == METADATA_SHARD {
        for drive in shard.node.drives.online() {
            clean_up_spills(shard, &drive.path);
        }
    }
}

async fn run_report_loop(shard: Rc<ReplicaShard>) {
    let (mut reported, mut next_transfer) = (OfflineSet::new(), Instant::now());
    let mut trimming: Option<task::Task<()>> = None;
    loop {
        let partitions = shard.spills.partitions();
        shard.metrics.replicas_offline.set(partitions.len() as u64);
        shard.metrics.spill_bytes.set(partitions.iter().map(|it| it.flush_log().bytes()).sum());
        let offline = offline_set(&partitions);
        if offline != reported {
            reported = offline;
            shard.events().offline_replicas_changed(reported.clone());
        }
        if partitions.is_empty() {
            trimming = None;
            shard.offline.changed.notified().await;
            continue;
        }
        drop(partitions);
        if Instant::now() >= next_transfer && transfer_leadership(&shard, &reported) {
            next_transfer = Instant::now() + TRANSFER_INTERVAL;
        }
        trimming
            .get_or_insert_with(|| task::spawn(Class::Background, run_trim_loop(shard.clone())));
        let _ = timeout(INTERVAL, shard.offline.changed.notified()).await;
    }
}

/// Leaves out partitions that are being reassigned to this node: it is not their replica yet.
fn offline_set(partitions: &[Rc<Partition>]) -> OfflineSet {
    let states = partitions.iter().map(|partition| partition.state.borrow());
    states.filter(|state| !state.is_adding()).map(|state| (state.id(), state.group())).collect()
}

/// Transfers groups to voters with fewer offline replicas in them; returns whether there were any.
fn transfer_leadership(shard: &Rc<ReplicaShard>, offline: &OfflineSet) -> bool {
    let image = shard.image();
    let mut any = false;
    for group in offline.values().copied().collect::<BTreeSet<_>>() {
        if shard.leadership().leads_in_image(&image, group)
            && let Some(to) =
                image.better_leader_among(group, |node| shard.disk.has_space_to_lead(node))
        {
            any = true;
            match shard.raft.transfer_leadership(group, replica_of(to)) {
                Ok(()) => {
                    tracing::info!(%group, to = to.0, "moving leadership off an offline replica")
                }
                Err(error) => tracing::debug!(%group, %error, "leadership transfer failed"),
            }
        }
    }
    any
}

/// Drops spilled batches that other replicas have in checkpointed segments. A spill log of one
/// segment is kept whole, so that a short outage is repaired without the network.
async fn run_trim_loop(shard: Rc<ReplicaShard>) {
    shard.checkpointer().wait_checkpoints_pruned().await;
    loop {
        sleep(INTERVAL).await;
        let is_large = |partition: &Rc<Partition>| {
            let spill = partition.flush_log();
            spill.bytes() > u64::from(spill.config().segment_bytes)
        };
        let large: Vec<_> = shard.spills.partitions().into_iter().filter(is_large).collect();
        let ids: Vec<_> = large.iter().map(|partition| partition.id).collect();
        let stored = shard.events().checkpointed_by_peers(&ids).await;
        for partition in large {
            // A rebuild in progress reads the spill log.
            if partition.is_offline()
                && partition.log.is_offline()
                && let Some(offset) = stored.get(&partition.id)
            {
                trim(&shard, &partition, *offset).await;
            }
        }
    }
}

async fn trim(shard: &Rc<ReplicaShard>, partition: &Partition, offset: i64) {
    let spill = partition.flush_log();
    spill.delete_before(offset.min(spill.end_offset()));
    match spill.retention().run(shard.clock_ms()).await {
        Ok(retained) if retained.waits_for_checkpoint => shard.segment_flush.schedule_checkpoint(),
        Ok(_) => {}
        Err(error) => tracing::debug!(%error, "failed to trim a spill log; will retry"),
    }
}

/// Finds failed files of partitions that are neither read nor written, in round-robin order.
async fn run_check_loop(shard: Rc<ReplicaShard>) {
    let mut pending = Vec::new();
    loop {
        if pending.is_empty() {
            pending = shard.partitions.ids();
        }
        for id in pending.split_off(pending.len().saturating_sub(CHECKS_PER_ROUND)) {
            if let Some(partition) = shard.partition(id).filter(|it| !it.is_offline())
                && let Err(error) = FileCheck::of(&partition.log).open_one().await
            {
                shard.offline().suspect_files(&partition, &error);
            }
        }
        sleep(shard.node.config.checkpoint_interval.max(CHECK_INTERVAL_MIN)).await;
    }
}
