//! Follows the state of the node's drives: takes the replicas of a failed drive offline, and moves
//! spill logs off it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::drives::Drive;
use context::{Images, ShardContext};
use local_store::log::LogStore;
use replica::{
    Backlog, Maintenance, Membership, OfflineLog, Partition, Partitions, ReplicaObserver,
    ReplicaShard, Spill, Spills,
};
use runtime::task::{self, Class, yield_if_slice_used};
use runtime::time::next_round;

use crate::offline::OfflineReplicas;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Follows drives that fail or come back.
pub(crate) struct DriveFailures {
    offline: Rc<OfflineReplicas>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    membership: Membership,
    log_store: Rc<LogStore>,
    maintenance: Maintenance,
    backlog: Rc<Backlog>,
    spills: Rc<Spills>,
}

impl DriveFailures {
    pub(crate) fn new(replicas: &ReplicaShard, offline: &Rc<OfflineReplicas>) -> Rc<DriveFailures> {
        let part = Rc::new(DriveFailures {
            offline: offline.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            membership: replicas.membership.clone(),
            log_store: replicas.log_store.clone(),
            maintenance: replicas.maintenance.clone(),
            backlog: replicas.backlog.clone(),
            spills: replicas.spills.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    async fn run_follow_loop(self: Rc<Self>) {
        let drives = &self.shard.node.drives;
        let (mut seen, mut open) = (None, drives.online());
        loop {
            for dir in self.log_store.failed_file_systems() {
                drives.holding(&dir).inspect(|drive| drive.suspect());
            }
            let version = drives.version();
            if seen.replace(version) != Some(version) {
                self.follow_file_systems(&mut open).await;
                self.take_replicas_offline().await;
                self.log_store.note_strays_changed();
            }
            self.restart_spills().await;
            next_round(POLL_INTERVAL).await;
        }
    }

    async fn follow_file_systems(&self, open: &mut Vec<Arc<Drive>>) {
        let online = self.shard.node.drives.online();
        let is_in =
            |all: &[Arc<Drive>], drive: &Arc<Drive>| all.iter().any(|it| Arc::ptr_eq(it, drive));
        for failed in open.iter().filter(|drive| !is_in(&online, drive)) {
            self.log_store.close_file_system(&failed.path);
        }
        let failed = self.shard.node.drives.listed().into_iter().filter(|it| !is_in(&online, it));
        self.log_store.set_failed_drives(failed.map(|drive| drive.path.clone()).collect());
        for added in online.iter().filter(|drive| !is_in(open, drive)) {
            if let Err(error) = self.log_store.open_file_system(&added.path).await {
                tracing::warn!(%error, "failed to open the file system; syncing segments one by one");
            }
        }
        *open = online;
    }

    async fn take_replicas_offline(&self) {
        let lock = self.maintenance.lock().await;
        for partition in self.partitions.owned() {
            if !partition.drive().is_online() {
                match OfflineLog::of(&partition) {
                    Some(_) if partition.log_summary().is_closed => {}
                    Some(log) => log.close(),
                    None => self.offline.take_offline(&lock, &partition, &"its drive has failed"),
                }
            }
            yield_if_slice_used().await;
        }
    }

    /// Restarts the spill logs of failed drives on other drives, at their last sync. The WAL has
    /// what follows, and other replicas have what precedes.
    pub(crate) async fn restart_spills(&self) {
        let mut partitions = self.spills.partitions();
        partitions.retain(|partition| self.spill_to_restart(partition).is_some());
        if partitions.is_empty() {
            return;
        }
        let lock = self.maintenance.lock().await;
        for partition in &partitions {
            let Some(spill) = self.spill_to_restart(partition) else { continue };
            let synced = spill.summary().synced_end;
            match self.membership.has_other_replicas(partition.id) {
                true => self.spills.restart(&lock, partition, synced),
                false => self.spills.abandon(&lock, partition, synced),
            }
            self.backlog.mark_dirty(partition);
        }
    }

    /// The only replica of a partition keeps a spill log with records for as long as it need not
    /// write to it, because the drive may come back.
    fn spill_to_restart(&self, partition: &Partition) -> Option<Spill> {
        let spill = partition.spill().filter(|it| !it.drive.is_online())?;
        let summary = spill.summary();
        let is_idle = spill.is_synced() && summary.end_offset == partition.state().high_watermark();
        let is_given_up = spill.drive.is_retired() && self.images.settings().drives.discards_lost;
        let is_needed = summary.bytes > 0 && !self.membership.has_other_replicas(partition.id);
        (!is_idle || is_given_up || !is_needed).then_some(spill)
    }
}

impl ReplicaObserver for DriveFailures {
    fn hosting_started(self: Rc<Self>) {
        if self.shard.node.drives.is_several() {
            task::spawn(Class::Latency, self.run_follow_loop()).detach();
        }
    }
}
