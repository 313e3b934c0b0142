//! Produce: the response for a batch, and the handling of retried batches.

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::{DescribeProducersRequest, InitProducerIdRequest};
use record::TimestampType;

use super::fresh;
use super::partition_requests::{fetch_one, from, name, produce, records, sequenced};
use crate::node::records::create;
use crate::node::requests::known;
use crate::node::{Node, eventually};

fn outcome(connection: &mut Connection, batch: &[u8]) -> (ErrorCode, i64) {
    let response = produce(connection, "t", batch);
    (known(response.error_code), response.base_offset)
}

#[test]
fn a_retried_batch_gets_its_original_offset_even_after_a_crash() {
    let data = tempfile::tempdir().expect("a directory");
    let node = Node::start(data.path(), 2, &[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    for sequence in 0..7 {
        let first = outcome(&mut connection, &sequenced(9, 0, sequence));
        assert_eq!(first, (ErrorCode::None, sequence.into()));
    }
    node.kill();
    for shards in [2, 1] {
        let node = Node::start(data.path(), shards, &[]);
        let mut connection = node.connect();
        for sequence in [6, 2, 4, 3, 5] {
            let again = outcome(&mut connection, &sequenced(9, 0, sequence));
            assert_eq!(again, (ErrorCode::None, sequence.into()), "one of the last five");
        }
        let (rejected, _) = outcome(&mut connection, &sequenced(9, 0, 8));
        assert_eq!(rejected, ErrorCode::OutOfOrderSequenceNumber);
        node.kill();
    }
}

#[test]
fn an_unknown_producer_may_start_at_any_sequence_and_a_new_epoch_starts_at_0() {
    let (_data, node) = fresh(&[]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    assert_eq!(outcome(&mut connection, &sequenced(5, 3, 1_234)), (ErrorCode::None, 0));
    assert_eq!(outcome(&mut connection, &sequenced(5, 4, 0)), (ErrorCode::None, 1));
    let (fenced, _) = outcome(&mut connection, &sequenced(5, 3, 1_235));
    assert_eq!(fenced, ErrorCode::InvalidProducerEpoch, "and not PRODUCER_FENCED");
    let (rejected, _) = outcome(&mut connection, &sequenced(5, 5, 7));
    assert_eq!(rejected, ErrorCode::OutOfOrderSequenceNumber);
}

#[test]
fn later_batches_wait_for_the_retry_of_one_sent_before_the_topic_existed() {
    let (_data, node) = fresh(&[]);
    let mut connection = node.connect();
    let (rejected, _) = outcome(&mut connection, &sequenced(7, 0, 0));
    assert_eq!(rejected, ErrorCode::UnknownTopicOrPartition);
    create(&node, "t", 1, &[]);
    for sequence in [1, 2] {
        let (early, _) = outcome(&mut connection, &sequenced(7, 0, sequence));
        assert_eq!(early, ErrorCode::NotLeaderOrFollower, "its first batch has not been retried");
    }
    for sequence in 0..3 {
        let taken = outcome(&mut connection, &sequenced(7, 0, sequence));
        assert_eq!(taken, (ErrorCode::None, sequence.into()));
    }
    let (gap, _) = outcome(&mut connection, &sequenced(7, 0, 5));
    assert_eq!(gap, ErrorCode::OutOfOrderSequenceNumber, "nothing was rejected before it");
}

/// How many producers the node remembers on partition 0.
fn remembered(connection: &mut Connection) -> usize {
    let topic = TopicRequest::default().with_name(name("t")).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let response = connection.call(&request).expect("a response");
    response.topics[0].partitions[0].active_producers.len()
}

#[test]
fn producer_state_expires_after_the_configured_time() {
    let check_often = "log.retention.check.interval.ms=20";
    let keep = "log.retention.ms=-1";
    let (_data, node) = fresh(&["producer.id.expiration.ms=1", check_often, keep]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    assert_eq!(outcome(&mut connection, &sequenced(9, 0, 0)).0, ErrorCode::None);
    eventually("the producer expires", || (remembered(&mut connection) == 0).then_some(()));
    let (_data, node) = fresh(&[check_often, keep]);
    create(&node, "t", 1, &[]);
    let mut connection = node.connect();
    assert_eq!(outcome(&mut connection, &sequenced(9, 0, 0)).0, ErrorCode::None);
    for _ in 0..20 {
        assert_eq!(remembered(&mut connection), 1, "for a day");
    }
}

#[test]
fn init_producer_id_always_returns_a_new_id_with_epoch_0() {
    let data = tempfile::tempdir().expect("a directory");
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..2 {
        let node = Node::start(data.path(), 2, &[]);
        let mut connection = node.connect();
        let asked = InitProducerIdRequest::default().with_transactional_id(None);
        let mut reported: Vec<_> = Vec::new();
        for version in [0, 2, 3, 5] {
            reported.push(connection.call_up_to(&asked, version).expect("a response"));
        }
        // A producer that sends its previous id still gets a new one.
        let had = reported[3].producer_id;
        let again = asked.with_producer_id(had).with_producer_epoch(0);
        reported.push(connection.call(&again).expect("a response"));
        assert!(
            reported
                .iter()
                .all(|response| (response.error_code, response.producer_epoch) == (0, 0))
        );
        assert!(reported.iter().all(|response| seen.insert(response.producer_id.0)), "{seen:?}");
        node.kill();
    }
}

#[test]
fn a_batch_keeps_its_create_time_or_gets_and_returns_the_log_append_time() {
    let (_data, node) = fresh(&[]);
    create(&node, "t", 1, &[]);
    create(&node, "appended", 1, &[("message.timestamp.type", "LogAppendTime")]);
    let mut connection = node.connect();
    let batch = records(&[1_000, 2_000], 10);
    let own = produce(&mut connection, "t", &batch);
    assert_eq!((own.error_code, own.log_append_time_ms, own.log_start_offset), (0, -1, 0));
    let appended = produce(&mut connection, "appended", &batch);
    assert_eq!((appended.error_code, appended.log_start_offset), (0, 0));
    assert!(appended.log_append_time_ms > 1_000_000_000_000);
    let mut stored = |topic: &str| {
        let data = fetch_one(&mut connection, topic, from(0, 0)).records.expect("records");
        // This also validates the checksum.
        let header = record::validate(&data).expect("a valid batch");
        let times = (header.base_timestamp, header.max_timestamp);
        (times, header.attributes.timestamp_type() == TimestampType::LogAppendTime)
    };
    assert_eq!(stored("t"), ((1_000, 2_000), false));
    let ((_, last), stamped) = stored("appended");
    assert_eq!((last, stamped), (appended.log_append_time_ms, true));
}
