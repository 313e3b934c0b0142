//! Fills read-only topics at given offsets and promotes them; see `protocol::copy`.
//!
//! No call here retries: an import retries for much longer than other commands do.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::copy::{self, CopyHeader};
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    CreateTopicsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    OffsetCommitRequest, ProduceRequest,
};
use protocol::{ErrorCode, StrBytes};

use crate::client::{Client, name};
use crate::error::ClientError;
use crate::group_admin::{OFFSET_COMMIT_BY_NAME_MAX, group_id};
use crate::reading::Isolation;
use crate::topics::{LATEST, NewTopic};

const TIMEOUT_MS: i32 = 30_000;
/// The id of no node; the client then uses its current connection.
const ANY_NODE: i32 = -1;

/// What a cluster has under a topic name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CopyState {
    Absent,
    /// A topic that is not a copy.
    Ordinary,
    /// A copy of this source that has not been promoted.
    ReadOnly(String),
    /// A copy of this source that has been promoted.
    Promoted(String),
}

/// Batches for one partition of a read-only topic.
#[derive(Clone, Debug)]
pub struct CopyPart<'a> {
    pub topic: &'a str,
    pub partition: i32,
    /// The append happens only if the log ends here.
    pub expected_end: i64,
    /// The log start offset after the append.
    pub log_start: i64,
    /// The log end offset after the append, unless the batches end later.
    pub end: i64,
    pub batches: &'a [Bytes],
}

/// The log end offset after a [`CopyPart`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyEnd {
    pub offset: i64,
    /// False if the log did not end where the part expected, so that nothing is known to be stored.
    pub is_committed: bool,
}

/// The offset of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedOffset {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

/// The requests of a client that copies topics into a Millrace cluster.
pub struct Copies {
    client: Client,
    /// The metadata of the last [`Copies::refresh`], with partitions in index order.
    topics: BTreeMap<String, MetadataResponseTopic>,
}

impl Copies {
    pub fn new(client: Client) -> Copies {
        Copies { client, topics: BTreeMap::new() }
    }

    /// The client, for other requests.
    pub fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// Looks up the leaders of all topics.
    pub fn refresh(&mut self) -> Result<(), ClientError> {
        let topics = self.client.metadata()?.topics.into_iter().map(|mut topic| {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
            (topic.name.clone().unwrap_or_default().to_string(), topic)
        });
        self.topics = topics.collect();
        Ok(())
    }

    /// The state of each topic according to one node, or to any.
    pub fn states(
        &mut self,
        node: Option<i32>,
        topics: &[&str],
    ) -> Result<Vec<CopyState>, ClientError> {
        let resources = topics.iter().map(|topic| {
            let resource = DescribeConfigsResource::default().with_resource_name(text(topic));
            resource.with_resource_type(copy::RESOURCE_TYPE)
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        let response = self.client.node(node.unwrap_or(ANY_NODE))?.call(&request)?;
        let states = response.results.iter().map(|result| {
            if result.error_code == ErrorCode::UnknownTopicOrPartition.code() {
                return Ok(CopyState::Absent);
            }
            let is_foreign = result.error_code == ErrorCode::InvalidRequest.code();
            let message = is_foreign.then_some("the target is not Millrace, or an older release");
            let what = || format!("look up topic {}", result.resource_name);
            ClientError::check(what, result.error_code, message)?;
            let value =
                |key: &str| result.configs.iter().find(|it| *it.name == *key)?.value.as_deref();
            Ok(match (value(copy::SOURCE_KEY), value(copy::READ_ONLY_KEY)) {
                (Some(source), Some("true")) => CopyState::ReadOnly(source.to_owned()),
                (Some(source), _) => CopyState::Promoted(source.to_owned()),
                (None, _) => CopyState::Ordinary,
            })
        });
        states.collect()
    }

    /// Creates read-only topics, each with the identity of its source. Skips those that exist.
    pub fn create(
        &mut self,
        topics: &[(NewTopic, &str)],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let config = |(key, value): (&str, &str)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let topics = topics.iter().map(|(new, source)| {
            let configs = new.configs.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            CreatableTopic::default()
                .with_name(name(&new.name))
                .with_num_partitions(new.partitions.unwrap_or(-1))
                .with_replication_factor(new.replication.unwrap_or(-1))
                .with_configs(configs.chain([(copy::SOURCE_KEY, *source)]).map(config).collect())
        });
        let request = CreateTopicsRequest::default().with_topics(topics.collect());
        let request = request.with_timeout_ms(TIMEOUT_MS).with_validate_only(validate_only);
        let response = self.client.any()?.call(&request)?;
        let results = response.topics.iter();
        results.filter(|it| it.error_code != ErrorCode::TopicAlreadyExists.code()).try_for_each(
            |it| {
                let is_denied = it.error_code == ErrorCode::ClusterAuthorizationFailed.code();
                let message = is_denied.then_some("copying topics needs Alter on the cluster");
                let what = || format!("create topic {}", it.name.0);
                ClientError::check(what, it.error_code, message.or(it.error_message.as_deref()))
            },
        )
    }

    /// The leader of a partition as of the last [`Copies::refresh`].
    pub fn leader(&self, topic: &str, partition: i32) -> Result<i32, ClientError> {
        let found = self.topics.get(topic).and_then(|it| it.partitions.get(partition as usize));
        let leader = found.map(|it| it.leader_id.0).filter(|leader| *leader >= 0);
        leader.ok_or_else(|| ClientError::NoLeader { topic: topic.to_owned(), partition })
    }

    /// Sends parts to their leader in one request, and returns a result for each.
    pub fn append(
        &mut self,
        leader: i32,
        parts: &[CopyPart<'_>],
    ) -> Result<Vec<Result<CopyEnd, ClientError>>, ClientError> {
        let topics = parts.iter().map(|part| {
            let CopyPart { expected_end, log_start, end, .. } = *part;
            let bytes: usize = part.batches.iter().map(Bytes::len).sum();
            let mut records = Vec::with_capacity(size_of::<CopyHeader>() + bytes);
            CopyHeader { expected_end, log_start, end }.put(&mut records);
            part.batches.iter().for_each(|batch| records.extend_from_slice(batch));
            let data = PartitionProduceData::default().with_index(part.partition);
            let id = self.topics.get(part.topic).map(|topic| topic.topic_id);
            TopicProduceData::default()
                .with_topic_id(id.unwrap_or_default())
                .with_partition_data(vec![data.with_records(Some(records.into()))])
        });
        let request = ProduceRequest::default().with_topic_data(topics.collect());
        let request = request.with_acks(copy::ACKS).with_timeout_ms(TIMEOUT_MS);
        let response = self.client.node(leader)?.call(&request)?;
        let mut results = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let ends = parts.iter().map(|&CopyPart { topic, partition, .. }| {
            let missing = || ClientError::NoLeader { topic: topic.to_owned(), partition };
            let result = results.next().ok_or_else(missing)?;
            let is_committed = result.error_code != ErrorCode::OffsetOutOfRange.code();
            if is_committed {
                let what = || format!("copy to {topic}-{partition}");
                ClientError::check(what, result.error_code, result.error_message.as_deref())?;
            }
            Ok(CopyEnd { offset: result.base_offset, is_committed })
        });
        Ok(ends.collect())
    }

    /// Commits offsets, sorted by topic, for a group without members. They carry no leader epoch:
    /// a consumer would ignore this cluster's metadata until its epochs passed the source's.
    pub fn commit(&mut self, group: &str, offsets: &[CopiedOffset]) -> Result<(), ClientError> {
        let topics = offsets.chunk_by(|a, b| a.topic == b.topic).map(|offsets| {
            let partitions = offsets.iter().map(|it| {
                OffsetCommitRequestPartition::default()
                    .with_partition_index(it.partition)
                    .with_committed_offset(it.offset)
                    .with_committed_metadata(Some(text(&it.metadata)))
            });
            let topic = OffsetCommitRequestTopic::default().with_name(name(&offsets[0].topic));
            topic.with_partitions(partitions.collect())
        });
        let request = OffsetCommitRequest::default().with_group_id(group_id(group));
        let request = request.with_topics(topics.collect());
        let response =
            self.client.coordinator(group)?.call_up_to(&request, OFFSET_COMMIT_BY_NAME_MAX)?;
        response.topics.iter().flat_map(|topic| &topic.partitions).try_for_each(|result| {
            let has_members = result.error_code == ErrorCode::UnknownMemberId.code();
            let code =
                if has_members { ErrorCode::NonEmptyGroup.code() } else { result.error_code };
            ClientError::check(|| format!("commit the offsets of group {group}"), code, None)
        })
    }

    /// Opens topics to producers, and keeps the cluster from handing out lower producer ids.
    pub fn promote(&mut self, topics: &[&str], next_producer_id: i64) -> Result<(), ClientError> {
        let config = AlterableConfig::default().with_name(text(copy::PROMOTE_KEY));
        let config = config.with_value(Some(text(&next_producer_id.to_string())));
        let resources = topics.iter().map(|topic| {
            let resource = AlterConfigsResource::default().with_resource_name(text(topic));
            resource.with_resource_type(copy::RESOURCE_TYPE).with_configs(vec![config.clone()])
        });
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        self.client.any()?.call(&request)?.responses.iter().try_for_each(|result| {
            let what = || format!("promote topic {}", result.resource_name);
            ClientError::check(what, result.error_code, result.error_message.as_deref())
        })
    }

    /// The last stable offset of each partition of a topic.
    pub fn stable_offsets(&mut self, topic: &str) -> Result<BTreeMap<i32, i64>, ClientError> {
        let unknown = || ClientError::NoLeader { topic: topic.to_owned(), partition: 0 };
        let topic = self.topics.get(topic).ok_or_else(unknown)?;
        self.client.offsets(topic, LATEST, Isolation::ReadCommitted)
    }
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
