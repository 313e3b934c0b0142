//! Disposes of the spill logs that no checkpoint names: a crash leaves them, and so does a drive
//! that fails while it holds one.
//!
//! Runs on shard 0, at startup and when a drive comes back. Such a log may hold the last copy of
//! its records. That of a partition's only replica is deleted if the replica reads them back, and
//! becomes a stray if the replica lacks its last batch. Any other becomes an unconfirmed stray.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use context::{Images, Router, ShardContext, Sharded, private_dir};
use futures_util::future::join_all;
use local_store::log::{
    LastBatch, LogError, LogStore, Proof, RenameReason, first_batch_in, last_batch_in,
};
use metadata::{METADATA_SHARD, PartitionId};
use record::BatchHeader;
use replica::{
    Checkpointer, HandoverStages, Membership, OnlineLog, Partition, Partitions, ReplicaObserver,
    ReplicaShard, Spill, Spills, is_deleted, partition_of_spill,
};
use runtime::fs;
use runtime::task::Class;

/// An unused spill log is empty, or its partition has or has released its records.
struct RedundantSpill;

impl Proof for RedundantSpill {}

/// Disposes of unused spill logs.
pub(crate) struct UnusedSpills {
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    membership: Membership,
    log_store: Rc<LogStore>,
    spills: Rc<Spills>,
    checkpointer: Rc<Checkpointer>,
    handovers: Rc<HandoverStages>,
}

impl Sharded for UnusedSpills {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl UnusedSpills {
    pub(crate) fn new(replicas: &ReplicaShard) -> Rc<UnusedSpills> {
        let part = replicas.shard.router.register(UnusedSpills {
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            membership: replicas.membership.clone(),
            log_store: replicas.log_store.clone(),
            spills: replicas.spills.clone(),
            checkpointer: replicas.checkpointer.clone(),
            handovers: replicas.handovers.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    /// Cleans up one drive in the background.
    pub(crate) fn clean_up(self: &Rc<Self>, drive: &Path) {
        let dir = private_dir(drive);
        self.spawn(Class::Background, |this| async move {
            if let Err(error) = this.dispose_of_unused(&dir).await {
                tracing::warn!(%error, "failed to remove unused spill logs");
            }
        });
    }

    async fn dispose_of_unused(self: &Rc<Self>, dir: &Path) -> Result<(), LogError> {
        self.log_store.resume_deletions(dir).await?;
        let entries = fs::read_dir(dir).await.unwrap_or_default().into_iter();
        let spills =
            entries.filter_map(|it| Some((partition_of_spill(&it.name)?, dir.join(it.name))));
        let spills: Vec<_> = spills.collect();
        if spills.is_empty() {
            return Ok(());
        }
        self.checkpointer.wait_checkpoints_pruned().await;
        let used = self.shards().map(|to| self.on(to, |there| async move { there.used_spills() }));
        let used: BTreeSet<PathBuf> = join_all(used).await.into_iter().flatten().collect();
        for (id, spill) in spills.into_iter().filter(|(_, spill)| !used.contains(spill)) {
            let reason = self.disposal_of(id, &spill).await?;
            self.log_store.dispose_of(&[spill], reason).await?;
        }
        Ok(())
    }

    fn used_spills(&self) -> Vec<PathBuf> {
        self.spills.dirs().into_iter().chain(self.handovers.departed_spills()).collect()
    }

    async fn disposal_of(
        self: &Rc<Self>,
        id: PartitionId,
        spill: &Path,
    ) -> Result<RenameReason, LogError> {
        let (last, image) = (last_batch_in(spill).await?, self.images.current());
        let is_obsolete = match (last, image.placement_by_id(id)) {
            (LastBatch::Empty, _) => true,
            (_, None) => is_deleted(&image, id.topic),
            (_, Some(_)) if self.membership.has_other_replicas(id) => {
                return Ok(match image.may_have_lost_topics() {
                    true => RenameReason::Stray,
                    false => RenameReason::UnconfirmedStray,
                });
            }
            (LastBatch::Unreadable, Some(_)) => false,
            (LastBatch::Found(last), Some(it)) => {
                let offsets = first_batch_in(spill, last).await?.start_offset..last.next_offset();
                let compare = move |there: Rc<Self>| there.compare_with_replica(id, offsets, last);
                return Ok(self.on(it.shard, compare).await);
            }
        };
        Ok(if is_obsolete { RenameReason::deletion(RedundantSpill) } else { RenameReason::Stray })
    }

    /// The disposal of a spill log of the partition's only replica, which is on this shard.
    async fn compare_with_replica(
        self: Rc<Self>,
        id: PartitionId,
        offsets: Range<i64>,
        last: BatchHeader,
    ) -> RenameReason {
        let Some(partition) = self.partitions.get(id) else { return RenameReason::Stray };
        if may_need(&partition, &offsets) {
            // A rebuild trusts only those spill logs that are not known to differ.
            return RenameReason::UnconfirmedStray;
        }
        if offsets.end <= partition.state().log_start_offset() {
            return RenameReason::deletion(RedundantSpill);
        }
        if !has_batch(&partition, &last).await {
            return RenameReason::Stray;
        }
        match OnlineLog::of(&partition) {
            Ok(log) if log.is_copy_of(offsets, &self.membership).await => {
                RenameReason::deletion(RedundantSpill)
            }
            _ => RenameReason::UnconfirmedStray,
        }
    }
}

/// Whether the replica may have to take records from a spill log with these offsets.
fn may_need(partition: &Partition, offsets: &Range<i64>) -> bool {
    let stored_end = match partition.drive().is_online() {
        true => partition.log_summary().synced_end,
        false => 0,
    };
    let first = offsets.start.max(stored_end).max(partition.state().log_start_offset());
    let fills_gap = |spill: Spill| first < offsets.end.min(spill.summary().start_offset);
    // The spill log may have batches that the replay found only as references.
    !partition.state().lost_ranges().is_empty() || partition.spill().is_some_and(fills_gap)
}

/// Whether the replica has flushed this batch, or is offline and has synced its offsets.
async fn has_batch(partition: &Partition, batch: &BatchHeader) -> bool {
    let is_synced = partition.is_offline()
        && partition.drive().is_online()
        && batch.next_offset() <= partition.log_summary().synced_end;
    is_synced || partition.has_flushed(batch).await
}

impl ReplicaObserver for UnusedSpills {
    fn hosting_started(self: Rc<Self>) {
        if self.shard.id == METADATA_SHARD {
            for drive in self.shard.node.drives.online() {
                self.clean_up(&drive.path);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{MetadataRecord, NodeId, PartitionRecord, RaftGroupId, TopicId};
    use replica::fixture::{TOPIC, on_a_shard};

    use super::*;

    #[test]
    fn a_spill_log_stays_until_the_other_replicas_are_shown_to_have_its_batches() {
        on_a_shard(|bench| async move {
            let (topic, group) = (TopicId([8; 16]), RaftGroupId(2));
            let partitions = vec![PartitionRecord { group, epoch_base: 0 }];
            let name = "u".to_owned();
            let records = [
                MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1), NodeId(2)] },
                MetadataRecord::CreateTopic { topic, name, partitions, configs: vec![] },
            ];
            bench.change(&records).await;
            bench.join_a_cluster();
            bench.write(0, 10).await;
            bench.shard.flusher.flush().await.unwrap();
            let with_a_batch = bench.shard.partitions.get(PartitionId { topic: TOPIC, index: 0 });
            let (spills, dir) = (UnusedSpills::new(&bench.shard), with_a_batch.unwrap().dir());
            let disposal = spills.disposal_of(PartitionId { topic, index: 0 }, &dir).await;
            assert_eq!(disposal.unwrap(), RenameReason::UnconfirmedStray);
        });
    }

    #[test]
    fn a_spill_log_stays_if_the_only_replica_cannot_read_back_one_of_its_batches() {
        on_a_shard(|bench| async move {
            bench.write(0, 10).await;
            bench.write(0, 11).await;
            bench.shard.flusher.flush().await.unwrap();
            let id = PartitionId { topic: TOPIC, index: 0 };
            let own = bench.shard.partitions.get(id).unwrap().dir();
            let (spill, name) = (own.with_extension("spill"), format!("{:020}.log", 0));
            let mut bytes = fs::read(own.join(&name)).await.unwrap().to_vec();
            fs::create_dir_all(&spill).await.unwrap();
            fs::write_atomic(spill.join(&name), &bytes).await.unwrap();
            let spills = UnusedSpills::new(&bench.shard);
            let disposal = async || spills.disposal_of(id, &spill).await.unwrap();
            assert_eq!(disposal().await, RenameReason::deletion(RedundantSpill));

            bytes[record::layout::BATCH_OVERHEAD] ^= 1;
            fs::write_atomic(own.join(&name), &bytes).await.unwrap();
            assert_eq!(disposal().await, RenameReason::UnconfirmedStray);
        });
    }
}
