//! Hands partitions from one shard of a node to another, without copying their files.
//!
//! Lives on: every shard. A reassignment between groups that different shards host finishes like
//! any other: the partition is sealed and checkpointed on its old shard, and then the metadata
//! names the new group. The handover follows that image, and is a restart of one partition:
//!
//! 1. The old shard stops leading the partition. The new shard notes that it is *arriving*, and
//!    defers a group's entries from the first that concerns it (`leadership/tracker.rs`).
//! 2. The old shard writes a checkpoint, releases the log, and returns the checkpoint's entry.
//! 3. The new shard opens the partition from that entry and serves it.
//! 4. The new shard writes a checkpoint, and then the old shard writes one without the entry.
//!
//! A reassignment does not wait for a fenced node, so a later one can overtake a handover, and the
//! shards may skip different images. The new shard therefore asks all others in turn, until it has
//! the partition or the metadata places it elsewhere. An adding replica is handed over too, if one
//! image ends both its reassignment and a later one.
//!
//! Invariants:
//! - At every crash point a checkpoint has the partition, and startup gives the newest entry of
//!   any checkpoint to the shard that the metadata names. Entries count their handovers, so the
//!   new shard's is always the newer one.
//! - Until step 4 has ended the partition is not released again, its files are not deleted, and it
//!   is not added to this node again.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{Images, Router, ShardContext, Sharded};
use metadata::{FormatVersion, ImageDelta, PartitionId, PartitionPlacement, Topic};
use runtime::Mutant;
use runtime::shards::ShardId;
use runtime::task::{Class, yield_if_slice_used};
use runtime::time::sleep;

use crate::apply::applier::Applier;
use crate::apply::handover_stages::{HandoverStages, Stage};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::checkpoint::log_state::log_checkpoint;
use crate::handles::maintenance::{Maintenance, MaintenanceLock};
use crate::hosting::adopter::Adopter;
use crate::hosting::log_opener::LogOpener;
use crate::hosting::reassigned_replicas::ReassignedReplicas;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::traffic::TrafficCounters;
use crate::producers::limiter::ProducerLimiter;
use crate::spill::spills::Spills;
use crate::startup::recovered_logs::RecoveredLog;

/// The interval for polling whether startup, or an earlier handover, is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The delay between checkpoint attempts.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// An arriving partition, as the image that assigned it here describes it.
type Arrival = (Arc<Topic>, PartitionPlacement);

/// What the old shard returns.
struct Released {
    /// Omits partitions that the shard does not have, or may not release.
    logs: BTreeMap<PartitionId, RecoveredLog>,
    /// The metadata index of the old shard, which explains those omissions.
    index: u64,
}

/// Hands partitions over between the shards of this node.
pub(crate) struct Handover {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub maintenance: Maintenance,
    pub traffic: Rc<TrafficCounters>,
    pub spills: Rc<Spills>,
    pub producers: Rc<ProducerLimiter>,
    pub checkpointer: Rc<Checkpointer>,
    pub handovers: Rc<HandoverStages>,
    pub applier: Rc<Applier>,
    pub logs: Rc<LogOpener>,
    pub reassigned: Rc<ReassignedReplicas>,
    pub adopter: Rc<Adopter>,
}

impl Handover {
    /// Starts to receive the partitions that `delta` assigns here from other shards.
    pub fn expect_arrivals(self: &Rc<Self>, delta: &ImageDelta<'_>) {
        let here = |placement: &PartitionPlacement| placement.replicas.contains(&delta.image.node);
        let mut by_shard: BTreeMap<ShardId, Vec<Arrival>> = BTreeMap::new();
        for change in &delta.topics {
            let Some((old, new)) = change.before.zip(change.after) else { continue };
            let records = (0..).zip(old.partitions.iter().zip(new.partitions.iter()));
            for (index, _) in records.filter(|(_, (old, new))| old.group != new.group) {
                if let Some(to) = delta.image.placement(new, index).filter(here)
                    && to.shard == self.shard.id
                    && let Some(from) = previous_shard(delta, &to)
                    && from != to.shard
                    // A partition that is reassigned back may not have left, or not have arrived.
                    && self.partitions.get(to.id).is_none()
                    && !self.handovers.is_arriving(to.id)
                {
                    self.handovers.begin_arrival(to.id);
                    by_shard.entry(from).or_default().push((new.clone(), to));
                }
            }
        }
        for (from, arrivals) in by_shard {
            self.spawn(Class::Latency, |this| async move {
                this.receive(from, arrivals).await;
            });
        }
    }

    /// Receives partitions that an earlier image placed on shard `from`.
    async fn receive(self: &Rc<Self>, from: ShardId, mut arrivals: Vec<Arrival>) {
        pause_in_simulation().await;
        self.receive_from(from, &mut arrivals).await;

        while let Some((_, placement)) = arrivals.first() {
            self.assert_on_some_shard(placement.id).await;
            sleep(POLL_INTERVAL).await;
            for other in self.shards().filter(|other| *other != self.shard.id) {
                if !arrivals.is_empty() {
                    self.receive_from(other, &mut arrivals).await;
                }
            }
        }
    }

    /// Runs steps 2 to 4 for the partitions that shard `from` releases. Leaves in `arrivals` those
    /// that this shard still awaits.
    async fn receive_from(self: &Rc<Self>, from: ShardId, arrivals: &mut Vec<Arrival>) {
        let asked: Vec<PartitionId> = arrivals.iter().map(|(_, placement)| placement.id).collect();
        let to = self.shard.id;
        let index = self.images.current().index;
        let release = move |there: Rc<Self>| async move { there.release(&asked, to, index).await };
        let mut released = self.on(from, release).await;
        let ids: Vec<PartitionId> = released.logs.keys().copied().collect();
        if !ids.is_empty() {
            pause_in_simulation().await;
        }
        self.images.wait_index(released.index).await;

        let (mut left, mut deleted) = (Vec::new(), Vec::new());
        for (topic, placement) in std::mem::take(arrivals) {
            let image = self.images.current();
            let Some(log) = released.logs.remove(&placement.id) else {
                if self.is_placed_on(placement.id, to) {
                    arrivals.push((topic, placement));
                } else {
                    self.handovers.end_arrival(placement.id);
                }
                continue;
            };
            self.handovers.end_arrival(placement.id);
            self.handovers.set(placement.id, Stage::Arrived);
            let partition = self.open(&topic, &placement, log);
            // Later images may have changed, reassigned or deleted it.
            match image.topic_by_id(topic.id) {
                Some(topic) => {
                    left.extend(self.adopter.adopt(&image, topic, partition.id.index));
                }
                None => {
                    self.partitions.remove(partition.id);
                    self.logs.close_dropped(std::slice::from_ref(&partition), &image);
                    self.traffic.forget(topic.id);
                    deleted.push(partition);
                }
            }
            yield_if_slice_used().await;
        }
        self.advance();
        self.applier.apply_held();
        if ids.is_empty() {
            return;
        }

        tracing::debug!(%from, %to, partitions = ids.len(), "partitions arrived");
        self.reassigned.delete_removed_replicas(left);
        self.logs.delete_logs(&deleted, &self.images.current()).await;
        pause_in_simulation().await;
        if !Mutant::HandOverNotCheckpointed.is_on() {
            drop(self.checkpoint().await);
        }
        let arrived = ids.clone();
        self.on(from, move |there| async move { there.forget(&arrived).await }).await;
        self.end(&ids);
    }

    /// Whether this shard's image places the node's replica on `shard`.
    fn is_placed_on(&self, id: PartitionId, shard: ShardId) -> bool {
        let image = self.images.current();
        let placement = image.placement_by_id(id);
        placement.is_some_and(|it| it.shard == shard && it.replicas.contains(&image.node))
    }

    /// Panics if this shard would await the partition for ever. A shard with another image proves
    /// nothing, because the partition may move between the responses.
    async fn assert_on_some_shard(self: &Rc<Self>, id: PartitionId) {
        let to = self.shard.id;
        if !self.is_placed_on(id, to) {
            return;
        }

        let index = self.images.current().index;
        let lacks = move |there: Rc<Self>| async move {
            there.shard.id == to
                || (there.checkpointer.is_settled()
                    && there.images.current().index == index
                    && there.partitions.get(id).is_none()
                    && !there.handovers.is_in_progress(id))
        };
        let is_lost = self.all_shards(lacks).await;
        assert!(!is_lost, "no shard has {id:?} to hand over to shard {to}");
    }

    fn open(
        &self,
        topic: &Topic,
        placement: &PartitionPlacement,
        log: RecoveredLog,
    ) -> Rc<Partition> {
        let partition = self.logs.open_from(topic, placement, false, Some(log));
        self.partitions.insert(partition.clone());
        self.producers.bound_copied_producers(&partition);
        self.shard.metrics.shard_moves.add(1);
        partition
    }

    /// Step 2, on the old shard, for shard `to` whose metadata has reached `index`.
    async fn release(&self, ids: &[PartitionId], to: ShardId, index: u64) -> Released {
        self.images.wait_index(index).await;
        self.wait_settled().await;
        let may_release = |id: PartitionId| {
            self.partitions.get(id).is_some()
                && !self.handovers.is_in_progress(id)
                && self.is_placed_on(id, to)
        };
        if !ids.iter().copied().any(may_release) {
            return Released { logs: BTreeMap::new(), index: self.images.current().index };
        }

        let lock = self.checkpoint().await;
        let (mut logs, mut open) = (BTreeMap::new(), Vec::new());
        for id in ids {
            if !may_release(*id) {
                continue;
            }
            let Some(partition) = self.partitions.remove(*id) else { continue };
            let state = partition.flush_log().synced_state();
            let entry = log_checkpoint(&partition, state, self.images.current().format_version());
            // This copy is not stored, so it also has the fields that the cluster's format lacks.
            let extra = log_checkpoint(&partition, state, FormatVersion::LATEST).blob.to_vec();
            let sole_stream = Some(self.shard.id.0);
            logs.insert(*id, RecoveredLog { state: entry.state, extra, sole_stream });
            self.checkpointer.keep_log(*id, entry);
            let spill = self.spills.take(&partition).map(|spill| spill.log);
            let stage =
                Stage::Departed { spill: spill.as_ref().map(|log| log.dir().to_path_buf()) };
            self.handovers.set(*id, stage);
            self.logs.close(std::slice::from_ref(&partition));
            open.extend(spill.into_iter().chain([partition.log.clone()]));
            yield_if_slice_used().await;
        }
        self.advance();
        // Maintenance of a log may be waiting for the lock.
        drop(lock);
        futures_util::future::join_all(open.iter().map(|log| log.release())).await;
        Released { logs, index: self.images.current().index }
    }

    /// The end of step 4, on the old shard.
    async fn forget(&self, ids: &[PartitionId]) {
        ids.iter().for_each(|id| self.checkpointer.drop_log(*id));
        drop(self.checkpoint().await);
        self.end(ids);
    }

    /// Writes a checkpoint, as soon as that is possible, and returns the maintenance lock.
    async fn checkpoint(&self) -> MaintenanceLock {
        self.wait_settled().await;
        loop {
            let lock = self.maintenance.lock().await;
            let Err(error) = self.checkpointer.checkpoint(&lock).await else {
                return lock;
            };
            drop(lock);
            tracing::warn!(%error, "failed to checkpoint a move between shards; will retry");
            sleep(RETRY_AFTER).await;
        }
    }

    async fn wait_settled(&self) {
        while !self.checkpointer.is_settled() {
            sleep(POLL_INTERVAL).await;
        }
    }

    fn end(&self, ids: &[PartitionId]) {
        for id in ids {
            self.handovers.end(*id);
        }
        self.advance();
    }

    fn advance(&self) {
        self.shard.metrics.partitions.set(self.partitions.count() as u64);
        self.handovers.wake_waiters();
    }
}

/// The shard that had this node's replica before `delta`, if any did.
fn previous_shard(delta: &ImageDelta<'_>, to: &PartitionPlacement) -> Option<ShardId> {
    let (before, node) = (delta.before, delta.image.node);
    let from = before.placement_by_id(to.id)?;
    if from.replicas.contains(&node) {
        return Some(from.shard);
    }

    // The reassignment that added the replica has ended, and so has a later one without this node.
    let was_added = before.is_adding_replica(to.id, node)
        && delta.image.lagging.contains(node, to.group, to.id);
    let reassignment = before.reassignment_of(to.id).filter(|_| was_added)?;
    before.groups.get(&reassignment.to).map(|group| group.shard)
}

/// A handover takes milliseconds, which simulated batches, images and crashes would rarely hit.
async fn pause_in_simulation() {
    if cfg!(simulation) && runtime::random::u64().is_multiple_of(3) {
        sleep(Duration::from_millis(runtime::random::u64() % 1_000)).await;
    }
}

impl Sharded for Handover {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Image, MetadataRecord, NodeId, PartitionRecord, RaftGroupId, RedundancyRecord};

    use super::*;
    use crate::fixture::{Before, TOPIC, on_a_shard, on_two_shards};
    use crate::shard::ReplicaShard;

    /// Begins in the group of the first shard.
    const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
    const SECOND_SHARD: ShardId = ShardId(1);
    const FIRST_GROUP: RaftGroupId = RaftGroupId(1);
    const SECOND_GROUP: RaftGroupId = RaftGroupId(2);

    fn begin(to: RaftGroupId) -> MetadataRecord {
        MetadataRecord::BeginReassignment { topic: TOPIC, index: 0, to, id: 0 }
    }

    fn finish(group: RaftGroupId) -> MetadataRecord {
        let partition = PartitionRecord { group, epoch_base: 20 };
        MetadataRecord::FinishReassignment { topic: TOPIC, index: 0, partition }
    }

    /// Installs an image in which a reassignment to `group` has ended without this node.
    async fn miss_reassignment(shard: &Rc<ReplicaShard>, group: RaftGroupId) {
        let lagging = RedundancyRecord::lagging(ID, NodeId(1), true);
        install(shard, &[begin(group), finish(group), lagging]).await;
    }

    /// Installs one image with these records on every shard.
    async fn install(shard: &Rc<ReplicaShard>, records: &[MetadataRecord]) {
        let mut image = Image::clone(&shard.images.current());
        image.index += 1;
        image.version += 1;
        image.apply(&MetadataRecord::FinalizeFormat { version: FormatVersion::V15 }).unwrap();
        for record in records {
            image.apply(record).unwrap();
        }

        let image = Arc::new(image);
        for to in shard.shards() {
            let image = image.clone();
            shard.on(to, |there| async move { there.installer.install(image).await }).await;
        }
    }

    /// Until a shard has completed its startup, its steps of a handover wait.
    async fn complete_startup(shard: &Rc<ReplicaShard>, of: ShardId) {
        shard.on(of, |there| async move { there.checkpointer.drop_carried() }).await;
    }

    async fn assert_ends_on_second_shard(first: &Rc<ReplicaShard>) {
        let group_on_arrival = |there: Rc<ReplicaShard>| async move {
            there.handovers.wait_ended(ID).await;
            there.partitions.get(ID).map(|partition| partition.state().group())
        };
        assert_eq!(first.on(SECOND_SHARD, group_on_arrival).await, Some(SECOND_GROUP));
        assert!(first.partitions.get(ID).is_none());
    }

    async fn assert_ends_on_first_shard(first: &Rc<ReplicaShard>) {
        first.handovers.wait_ended(ID).await;
        let has_partition = |there: Rc<ReplicaShard>| async move {
            there.handovers.wait_ended(ID).await;
            there.partitions.get(ID).is_some()
        };
        assert!(!first.on(SECOND_SHARD, has_partition).await);
        assert_eq!(first.partitions.get(ID).unwrap().state().group(), FIRST_GROUP);
    }

    #[test]
    fn a_partition_that_is_reassigned_back_before_its_release_stays_on_its_shard() {
        on_two_shards(|first| async move {
            miss_reassignment(&first, SECOND_GROUP).await;
            miss_reassignment(&first, FIRST_GROUP).await;

            complete_startup(&first, SECOND_SHARD).await;
            first.handovers.wait_arrived(ID).await;
            complete_startup(&first, first.shard.id).await;
            assert_ends_on_first_shard(&first).await;
        });
    }

    #[test]
    fn a_partition_that_is_reassigned_back_after_its_release_returns_to_its_shard() {
        on_two_shards(|first| async move {
            complete_startup(&first, first.shard.id).await;
            miss_reassignment(&first, SECOND_GROUP).await;
            let arrived = |there: Rc<ReplicaShard>| async move {
                there.handovers.wait_arrived(ID).await;
            };
            first.on(SECOND_SHARD, arrived).await;
            assert!(first.partitions.get(ID).is_none());

            miss_reassignment(&first, FIRST_GROUP).await;
            complete_startup(&first, SECOND_SHARD).await;
            assert_ends_on_first_shard(&first).await;
        });
    }

    #[test]
    fn a_lagging_replica_leaves_its_old_group_before_it_is_handed_over() {
        on_two_shards(|first| async move {
            miss_reassignment(&first, SECOND_GROUP).await;
            // The applier skips the entries of any other group.
            assert_eq!(first.partitions.get(ID).unwrap().state().group(), SECOND_GROUP);
        });
    }

    #[test]
    fn an_added_replica_is_handed_over_if_the_same_image_moves_it_to_another_shard() {
        on_two_shards(|first| async move {
            let group = RaftGroupId(5);
            let create = MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(2)] };
            install(&first, &[create, begin(group), finish(group), begin(FIRST_GROUP)]).await;
            first.reassigned.open_adding_replica(&first.images.current(), ID);

            let lagging = RedundancyRecord::lagging(ID, NodeId(1), true);
            let records = [finish(FIRST_GROUP), begin(SECOND_GROUP), finish(SECOND_GROUP), lagging];
            install(&first, &records).await;
            assert!(first.partitions.get(ID).is_some(), "its directory would be deleted");
            let is_open =
                |there: Rc<ReplicaShard>| async move { there.partitions.get(ID).is_some() };
            assert!(!first.on(SECOND_SHARD, is_open).await, "two logs share one directory");

            complete_startup(&first, first.shard.id).await;
            complete_startup(&first, SECOND_SHARD).await;
            assert_ends_on_second_shard(&first).await;
        });
    }

    #[test]
    fn an_added_replica_is_handed_over_if_it_moves_while_the_node_starts() {
        on_two_shards(|first| async move {
            let group = RaftGroupId(5);
            let create = MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(2)] };
            let sealed = MetadataRecord::SealReassignment { topic: TOPIC, index: 0, at: 0 };
            install(&first, &[create, begin(group), finish(group), begin(FIRST_GROUP), sealed])
                .await;
            let at_registration = first.images.current();

            for to in first.shards() {
                first.on(to, |there| async move { there.membership.join() }).await;
            }
            let lagging = RedundancyRecord::lagging(ID, NodeId(1), true);
            let records = [finish(FIRST_GROUP), begin(SECOND_GROUP), finish(SECOND_GROUP), lagging];
            install(&first, &records).await;

            for to in first.shards() {
                let image = at_registration.clone();
                let host = |there: Rc<ReplicaShard>| async move {
                    there.installer.start_hosting(image).await;
                };
                first.on(to, host).await;
                complete_startup(&first, to).await;
            }
            assert_ends_on_second_shard(&first).await;
        });
    }

    #[test]
    fn a_pending_erasure_moves_with_its_partition_below_format_version_15() {
        on_a_shard(|bench| async move {
            let (shard, id) = (&bench.shard, PartitionId { topic: TOPIC, index: 0 });
            let image = shard.images.current();
            assert!(image.format_version() < FormatVersion::V15);
            shard.checkpointer.drop_carried();

            bench.write(0, 1_000).await;
            bench.write(0, 1_000).await;
            shard.flusher.flush().await.unwrap();
            shard.partitions.get(id).unwrap().delete_records(&Before(1));

            let handover = &shard.installer.handover;
            let mut released =
                bench.run_with(handover.release(&[id], shard.shard.id, image.index)).await;
            let log = released.logs.remove(&id).unwrap();
            let topic = image.topic_by_id(TOPIC).unwrap();
            let arrived = handover.open(topic, &image.placement_by_id(id).unwrap(), log);
            assert_eq!(arrived.state().unerased_end(), Some(1));
        });
    }
}
