//! Replicas that a reassignment adds to this shard or removes from it.
//!
//! Lives on: every shard of a cluster node. A replica is *adding* when its reassignment targets a
//! group that this shard hosts, on a node that does not have the partition. Until the reassignment
//! completes, the replica belongs to its old group, serves no client, and is filled by copying from
//! other nodes. It is checkpointed like any other partition, so after a restart the copy resumes
//! from the last checkpoint.
//!
//! Files from an earlier assignment are never continued. While this node was no replica, the others
//! did not wait for it before they removed markers and tombstones that those files still need.
//!
//! A replica is removed when the image places the partition elsewhere: it is dropped at once, a
//! checkpoint omits it, its directory is renamed, and its files are deleted in the background. The
//! directory has the same name whichever shard owns it, so the partition is not opened while any
//! shard still has files of that name to remove (`ReassignedReplicas::is_durably_removed`).

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use context::drives::DriveLease;
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use local_store::log::{HoleKind, Holes, Log, LogError, LogState, LogStore, Proof, RenameReason};
use metadata::{FormatVersion, Image, PartitionId};
use runtime::Mutant;
use runtime::fs::{File, OpenOptions};
use runtime::task::Class;
use runtime::time::sleep;

use crate::apply::handover_stages::HandoverStages;
use crate::checkpoint::checkpointer::{CheckpointFailure, Checkpointer};
use crate::handles::maintenance::Maintenance;
use crate::handles::membership::Membership;
use crate::hosting::log_opener::LogOpener;
use crate::partitions::partition::Partition;
use crate::partitions::proof::Obsolete;
use crate::partitions::table::Partitions;
use crate::spill::spills::Spills;

/// The interval for polling whether startup is complete, and the delay between checkpoint attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The directories that are created concurrently, so that their syncs share journal commits.
const DIRS_AT_ONCE: usize = 64;

/// A reassignment has removed a replica that had no records which the others may lack.
struct Reassigned;

impl Proof for Reassigned {}

/// Every record of a replica is obsolete.
struct ExpiredReplica;

impl Proof for ExpiredReplica {}

/// A replica that has left the shard, and whose directory awaits removal.
pub(crate) struct RemovedReplica {
    partition: Rc<Partition>,
    /// Committed batches that were not flushed, if an unclean election may have continued without
    /// them. They belong in the stray directory, because the next checkpoint releases the WAL.
    unflushed: Vec<Bytes>,
}

impl RemovedReplica {
    async fn flush(&self) -> Result<(), LogError> {
        if self.unflushed.is_empty() {
            return Ok(());
        }
        let aborted = self.partition.state.borrow().transactions().aborted_among(&self.unflushed);
        self.partition.log.append(&self.unflushed, &aborted).await?;
        self.partition.log.sync().await.map(drop)
    }
}

/// Opens and removes the replicas that reassignments move.
pub struct ReassignedReplicas {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) membership: Membership,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) maintenance: Maintenance,
    pub(crate) spills: Rc<Spills>,
    pub(crate) checkpointer: Rc<Checkpointer>,
    pub(crate) handovers: Rc<HandoverStages>,
    pub(crate) logs: Rc<LogOpener>,
}

impl ReassignedReplicas {
    /// Whether a partition that this node does not have yet is being reassigned to this shard.
    pub fn is_adding_here(&self, image: &Image, id: PartitionId) -> bool {
        let moving = image.reassignment_of(id).filter(|_| image.is_adding_replica(id, image.node));
        let to = moving.and_then(|moving| image.groups.get(&moving.to));
        to.is_some_and(|to| to.shard == self.shard.id)
    }

    /// Whether this node is adding the partition, and its files are from an earlier assignment, or
    /// may be. Without a checkpoint entry they may be: the entry of a removed replica goes first.
    ///
    /// A sealed copy must stay: it may have been confirmed as complete. It is also current, since
    /// a seal waits for this node's progress in that same reassignment. A recovery from a lost
    /// majority has no other replica to continue the files from, and may need them.
    pub fn has_earlier_files(&self, image: &Image, id: PartitionId) -> bool {
        let unsealed = image.reassignment_of(id).filter(|it| it.sealed.is_none());
        image.is_adding_replica(id, image.node)
            && unsealed.is_some_and(|it| !self.logs.was_checkpointed_as_copy(id, it.id))
            && !self.shard.node.is_recovering_alone.load(Ordering::Relaxed)
            && !Mutant::EarlierAssignmentContinued.is_on()
    }

    /// Opens an adding replica, from the last checkpoint or empty. The caller ensures that no shard
    /// of this node has files of that name.
    pub fn open_adding_replica(&self, image: &Image, id: PartitionId) {
        if self.partitions.get(id).is_some() {
            return;
        }
        if let Some(topic) = image.topic_by_id(id.topic)
            && let Some(placement) = image.placement(topic, id.index)
        {
            let partition = self.logs.open_partition(topic, &placement, false);
            let recorded =
                image.reassignment_of(id).filter(|_| image.format_version() >= FormatVersion::V7);
            partition.state.borrow_mut().begin_adding(recorded.map(|it| it.id));
            // A reassignment that a later image has begun must not continue these files.
            partition.created_at.set(image.index);
            self.partitions.insert(partition);
        }
    }

    /// Creates the directories of adding replicas together. Their first appends would each wait for
    /// several syncs, one after the other. Those appends also report any error.
    pub async fn make_dirs(&self, partitions: &[Rc<Partition>]) {
        let _lock = self.maintenance.lock().await;
        let is_usable = |it: &&Rc<Partition>| it.files.are_usable();
        let logs: Vec<_> = partitions.iter().filter(is_usable).map(|it| it.log.clone()).collect();
        if self.log_store.make_dirs(&logs).await.is_ok() {
            for together in logs.chunks(DIRS_AT_ONCE) {
                join_all(together.iter().map(|log| log.append(&[], &[]))).await;
            }
        }
    }

    /// Opens the replicas that were being added when the node stopped, while their checkpointed
    /// state is still available. `image` is the one from which every shard starts hosting, so no
    /// other shard has them.
    ///
    /// A replica that was removed before this startup and is being added again does not match the
    /// checkpoint. Its files are deleted, and it is opened empty afterwards.
    pub(crate) fn open_recovered_adding_replicas(&self, image: &Image) {
        for id in image.reassignments.keys().copied() {
            if self.is_adding_here(image, id) && !self.has_earlier_files(image, id) {
                self.open_adding_replica(image, id);
            }
        }
    }

    /// The adding replicas of this shard that have received data, each with its latest known leader
    /// epoch.
    pub async fn started_adding_replicas(&self) -> Vec<(PartitionId, i32)> {
        let came = |partition: Rc<Partition>| {
            let state = partition.state.borrow();
            (state.is_adding() && !state.is_untouched())
                .then(|| (partition.id, state.known_epoch()))
        };
        self.partitions.owned().into_iter().filter_map(came).collect()
    }

    /// Drops a partition that is placed elsewhere now.
    pub(crate) fn leave(&self, image: &Image, id: PartitionId) -> Option<RemovedReplica> {
        let partition = self.partitions.remove(id)?;
        let mut unflushed = Vec::new();
        if image.unclean.has_affected(id.topic) && partition.files.are_usable() {
            let state = partition.state.borrow();
            unflushed.extend(state.tail().iter_unflushed().map(|batch| batch.bytes.clone()));
        }
        let spill = if self.shard.node.is_recovering_alone.load(Ordering::Relaxed) {
            RenameReason::Stray
        } else if image.unclean.has_affected(id.topic) {
            RenameReason::UnconfirmedStray
        } else {
            RenameReason::deletion(Reassigned)
        };
        self.spills.detach(&partition, spill);
        self.logs.close(std::slice::from_ref(&partition));
        if self.membership.is_member() {
            self.partitions.begin_removal(id);
        }
        Some(RemovedReplica { partition, unflushed })
    }

    /// Removes the directories of removed replicas in the background, so as not to delay the image.
    ///
    /// A checkpoint that omits them is made durable first. Otherwise a node that crashes in between
    /// and gets such a partition back would trust the old checkpoint and claim batches whose files
    /// are gone.
    ///
    /// During a recovery from a lost majority no other node has the data, so the directories are
    /// kept under another name.
    pub(crate) fn delete_removed_replicas(self: &Rc<Self>, left: Vec<RemovedReplica>) {
        if !left.is_empty() {
            let is_last_copy = self.shard.node.is_recovering_alone.load(Ordering::Relaxed);
            self.spawn(Class::Background, |this| async move {
                this.forget_and_delete(left, is_last_copy).await
            });
        }
    }

    async fn forget_and_delete(&self, left: Vec<RemovedReplica>, is_last_copy: bool) {
        if !self.membership.is_member() {
            return;
        }
        self.flush_removed(&left).await;
        let left: Vec<Rc<Partition>> = left.into_iter().map(|it| it.partition).collect();
        while !self.checkpointer.is_settled() {
            sleep(POLL_INTERVAL).await;
        }
        while let Err(error) = self.checkpointer.checkpoint_now().await {
            tracing::warn!(%error, "failed to checkpoint before removing reassigned replicas; will retry");
            sleep(RETRY_AFTER).await;
        }
        for partition in &left {
            self.handovers.wait_ended(partition.id).await;
            if let Err(error) = partition.log.secure_surplus().await {
                tracing::debug!(%error, "failed to check a removed replica for surplus records");
            }
        }
        // Another shard may have hosted some of them before the number of shards changed.
        self.checkpointer.wait_checkpoints_pruned().await;
        self.remove_logs(&left, is_last_copy).await;
        for partition in left {
            self.partitions.end_removal(partition.id);
        }
    }

    async fn flush_removed(&self, left: &[RemovedReplica]) {
        if left.iter().all(|removed| removed.unflushed.is_empty()) {
            return;
        }
        let _lock = self.maintenance.lock().await;
        for removed in left {
            if let Err(error) = removed.flush().await {
                tracing::warn!(
                    partition = removed.partition.name(),
                    %error,
                    "failed to keep the last records of a replica that an unclean election replaced"
                );
            }
        }
    }

    /// Deletes or sets aside the directories of removed replicas.
    async fn remove_logs(&self, left: &[Rc<Partition>], is_last_copy: bool) {
        let mut by_reason: BTreeMap<RenameReason, Vec<Rc<Log>>> = BTreeMap::new();
        for partition in left {
            let may_be_ahead = self.images.current().unclean.has_affected(partition.id.topic);
            let reason = match is_last_copy {
                true => RenameReason::Stray,
                false => disposal_of(partition, may_be_ahead).await,
            };
            by_reason.entry(reason).or_default().push(partition.log.clone());
        }
        for (reason, logs) in by_reason {
            if let Err(error) = self.log_store.remove_logs(&logs, reason).await {
                tracing::warn!(%error, "failed to remove reassigned replicas; will retry at the next start")
            }
        }
    }

    /// Whether this shard has the metadata up to `index`, and neither the partition nor files of it
    /// that await removal.
    pub fn is_gone(&self, id: PartitionId, index: u64) -> bool {
        let removing = self.partitions.is_removing(id);
        let is_in_use = removing || self.handovers.is_in_progress(id);
        self.images.current().index >= index && self.partitions.get(id).is_none() && !is_in_use
    }

    /// Like `ReassignedReplicas::is_gone`, but the shard's checkpoint must omit the partition too.
    /// Otherwise a partition that is opened empty would be restored from a stale checkpoint after a
    /// crash.
    pub async fn is_durably_removed(&self, id: PartitionId, index: u64) -> bool {
        self.is_gone(id, index)
            && self.checkpointer.ensure_checkpoint_pruned().await
            && self.is_gone(id, index)
    }

    /// Replaces a partition whose data is obsolete with an empty one that begins at `start`, unless
    /// it has reached that offset meanwhile.
    ///
    /// The checkpoint that records the reset is made durable before the files are deleted. A crash
    /// before it leaves the partition unchanged. A crash in between leaves files unknown to the
    /// checkpoint, which are removed when the log is next used.
    ///
    /// # Panics
    /// If the partition has records that `proof` does not cover.
    pub async fn reset_partition(
        &self,
        partition: &Rc<Partition>,
        start: i64,
        proof: &dyn Obsolete,
    ) -> Result<Rc<Partition>, CheckpointFailure> {
        let lock = self.maintenance.lock().await;
        if partition.state.borrow().high_watermark() >= start {
            return Ok(partition.clone());
        }
        let end = partition.state().high_watermark();
        let obsolete = proof.end_offset().max(partition.state().log_start_offset());
        assert!(end <= obsolete, "{:?}: reset at {end}, obsolete up to {obsolete}", partition.id);
        let reason = RenameReason::deletion(ExpiredReplica);
        if partition.is_offline() {
            self.spills.skip(partition, start, reason);
            partition.change_offsets(|state| state.advance_log_start(start));
            partition.log.delete_before(start);
            return Ok(partition.clone());
        }
        let replacement = self.empty_from(partition, start);
        partition.check_owned()?;
        self.partitions.insert(replacement.clone());
        self.logs.close(std::slice::from_ref(partition));
        let gone = async {
            self.checkpointer.checkpoint(&lock).await?;
            self.log_store.remove_logs(std::slice::from_ref(&partition.log), reason).await?;
            Ok(())
        };
        let gone = gone.await;
        // After an error, the first write truncates the old files.
        replacement.files.set_resetting(false);
        gone.map(|()| replacement)
    }

    fn empty_from(&self, partition: &Rc<Partition>, start: i64) -> Rc<Partition> {
        let log_state = LogState::new(start, runtime::time::wall_clock_ms());
        let dir = partition.log.dir().to_path_buf();
        let log_config = partition.log.config();
        let log = Log::open(&self.log_store, dir, partition.id.topic.0, log_config, log_state);
        let state = partition.state.borrow().reset_to(start);
        let drive = DriveLease::new(partition.drive(), partition.id.topic);
        let replacement = self.logs.new_partition(state, log, drive, partition.created_at.get());
        replacement.files.set_resetting(true);
        replacement
    }
}

/// What happens to the directory of a removed replica. A reassignment ends without some records
/// only if every replica is corrupt, so one that is neither marked nor known as corrupt has been
/// copied whole. With `may_be_ahead`, an unclean election may have continued without its records.
async fn disposal_of(partition: &Partition, may_be_ahead: bool) -> RenameReason {
    let log = &partition.log;
    if partition.state.borrow().is_adding() && !may_be_ahead {
        return RenameReason::deletion(Reassigned);
    }
    if let Err(error) = log.load_holes().await {
        tracing::debug!(%error, "failed to check a removed replica for missing segments");
    }
    // The directory shows which marks are durable, even if the log is offline.
    let marked = Holes::marked_in(&log.dir()).await;
    let is_marked = |base| marked.as_ref().is_ok_and(|all| all.iter().any(|it| it.start == base));
    let has_no_mark = marked.as_ref().is_ok_and(Vec::is_empty);
    if !has_no_mark {
        // An empty segment tells the comparison where the last one ends. Without it the stray stays.
        let end = log.dir().join(format!("{:020}.log", log.end_offset()));
        if let Err(error) = File::open(&end, &OpenOptions::READ_WRITE_CREATE).await {
            tracing::debug!(%error, "failed to record the end of a removed replica");
        }
    }
    let holes = partition.known_holes();
    if holes.of(HoleKind::Unrepairable).any(|it| !is_marked(it.start)) {
        // Without the mark, the comparison would miss the batches that a corrupt header hides.
        RenameReason::Stray
    } else if may_be_ahead || !has_no_mark || !holes.is_empty() {
        RenameReason::UnconfirmedStray
    } else {
        RenameReason::deletion(Reassigned)
    }
}

impl Sharded for ReassignedReplicas {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use metadata::{
        MetadataRecord, NodeId, PartitionId, PartitionRecord, RaftGroupId, UncleanRecord,
    };
    use runtime::fs;

    use crate::fixture::{TOPIC, on_a_shard, reassigned_away};

    #[test]
    fn an_adding_replica_does_not_continue_files_that_no_checkpoint_lists() {
        on_a_shard(|bench| async move {
            bench.join_a_cluster();
            let (topic, name) = (metadata::TopicId([8; 16]), "u".to_owned());
            let (group, to) = (RaftGroupId(2), RaftGroupId(1));
            let partitions = vec![PartitionRecord { group, epoch_base: 0 }];
            let records = [
                MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(2)] },
                MetadataRecord::CreateTopic { topic, name, partitions, configs: vec![] },
                MetadataRecord::BeginReassignment { topic, index: 0, to, id: 0 },
            ];
            bench.change(&records).await;
            let (image, id) = (bench.shard.images.current(), PartitionId { topic, index: 0 });
            assert!(bench.shard.reassigned.has_earlier_files(&image, id));
        });
    }

    #[test]
    fn a_replica_removed_during_cluster_recovery_is_kept_under_another_name() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            bench.join_a_cluster();
            let elsewhere = PartitionRecord { group: RaftGroupId(2), epoch_base: 0 };
            let (to, voters) = (elsewhere.group, vec![NodeId(2)]);
            bench.change(&[MetadataRecord::CreateRaftGroup { group: to, voters }]).await;
            for (index, recovers, suffix) in [(0, true, "-stray"), (1, false, "-delete")] {
                let id = PartitionId { topic: TOPIC, index };
                let dir = shard.partitions.get(id).unwrap().log.dir().to_path_buf();
                bench.write(index, 1_000).await;
                shard.flusher.flush().await.unwrap();
                shard.shard.node.is_recovering_alone.store(recovers, Ordering::Relaxed);
                let moved = [
                    MetadataRecord::BeginReassignment { topic: TOPIC, index, to, id: 0 },
                    MetadataRecord::FinishReassignment {
                        topic: TOPIC,
                        index,
                        partition: elsewhere,
                    },
                ];
                bench.change(&moved).await;
                assert!(shard.partitions.get(id).is_none());
                // The recovery ends before the files are removed.
                shard.shard.node.is_recovering_alone.store(false, Ordering::Relaxed);
                bench.run_until(|| shard.partitions.removing() == 0).await;
                let listed = fs::read_dir(dir.parent().unwrap()).await.unwrap();
                let name = format!("t-{index}.");
                let left = listed.iter().find(|entry| entry.name.starts_with(&name));
                assert!(left.is_some_and(|left| left.name.ends_with(suffix)), "{listed:?}");
            }
        });
    }

    #[test]
    fn a_replica_that_an_unclean_election_replaced_keeps_its_unflushed_records() {
        on_a_shard(|bench| async move {
            bench.join_a_cluster();
            let id = PartitionId { topic: TOPIC, index: 0 };
            let dir = bench.shard.partitions.get(id).unwrap().log.dir().to_path_buf();
            bench.write_value(0, 1_000, b"only here").await;
            let version = metadata::FormatVersion::V9;
            bench.change(&[MetadataRecord::FinalizeFormat { version }]).await;
            let mut records = reassigned_away();
            records.push(MetadataRecord::Unclean(UncleanRecord::Ended { topic: TOPIC }));
            bench.change(&records).await;
            bench.run_until(|| bench.shard.partitions.removing() == 0).await;
            let listed = fs::read_dir(dir.parent().unwrap()).await.unwrap();
            let stray = listed.iter().find(|it| it.name.starts_with("t-0.")).expect("a stray");
            let segment = dir.with_file_name(&stray.name).join("00000000000000000000.log");
            let bytes = fs::read(&segment).await.unwrap();
            assert!(bytes.windows(9).any(|it| it == b"only here"), "{bytes:?}");
        });
    }
}
