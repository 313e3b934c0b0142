//! Raw requests, without a client library's checks and retries, and their error codes.

use client::Connection;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::*;
use protocol::{ErrorCode, StrBytes};
use record::{BatchBuilder, ProducerFields};

use super::Node;

/// The last version of Produce and Fetch that identifies topics by name.
pub const BY_NAME_MAX: i16 = 12;

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

pub fn known(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).expect("a Kafka error code")
}

pub fn produce(
    connection: &mut Connection,
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    records: &[u8],
) -> Vec<i16> {
    let request = produce_request(topic, partitions, records);
    let response = connection.call_up_to(&request, BY_NAME_MAX).expect("a response");
    let responses = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    responses.map(|response| response.error_code).collect()
}

pub fn produce_request(
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    records: &[u8],
) -> ProduceRequest {
    let data = |index| {
        let records = bytes::Bytes::copy_from_slice(records);
        PartitionProduceData::default().with_index(index).with_records(Some(records))
    };
    let topic = TopicProduceData::default()
        .with_name(name(topic))
        .with_partition_data(partitions.into_iter().map(data).collect());
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

pub fn batch(value_bytes: usize, producer: Option<i64>) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    if let Some(id) = producer {
        builder = builder.producer(ProducerFields {
            producer_id: id,
            producer_epoch: 0,
            base_sequence: 0,
        });
    }
    builder.push(1_000, None, Some(&vec![b'v'; value_bytes]), &[]).expect("the record fits");
    builder.finish().expect("a batch").to_vec()
}

pub fn fetch(topic: &str, partitions: std::ops::Range<i32>) -> FetchRequest {
    let partition =
        |index| FetchPartition::default().with_partition(index).with_partition_max_bytes(i32::MAX);
    let topic = FetchTopic::default()
        .with_topic(name(topic))
        .with_partitions(partitions.map(partition).collect());
    FetchRequest::default().with_max_bytes(i32::MAX).with_session_epoch(-1).with_topics(vec![topic])
}

/// Deletes the records before `offset`. Returns each partition's error and low watermark.
pub fn delete_records(
    connection: &mut Connection,
    topic: &str,
    partitions: impl IntoIterator<Item = i32>,
    offset: i64,
    timeout_ms: i32,
) -> Vec<(ErrorCode, i64)> {
    let before =
        |index| DeleteRecordsPartition::default().with_partition_index(index).with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(name(topic))
        .with_partitions(partitions.into_iter().map(before).collect());
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms);
    let response = connection.call(&request).expect("a response");
    let results = response.topics[0].partitions.iter();
    results.map(|result| (known(result.error_code), result.low_watermark)).collect()
}

/// Types of resources that have configs.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;

/// Alters a config of this broker, or of all brokers if `broker` is empty.
pub fn alter_broker(node: &Node, broker: &str, name: &str, value: &str) -> ErrorCode {
    alter(&mut node.connect(), BROKER, broker, name, Some(value))
}

/// Alters a topic config, or deletes it if `value` is `None`.
pub fn alter_topic(node: &Node, topic: &str, name: &str, value: Option<&str>) {
    let altered = alter(&mut node.connect(), TOPIC, topic, name, value);
    assert_eq!(altered, ErrorCode::None, "{name}={value:?}");
}

/// Alters a config, or deletes it if `value` is `None`.
pub fn alter(
    connection: &mut Connection,
    resource: i8,
    of: &str,
    name: &str,
    value: Option<&str>,
) -> ErrorCode {
    const DELETE: i8 = 1;
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(if value.is_some() { 0 } else { DELETE })
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource)
        .with_resource_name(text(of))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.call(&request).expect("a response");
    known(response.responses[0].error_code)
}
