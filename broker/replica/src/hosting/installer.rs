//! Keeps the set of partitions that this shard owns in line with the metadata image.
//!
//! Lives on: every shard. Creating a partition touches no file (segments appear with the first
//! flush); deleting one closes its waiters at once and removes its files in the background. Only
//! the partitions that an [`ImageDelta`] affects are visited.
//!
//! A cluster node owns no partition before it is registered: the metadata that it replays until
//! then may be stale, or may change which shard owns a partition
//! (`ImageInstaller::open_owned_partitions`).

use std::rc::Rc;
use std::sync::Arc;

use config::NodeConfig;
use context::{Images, ShardContext};
use metadata::{Image, ImageDelta, METADATA_SHARD, PartitionId, RaftGroupId, Topic};
use runtime::Mutant;

use crate::apply::applier::Applier;
use crate::checkpoint::flush_task::FlushTask;
use crate::handles::membership::Membership;
use crate::hooks::observers::Observers;
use crate::hosting::adopter::Adopter;
use crate::hosting::groups::GroupHost;
use crate::hosting::handover::Handover;
use crate::hosting::log_opener::LogOpener;
use crate::hosting::reassigned_replicas::{ReassignedReplicas, RemovedReplica};
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::traffic::TrafficCounters;
use crate::producers::retries::RetryTracker;

/// Creates, updates and drops partitions as the metadata changes.
pub struct ImageInstaller {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) membership: Membership,
    pub(crate) traffic: Rc<TrafficCounters>,
    pub(crate) observers: Observers,
    pub(crate) retries: Rc<RetryTracker>,
    pub(crate) flush_task: Rc<FlushTask>,
    pub(crate) applier: Rc<Applier>,
    pub(crate) logs: Rc<LogOpener>,
    pub(crate) reassigned: Rc<ReassignedReplicas>,
    pub(crate) adopter: Rc<Adopter>,
    pub(crate) handover: Rc<Handover>,
    pub(crate) group_host: Rc<GroupHost>,
}

impl ImageInstaller {
    /// Installs `image` if it is newer: creates, reconfigures and drops partitions.
    ///
    /// On return, the directories of deleted partitions no longer block new topics of the same
    /// name.
    pub async fn install(&self, image: Arc<Image>) {
        if image.version <= self.images.current().version {
            return;
        }
        let before = self.images.replace(image.clone());
        if self.shard.id == METADATA_SHARD {
            self.shard.node.metrics.installed(image.clone());
        }
        let delta = ImageDelta::between(&before, &image);
        self.follow_settings(&delta);
        let (left, gone) = match self.membership.owns_nothing_yet() {
            true => Default::default(),
            false => self.follow_topics(&delta),
        };
        self.retries.forward_rejected(&delta);
        self.group_host.host_groups(&image, delta.groups.iter().copied());
        self.images.notify_subscribers(&delta);
        self.applier.apply_held();
        self.images.wake_waiters();
        self.reassigned.delete_removed_replicas(left);
        if !Mutant::DeletedTopicKeepsFiles.is_on() {
            self.logs.delete_logs(&gone, &image).await;
        }
    }

    /// Opens every partition that `image` assigns to this shard.
    fn open_owned_partitions(&self, image: &Image) {
        for topic in image.topics() {
            for index in 0..topic.partitions.len() as i32 {
                let left = self.adopter.adopt(image, topic, index);
                debug_assert!(left.is_none(), "nothing was owned");
            }
        }
    }

    /// Creates, reconfigures and drops partitions from one image to the next. Returns those that
    /// were reassigned away from this shard, and those that were deleted.
    fn follow_topics(&self, delta: &ImageDelta<'_>) -> (Vec<RemovedReplica>, Vec<Rc<Partition>>) {
        let image = delta.image;
        self.handover.expect_arrivals(delta);
        let adopt =
            |id: PartitionId| self.adopter.adopt(image, image.topic_by_id(id.topic)?, id.index);
        let left = self.affected_partitions(delta).into_iter().filter_map(adopt).collect();
        let deleted =
            delta.deleted_topics().flat_map(|topic| self.drop_topic(image, topic)).collect();
        self.shard.metrics.partitions.set(self.partitions.count() as u64);
        (left, deleted)
    }

    /// The partitions whose state on this shard may have to change.
    fn affected_partitions(&self, delta: &ImageDelta<'_>) -> Vec<PartitionId> {
        let image = delta.image;
        let mut ids = delta.reassignments.clone();
        ids.extend(delta.topics.iter().flat_map(|topic| topic.changed_partitions()));
        let mut lagging =
            Vec::from_iter(delta.lagging_changes().into_iter().filter_map(|id| image.group_of(id)));
        lagging.dedup();
        for group in delta.groups.iter().chain(&lagging) {
            ids.extend(image.partitions().of(*group));
            ids.extend(image.reassignments.targets().of(*group));
        }
        let is_hosted = |group: &&RaftGroupId| self.group_host.hosts(image, **group);
        let hosted = delta.leaders.iter().filter(is_hosted);
        ids.extend(hosted.flat_map(|group| image.partitions().of(*group)));
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    fn drop_topic(&self, image: &Image, topic: &Topic) -> Vec<Rc<Partition>> {
        let ids =
            (0..topic.partitions.len() as i32).map(|index| PartitionId { topic: topic.id, index });
        let removed: Vec<_> = ids.filter_map(|id| self.partitions.remove(id)).collect();
        self.logs.close_dropped(&removed, image);
        self.traffic.forget(topic.id);
        removed
    }

    /// Starts hosting once the node is registered and `image` contains all earlier metadata. A
    /// standalone node hosts from its first image.
    ///
    /// Every shard starts from the same image and then advances to the newest as usual, so no shard
    /// opens a partition that another has yet to release. Nothing is flushed to segments earlier:
    /// the scan for stray directories runs until then, and would mistake
    /// a directory that is being created for a stray one.
    pub async fn start_hosting(&self, image: Arc<Image>) {
        if self.membership.is_member() {
            self.membership.set_registered();
            self.open_owned_partitions(&image);
            self.reassigned.open_recovered_adding_replicas(&image);

            let newest = self.images.current();
            let delta = ImageDelta::between(&image, &newest);
            let (left, gone) = self.follow_topics(&delta);
            self.group_host.host_groups(&newest, newest.groups.keys().copied());
            self.images.notify_subscribers(&delta);
            self.reassigned.delete_removed_replicas(left);
            self.logs.delete_logs(&gone, &newest).await;
        }
        self.group_host.remove_deleted_groups().await;
        self.flush_task.clone().spawn();
        self.observers.notify(|it| it.hosting_started());
    }

    /// Applies the broker configs that changed.
    fn follow_settings(&self, delta: &ImageDelta<'_>) {
        if !delta.defaults_changed() {
            return;
        }
        let (before, image) = (delta.before, delta.image);
        let settings = match NodeConfig::with_values((**image.defaults()).clone()) {
            Ok(settings) => settings,
            Err(error) => {
                return tracing::warn!(%error, "dynamic broker configs are inconsistent; not applying them");
            }
        };
        if self.shard.id == METADATA_SHARD {
            self.shard.node.drives.set_cordoned(settings.drives.cordoned.clone());
            for warning in image.defaults().dynamic_warnings(before.defaults()) {
                tracing::warn!("dynamic broker config {warning}");
            }
        }
        let previous = self.images.replace_settings(settings);
        // The only node-level value in the config of a log.
        if previous.producer_id_expiration != self.images.settings().producer_id_expiration {
            for partition in self.partitions.owned() {
                let has_replicas = partition.log.config().has_replicas;
                let config = self.logs.log_config(partition.state.borrow().config(), has_replicas);
                partition.log.set_config(config);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{
        ConfigChange, ConfigResource, MetadataRecord, NodeId, PartitionRecord, TopicId,
    };
    use raft_group::{Leadership, LeadershipChange, Term};

    use super::*;
    use crate::fixture::{TOPIC, on_a_shard};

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
            bench
                .run_until(|| shard.leadership.leads_in_image(&shard.images.current(), crowded))
                .await;
            assert!(metadata::visits::take() >= 5_000, "a walk is counted");
            let assert_few_visits = |change: &str| {
                let visited = metadata::visits::take();
                assert!(visited < 1_000, "{visited} visits for {change}");
            };

            let term = shard.images.current().groups[&HERE].term;
            let change = |leadership, term| {
                let change = LeadershipChange { raft_group: HERE, leadership, term: Term(term) };
                shard.leadership.leadership_changed(change);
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
            assert_eq!(shard.partitions.owned().len(), 5_001);
        });
    }

    #[test]
    fn open_logs_follow_inherited_configs_and_the_producer_id_expiration() {
        on_a_shard(|bench| async move {
            let config = || bench.shard.partitions.get(ID).unwrap().log.config();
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
            shard.reassigned.open_adding_replica(&shard.images.current(), ID);
            bench.change(&[set(ConfigResource::Topic(TOPIC), "retention.ms")]).await;
            assert!(shard.partitions.get(ID).is_some());
            let cancel = MetadataRecord::CancelReassignment { topic: TOPIC, index: 0 };
            bench.change(&[cancel, begin(HERE)]).await;
            assert!(shard.partitions.get(ID).is_none());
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
            let leads = shard.partitions.get(ID).is_some_and(|there| there.state.borrow().leads());
            assert!(!leads, "another node has it");

            // As happens once its files are gone.
            shard.reassigned.open_adding_replica(&shard.images.current(), ID);
            bench.change(&[finish(HERE)]).await;
            let moved = shard.images.current().index;
            bench.run_until(|| bench.leads(0)).await;
            bench.write(0, 2_000).await;
            let bound = shard.leadership.bound_metadata(HERE);
            assert_eq!(bound, moved, "its first batch requires the reassignment's metadata");
        });
    }
}
