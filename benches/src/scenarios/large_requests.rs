//! Scenarios 50 and 51: requests about every partition of a node, beside a client with short ones.

use std::io::{Read, Write, copy, sink};
use std::net::TcpStream;

use anyhow::Result;
use bytes::Bytes;
use protocol::ApiRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{
    BrokerId, DescribeConfigsRequest, ElectLeadersRequest, GroupId, ListOffsetsRequest,
    MetadataRequest, OffsetFetchRequest, TopicName,
};

use super::Settings;
use super::own_node::{for_each_size, sizes};
use super::stalls::observe;
use crate::sample::Sample;
use crate::systems::{Cluster, Place};
use crate::wire::{header, text};

const PARTITIONS: [i32; 2] = [3_000, 30_000];
const PARTITIONS_QUICK: [i32; 1] = [3_000];
const PARTITIONS_PER_TOPIC: usize = 100;
const METADATA_CLIENTS: usize = 200;
const OTHER_CLIENTS: usize = 20;
const ROUNDS: usize = 5;
const TOPIC_RESOURCE: i8 = 2;
const LATEST: i64 = -1;

/// Scenario 50: 200 clients request all metadata at once.
pub fn run_metadata(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    run(50, METADATA_CLIENTS, place, settings, |topics| {
        let named =
            topics.iter().map(|it| MetadataRequestTopic::default().with_name(Some(it.clone())));
        Ok(vec![
            ("all topics", frame(12, &MetadataRequest::default().with_topics(None))?),
            ("by name", frame(12, &MetadataRequest::default().with_topics(Some(named.collect())))?),
        ])
    })
}

/// Scenario 51: 20 clients at once send another request about every partition or topic.
pub fn run_others(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    run(51, OTHER_CLIENTS, place, settings, |topics| {
        let indexes = || 0..PARTITIONS_PER_TOPIC as i32;
        let latest = |index| {
            ListOffsetsPartition::default().with_partition_index(index).with_timestamp(LATEST)
        };
        let ends = topics.iter().map(|name| {
            ListOffsetsTopic::default()
                .with_name(name.clone())
                .with_partitions(indexes().map(latest).collect())
        });
        let ends =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(ends.collect());
        let offsets = topics.iter().map(|name| {
            OffsetFetchRequestTopic::default()
                .with_name(name.clone())
                .with_partition_indexes(indexes().collect())
        });
        let offsets = OffsetFetchRequest::default()
            .with_group_id(GroupId(text("group")))
            .with_topics(Some(offsets.collect()));
        let configs = topics.iter().map(|name| {
            let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
            resource.with_resource_name(name.0.clone()).with_configuration_keys(None)
        });
        let configs = DescribeConfigsRequest::default().with_resources(configs.collect());
        Ok(vec![
            ("ListOffsets", frame(7, &ends)?),
            ("OffsetFetch", frame(7, &offsets)?),
            ("DescribeConfigs", frame(4, &configs)?),
            (
                "ElectLeaders",
                frame(2, &ElectLeadersRequest::default().with_topic_partitions(None))?,
            ),
        ])
    })
}

fn frame<T: ApiRequest>(version: i16, request: &T) -> Result<Bytes> {
    Ok(protocol::encode_request(&header(T::API, version, 1), request)?)
}

fn run(
    scenario: u8,
    clients: usize,
    place: &Place,
    settings: &Settings,
    requests: impl Fn(&[TopicName]) -> Result<Vec<(&'static str, Bytes)>>,
) -> Result<Vec<Sample>> {
    let place = &Place { nodes: 1, ..place.clone() };
    let measure = |cluster: &mut Cluster, partitions: usize| {
        let mut admin = cluster.ready()?;
        admin.coordinator("group")?;
        let mut topics = Vec::new();
        for number in 0..partitions.div_ceil(PARTITIONS_PER_TOPIC) {
            let name = format!("topic-{number}");
            admin.create_topic(&name, PARTITIONS_PER_TOPIC as i32, 1, &[])?;
            topics.push(TopicName(text(&name)));
        }
        let streams = (0..clients).map(|_| TcpStream::connect(cluster.address()));
        let mut streams = streams.collect::<Result<Vec<_>, _>>()?;
        let mut samples = Vec::new();
        for (name, request) in requests(&topics)? {
            let point = format!("{partitions} partitions, {name}");
            let rounds =
                || (0..ROUNDS).map(|_| exchange(&mut streams, &request)).sum::<Result<u64>>();
            let (mut sample, bytes) = observe(cluster, place, (scenario, &point), rounds)?;
            let usage = sample.usage;
            sample.set("CPU per request", usage.broker_cpu_s * 1e6 / (ROUNDS * clients) as f64);
            sample.set("MB/s out", bytes as f64 / 1e6 / usage.seconds);
            samples.push(sample);
        }
        Ok(samples)
    };
    Ok(for_each_size(place, sizes(settings, &PARTITIONS_QUICK, &PARTITIONS), measure)?.concat())
}

/// Sends the request on every connection before it reads any response. Returns their bytes.
fn exchange(streams: &mut [TcpStream], request: &[u8]) -> Result<u64> {
    streams.iter_mut().try_for_each(|stream| stream.write_all(request))?;
    let receive = |stream: &mut TcpStream| {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        Ok(copy(&mut stream.take(u32::from_be_bytes(length).into()), &mut sink())?)
    };
    streams.iter_mut().map(receive).sum()
}
