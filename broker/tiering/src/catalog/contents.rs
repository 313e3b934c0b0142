//! Builds the catalog objects from the state of a shard. They are stamped when they are written.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::{TopicConfig, TopicOverrides};
use groups::GroupShard;
use metadata::{ConfigResource, Image, RaftGroupId};
use remote_log::{
    CatalogGroup, CatalogOffset, CatalogTopic, GroupCatalog, OffsetCatalog, PartitionOffsets,
    Settings, TopicCatalog,
};
use replica::Partitions;
use runtime::task::yield_if_needed;

use crate::backup::Policy;
use crate::schedule::{Mark, Schedule};

fn settings(values: &BTreeMap<String, String>) -> Settings {
    values.clone().into_iter().collect()
}

pub(crate) async fn topics(image: &Image) -> TopicCatalog {
    let mut topics = Vec::new();
    for topic in image.topics().filter(|topic| !topic.internal) {
        let replicas = topic.partitions.first().map_or(1, |it| image.voters(it.group).len());
        topics.push(CatalogTopic {
            id: topic.id.0,
            name: topic.name.to_string(),
            partitions: topic.partitions.len() as i32,
            replication_factor: replicas as i16,
            configs: settings(topic.overrides.as_map()),
        });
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
            let backed_up = || {
                let (policy, mark) = (Policy::of(&state, image), Mark::of(&partition, image));
                schedule
                    .backup(id, mark.leader_epoch, |it| it.uploaded_end(&state, policy, mark))?
            };
            let backed_up = || backed_up().filter(|end| *end > state.earliest_offset());
            uploaded_ends.push(state.cold_end().or_else(backed_up).unwrap_or(0));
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

/// The groups of one coordinator; `None` unless it stays loaded while they are read.
pub(crate) async fn groups(
    image: &Image,
    shard: &GroupShard,
    coordinator: i32,
) -> Option<GroupCatalog> {
    let (mut groups, mut last) = (Vec::new(), None::<Arc<str>>);
    while let Some(group) =
        shard.inspect_partition(coordinator, |it| it.next_group(last.as_deref()))?
    {
        let (mut offsets, mut topic) = (Vec::new(), None::<Arc<str>>);
        while let Some(name) =
            shard.inspect_partition(coordinator, |it| it.next_topic(&group.id, topic.as_deref()))?
        {
            if let Some(id) = image.topic(&name).map(|topic| topic.id.0) {
                shard.inspect_partition(coordinator, |it| {
                    let committed = it.commits(&group.id, &name, id);
                    offsets.extend(committed.map(|(index, it)| CatalogOffset {
                        topic: id,
                        index,
                        offset: it.offset,
                        metadata: it.metadata.as_deref().unwrap_or_default().to_owned(),
                    }));
                })?;
            }
            topic = Some(name);
            yield_if_needed().await;
        }
        if !offsets.is_empty() {
            groups.push(CatalogGroup { id: group.id.to_string(), offsets });
        }
        last = Some(group.id);
        yield_if_needed().await;
    }
    Some(GroupCatalog { groups, written_ms: 0 })
}
