//! Requests that `client` does not offer, in versions that the first release serves.
//!
//! Each is repeated unchanged until it succeeds, so it survives restarts and leader changes.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use client::{Client, ClientError, Connection};
use protocol::messages::create_partitions_request::CreatePartitionsTopic;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::incremental_alter_configs_request as alter;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::offset_commit_request as commit;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::*;
use protocol::{ApiRequest, StrBytes};
use record::{BatchBuilder, ProducerFields};

/// The bound of every wait.
pub const TIMEOUT: Duration = Duration::from_secs(60);
/// Types of resources that have configs.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;

const REQUEST_TIMEOUT_MS: i32 = 10_000;
/// The last versions that identify topics by name.
const DATA_BY_NAME_MAX: i16 = 12;
const COMMIT_BY_NAME_MAX: i16 = 9;
/// The last version of FindCoordinator with a single key.
const SINGLE_KEY_MAX: i16 = 3;
const FORMAT_FEATURE: &str = "millrace.format.version";

/// A topic's name and a partition's index.
pub type Partition<'a> = (&'a str, i32);

#[derive(Clone)]
pub struct Requests {
    /// The client address of each node; node ids count from 1.
    pub addresses: Vec<String>,
}

/// Repeats `attempt` until it succeeds; after [`TIMEOUT`] returns its last error.
pub fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let mut last = anyhow!("not attempted");
    testkit::poll(TIMEOUT, || attempt().map_err(|error| last = error).ok()).ok_or(last)
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn check(what: &str, code: i16) -> Result<()> {
    Ok(ClientError::check(|| what.to_owned(), code, None)?)
}

impl Requests {
    pub fn new(addresses: Vec<String>) -> Requests {
        Requests { addresses }
    }

    pub fn client(&self) -> Result<Client> {
        Ok(Client::connect(&self.addresses.join(","))?)
    }

    /// Sends a request once, to the first node that accepts a connection.
    pub fn call<T: ApiRequest>(&self, request: &T, version_max: i16) -> Result<T::Response> {
        let connection = self.addresses.iter().find_map(|address| Connection::open(address).ok());
        Ok(connection.context("no node accepts connections")?.call_up_to(request, version_max)?)
    }

    fn node(&self, id: BrokerId) -> Result<Connection> {
        let address = usize::try_from(id.0 - 1).ok().and_then(|index| self.addresses.get(index));
        Ok(Connection::open(address.with_context(|| format!("there is no node {}", id.0))?)?)
    }

    pub fn leader(&self, (topic, index): Partition<'_>) -> Result<Connection> {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(text(topic))));
        let response =
            self.call(&MetadataRequest::default().with_topics(Some(vec![topic])), i16::MAX)?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let partition = partitions.find(|partition| partition.partition_index == index);
        self.node(partition.context("unknown partition")?.leader_id)
    }

    pub fn coordinator(&self, group: &str) -> Result<Connection> {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        let response = self.call(&request, SINGLE_KEY_MAX)?;
        check("find the coordinator", response.error_code)?;
        self.node(response.node_id)
    }

    pub fn wait_until_registered(&self) -> Result<()> {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        self.addresses.iter().try_for_each(|address| {
            retry(|| {
                let known = Connection::open(address)?.call(&request)?.brokers.len();
                ensure!(known == self.addresses.len(), "{address} knows {known} nodes");
                Ok(())
            })
        })
    }

    /// The finalized and the latest supported format version of a node. The first release reports
    /// neither.
    pub fn format_versions(&self, index: usize) -> Result<(i16, i16)> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("upgrade"))
            .with_client_software_version(text("1"));
        let response = retry(|| Ok(Connection::open(&self.addresses[index])?.call(&request)?))?;
        let finalized = response.finalized_features.iter().find(|it| &*it.name == FORMAT_FEATURE);
        let supported = response.supported_features.iter().find(|it| &*it.name == FORMAT_FEATURE);
        Ok((
            finalized.map_or(1, |it| it.max_version_level),
            supported.map_or(1, |it| it.max_version),
        ))
    }

    /// Waits until every node has finalized its latest format version, and returns it.
    pub fn wait_until_finalized(&self) -> Result<i16> {
        (0..self.addresses.len()).try_fold(0, |_, index| {
            retry(|| {
                let (finalized, latest) = self.format_versions(index)?;
                ensure!(finalized == latest, "format version {latest} is not finalized");
                Ok(latest)
            })
        })
    }

    pub fn new_producer(&self) -> Result<ProducerFields> {
        self.init_producer(None)
    }

    /// Writes a batch in a transaction of its own, on a single node.
    pub fn transact(
        &self,
        partition: Partition<'_>,
        mut batch: BatchBuilder,
        commits: bool,
    ) -> Result<()> {
        let id = TransactionalId(text(partition.0));
        // This creates the coordinator's topic.
        let find = FindCoordinatorRequest::default().with_key_type(1).with_key(id.0.clone());
        retry(|| check("find the coordinator", self.call(&find, SINGLE_KEY_MAX)?.error_code))?;
        let producer = self.init_producer(Some(&id))?;
        batch.set_producer(producer);
        let batch = batch.finish()?;
        retry(|| check("produce", self.produce_as(Some(&id), partition, batch)?.0))?;
        let end = EndTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(ProducerId(producer.producer_id))
            .with_producer_epoch(producer.producer_epoch)
            .with_committed(commits);
        retry(|| check("end the transaction", self.call(&end, i16::MAX)?.error_code))
    }

    fn init_producer(&self, id: Option<&TransactionalId>) -> Result<ProducerFields> {
        retry(|| {
            let request = InitProducerIdRequest::default()
                .with_transactional_id(id.cloned())
                .with_transaction_timeout_ms(60_000);
            let response = self.call(&request, i16::MAX)?;
            check("get a producer id", response.error_code)?;
            let (producer_id, producer_epoch) = (response.producer_id.0, response.producer_epoch);
            Ok(ProducerFields { producer_id, producer_epoch, base_sequence: 0 })
        })
    }

    /// Writes a batch with `acks=all` and returns its base offset.
    pub fn produce(&self, partition: Partition<'_>, batch: &[u8]) -> Result<i64> {
        retry(|| {
            let (code, base_offset) = self.produce_once(partition, batch)?;
            check(&format!("produce to {partition:?}"), code).map(|()| base_offset)
        })
    }

    /// The error code and base offset of one attempt.
    pub fn produce_once(&self, partition: Partition<'_>, batch: &[u8]) -> Result<(i16, i64)> {
        self.produce_as(None, partition, batch)
    }

    fn produce_as(
        &self,
        id: Option<&TransactionalId>,
        partition: Partition<'_>,
        batch: &[u8],
    ) -> Result<(i16, i64)> {
        let records = Some(Bytes::copy_from_slice(batch));
        let data = PartitionProduceData::default().with_index(partition.1).with_records(records);
        let topic = TopicProduceData::default().with_name(TopicName(text(partition.0)));
        let request = ProduceRequest::default()
            .with_transactional_id(id.cloned())
            .with_acks(-1)
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_topic_data(vec![topic.with_partition_data(vec![data])]);
        let response = self.leader(partition)?.call_up_to(&request, DATA_BY_NAME_MAX)?;
        let result = response.responses.iter().flat_map(|it| &it.partition_responses).next();
        result.map(|it| (it.error_code, it.base_offset)).context("an empty response")
    }

    /// The batches that one replica stores for these offsets.
    pub fn batches(
        &self,
        replica: i32,
        (topic, index): Partition<'_>,
        offsets: std::ops::Range<i64>,
    ) -> Result<Vec<u8>> {
        let (mut stored, mut next) = (Vec::new(), offsets.start);
        while next < offsets.end {
            let partition = FetchPartition::default().with_partition(index).with_fetch_offset(next);
            let wanted = FetchTopic::default()
                .with_topic(TopicName(text(topic)))
                .with_partitions(vec![partition.with_partition_max_bytes(i32::MAX)]);
            let request =
                FetchRequest::default().with_max_bytes(i32::MAX).with_topics(vec![wanted]);
            let records = retry(|| {
                let response =
                    self.node(BrokerId(replica))?.call_up_to(&request, DATA_BY_NAME_MAX)?;
                let read = response.responses.iter().flat_map(|it| &it.partitions).next();
                let read = read.context("an empty response")?;
                check("fetch", read.error_code)?;
                read.records.clone().filter(|it| !it.is_empty()).context("no records")
            });
            let records = records
                .with_context(|| format!("offset {next} of {topic}-{index} on node {replica}"))?;
            for batch in record::batches(&records) {
                let batch = batch?;
                stored.extend_from_slice(batch.bytes());
                next = batch.header.next_offset();
            }
        }
        Ok(stored)
    }

    pub fn commit(&self, group: &str, partition: Partition<'_>, offset: i64) -> Result<()> {
        let committed = commit::OffsetCommitRequestPartition::default()
            .with_partition_index(partition.1)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(&format!("{group} at {offset}"))));
        let topic = commit::OffsetCommitRequestTopic::default()
            .with_name(TopicName(text(partition.0)))
            .with_partitions(vec![committed]);
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_topics(vec![topic]);
        retry(|| {
            let response = self.coordinator(group)?.call_up_to(&request, COMMIT_BY_NAME_MAX)?;
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| check("commit an offset", result.error_code))
        })
    }

    pub fn delete_records(&self, partition: Partition<'_>, before: i64) -> Result<()> {
        let offset = DeleteRecordsPartition::default().with_partition_index(partition.1);
        let topic = DeleteRecordsTopic::default()
            .with_name(TopicName(text(partition.0)))
            .with_partitions(vec![offset.with_offset(before)]);
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(REQUEST_TIMEOUT_MS);
        retry(|| {
            let response = self.leader(partition)?.call(&request)?;
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| check("delete records", result.error_code))
        })
    }

    pub fn set_config(&self, resource: i8, name: &str, key: &str, value: &str) -> Result<()> {
        let config = alter::AlterableConfig::default().with_name(text(key));
        let resource = alter::AlterConfigsResource::default()
            .with_resource_type(resource)
            .with_resource_name(text(name))
            .with_configs(vec![config.with_value(Some(text(value)))]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        retry(|| {
            let results = self.call(&request, i16::MAX)?.responses;
            results.iter().try_for_each(|result| check(key, result.error_code))
        })
    }

    /// Not repeated: a second attempt would be rejected.
    pub fn grow_topic(&self, topic: &str, partitions: i32) -> Result<()> {
        let topic = CreatePartitionsTopic::default().with_name(TopicName(text(topic)));
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic.with_count(partitions).with_assignments(None)])
            .with_timeout_ms(REQUEST_TIMEOUT_MS);
        let results = self.call(&request, i16::MAX)?.results;
        results.iter().try_for_each(|result| check("add partitions", result.error_code))
    }
}
