//! The logs of partitions: adds partitions, finds offsets, deletes records and reports sizes.

use crate::client::{Client, by_leader, check_partition, name, narrowed, retry};
use crate::error::ClientError;
use crate::reading::{Isolation, Start};
use crate::topics::{EARLIEST, LATEST};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_response::MetadataResponsePartition;
use protocol::messages::{
    BrokerId, CreatePartitionsRequest, DeleteRecordsRequest, DescribeLogDirsRequest,
    ListOffsetsRequest,
};
use std::collections::BTreeMap;

const TIMEOUT_MS: i32 = 30_000;

/// Offsets by topic and partition.
pub type TopicOffsets = BTreeMap<(String, i32), i64>;

/// The size of one replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaSize {
    pub topic: String,
    pub partition: i32,
    pub node: i32,
    pub bytes: u64,
}

/// The partition requests of a client.
pub struct Partitions<'a> {
    client: &'a mut Client,
}

impl<'a> Partitions<'a> {
    pub fn of(client: &'a mut Client) -> Self {
        Self { client }
    }

    /// Adds partitions until the topic has `count`.
    pub fn create(
        &mut self,
        topic: &str,
        count: i32,
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let grown = CreatePartitionsTopic::default()
            .with_name(name(topic))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![grown])
            .with_timeout_ms(TIMEOUT_MS)
            .with_validate_only(validate_only);
        let response = self.client.any()?.call(&request)?;
        response.results.iter().try_for_each(|result| {
            let what = || format!("add partitions to topic {topic}");
            ClientError::check(what, result.error_code, result.error_message.as_deref())
        })
    }

    /// The offset at a position in every partition of a topic, or in one. It is always between the
    /// partition's start and end offsets.
    pub fn offsets(
        &mut self,
        topic: &str,
        partition: Option<i32>,
        position: Start,
    ) -> Result<BTreeMap<i32, i64>, ClientError> {
        retry(|| {
            let found = narrowed(self.client.look_up(topic, false)?, partition)?;
            self.client.offsets_from(&found, position, Isolation::ReadUncommitted)
        })
    }

    /// Connects to the advertised address of a live node.
    pub fn reach(&mut self, node: i32) -> Result<(), ClientError> {
        self.client.node(node).map(|_| ())
    }

    /// The end offsets of all topics, with one request per node. Partitions without a reachable
    /// leader are omitted.
    pub fn end_offsets(&mut self) -> Result<TopicOffsets, ClientError> {
        self.all_offsets(LATEST)
    }

    /// Like [`Partitions::end_offsets`], for the log start offsets.
    pub fn start_offsets(&mut self) -> Result<TopicOffsets, ClientError> {
        self.all_offsets(EARLIEST)
    }

    fn all_offsets(&mut self, timestamp: i64) -> Result<TopicOffsets, ClientError> {
        let mut requests: BTreeMap<i32, Vec<ListOffsetsTopic>> = BTreeMap::new();
        for mut topic in self.client.metadata()?.topics {
            topic.partitions.retain(|partition| partition.leader_id.0 >= 0);
            let ask = |partition: &MetadataResponsePartition| {
                ListOffsetsPartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_timestamp(timestamp)
            };
            for (leader, partitions) in by_leader(&topic, ask)? {
                let led = ListOffsetsTopic::default()
                    .with_name(topic.name.clone().unwrap_or_default())
                    .with_partitions(partitions);
                requests.entry(leader).or_default().push(led);
            }
        }
        let mut offsets = TopicOffsets::new();
        for (leader, topics) in requests {
            let request =
                ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics);
            let Ok(response) = self.client.node(leader).and_then(|node| node.call(&request)) else {
                continue;
            };
            for topic in response.topics {
                let found = topic.partitions.iter().filter(|it| it.error_code == 0);
                offsets.extend(
                    found.map(|it| ((topic.name.to_string(), it.partition_index), it.offset)),
                );
            }
        }
        Ok(offsets)
    }

    /// Deletes the records before these offsets and returns the new start offsets.
    pub fn delete_records(
        &mut self,
        topic: &str,
        before: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, i64>, ClientError> {
        retry(|| {
            let mut found = self.client.look_up(topic, false)?;
            before.keys().try_for_each(|partition| check_partition(&found, *partition))?;
            found.partitions.retain(|has| before.contains_key(&has.partition_index));
            let item = |partition: &MetadataResponsePartition| {
                DeleteRecordsPartition::default()
                    .with_partition_index(partition.partition_index)
                    .with_offset(before[&partition.partition_index])
            };
            let mut starts = BTreeMap::new();
            for (leader, partitions) in by_leader(&found, item)? {
                let led = DeleteRecordsTopic::default()
                    .with_name(name(topic))
                    .with_partitions(partitions);
                let request = DeleteRecordsRequest::default()
                    .with_topics(vec![led])
                    .with_timeout_ms(TIMEOUT_MS);
                let response = self.client.node(leader)?.call(&request)?;
                for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
                    let what = || format!("delete records of {topic}-{}", result.partition_index);
                    ClientError::check(what, result.error_code, None)?;
                    starts.insert(result.partition_index, result.low_watermark);
                }
            }
            Ok(starts)
        })
    }

    /// The sizes of the replicas of one topic or of all, on the nodes that can be reached.
    pub fn sizes(&mut self, topic: Option<&str>) -> Result<Vec<ReplicaSize>, ClientError> {
        let mut request = DescribeLogDirsRequest::default().with_topics(None);
        if let Some(topic) = topic {
            let found = self.client.topic(topic, false)?;
            let indexes = found.partitions.iter().map(|it| it.partition_index).collect();
            let wanted =
                DescribableLogDirTopic::default().with_topic(name(topic)).with_partitions(indexes);
            request.topics = Some(vec![wanted]);
        }
        let mut sizes = Vec::new();
        for node in self.client.live_nodes()? {
            let Ok(response) = self.client.node(node.id).and_then(|it| it.call(&request)) else {
                continue;
            };
            let what = || format!("read the log sizes of node {}", node.id);
            ClientError::check(what, response.error_code, None)?;
            for topic in response.results.iter().flat_map(|directory| &directory.topics) {
                let current = topic.partitions.iter().filter(|it| !it.is_future_key);
                sizes.extend(current.map(|it| ReplicaSize {
                    topic: topic.name.to_string(),
                    partition: it.partition_index,
                    node: node.id,
                    bytes: it.partition_size.try_into().unwrap_or(0),
                }));
            }
        }
        sizes.sort_by(|a, b| (&a.topic, a.partition, a.node).cmp(&(&b.topic, b.partition, b.node)));
        Ok(sizes)
    }
}
