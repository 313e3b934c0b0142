//! Follows the state of the node's drives: takes the replicas of a failed drive offline, and moves
//! spill logs off it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::Drive;
use local_store::log::LogError;
use runtime::task::{self, Class, yield_if_slice_used};
use runtime::time::sleep;

use super::mover::run_move_loop;
use super::space::FullDrives;
use crate::checkpointing::CheckpointFailure;
use crate::shard::{Partition, ReplicaShard};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Starts the tasks of a shard that has opened its partitions, if the node has several drives.
pub(crate) fn start_drive_tasks(shard: &Rc<ReplicaShard>) {
    if shard.node.drives.is_several() {
        task::spawn(Class::Latency, run_follow_loop(shard.clone())).detach();
        task::spawn(Class::Background, run_move_loop(shard.clone())).detach();
    }
}

async fn run_follow_loop(shard: Rc<ReplicaShard>) {
    let drives = &shard.node.drives;
    let (mut seen, mut open, mut full) = (None, drives.online(), FullDrives::default());
    loop {
        for dir in shard.log_store.failed_file_systems() {
            drives.holding(&dir).inspect(|drive| drive.suspect());
        }
        let version = drives.version();
        if seen.replace(version) != Some(version) {
            follow_file_systems(&shard, &mut open).await;
            take_replicas_offline(&shard).await;
            shard.log_store.note_strays_changed();
        }
        move_spills(&shard).await;
        full.follow(&shard);
        sleep(POLL_INTERVAL).await;
    }
}

async fn follow_file_systems(shard: &Rc<ReplicaShard>, open: &mut Vec<Arc<Drive>>) {
    let online = shard.node.drives.online();
    let is_in =
        |all: &[Arc<Drive>], drive: &Arc<Drive>| all.iter().any(|it| Arc::ptr_eq(it, drive));
    for failed in open.iter().filter(|drive| !is_in(&online, drive)) {
        shard.log_store.close_file_system(&failed.path);
    }
    for added in online.iter().filter(|drive| !is_in(open, drive)) {
        if let Err(error) = shard.log_store.open_file_system(&added.path).await {
            tracing::warn!(%error, "failed to open the file system; syncing segments one by one");
        }
    }
    *open = online;
}

async fn take_replicas_offline(shard: &Rc<ReplicaShard>) {
    let _lock = shard.maintenance.acquire(1).await;
    for partition in shard.owned() {
        if !partition.drive().is_online() {
            match partition.is_offline() {
                true if partition.log.is_offline() => {}
                // Interrupts a rebuild.
                true => partition.log.take_offline(),
                false => shard.offline().take_offline(&partition, &"its drive has failed"),
            }
        }
        yield_if_slice_used().await;
    }
}

/// Restarts the spill logs of failed drives on other drives, at their last sync. The WAL has what
/// follows, and other replicas have what precedes.
async fn move_spills(shard: &Rc<ReplicaShard>) {
    let mut partitions = shard.spills.partitions();
    partitions.retain(|partition| must_move_spill(shard, partition));
    if partitions.is_empty() {
        return;
    }
    let _lock = shard.maintenance.acquire(1).await;
    for partition in partitions.iter().filter(|partition| must_move_spill(shard, partition)) {
        let synced = partition.flush_log().synced_state().end_offset;
        match shard.has_other_replicas(partition.id) {
            true => shard.spills.restart(partition, synced),
            false => shard.spills.abandon(partition, synced),
        }
        shard.segment_flush.mark_dirty(partition);
    }
}

/// The only replica of a partition keeps a spill log with records for as long as it need not write
/// to it, because the drive may come back.
fn must_move_spill(shard: &Rc<ReplicaShard>, partition: &Partition) -> bool {
    let Some(spill) = partition.files.spill().filter(|it| !it.drive.is_online()) else {
        return false;
    };
    let is_idle = spill.log.state_if_synced().is_some()
        && spill.log.end_offset() == partition.state.borrow().high_watermark();
    let is_given_up = spill.drive.is_retired() && shard.settings().drives.discards_lost;
    !is_idle || is_given_up || spill.log.bytes() == 0 || shard.has_other_replicas(partition.id)
}

/// Blames an error that would stop a node with one drive on the drive of its file. Returns whether
/// there is such a drive.
pub(crate) fn blame_drive(shard: &context::ShardContext, error: &CheckpointFailure) -> bool {
    let CheckpointFailure::Log(LogError::Io { file, .. } | LogError::Failed { file, .. }) = error
    else {
        return false;
    };
    let drive = shard.node.drives.holding(file).filter(|_| shard.node.drives.is_several());
    drive.inspect(|drive| drive.suspect()).is_some()
}
