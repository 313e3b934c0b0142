//! Requests that are large or touch many partitions: shared Metadata, recompression off the shard,
//! and fetches that stop reading when they are full.

use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::{FetchRequest, MetadataRequest, MetadataResponse};
use record::{BatchHeader, Codec};

use crate::monitoring::observed::Observed;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, batch, fetch, name, produce};

fn partition_counts(response: &MetadataResponse) -> Vec<(String, usize)> {
    let topics = response.topics.iter().filter(|topic| topic.error_code == 0);
    topics.map(|it| (it.name.as_ref().unwrap().to_string(), it.partitions.len())).collect()
}

#[test]
fn shared_metadata_follows_every_change_in_every_version() {
    let it = Observed::start(&["auto.create.topics.enable=false"]);
    let mut connection = it.node.connect();
    let all = MetadataRequest::default().with_topics(None);
    let mut expected = Vec::new();
    for (topic, partitions) in [("a", 300), ("b", 1), ("c", 40)] {
        create(&it.node, topic, partitions, &[]);
        expected.push((topic.to_owned(), partitions as usize));
        for version in (1..=13).chain([13]) {
            let response = connection.call_up_to(&all, version).unwrap();
            assert_eq!(partition_counts(&response), expected, "version {version}");
        }
    }
    // Enough names that the request is decoded off the shard.
    let unknown = (0..8_000).map(|number| format!("unknown-{number}"));
    let names = unknown.chain(["c", "a", "b"].map(str::to_owned));
    let topics = names.map(|it| MetadataRequestTopic::default().with_name(Some(name(&it))));
    let named = MetadataRequest::default().with_topics(Some(topics.collect()));
    let [all, named] = [all, named].map(|request| {
        connection.call(&request.with_include_topic_authorized_operations(true)).unwrap()
    });
    assert_eq!((named.topics.len(), &named.topics[..3]), (8_003, &all.topics[..]));
    assert!(all.topics.iter().all(|topic| topic.topic_authorized_operations > 0));
}

#[test]
fn a_large_batch_is_stored_in_the_topics_codec() {
    let it = Observed::start(&[]);
    create(&it.node, "t", 2, &[("compression.type", "zstd"), ("compression.zstd.level", "19")]);
    let mut connection = it.node.connect();
    assert_eq!(produce(&mut connection, "t", 0..2, &batch(900_000, None)), [0, 0]);
    assert_eq!(produce(&mut connection, "t", 0..2, &batch(100, None)), [0, 0]);
    assert_eq!(it.metrics().sum("produce_offloaded_batches_total"), 2.0);
    let response = connection.call_up_to(&fetch("t", 0..2), BY_NAME_MAX).unwrap();
    for partition in &response.responses[0].partitions {
        let header = BatchHeader::parse(partition.records.as_ref().unwrap()).unwrap();
        assert_eq!(
            (header.attributes.codec().unwrap(), partition.high_watermark),
            (Codec::Zstd, 2)
        );
    }
}

#[test]
fn a_full_fetch_reads_no_more_segments_and_its_session_serves_every_partition_in_turn() {
    const PARTITIONS: i32 = 60;
    let it = Observed::start(&[]);
    create(&it.node, "t", PARTITIONS, &[]);
    let records = batch(1_000, None);
    assert!(
        produce(&mut it.node.connect(), "t", 0..PARTITIONS, &records).iter().all(|it| *it == 0)
    );
    // After a clean stop the records are only in segments.
    assert!(it.node.stop().success());
    let it = Observed::start_on(it.data, &[]);
    let mut connection = it.node.connect();
    let bytes_max = 5 * records.len() as i32 + 500;
    let mut request = fetch("t", 0..PARTITIONS).with_session_epoch(0);
    let mut served = Vec::new();
    for epoch in 1..=PARTITIONS / 5 + 1 {
        let response =
            connection.call_up_to(&request.with_max_bytes(bytes_max), BY_NAME_MAX).unwrap();
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let filled = partitions.filter(|it| it.records.as_ref().is_some_and(|it| !it.is_empty()));
        served.push(filled.map(|it| it.partition_index).collect::<Vec<_>>());
        // The offsets do not advance, so only the session's rotation moves on.
        request =
            FetchRequest::default().with_session_id(response.session_id).with_session_epoch(epoch);
    }
    // As in Kafka, the rotation begins with the first incremental response.
    assert_eq!(served[1..].concat(), Vec::from_iter(0..PARTITIONS));
    let reads = it.metrics().sum("segment_reads_total") as usize;
    assert!((5 * served.len()..=7 * served.len()).contains(&reads), "{reads} segment reads");
}
