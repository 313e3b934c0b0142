//! The offline replicas of a shard, and the transitions between online and offline.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::rc::Rc;

use local_store::log::{FileCheck, LogError, PARTITION_METADATA};
use metadata::PartitionId;
use runtime::Mutant;
use runtime::sync::Notify;
use runtime::task::{self, Class};

use crate::checkpointing::CheckpointFailure;
use crate::drives::space::isolates_full_drive;
use crate::pace::Pace;
use crate::shard::{Partition, ReplicaShard};

/// What a shard tracks about offline replicas.
#[derive(Default)]
pub(crate) struct OfflineState {
    pub(crate) policy: std::cell::OnceCell<Rc<OfflinePolicy>>,
    /// Online replicas whose files are being probed after an error.
    probing: RefCell<BTreeSet<PartitionId>>,
    /// Wakes the monitor when a replica goes offline or online.
    pub(super) changed: Notify,
    /// Wakes the rebuild loop when a replica goes offline.
    pub(super) added: Notify,
}

/// Applies the policy to the events of the shard.
pub(crate) struct OfflinePolicy(pub std::rc::Weak<ReplicaShard>);

impl crate::ReplicaObserver for OfflinePolicy {
    fn write_failed(self: Rc<Self>, partition: &Rc<Partition>, error: &LogError) {
        let Some(shard) = self.0.upgrade() else { return };
        match error {
            _ if error.is_disk_full() && !isolates_full_drive(&shard, partition) => {}
            LogError::Deleted { .. } => {
                let topic = partition.id.topic;
                let cause = format!("{PARTITION_METADATA} must name `topic_id: {topic}`");
                shard.offline().take_offline(partition, &cause);
            }
            _ => shard.offline().take_offline(partition, error),
        }
    }

    fn file_error(self: Rc<Self>, partition: &Partition, error: &LogError) {
        self.0.upgrade().inspect(|shard| shard.offline().suspect_files(partition, error));
    }

    fn spill_changed(self: Rc<Self>, partition: &Partition) {
        let Some(shard) = self.0.upgrade() else { return };
        shard.offline.changed.notify_one();
        if partition.is_offline() {
            shard.offline.added.notify_one();
        }
    }
}

/// Takes replicas offline and brings them back.
#[derive(Clone, Copy)]
pub struct OfflineTransitions<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl OfflineTransitions<'_> {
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
        self.shard.spills.begin(partition);
        self.shard.metrics.replica_failures.add(1);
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
            self.shard.spills.skip_to(partition, offset);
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
