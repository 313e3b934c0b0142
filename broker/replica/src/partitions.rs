//! Keeps the set of partitions that this shard owns in line with the metadata image.
//!
//! Lives on: every shard. Creating a partition touches no file (segments appear with the first
//! flush); deleting one closes its waiters at once and removes its files in the background. Only
//! the partitions that an [`ImageDelta`] affects are visited.
//!
//! A cluster node owns no partition before it is registered: the metadata that it replays until
//! then may be stale, or may change which shard owns a partition (`ImageInstaller::open_owned_partitions`).

use std::rc::Rc;
use std::sync::Arc;

use config::{Durability, TopicConfig};
use metadata::{Image, ImageDelta, METADATA_SHARD, PartitionId, RaftGroupId, Topic};
use runtime::Mutant;

use crate::settings::follow_settings;
use crate::shard::{Partition, ReplicaShard};

/// Creates, updates and drops partitions as the metadata changes.
#[derive(Clone, Copy)]
pub struct ImageInstaller<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl ImageInstaller<'_> {
    /// Installs `image` if it is newer: creates, reconfigures and drops partitions.
    ///
    /// On return, the directories of deleted partitions no longer block new topics of the same
    /// name.
    pub async fn install(self, image: Arc<Image>) {
        if image.version <= self.shard.image().version {
            return;
        }
        let before = self.shard.images.replace(image.clone());
        if self.shard.id == METADATA_SHARD {
            self.shard.node.metrics.installed(image.clone());
        }
        let delta = ImageDelta::between(&before, &image);
        follow_settings(self.shard, &delta);
        let (left, gone) = match self.shard.membership.owns_nothing_yet() {
            true => Default::default(),
            false => self.follow_topics(&delta),
        };
        self.shard.retries().forward_rejected(&delta);
        self.shard.group_host().host_groups(&image, delta.groups.iter().copied());
        self.shard.images.notify_subscribers(&delta);
        self.shard.leadership().apply_held();
        self.shard.images.wake_waiters();
        self.shard.reassigned().delete_removed_replicas(left);
        if !Mutant::DeletedTopicKeepsFiles.is_on() {
            self.delete_logs(&gone).await;
        }
    }

    /// Opens every partition that `image` assigns to this shard.
    pub(crate) fn open_owned_partitions(self, image: &Image) {
        for topic in image.topics() {
            for index in 0..topic.partitions.len() as i32 {
                let left = self.adopt_partition(image, topic, index);
                debug_assert!(left.is_none(), "nothing was owned");
            }
        }
    }

    /// Creates, reconfigures and drops partitions from one image to the next. Returns those that
    /// were reassigned away from this shard, and those that were deleted.
    pub(crate) fn follow_topics(
        self,
        delta: &ImageDelta<'_>,
    ) -> (Vec<Rc<Partition>>, Vec<Rc<Partition>>) {
        let image = delta.image;
        self.shard.moves().expect_arrivals(delta);
        let adopt =
            |id: PartitionId| self.adopt_partition(image, image.topic_by_id(id.topic)?, id.index);
        let left = self.affected_partitions(delta).into_iter().filter_map(adopt).collect();
        let deleted = delta.deleted_topics().flat_map(|topic| self.drop_topic(topic)).collect();
        self.shard.metrics.partitions.set(self.shard.partitions.count() as u64);
        (left, deleted)
    }

    /// The partitions whose state on this shard may have to change.
    fn affected_partitions(self, delta: &ImageDelta<'_>) -> Vec<PartitionId> {
        let image = delta.image;
        let mut ids = delta.reassignments.clone();
        ids.extend(delta.topics.iter().flat_map(|topic| topic.changed_partitions()));
        for group in &delta.groups {
            ids.extend(image.partitions().of(*group));
            ids.extend(image.reassignments.targets().of(*group));
        }
        let is_hosted = |group: &&RaftGroupId| self.shard.group_host().hosts(image, **group);
        let hosted = delta.leaders.iter().filter(is_hosted);
        ids.extend(hosted.flat_map(|group| image.partitions().of(*group)));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// Opens or updates a partition. Returns it if this shard no longer owns it.
    pub(crate) fn adopt_partition(
        self,
        image: &Image,
        topic: &Topic,
        index: i32,
    ) -> Option<Rc<Partition>> {
        let placement = image.placement(topic, index)?;
        if placement.shard != self.shard.id || !placement.replicas.contains(&image.node) {
            let stays = self.stays_as_adding_replica(image, placement.id);
            return match stays || self.shard.moves().awaits_departure(image, &placement) {
                true => None,
                false => self.shard.reassigned().leave(placement.id),
            };
        }
        if self.shard.moves().is_arriving(placement.id) {
            return None;
        }
        let leads = self.shard.leadership().leads_in_image(image, placement.group);
        let Some(partition) = self.shard.partition(placement.id) else {
            let partition = self.shard.logs().open_partition(topic, &placement, leads);
            partition.state.borrow_mut().set_sealed(image.is_sealed(placement.id));
            self.shard.partitions.insert(partition);
            return None;
        };
        let mut state = partition.state.borrow_mut();
        if state.group() != placement.group {
            partition.wake(state.change_group(placement.group));
            partition.created_at.set(image.index);
        }
        state.set_sealed(image.is_sealed(placement.id));
        if state.config().read_only && !topic.config.read_only {
            // No later leader may accept copied batches after a producer's.
            partition.created_at.set(image.index);
        }
        let has_replicas = placement.replicas.len() > 1;
        let is_reconfigured = !Arc::ptr_eq(state.config(), &topic.config)
            || has_replicas != partition.log.config().has_replicas;
        if is_reconfigured {
            partition.log.set_config(self.shard.logs().log_config(&topic.config, has_replicas));
            if topic.config.tiering.is_enabled && !state.config().tiering.is_enabled {
                // A later leader with older metadata would take the uploads for leftovers.
                partition.created_at.set(image.index);
            }
            state.reconfigure(topic.config.clone());
            self.shard.tiering().track(&state);
        }
        partition.wake(state.observe_epoch(placement.leader_epoch));
        if leads {
            state.lead(placement.leader_epoch);
        }
        drop(state);
        if is_reconfigured {
            self.shard.observers.notify(|it| it.config_changed(&partition));
        }
        None
    }

    /// Whether a partition that is placed elsewhere stays because it is being reassigned to this
    /// shard. A replica that was reassigned away and back is removed in between, even if one image
    /// covers both reassignments. It then behaves as on a node that saw each of them, and the copy
    /// starts empty. So does a copy that an earlier, cancelled reassignment began.
    fn stays_as_adding_replica(self, image: &Image, id: PartitionId) -> bool {
        let began_at = image.reassignment_of(id).map_or(u64::MAX, |reassignment| reassignment.id);
        let is_adding = |partition: Rc<Partition>| {
            partition.state.borrow().is_adding() && began_at <= partition.created_at.get()
        };
        self.shard.reassigned().is_adding_here(image, id)
            && self.shard.partition(id).is_none_or(is_adding)
    }

    fn drop_topic(self, topic: &Topic) -> Vec<Rc<Partition>> {
        let ids =
            (0..topic.partitions.len() as i32).map(|index| PartitionId { topic: topic.id, index });
        let removed: Vec<_> = ids.filter_map(|id| self.shard.partitions.remove(id)).collect();
        self.forget(&removed);
        self.shard.traffic.forget(topic.id);
        removed
    }

    /// Deletes the files of partitions that this shard no longer owns.
    pub(crate) async fn delete_logs(self, gone: &[Rc<Partition>]) {
        let logs: Vec<_> = gone.iter().map(|partition| partition.log.clone()).collect();
        if let Err(error) = self.shard.log_store.delete_all(&logs).await {
            tracing::warn!(%error, "failed to delete partition files; will retry at the next start");
        }
    }

    pub(crate) fn forget(self, partitions: &[Rc<Partition>]) {
        self.shard.segment_flush.forget(partitions);
        for partition in partitions {
            self.shard.offline().detach_spill(partition);
            self.shard.extent_queues().forget(partition);
            let held = {
                let mut state = partition.state.borrow_mut();
                partition.waiters.borrow_mut().close();
                // A flush in progress may list the partition as cached again; it must find nothing
                // to evict.
                state.clear_cache()
            };
            self.shard.tail_shrank(held);
        }
    }
}

/// Whether acknowledgements of the topic wait for a sync.
pub(crate) fn raft_durability(topic: &TopicConfig) -> raft_group::Durability {
    match topic.durability {
        Durability::Disk => raft_group::Durability::Disk,
        Durability::Memory => raft_group::Durability::Memory,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{TOPIC, on_a_shard};
    use metadata::{
        ConfigChange, ConfigResource, MetadataRecord, NodeId, PartitionRecord, TopicId,
    };
    use raft_group::{Leadership, LeadershipChange, Term};

    const ID: PartitionId = PartitionId { topic: TOPIC, index: 0 };
    const HERE: RaftGroupId = RaftGroupId(1);
    const ELSEWHERE: RaftGroupId = RaftGroupId(5);

    fn begin(to: RaftGroupId) -> MetadataRecord {
        MetadataRecord::BeginReassignment { topic: TOPIC, index: 0, to, id: 0 }
    }

    fn finish(group: RaftGroupId) -> MetadataRecord {
        let partition = PartitionRecord { group, epoch_base: 20 };
        MetadataRecord::FinishReassignment { topic: TOPIC, index: 0, partition }
    }

    fn create(number: u16, group: RaftGroupId) -> MetadataRecord {
        let topic = TopicId((u128::from(number) << 112 | 9).to_be_bytes());
        let partitions = vec![PartitionRecord { group, epoch_base: 0 }];
        MetadataRecord::CreateTopic {
            topic,
            name: format!("t{number}"),
            partitions,
            configs: vec![],
        }
    }

    fn set(resource: ConfigResource, key: &str) -> MetadataRecord {
        let changes = vec![ConfigChange { key: key.to_owned(), value: Some("77777".to_owned()) }];
        MetadataRecord::AlterConfig { resource, changes }
    }

    #[test]
    #[cfg(debug_assertions)]
    fn installing_a_change_visits_few_of_a_shards_five_thousand_partitions() {
        on_a_shard(|bench| async move {
            let (shard, crowded) = (&bench.shard, RaftGroupId(2));
            let group = MetadataRecord::CreateRaftGroup { group: crowded, voters: vec![NodeId(1)] };
            let topics = (0..5_000).map(|number| create(number, crowded));
            bench.change(&[group].into_iter().chain(topics).collect::<Vec<_>>()).await;
            bench.run_until(|| shard.leadership().leads_in_image(&shard.image(), crowded)).await;
            assert!(metadata::visits::take() >= 5_000, "a walk is counted");
            let assert_few_visits = |change: &str| {
                let visited = metadata::visits::take();
                assert!(visited < 1_000, "{visited} visits for {change}");
            };

            let term = shard.image().groups[&HERE].term;
            let change = |leadership, term| {
                let change = LeadershipChange { raft_group: HERE, leadership, term: Term(term) };
                shard.leadership().leadership_changed(change);
            };
            change(Leadership::Following(None), term + 1);
            assert!(!bench.leads(0));
            change(Leadership::Ready, term + 2);
            bench.run_until(|| bench.leads(0)).await;
            assert_few_visits("a leader change");

            for record in [
                create(5_000, crowded),
                set(ConfigResource::Topic(TOPIC), "retention.ms"),
                set(ConfigResource::Broker(None), "max.connections"),
                MetadataRecord::CreateRaftGroup { group: ELSEWHERE, voters: vec![NodeId(2)] },
                begin(ELSEWHERE),
                finish(ELSEWHERE),
                MetadataRecord::DeleteTopic { topic: TOPIC },
            ] {
                bench.change(std::slice::from_ref(&record)).await;
                // Background tasks wake up for every image.
                runtime::task::yield_now().await;
                assert_few_visits(&format!("{record:?}"));
            }
            assert_eq!(shard.owned().len(), 5_001);
        });
    }

    #[test]
    fn open_logs_follow_inherited_configs_and_the_producer_id_expiration() {
        on_a_shard(|bench| async move {
            let config = || bench.shard.partition(ID).unwrap().log.config();
            bench.change(&[set(ConfigResource::Broker(None), "producer.id.expiration.ms")]).await;
            assert_eq!(config().producer_id_expiration_ms, 77_777);
            bench.change(&[set(ConfigResource::Broker(None), "log.retention.ms")]).await;
            assert_eq!(config().retention_ms, 77_777);
        });
    }

    #[test]
    fn a_copy_is_not_continued_by_a_later_reassignment_that_the_same_image_begins() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            shard.membership.set_registered();
            let voters = vec![NodeId(2)];
            let other = MetadataRecord::CreateRaftGroup { group: ELSEWHERE, voters };
            bench.change(&[other, begin(ELSEWHERE), finish(ELSEWHERE), begin(HERE)]).await;
            shard.reassigned().open_adding_replica(&shard.image(), ID);
            bench.change(&[set(ConfigResource::Topic(TOPIC), "retention.ms")]).await;
            assert!(shard.partition(ID).is_some());
            let cancel = MetadataRecord::CancelReassignment { topic: TOPIC, index: 0 };
            bench.change(&[cancel, begin(HERE)]).await;
            assert!(shard.partition(ID).is_none());
        });
    }

    #[test]
    fn a_partition_reassigned_away_and_back_in_one_image_is_reset() {
        on_a_shard(|bench| async move {
            let shard = &bench.shard;
            shard.membership.set_registered();
            bench.write(0, 1_000).await;
            let voters = vec![NodeId(2)];
            let other = MetadataRecord::CreateRaftGroup { group: ELSEWHERE, voters };
            bench.change(&[other, begin(ELSEWHERE), finish(ELSEWHERE), begin(HERE)]).await;
            let leads = shard.partition(ID).is_some_and(|there| there.state.borrow().leads());
            assert!(!leads, "another node has it");

            // As happens once its files are gone.
            shard.reassigned().open_adding_replica(&shard.image(), ID);
            bench.change(&[finish(HERE)]).await;
            let moved = shard.image().index;
            bench.run_until(|| bench.leads(0)).await;
            bench.write(0, 2_000).await;
            let bound = shard.leadership().bound_metadata(HERE);
            assert_eq!(bound, moved, "its first batch requires the reassignment's metadata");
        });
    }
}
