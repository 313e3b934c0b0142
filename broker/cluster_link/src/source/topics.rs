//! Reads the topics of the source: their partitions, leaders, configs and offsets.

use std::collections::BTreeMap;

use context::excerpt;
use metadata::TopicId;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{
    BrokerId, DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest, TopicName,
};
use protocol::{ErrorCode, StrBytes};
use runtime::task::yield_if_slice_used;

use super::{Connection, Source};
use crate::error::SourceError;

const TOPIC_RESOURCE: i8 = 2;
/// A response has about 2 KiB per topic.
const TOPICS_PER_CONFIG_REQUEST_MAX: usize = 100;

/// The leader of a source partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub broker: i32,
    pub epoch: i32,
}

/// A topic of the source.
#[derive(Clone, Debug)]
pub(crate) struct SourceTopic {
    /// Zero if the source has no topic ids.
    pub id: TopicId,
    pub is_internal: bool,
    pub replicas: usize,
    /// By partition.
    pub leaders: Vec<Option<Leader>>,
}

impl SourceTopic {
    fn of(topic: &MetadataResponseTopic) -> SourceTopic {
        let mut leaders = vec![None; topic.partitions.len()];
        for partition in topic.partitions.iter().filter(|it| it.leader_id.0 >= 0) {
            if let Some(leader) = leaders.get_mut(partition.partition_index as usize) {
                *leader =
                    Some(Leader { broker: partition.leader_id.0, epoch: partition.leader_epoch });
            }
        }
        // A partition that is being reassigned has more replicas than the topic.
        let replicas = topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(1);
        let id = TopicId(topic.topic_id.into_bytes());
        SourceTopic { id, is_internal: topic.is_internal, replicas, leaders }
    }

    /// Adds the partitions and the later leaders that another broker knows.
    fn merge(&mut self, other: SourceTopic) {
        self.leaders.resize(self.leaders.len().max(other.leaders.len()), None);
        for (known, leader) in self.leaders.iter_mut().zip(other.leaders) {
            if leader.map(|it| it.epoch) > known.map(|it| it.epoch) {
                *known = leader;
            }
        }
    }

    /// Whether this is another incarnation than the one with id `known`.
    pub(crate) fn replaces(&self, known: TopicId) -> bool {
        self.id != known && self.id != TopicId::ZERO && known != TopicId::ZERO
    }
}

/// A Metadata response: each topic or its error code.
#[derive(Default)]
pub(crate) struct SourceTopics(BTreeMap<String, Result<SourceTopic, i16>>);

impl SourceTopics {
    /// Reads the named topics, or all.
    pub(crate) async fn read(
        source: &Source,
        connection: &mut Connection,
        names: Option<&[&str]>,
    ) -> Result<SourceTopics, SourceError> {
        let named = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        let request = MetadataRequest::default()
            .with_topics(names.map(|names| names.iter().map(named).collect()))
            .with_allow_auto_topic_creation(false);
        let response = connection.call(&request).await?;
        source.note_brokers(&response);
        let mut topics = BTreeMap::new();
        for topic in response.topics {
            let found = match topic.error_code {
                0 if !topic.partitions.is_empty() => Ok(SourceTopic::of(&topic)),
                0 => Err(ErrorCode::LeaderNotAvailable.code()),
                code => Err(code),
            };
            topics.extend(topic.name.map(|name| (name.to_string(), found)));
            yield_if_slice_used().await;
        }
        Ok(SourceTopics(topics))
    }

    /// Adds the response of another broker.
    pub(super) async fn merge(&mut self, other: SourceTopics) -> Result<(), SourceError> {
        for (name, found) in other.0 {
            self.add(name, found)?;
            yield_if_slice_used().await;
        }
        Ok(())
    }

    /// A broker that fails to describe a topic may know more of it, so its error prevails.
    fn add(&mut self, name: String, found: Result<SourceTopic, i16>) -> Result<(), SourceError> {
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let known = self.0.entry(name.clone()).or_insert(Err(unknown));
        match (known, found) {
            (Ok(known), Ok(topic)) if topic.replaces(known.id) => {
                let what = format!("the id of topic {}", excerpt(&name));
                return Err(SourceError::Disagreement(what));
            }
            (Ok(known), Ok(topic)) => known.merge(topic),
            (Err(code), _) if *code != unknown => {}
            (_, Err(code)) if code == unknown => {}
            (known, found) => *known = found,
        }
        Ok(())
    }

    /// A topic, or a sentence that says why it is unavailable.
    pub(crate) fn get(&self, name: &str) -> Result<&SourceTopic, String> {
        let shown = excerpt(name);
        match self.0.get(name) {
            Some(Ok(topic)) => Ok(topic),
            Some(&Err(code)) if code != ErrorCode::UnknownTopicOrPartition.code() => {
                let what = format!("the metadata request for topic {shown}");
                Err(SourceError::Rejected { what, code }.to_string())
            }
            _ => {
                Err(format!("topic {shown} does not exist in the source, or is not visible there"))
            }
        }
    }

    /// Whether the source has stated that a topic does not exist.
    pub(crate) fn is_unknown(&self, name: &str) -> bool {
        matches!(self.0.get(name), Some(&Err(code)) if code == ErrorCode::UnknownTopicOrPartition.code())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

/// The effective value of a topic config in the source.
#[derive(Clone, Debug)]
pub(crate) struct SourceConfig {
    pub key: String,
    pub value: String,
    /// The topic sets it, and does not inherit it.
    pub is_override: bool,
}

/// The configs of each topic, in the order of `names`.
pub(crate) async fn describe_configs(
    connection: &mut Connection,
    names: &[&str],
) -> Result<Vec<Result<Vec<SourceConfig>, SourceError>>, SourceError> {
    let mut all = Vec::with_capacity(names.len());
    for names in names.chunks(TOPICS_PER_CONFIG_REQUEST_MAX) {
        let resources = names.iter().map(|name| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(topic_name(name).0)
                .with_configuration_keys(None)
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        let results = connection.call(&request).await?.results;
        all.extend(names.iter().map(|name| {
            let result = results.iter().find(|it| it.resource_name.as_str() == *name);
            let code = result.map_or(ErrorCode::UnknownServerError.code(), |it| it.error_code);
            SourceError::check(code, || format!("DescribeConfigs of topic {}", excerpt(name)))?;
            let entries = result.into_iter().flat_map(|it| &it.configs).filter_map(|entry| {
                let is_override = entry.config_source == config::ConfigSource::DynamicTopic.wire();
                let value = entry.value.as_ref()?.to_string();
                Some(SourceConfig { key: entry.name.to_string(), value, is_override })
            });
            Ok(entries.collect())
        }));
    }
    Ok(all)
}

/// An end of a log, as the timestamp that ListOffsets takes for it.
#[derive(Clone, Copy)]
pub(crate) enum Bound {
    Start = -2,
    End = -1,
}

/// One bound of each partition that a broker leads, in the order of `partitions`. Each is given by
/// topic, index and leader epoch.
pub(crate) async fn list_offsets(
    connection: &mut Connection,
    partitions: &[(&str, i32, i32)],
    bound: Bound,
) -> Result<Vec<Result<i64, SourceError>>, SourceError> {
    let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|of_topic| {
        let partitions = of_topic.iter().map(|(_, index, epoch)| {
            ListOffsetsPartition::default()
                .with_partition_index(*index)
                .with_current_leader_epoch(*epoch)
                .with_timestamp(bound as i64)
        });
        ListOffsetsTopic::default()
            .with_name(topic_name(of_topic[0].0))
            .with_partitions(partitions.collect())
    });
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics.collect());
    let response = connection.call(&request).await?;
    let mut found = BTreeMap::new();
    for topic in &response.topics {
        let name = topic.name.as_str();
        found.extend(topic.partitions.iter().map(|it| ((name, it.partition_index), it)));
    }
    let offset_of = |(name, index, _): &(&str, i32, i32)| {
        let (code, offset) = match found.get(&(*name, *index)) {
            Some(it) if it.error_code != 0 || it.offset >= 0 => (it.error_code, it.offset),
            _ => (ErrorCode::OffsetNotAvailable.code(), -1),
        };
        SourceError::check(code, || format!("ListOffsets of {name}-{index}")).map(|()| offset)
    };
    Ok(partitions.iter().map(offset_of).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A topic with these leader epochs; -1 stands for no leader.
    fn topic(id: u8, epochs: &[i32]) -> SourceTopic {
        let leader = |epoch: &i32| (*epoch >= 0).then_some(Leader { broker: 1, epoch: *epoch });
        let leaders = epochs.iter().map(leader).collect();
        SourceTopic { id: TopicId([id; 16]), is_internal: false, replicas: 1, leaders }
    }

    #[test]
    fn the_responses_of_brokers_add_up_in_any_order() {
        let unknown = Err(ErrorCode::UnknownTopicOrPartition.code());
        let mut responses = [unknown, Ok(topic(1, &[4, 2])), Ok(topic(1, &[3, -1, 0]))];
        for _ in 0..responses.len() {
            let mut all = SourceTopics::default();
            responses.iter().for_each(|it| all.add("t".into(), it.clone()).unwrap());
            assert_eq!(all.get("t").unwrap().leaders, topic(1, &[4, 2, 0]).leaders);
            responses.rotate_left(1);
        }
    }

    #[test]
    fn another_id_or_an_error_of_one_broker_is_not_overruled() {
        let mut all = SourceTopics::default();
        all.add("t".into(), Ok(topic(1, &[0]))).unwrap();
        assert!(all.add("t".into(), Ok(topic(2, &[0]))).is_err());
        all.add("t".into(), Err(ErrorCode::LeaderNotAvailable.code())).unwrap();
        all.add("t".into(), Ok(topic(1, &[0]))).unwrap();
        assert!(all.get("t").unwrap_err().contains("LEADER_NOT_AVAILABLE"));
    }
}
