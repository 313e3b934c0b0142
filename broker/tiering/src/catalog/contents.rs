//! Builds the catalog objects from the state of a shard. They are stamped when they are written.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{TopicConfig, TopicOverrides};
use groups::GroupShard;
use metadata::{ConfigResource, Image, RaftGroupId, Topic};
use remote_log::{
    CatalogGroup, CatalogOffset, CatalogTopic, History, ManifestPartition, OffsetCatalog,
    PartitionOffsets, Settings, TopicCatalog,
};
use replica::{Partition, Partitions};
use runtime::task::yield_if_needed;

use crate::backup::{Destination, Policy};
use crate::schedule::{Mark, Schedule};

fn settings(values: &BTreeMap<String, String>) -> Settings {
    values.clone().into_iter().collect()
}

pub(crate) fn topic(image: &Image, topic: &Topic) -> CatalogTopic {
    let replicas = topic.partitions.first().map_or(1, |it| image.voters(it.group).len());
    // After a recovery, a topic has fewer replicas than it is meant to have.
    let replicas = replicas.max(image.redundancy.factor(topic.id).unwrap_or(0));
    CatalogTopic {
        id: topic.id.0,
        name: topic.name.to_string(),
        partitions: topic.partitions.len() as i32,
        replication_factor: replicas as i16,
        configs: settings(topic.overrides.as_map()),
    }
}

pub(crate) async fn topics(image: &Image) -> TopicCatalog {
    let mut topics = Vec::new();
    for topic in image.topics().filter(|topic| !topic.internal) {
        topics.push(self::topic(image, topic));
        yield_if_needed().await;
    }
    let defaults = TopicConfig::resolve(&TopicOverrides::default(), image.defaults());
    let default = |key: &config::Key| Some((key.name.to_owned(), defaults.text_of(key.name)?));
    let groups = image.configs.iter().filter_map(|(resource, values)| match resource {
        ConfigResource::Group(id) => Some((id.clone(), settings(values))),
        _ => None,
    });
    TopicCatalog {
        cluster_id: image.cluster_id.to_string(),
        topics,
        topic_defaults: config::topic_keys().filter_map(default).collect(),
        group_configs: groups.collect(),
        written_ms: 0,
    }
}

/// The description of each deletion's loss, by topic.
pub(crate) fn deletion_losses(image: &Image) -> BTreeMap<remote_log::TopicId, String> {
    image.deletion_losses.iter().map(|it| (it.topic.0, it.description.clone())).collect()
}

/// The offsets of a partition that this shard leads.
pub(crate) fn partition(
    image: &Image,
    partition: &Partition,
    schedule: &Schedule,
) -> ManifestPartition {
    let state = partition.state();
    let (policy, mark) = (Policy::of(&state, image), Mark::of(partition, image));
    let backed_up = || {
        let end = schedule
            .backup(partition.id, mark.leader_epoch, |it| it.uploaded_end(&state, policy, mark));
        end?.filter(|end| *end > state.earliest_offset())
    };
    ManifestPartition {
        start_offset: state.earliest_offset(),
        stable_offset: state.last_stable_offset(),
        end_offset: state.high_watermark(),
        uploaded_end: state.cold_end().or_else(backed_up).unwrap_or(0),
        is_uploaded: policy.destination != Destination::None,
        is_confirmed: false,
        history: history(partition).filter(|_| policy.destination != Destination::None),
    }
}

fn history(partition: &Partition) -> Option<History> {
    let state = partition.state();
    let epoch = state.epochs().epoch_of(state.high_watermark() - 1)?;
    let checksum = state.last_checksum();
    // The offset shows compaction under an earlier `cleanup.policy`.
    let is_compacted = state.config().cleanup_policy.compact || state.purge().offset() > 0;
    let may_end_in_gap = is_compacted && checksum.is_none();
    let epoch_max = if may_end_in_gap { state.leader_epoch() } else { epoch };
    Some(History { epoch, epoch_max, checksum })
}

/// One catalog for each Raft group that this shard leads, with the ends of its partitions' uploads.
pub(crate) async fn offsets(
    image: &Image,
    partitions: &Partitions,
    schedule: &Schedule,
) -> BTreeMap<RaftGroupId, (OffsetCatalog, Vec<i64>)> {
    let mut catalogs = BTreeMap::<_, (OffsetCatalog, Vec<i64>)>::new();
    for partition in partitions.owned() {
        yield_if_needed().await;
        let (id, state) = (partition.id, partition.state());
        let is_internal = image.topic_by_id(id.topic).is_none_or(|topic| topic.internal);
        if state.leads() && !state.is_untouched() && !is_internal {
            let empty = || (OffsetCatalog { partitions: Vec::new(), written_ms: 0 }, Vec::new());
            let (catalog, uploaded_ends) = catalogs.entry(state.group()).or_insert_with(empty);
            uploaded_ends.push(self::partition(image, &partition, schedule).uploaded_end);
            catalog.partitions.push(PartitionOffsets {
                topic: id.topic.0,
                index: id.index,
                start_offset: state.earliest_offset(),
                end_offset: state.high_watermark(),
            });
        }
    }
    catalogs
}

/// The group and the topic after which a coordinator's offsets continue.
pub(crate) type Cursor = (String, String);

/// The groups of one coordinator, with a cursor if they have reached about `bytes_max`; `None` unless
/// the coordinator stays loaded while they are read.
pub(crate) async fn groups(
    image: &Image,
    shard: &GroupShard,
    coordinator: i32,
    after: Option<Cursor>,
    bytes_max: usize,
) -> Option<(Vec<CatalogGroup>, Option<Cursor>)> {
    let next_group = |last: Option<&str>| {
        shard.inspect_partition(coordinator, |it| it.next_group(last).map(|group| group.id))
    };
    let (mut current, mut topic): (_, Option<Arc<str>>) = match after {
        Some((group, topic)) => (Some(group.into()), Some(topic.into())),
        None => (next_group(None)?, None),
    };
    let (mut groups, mut bytes) = (Vec::new(), 0);
    while let Some(group) = current {
        let mut offsets = Vec::new();
        while bytes < bytes_max
            && let Some(name) = shard
                .inspect_partition(coordinator, |it| it.next_topic(&group, topic.as_deref()))?
        {
            if let Some(id) = image.topic(&name).map(|topic| topic.id.0) {
                shard.inspect_partition(coordinator, |machine| {
                    for (index, it) in machine.commits(&group, &name, id) {
                        let metadata = it.metadata.as_deref().unwrap_or_default().to_owned();
                        bytes += size_of::<CatalogOffset>() + metadata.len();
                        offsets.push(CatalogOffset {
                            topic: id,
                            index,
                            offset: it.offset,
                            metadata,
                        });
                    }
                })?;
            }
            (topic, bytes) = (Some(name), bytes + group.len());
            yield_if_needed().await;
        }
        if !offsets.is_empty() {
            groups.push(CatalogGroup { id: group.to_string(), offsets });
        }
        if let Some(topic) = topic.take().filter(|_| bytes >= bytes_max) {
            return Some((groups, Some((group.to_string(), topic.to_string()))));
        }
        yield_if_needed().await;
        current = next_group(Some(&group))?;
    }
    Some((groups, None))
}
