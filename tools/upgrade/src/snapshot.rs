//! Everything that clients can read, as lines of text that no restart or upgrade may change.
//!
//! Fixtures store these lines, so their format is as stable as a stored format.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use client::{Client, ReadRecord, Start, TopicDescription};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::*;

use crate::content::EVENTS;
use crate::lost_range;
use crate::requests::{BROKER, Partition, Requests, check, retry, text};

/// The last version of OffsetFetch with a single group.
const SINGLE_GROUP_MAX: i16 = 7;
/// Only the load has longer values, and it verifies them itself.
const SHOWN_BYTES_MAX: usize = 10_000;
const DIFFERENCES_SHOWN_MAX: usize = 20;

pub fn take(requests: &Requests) -> Result<String> {
    retry(|| read(requests))
}

/// Waits until the cluster matches `expected`: a node may lag for a moment after its start.
pub fn compare(requests: &Requests, expected: &str) -> Result<()> {
    retry(|| ensure_equal(expected, &read(requests)?))
}

pub fn ensure_equal(expected: &str, actual: &str) -> Result<()> {
    ensure!(actual == expected, "the content has changed:\n{}", differences(expected, actual));
    Ok(())
}

fn differences(expected: &str, actual: &str) -> String {
    let (expected, actual): (BTreeSet<_>, BTreeSet<_>) =
        (expected.lines().collect(), actual.lines().collect());
    let missing = expected.difference(&actual).map(|line| format!("missing: {line}\n"));
    let added = actual.difference(&expected).map(|line| format!("unexpected: {line}\n"));
    missing.take(DIFFERENCES_SHOWN_MAX).chain(added.take(DIFFERENCES_SHOWN_MAX)).collect()
}

fn read(requests: &Requests) -> Result<String> {
    let mut client = requests.client()?;
    let mut lines = cluster_lines(requests)?;
    for topic in
        client.topics()?.iter().filter(|topic| !topic.internal && topic.name != lost_range::TOPIC)
    {
        let described = client.describe_topic(&topic.name)?;
        lines.extend(topic_lines(&mut client, &described)?);
        for partition in described.partitions.iter().filter(|_| topic.name == EVENTS) {
            lines.extend(producer_lines(requests, (EVENTS, partition.index))?);
        }
    }
    for group in client.groups()? {
        lines.extend(offset_lines(requests, &group.id)?);
    }
    Ok(lines.join("\n") + "\n")
}

fn cluster_lines(requests: &Requests) -> Result<Vec<String>> {
    let id = requests.call(&DescribeClusterRequest::default(), i16::MAX)?.cluster_id;
    let defaults =
        DescribeConfigsResource::default().with_resource_type(BROKER).with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![defaults]);
    let mut lines = vec![format!("cluster {id}")];
    for result in requests.call(&request, i16::MAX)?.results {
        check("describe the broker defaults", result.error_code)?;
        lines.extend(result.configs.iter().map(|config| {
            format!("cluster config {}={}", config.name, config.value.as_deref().unwrap_or("null"))
        }));
    }
    lines.sort();
    Ok(lines)
}

fn topic_lines(client: &mut Client, described: &TopicDescription) -> Result<Vec<String>> {
    let topic = &described.topic.name;
    let mut lines = vec![format!("topic {topic} id {}", described.topic.id)];
    let configs = described.configs.iter();
    lines.extend(configs.map(|it| format!("topic {topic} config {}={}", it.name, it.value)));
    lines.sort();
    let is_compacted = described.configs.iter().any(|config| config.value == "compact");
    for partition in &described.partitions {
        let client::Partition { index, replicas, start_offset, end_offset, .. } = partition;
        ensure!(*end_offset >= 0, "{topic}-{index} has no leader");
        lines.push(format!("{topic}-{index} on {replicas:?} has {start_offset}..{end_offset}"));
        let mut records = records(client, (topic, *index))?;
        if is_compacted {
            // The cleaner may run at any time; only the latest values are certain to stay.
            let latest: BTreeMap<_, _> =
                records.into_iter().map(|it| (it.key.clone(), it)).collect();
            records = latest.into_values().filter(|record| record.value.is_some()).collect();
        }
        lines.extend(
            records.iter().map(|record| format!("{topic}-{index} {}", record_line(record))),
        );
    }
    Ok(lines)
}

pub fn records(client: &mut Client, (topic, index): Partition<'_>) -> Result<Vec<ReadRecord>> {
    let mut reader = client.reader(topic, Some(index), Start::Beginning)?;
    let (ends, mut records) = (reader.ends()?, Vec::new());
    retry(|| {
        while reader.lag_to(&ends) > 0 {
            let read = reader.read()?;
            ensure!(!read.is_empty(), "cannot read {topic}-{index} to its end");
            records.extend(read);
        }
        Ok(())
    })?;
    Ok(records)
}

fn record_line(record: &ReadRecord) -> String {
    let show = |bytes: &Option<Vec<u8>>| match bytes {
        Some(bytes) if bytes.len() > SHOWN_BYTES_MAX => format!("{} bytes", bytes.len()),
        Some(bytes) => format!("\"{}\"", bytes.escape_ascii()),
        None => "null".to_owned(),
    };
    let ReadRecord { offset, timestamp_ms, key, value, headers, .. } = record;
    let headers = headers.iter().map(|(name, value)| format!(" {name}={}", show(value)));
    let headers: String = headers.collect();
    format!("offset {offset} at {timestamp_ms}: {} {}{headers}", show(key), show(value))
}

fn producer_lines(requests: &Requests, partition: Partition<'_>) -> Result<Vec<String>> {
    let (topic, index) = partition;
    let wanted = TopicRequest::default().with_name(TopicName(text(topic)));
    let request = DescribeProducersRequest::default()
        .with_topics(vec![wanted.with_partition_indexes(vec![index])]);
    let response = requests.leader(partition)?.call(&request)?;
    let mut lines = Vec::new();
    for result in response.topics.iter().flat_map(|topic| &topic.partitions) {
        check("describe producers", result.error_code)?;
        lines.extend(result.active_producers.iter().map(|producer| {
            let (id, epoch) = (producer.producer_id.0, producer.producer_epoch);
            format!(
                "{topic}-{index} producer {id} epoch {epoch} sequence {}",
                producer.last_sequence
            )
        }));
    }
    lines.sort();
    Ok(lines)
}

fn offset_lines(requests: &Requests, group: &str) -> Result<Vec<String>> {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group)));
    let response =
        requests.coordinator(group)?.call_up_to(&request.with_topics(None), SINGLE_GROUP_MAX)?;
    check("fetch offsets", response.error_code)?;
    let mut lines = Vec::new();
    for topic in &response.topics {
        lines.extend(topic.partitions.iter().map(|partition| {
            let (index, offset) = (partition.partition_index, partition.committed_offset);
            let metadata = partition.metadata.as_deref().unwrap_or("null");
            format!("group {group} {}-{index} offset {offset} metadata {metadata}", topic.name.0)
        }));
    }
    lines.sort();
    Ok(lines)
}
