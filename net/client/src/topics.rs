//! Topics: create, list, describe, delete.

use crate::client::{Client, by_leader, name, retry};
use crate::error::ClientError;
use crate::reading::Isolation;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use protocol::messages::{
    BrokerId, CreateTopicsRequest, DeleteTopicsRequest, DescribeConfigsRequest, ListOffsetsRequest,
};
use protocol::{ApiKey, ErrorCode, StrBytes, Uuid};
use std::collections::{BTreeMap, BTreeSet};

const TIMEOUT_MS: i32 = 30_000;

/// The result of a deletion, which first uploads a topic that is tiered or backed up.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Deleted {
    /// The topic's id; nil if the broker is too old to report it.
    pub id: Uuid,
    /// The last uploads have not ended yet.
    pub is_uploading: bool,
    /// What the object store lacks of the topic, as a sentence.
    pub loss: Option<String>,
}
const TOPIC_RESOURCE: i8 = 2;
/// The config source of a value that is set on the topic itself.
const SOURCE_TOPIC: i8 = 1;
pub(crate) const EARLIEST: i64 = -2;
pub(crate) const LATEST: i64 = -1;

#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    /// The broker's `num.partitions` if absent.
    pub partitions: Option<i32>,
    /// The broker's `default.replication.factor` if absent.
    pub replication: Option<i16>,
    pub configs: Vec<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub partitions: usize,
    pub replication: usize,
    pub internal: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicDescription {
    pub topic: Topic,
    pub partitions: Vec<Partition>,
    /// The configs that are set on the topic itself.
    pub configs: Vec<TopicConfig>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub index: i32,
    /// -1 if the partition has no leader.
    pub leader: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    /// First offset that can be read; -1 without a reachable leader.
    pub start_offset: i64,
    /// The offset of the next record; -1 without a reachable leader.
    pub end_offset: i64,
}

/// Offsets by partition.
pub(crate) type Offsets = BTreeMap<i32, i64>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    pub name: String,
    pub value: String,
}

impl Client {
    pub fn create_topic(&mut self, new: &NewTopic) -> Result<(), ClientError> {
        self.create_topic_reporting_factor(new).map(drop)
    }

    /// Like [`Self::create_topic`], and returns the topic's replication factor. The broker reports
    /// its default only to a user who may describe the topic's configs.
    pub fn create_topic_reporting_factor(
        &mut self,
        new: &NewTopic,
    ) -> Result<Option<i16>, ClientError> {
        let configs = new.configs.iter().map(|(name, value)| {
            let value = StrBytes::from_string(value.clone());
            CreatableTopicConfig::default()
                .with_name(StrBytes::from_string(name.clone()))
                .with_value(Some(value))
        });
        let topic = CreatableTopic::default()
            .with_name(name(&new.name))
            .with_num_partitions(new.partitions.unwrap_or(-1))
            .with_replication_factor(new.replication.unwrap_or(-1))
            .with_configs(configs.collect());
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
        let response = self.any()?.call(&request)?;
        response.topics.iter().try_for_each(|created| {
            let what = || format!("create topic {}", new.name);
            ClientError::check(what, created.error_code, created.error_message.as_deref())
        })?;
        let reported = response.topics.first().map(|created| created.replication_factor);
        Ok(reported.filter(|factor| *factor > 0).or(new.replication))
    }

    pub fn delete_topic(&mut self, topic: &str) -> Result<(), ClientError> {
        self.delete_topic_with_report(topic).map(drop)
    }

    /// Like [`Client::delete_topic`], with the outcome of the topic's last uploads.
    pub fn delete_topic_with_report(&mut self, topic: &str) -> Result<Deleted, ClientError> {
        let request = DeleteTopicsRequest::default().with_timeout_ms(TIMEOUT_MS);
        let connection = self.any()?;
        // From version 6 topics are named one by one, so that an id can stand for a name.
        let request = match connection.version_up_to(ApiKey::DeleteTopics, i16::MAX)? >= 6 {
            true => {
                request.with_topics(vec![DeleteTopicState::default().with_name(Some(name(topic)))])
            }
            false => request.with_topic_names(vec![name(topic)]),
        };
        let response = connection.call(&request)?;
        response.responses.iter().try_fold(Deleted::default(), |_, deleted| {
            let what = || format!("delete topic {topic}");
            // Kafka's message for this case misleadingly mentions a server and a partition.
            let missing = deleted.error_code == ErrorCode::UnknownTopicOrPartition.code();
            let message = deleted.error_message.as_deref().filter(|_| !missing);
            ClientError::check(what, deleted.error_code, message)?;
            let is_uploading = message == Some(protocol::store::STILL_UPLOADING);
            let loss = message.filter(|it| !is_uploading && !it.is_empty()).map(str::to_owned);
            Ok(Deleted { id: deleted.topic_id, is_uploading, loss })
        })
    }

    /// All topics by name.
    pub fn topics(&mut self) -> Result<Vec<Topic>, ClientError> {
        let mut topics: Vec<Topic> = self.metadata()?.topics.iter().map(summary).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(topics)
    }

    pub fn describe_topic(&mut self, topic: &str) -> Result<TopicDescription, ClientError> {
        let (found, starts, ends) = self.bounds(topic)?;
        let mut partitions: Vec<Partition> = found
            .partitions
            .iter()
            .map(|partition| Partition {
                index: partition.partition_index,
                leader: partition.leader_id.0,
                leader_epoch: partition.leader_epoch,
                replicas: ids(&partition.replica_nodes),
                in_sync: ids(&partition.isr_nodes),
                start_offset: starts.get(&partition.partition_index).copied().unwrap_or(-1),
                end_offset: ends.get(&partition.partition_index).copied().unwrap_or(-1),
            })
            .collect();
        partitions.sort_by_key(|partition| partition.index);
        Ok(TopicDescription {
            topic: summary(&found),
            partitions,
            configs: self.topic_configs(topic)?,
        })
    }

    /// A topic with the start and end offsets of those partitions that have a reachable leader.
    pub(crate) fn bounds(
        &mut self,
        topic: &str,
    ) -> Result<(MetadataResponseTopic, Offsets, Offsets), ClientError> {
        match retry(|| self.try_bounds(topic, false)) {
            // Without a metadata majority, nodes go on naming a leader that has stepped down.
            Err(error) if is_not_leader(&error) => self.try_bounds(topic, true),
            bounds => bounds,
        }
    }

    /// With `is_last`, a partition whose leader denies that it leads counts as having none.
    fn try_bounds(
        &mut self,
        topic: &str,
        is_last: bool,
    ) -> Result<(MetadataResponseTopic, Offsets, Offsets), ClientError> {
        let mut found = self.look_up(topic, false)?;
        let leaders: BTreeSet<i32> =
            found.partitions.iter().map(|partition| partition.leader_id.0).collect();
        let (mut starts, mut ends) = (Offsets::new(), Offsets::new());
        let mut asked = MetadataResponseTopic::default().with_name(found.name.clone());
        for leader in leaders.into_iter().filter(|leader| *leader >= 0) {
            // Metadata names a dead leader for a few more seconds; do not wait for that.
            if self.node(leader).is_err() {
                continue;
            }
            let mut led =
                Vec::from_iter(found.partitions.iter_mut().filter(|it| it.leader_id.0 == leader));
            for partitions in led.chunks_mut(if is_last { 1 } else { usize::MAX }) {
                asked.partitions = partitions.iter().map(|it| (**it).clone()).collect();
                match self.offsets(&asked, EARLIEST, Isolation::ReadUncommitted) {
                    Err(error) if is_last && is_not_leader(&error) => {
                        partitions[0].leader_id = BrokerId(-1);
                        continue;
                    }
                    offsets => starts.extend(offsets?),
                }
                ends.extend(self.offsets(&asked, LATEST, Isolation::ReadUncommitted)?);
            }
        }
        Ok((found, starts, ends))
    }

    /// The configs that are set on the topic itself.
    pub(crate) fn topic_configs(&mut self, topic: &str) -> Result<Vec<TopicConfig>, ClientError> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(StrBytes::from_string(topic.to_owned()))
            .with_configuration_keys(None);
        let response =
            self.ask(&DescribeConfigsRequest::default().with_resources(vec![resource]))?;
        let mut configs = Vec::new();
        for result in response.results {
            let what = || format!("read the configuration of topic {topic}");
            ClientError::check(what, result.error_code, result.error_message.as_deref())?;
            let own =
                result.configs.into_iter().filter(|config| config.config_source == SOURCE_TOPIC);
            configs.extend(own.map(|config| TopicConfig {
                name: config.name.to_string(),
                value: config.value.map(|value| value.to_string()).unwrap_or_default(),
            }));
        }
        configs.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(configs)
    }

    /// The offset for a timestamp (or -1 for the end, -2 for the beginning) in every partition; -1
    /// where no record is that recent. Does not retry.
    ///
    /// Errors: `NoLeader` if a partition has no leader.
    pub(crate) fn offsets(
        &mut self,
        topic: &MetadataResponseTopic,
        timestamp: i64,
        isolation: Isolation,
    ) -> Result<Offsets, ClientError> {
        let topic_name = topic.name.clone().unwrap_or_default();
        let ask = |partition: &MetadataResponsePartition| {
            ListOffsetsPartition::default()
                .with_partition_index(partition.partition_index)
                .with_current_leader_epoch(-1)
                .with_timestamp(timestamp)
        };
        let mut offsets = BTreeMap::new();
        for (leader, partitions) in by_leader(topic, ask)? {
            let requested = ListOffsetsTopic::default()
                .with_name(topic_name.clone())
                .with_partitions(partitions);
            let request = ListOffsetsRequest::default()
                .with_replica_id(BrokerId(-1))
                .with_isolation_level(isolation as i8)
                .with_topics(vec![requested]);
            let response = self.node(leader)?.call(&request)?;
            for found in response.topics.iter().flat_map(|topic| &topic.partitions) {
                let what =
                    || format!("look up offsets of {}-{}", topic_name.0, found.partition_index);
                ClientError::check(what, found.error_code, None)?;
                offsets.insert(found.partition_index, found.offset);
            }
        }
        Ok(offsets)
    }
}

fn is_not_leader(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable))
}

fn summary(topic: &MetadataResponseTopic) -> Topic {
    Topic {
        name: topic.name.as_ref().map(|name| name.to_string()).unwrap_or_default(),
        id: topic.topic_id,
        partitions: topic.partitions.len(),
        replication: topic
            .partitions
            .iter()
            .map(|partition| partition.replica_nodes.len())
            .max()
            .unwrap_or(0),
        internal: topic.is_internal,
    }
}

fn ids(nodes: &[BrokerId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0).collect()
}

#[cfg(test)]
mod tests {
    use crate::{Client, mock_cluster};

    #[test]
    fn a_topic_is_described_even_if_a_leader_is_missing_or_has_just_died() {
        let (address, cluster) = mock_cluster::start(1, &[1, -1, 2]);
        let nobody_listens = 1;
        cluster.lock().unwrap().nodes.insert(2, nobody_listens);
        let described = Client::connect(&address).unwrap().describe_topic("t").unwrap();
        let shown = described.partitions.iter().map(|p| (p.leader, p.start_offset, p.end_offset));
        assert_eq!(shown.collect::<Vec<_>>(), [(1, 0, 0), (-1, -1, -1), (2, -1, -1)]);
    }
}
