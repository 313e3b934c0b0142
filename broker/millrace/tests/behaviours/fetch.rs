//! Fetch: when it completes, where a response begins and ends, and leader epoch validation.

use std::thread;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::fetch_response::PartitionData;
use record::BatchBuilder;

use super::fresh;
use super::partition_requests::*;
use crate::node::records::create;
use crate::node::requests::known;
use crate::node::{Node, eventually};

fn code(data: &PartitionData) -> ErrorCode {
    known(data.error_code)
}

#[test]
fn a_fetch_waits_for_bytes_unless_it_has_an_error_or_nothing_to_wait_for() {
    let (_data, node) = fresh(&[]);
    create(&node, "t", 2, &[]);
    let mut connection = node.connect();
    // Without the error, each of these would wait forever.
    let unknown = ErrorCode::UnknownTopicOrPartition;
    assert_eq!(code(&fetch_one(&mut connection, "t", from(7, 0))), unknown);
    assert_eq!(code(&fetch_one(&mut connection, "t", from(0, 1))), ErrorCode::OffsetOutOfRange);
    for request in [
        fetch_of("t", vec![from(0, 0)]).with_max_wait_ms(0),
        fetch_of("t", vec![from(0, 0)]).with_max_wait_ms(-1),
        fetch_of("t", vec![from(0, 0)]).with_min_bytes(0),
        fetch_of("t", Vec::new()),
    ] {
        let empty = fetched(&mut connection, &request);
        assert!(empty.iter().all(|data| (data.error_code, bytes_of(data)) == (0, 0)));
    }
    // A fetch that includes an unknown partition still waits for the others.
    let waiting = thread::spawn(move || {
        fetched(&mut connection, &fetch_of("t", vec![from(0, 0), from(7, 0), from(1, 0)]))
    });
    assert_eq!(produce(&mut node.connect(), "t", &records(&[1], 10)).error_code, 0);
    let response = waiting.join().expect("a response");
    assert!(bytes_of(&response[0]) > 0);
    assert_eq!(code(&response[1]), unknown);
}

#[test]
fn a_fetch_does_not_wait_for_min_bytes_when_more_data_exists_than_fits() {
    let (data, node) = fresh(&[]);
    create(&node, "t", 1, &[]);
    let batch = records(&[1], 10_000);
    let mut connection = node.connect();
    for _ in 0..5 {
        assert_eq!(produce(&mut connection, "t", &batch).error_code, 0);
    }
    // Whole batches never add up to exactly `min_bytes`, so waiting for it would hang.
    let batches = |connection: &mut Connection, bytes: i32| {
        let asked = from(0, 0).with_partition_max_bytes(bytes);
        let request = fetch_of("t", vec![asked]).with_min_bytes(bytes);
        bytes_of(&fetched(connection, &request)[0]) / batch.len()
    };
    assert_eq!(batches(&mut connection, 25_000), 2);
    assert!(node.stop().success());
    let node = Node::start(data.path(), 2, &[]);
    let mut connection = node.connect();
    assert_eq!(batches(&mut connection, 25_000), 2, "from a segment");
    assert_eq!(produce(&mut connection, "t", &batch).error_code, 0);
    assert_eq!(batches(&mut connection, 1_000_000), 5, "the sixth is only in memory");
}

#[test]
fn the_first_partition_with_data_gives_one_whole_batch_however_small_the_limits_are() {
    let (_data, node) = fresh(&[]);
    for topic in ["a", "b", "c"] {
        create(&node, topic, 1, &[]);
    }
    let mut connection = node.connect();
    let batch = records(&[1], 10_000);
    for topic in ["b", "b", "c"] {
        assert_eq!(produce(&mut connection, topic, &batch).error_code, 0);
    }
    let mut sizes = |max_bytes: i32, partition_bytes: i32| {
        let mut request = fetch_of("a", vec![from(0, 0)]).with_max_bytes(max_bytes);
        for topic in ["b", "c"] {
            request.topics.extend(fetch_of(topic, vec![from(0, 0)]).topics);
        }
        for topic in &mut request.topics {
            topic.partitions[0].partition_max_bytes = partition_bytes;
        }
        let response = fetched(&mut connection, &request);
        response.iter().map(|data| bytes_of(data) / batch.len()).collect::<Vec<_>>()
    };
    assert_eq!(sizes(1, 1), [0, 1, 0]);
    assert_eq!(sizes(i32::MAX, 1), [0, 1, 0], "later partitions keep to their limits");
    assert_eq!(sizes(25_000, i32::MAX), [0, 2, 0]);
    assert_eq!(sizes(i32::MAX, 15_000), [0, 1, 1]);
    assert_eq!(sizes(i32::MAX, i32::MAX), [0, 2, 1]);
}

#[test]
fn a_fetch_at_any_offset_of_a_batch_returns_the_whole_batch() {
    let (_data, node) = fresh(&[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    for _ in 0..2 {
        assert_eq!(produce(&mut connection, "t", &records(&[1, 2, 3], 10)).error_code, 0);
    }
    for (offset, base) in [(0, 0), (1, 0), (2, 0), (3, 3), (5, 3)] {
        let data = fetch_one(&mut connection, "t", from(0, offset)).records.expect("records");
        let first = record::batches(&data).next().expect("a batch").expect("a valid batch");
        assert_eq!(first.header.base_offset, base, "from {offset}");
    }
}

#[test]
fn a_fetch_out_of_range_returns_no_offsets_and_one_at_the_log_end_waits() {
    let (_data, node) = fresh(&[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    assert_eq!(produce(&mut connection, "t", &records(&[1, 2], 10)).error_code, 0);
    for offset in [-1, 3, i64::MAX] {
        let outside = fetch_one(&mut connection, "t", from(0, offset));
        assert_eq!(code(&outside), ErrorCode::OffsetOutOfRange, "{offset}");
        let offsets =
            (outside.high_watermark, outside.last_stable_offset, outside.log_start_offset);
        assert_eq!(offsets, (-1, -1, -1));
    }
    let request = fetch_of("t", vec![from(0, 2)]).with_max_wait_ms(1);
    let end = fetched(&mut connection, &request).remove(0);
    assert_eq!((end.error_code, bytes_of(&end), end.high_watermark), (0, 0, 2));
}

/// A batch of one record with this key.
fn keyed(key: &str, value_bytes: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    builder
        .push(1_000, Some(key.as_bytes()), Some(&vec![b'v'; value_bytes]), &[])
        .expect("the record fits");
    builder.finish().expect("a batch").to_vec()
}

#[test]
fn the_end_of_a_compacted_log_is_reached_from_each_of_its_offsets() {
    const BATCHES: i64 = 12;
    let settings = ["log.cleaner.backoff.ms=50", "millrace.checkpoint.interval.ms=100"];
    let (data, node) = fresh(&settings);
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("segment.bytes", "1048576"),
    ];
    create(&node, "t", 1, &configs);
    let mut connection = node.connect();
    for _ in 0..BATCHES {
        let produced = produce(&mut connection, "t", &keyed("always the same", 300_000));
        assert_eq!(produced.error_code, 0);
    }
    // The closed segments hold three batches each, and are merged into one without the old values.
    let first = data.path().join("t-0/00000000000000000000.log");
    eventually("old values are compacted away", || {
        let bytes = std::fs::read(&first).ok()?;
        (record::BatchHeader::parse(&bytes).ok()?.base_offset >= 2).then_some(())
    });
    // Restart, because the tail cache still has the old values.
    node.kill();
    let node = Node::start(data.path(), 1, &["log.cleaner.enable=false"]);
    let mut connection = node.connect();
    for start in 0..BATCHES {
        let mut offset = start;
        while offset < BATCHES {
            let response = fetch_one(&mut connection, "t", from(0, offset));
            assert_eq!((response.error_code, response.high_watermark), (0, BATCHES));
            let records =
                response.records.expect("a consumer that gets no records would retry forever");
            let batches =
                record::batches(&records).map(|batch| batch.expect("a valid batch").header);
            let batches: Vec<_> = batches.collect();
            assert!(batches.iter().all(|header| header.records_count > 0), "{batches:?}");
            let next = batches.last().expect("a batch").next_offset();
            assert!(next > offset, "{next} after {offset}");
            offset = next;
        }
        assert_eq!(offset, BATCHES);
    }
}

#[test]
fn aborted_transactions_are_listed_only_for_read_committed() {
    let (_data, node) = fresh(&[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    assert_eq!(produce(&mut connection, "t", &records(&[1], 10)).error_code, 0);
    for (isolation, listed) in [(0, None), (1, Some(0))] {
        let request = fetch_of("t", vec![from(0, 0)]).with_isolation_level(isolation);
        let data = fetched(&mut connection, &request).remove(0);
        assert_eq!(data.aborted_transactions.map(|list| list.len()), listed);
        assert_eq!((data.last_stable_offset, data.high_watermark), (1, 1));
    }
}

#[test]
fn leader_epochs_increase_agree_across_apis_and_fence_stale_fetches() {
    let data = tempfile::tempdir().expect("a directory");
    let mut epochs = Vec::new();
    for start in 0..2 {
        let node = Node::start(data.path(), 2, &[]);
        if start == 0 {
            create(&node, "t", 1, &[]);
        }
        let mut connection = node.connect();
        let reported = metadata_of(&mut connection, "t").partitions[0].leader_epoch;
        assert_eq!(produce(&mut connection, "t", &records(&[1, 2], 10)).error_code, 0);
        let batch = fetch_one(&mut connection, "t", from(0, 2 * start)).records.expect("records");
        let stamped = record::validate(&batch).expect("a valid batch").partition_leader_epoch;
        let listed = offset_at(&mut connection, "t", -1, 11).leader_epoch;
        assert_eq!((stamped, listed), (reported, reported));
        epochs.push(reported);
        if start == 0 {
            node.kill();
            continue;
        }
        let (old, new) = (epochs[0], reported);
        assert!(new > old, "{epochs:?}");
        let mut ask = |current: i32, last_fetched: i32, offset: i64| {
            let asked = from(0, offset)
                .with_current_leader_epoch(current)
                .with_last_fetched_epoch(last_fetched);
            fetch_one(&mut connection, "t", asked)
        };
        assert_eq!(code(&ask(old, -1, 0)), ErrorCode::FencedLeaderEpoch);
        assert_eq!(code(&ask(new + 1, -1, 0)), ErrorCode::UnknownLeaderEpoch);
        assert_eq!(code(&ask(new, -1, 0)), ErrorCode::None);
        // The old epoch ended at offset 2, so a client that has offset 2 in that epoch has
        // diverged.
        let diverging = ask(new, old, 3);
        assert_eq!(code(&diverging), ErrorCode::None);
        let reported = &diverging.diverging_epoch;
        assert_eq!((reported.epoch, reported.end_offset, bytes_of(&diverging)), (old, 2, 0));
        assert_eq!(ask(new, old, 2).diverging_epoch.epoch, -1);
        assert_eq!(code(&ask(new, new + 5, 2)), ErrorCode::OffsetOutOfRange, "an unknown epoch");
        assert_eq!(
            ends(&mut connection, &[new, new + 1, old, -1]),
            [(new, 4), (-1, -1), (old, 2), (-1, -1)]
        );
    }
}

/// OffsetForLeaderEpoch of partition 0: the epoch found, and where it ends.
fn ends(connection: &mut client::Connection, epochs: &[i32]) -> Vec<(i32, i64)> {
    use protocol::messages::offset_for_leader_epoch_request::*;
    use protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};
    let mut ends = Vec::new();
    for epoch in epochs {
        let asked = OffsetForLeaderPartition::default()
            .with_current_leader_epoch(-1)
            .with_leader_epoch(*epoch);
        let topic =
            OffsetForLeaderTopic::default().with_topic(name("t")).with_partitions(vec![asked]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![topic]);
        let response = connection.call(&request).expect("a response");
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        ends.push((partition.leader_epoch, partition.end_offset));
    }
    ends
}
