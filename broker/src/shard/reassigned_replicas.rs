//! Replicas that a reassignment adds to this shard or removes from it.
//!
//! Lives on: every shard of a cluster node. A replica is *adding* when its reassignment targets a
//! group that this shard hosts, on a node that does not have the partition. Until the reassignment
//! completes, the replica belongs to its old group, serves no client, and is filled by copying from
//! other nodes. It is checkpointed like any other partition, so after a restart the copy resumes
//! from the last checkpoint.
//!
//! A replica is removed when the image places the partition elsewhere: it is dropped at once, a
//! checkpoint omits it, its directory is renamed, and its files are deleted in the background. The
//! directory has the same name whichever shard owns it, so the partition is not opened while any
//! shard still has files of that name to remove ([`Shard::is_durably_removed`]).

use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use runtime::task::{self, Class};
use runtime::time::sleep;
use storage::log::{Log, LogState};

use super::pace::Pace;
use super::{CheckpointFailure, Partition, Shard};
use crate::ids::PartitionId;
use crate::metadata::Image;
use crate::partition::{PartitionState, StoredLog};

/// The interval for polling whether startup is complete, and the delay between checkpoint attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl Shard {
    /// Whether a partition that this node does not have yet is being reassigned to this shard.
    pub(crate) fn is_adding_here(&self, image: &Image, id: PartitionId) -> bool {
        let moving = image.reassignment_of(id).filter(|_| image.is_adding_replica(id, image.node));
        let to = moving.and_then(|moving| image.groups.get(&moving.to));
        to.is_some_and(|to| to.shard == self.id)
    }

    /// Opens an adding replica, from the last checkpoint or empty. The caller ensures that no shard
    /// of this node has files of that name.
    pub(crate) fn open_adding_replica(self: &Rc<Self>, image: &Image, id: PartitionId) {
        if self.partition(id).is_some() {
            return;
        }
        if let Some(topic) = image.topic_by_id(id.topic)
            && let Some(placement) = image.placement(topic, id.index)
        {
            let partition = self.open_partition(topic, &placement, false);
            partition.state.borrow_mut().is_adding = true;
            self.partitions.borrow_mut().insert(id, partition);
        }
    }

    /// Opens the replicas that were being added when the node stopped, while their checkpointed
    /// state is still available. Called once every shard has opened its own partitions.
    ///
    /// A replica that was removed during this startup and is being added again does not match the
    /// checkpoint. Its files are deleted, and it is opened empty afterwards.
    pub(crate) async fn open_recovered_adding_replicas(self: Rc<Self>) {
        let image = self.image();
        let index = image.index;
        for id in image.reassignments.keys().copied().filter(|id| self.is_adding_here(&image, *id))
        {
            let is_gone = move |there: Rc<Shard>| async move { there.is_gone(id, index) };
            let gone = self.all_shards(is_gone).await;
            let image = self.image();
            if gone && self.is_adding_here(&image, id) {
                self.open_adding_replica(&image, id);
            }
        }
    }

    /// The adding replicas of this shard that have received data, each with its latest known leader
    /// epoch.
    pub(crate) async fn started_adding_replicas(self: Rc<Self>) -> Vec<(PartitionId, i32)> {
        let came = |partition: Rc<Partition>| {
            let state = partition.state.borrow();
            (state.is_adding && !state.is_untouched()).then(|| (partition.id, state.known_epoch()))
        };
        self.owned().into_iter().filter_map(came).collect()
    }

    /// Drops a partition that is placed elsewhere now.
    pub(super) fn leave(&self, id: PartitionId) -> Option<Rc<Partition>> {
        let partition = self.partitions.borrow_mut().remove(&id)?;
        self.forget(std::slice::from_ref(&partition));
        if let Some(cluster) = self.cluster() {
            cluster.removing.borrow_mut().insert(id);
        }
        Some(partition)
    }

    /// Removes the directories of removed replicas in the background, so as not to delay the image.
    ///
    /// A checkpoint that omits them is made durable first. Otherwise a node that crashes in between
    /// and gets such a partition back would trust the old checkpoint and claim batches whose files
    /// are gone.
    ///
    /// During a recovery from a lost majority no other node has the data, so the directories are
    /// kept under another name.
    pub(super) fn delete_removed_replicas(self: &Rc<Self>, left: Vec<Rc<Partition>>) {
        if !left.is_empty() {
            let is_last_copy = self.node.is_recovering_alone.load(Ordering::Relaxed);
            let work = self.clone().forget_and_delete(left, is_last_copy);
            task::spawn(Class::Background, work).detach();
        }
    }

    async fn forget_and_delete(self: Rc<Self>, left: Vec<Rc<Partition>>, is_last_copy: bool) {
        let Some(cluster) = self.cluster().cloned() else { return };
        while !self.is_settled() {
            sleep(POLL_INTERVAL).await;
        }
        while let Err(error) = self.clone().checkpoint_now().await {
            tracing::warn!(%error, "failed to checkpoint before removing reassigned replicas; will retry");
            sleep(RETRY_AFTER).await;
        }
        // Another shard may have hosted some of them before the number of shards changed.
        self.wait_checkpoints_pruned().await;
        match is_last_copy {
            true => self.keep_logs(&left).await,
            false => self.delete_logs(&left).await,
        }
        for partition in left {
            cluster.removing.borrow_mut().remove(&partition.id);
        }
    }

    /// Whether this shard has the metadata up to `index`, and neither the partition nor files of it
    /// that await removal.
    pub(super) fn is_gone(&self, id: PartitionId, index: u64) -> bool {
        let removing = self.cluster().is_some_and(|c| c.removing.borrow().contains(&id));
        self.image().index >= index && self.partition(id).is_none() && !removing
    }

    /// Like [`Shard::is_gone`], but the shard's checkpoint must omit the partition too. Otherwise a
    /// partition that is opened empty would be restored from a stale checkpoint after a crash.
    pub(crate) async fn is_durably_removed(self: Rc<Self>, id: PartitionId, index: u64) -> bool {
        self.is_gone(id, index) && self.ensure_checkpoint_pruned().await && self.is_gone(id, index)
    }

    /// Replaces a partition whose data is obsolete with an empty one that begins at `start`, unless
    /// it has reached that offset meanwhile.
    ///
    /// The checkpoint that records the reset is made durable before the files are deleted. A crash
    /// before it leaves the partition unchanged. A crash in between leaves files unknown to the
    /// checkpoint, which are removed when the log is next used.
    pub(crate) async fn reset_partition(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        start: i64,
    ) -> Result<Rc<Partition>, CheckpointFailure> {
        let _lock = self.maintenance.acquire(1).await;
        if partition.state.borrow().high_watermark() >= start {
            return Ok(partition.clone());
        }
        if partition.is_offline() {
            self.skip_spill_to(partition, start);
            partition.state.borrow_mut().advance_log_start(start);
            partition.log.delete_before(start);
            return Ok(partition.clone());
        }
        let replacement = self.empty_from(partition, start);
        {
            let mut partitions = self.partitions.borrow_mut();
            match partitions.get_mut(&partition.id) {
                Some(there) if Rc::ptr_eq(there, partition) => *there = replacement.clone(),
                _ => {
                    let dir = partition.log.dir().to_path_buf();
                    return Err(storage::log::LogError::Deleted { dir }.into());
                }
            }
        }
        self.forget(std::slice::from_ref(partition));
        let gone = async {
            self.checkpoint(Pace::Urgent).await?;
            self.log_store.delete_all(std::slice::from_ref(&partition.log)).await?;
            Ok(())
        };
        let gone = gone.await;
        // After an error, the first write truncates the old files.
        replacement.resetting.set(false);
        gone.map(|()| replacement)
    }

    fn empty_from(&self, partition: &Rc<Partition>, start: i64) -> Rc<Partition> {
        let (group, config, leader_epoch, is_adding) = {
            let state = partition.state.borrow();
            (state.group, state.config.clone(), state.leader_epoch, state.is_adding)
        };
        let (log_start_offset, end) = (start, start);
        let stored = StoredLog { leader_epoch, log_start_offset, end, ..StoredLog::default() };
        let log_state = LogState::new(start, self.clock_ms());
        let dir = partition.log.dir().to_path_buf();
        let log_config = partition.log.config();
        let log = Log::open(&self.log_store, dir, partition.id.topic.0, log_config, log_state);
        let mut state = PartitionState::new(partition.id, group, config, stored);
        state.is_adding = is_adding;
        let replacement = self.new_partition(state, log, partition.created_at.get());
        replacement.resetting.set(true);
        replacement
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::rc::Rc;
    use std::sync::Arc;
    use std::sync::atomic::Ordering;
    use std::task::Poll;
    use std::time::Duration;

    use bytes::Bytes;
    use record::{BatchBuilder, BatchHeader};
    use runtime::fs;

    use crate::ids::{NodeId, PartitionId, RaftGroupId};
    use crate::metadata::{MetadataRecord, PartitionRecord};
    use crate::shard::bench::{TOPIC, on_a_shard};

    #[test]
    fn a_reset_partition_is_not_compacted_until_its_old_files_are_deleted() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            bench.join_a_cluster();
            bench.write(0, 1_000).await;
            let id = PartitionId { topic: TOPIC, index: 0 };
            let partition = shard.partition(id).unwrap();
            let mut config = (*partition.state.borrow().config).clone();
            config.cleanup_policy.compact = true;
            partition.state.borrow_mut().config = Arc::new(config);
            let mut resetting = Box::pin(shard.reset_partition(&partition, 5));
            let replacement = loop {
                let done = poll_fn(|cx| Poll::Ready(resetting.as_mut().poll(cx))).await;
                let there = shard.partition(id).unwrap();
                if !Rc::ptr_eq(&there, &partition) {
                    shard.compact_if_due(&there).await.unwrap();
                }
                if let Poll::Ready(replacement) = done {
                    break replacement.unwrap();
                }
                runtime::time::sleep(Duration::from_micros(20)).await;
            };
            let mut batch = BatchBuilder::new().base_offset(5).leader_epoch(1);
            batch.push(1_000, None, Some(b"v"), &[]).unwrap();
            let batch = Bytes::copy_from_slice(batch.finish().unwrap());
            let header = BatchHeader::parse(&batch).unwrap();
            shard.store_copied(&replacement, vec![(header, batch)]).await.unwrap();
            assert_eq!(replacement.log.end_offset(), 6);
        });
    }

    #[test]
    fn a_replica_removed_during_cluster_recovery_is_kept_under_another_name() {
        on_a_shard(|bench| async move {
            let (shard, cluster) = (&bench.shard, bench.join_a_cluster());
            let elsewhere = PartitionRecord { group: RaftGroupId(2), epoch_base: 0 };
            let (to, voters) = (elsewhere.group, vec![NodeId(2)]);
            bench.change(&[MetadataRecord::CreateRaftGroup { group: to, voters }]).await;
            for (index, recovers, suffix) in [(0, true, "-stray"), (1, false, "-delete")] {
                let id = PartitionId { topic: TOPIC, index };
                let dir = shard.partition(id).unwrap().log.dir().to_path_buf();
                bench.write(index, 1_000).await;
                shard.flush_throttled().await.unwrap();
                shard.node.is_recovering_alone.store(recovers, Ordering::Relaxed);
                let moved = [
                    MetadataRecord::BeginReassignment { topic: TOPIC, index, to, id: 0 },
                    MetadataRecord::FinishReassignment {
                        topic: TOPIC,
                        index,
                        partition: elsewhere,
                    },
                ];
                bench.change(&moved).await;
                assert!(shard.partition(id).is_none());
                // The recovery ends before the files are removed.
                shard.node.is_recovering_alone.store(false, Ordering::Relaxed);
                bench.run_until(|| cluster.removing.borrow().is_empty()).await;
                let listed = fs::read_dir(dir.parent().unwrap()).await.unwrap();
                let name = format!("t-{index}.");
                let left = listed.iter().find(|entry| entry.name.starts_with(&name));
                assert!(left.is_some_and(|left| left.name.ends_with(suffix)), "{listed:?}");
            }
        });
    }
}
