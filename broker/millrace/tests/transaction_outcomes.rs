//! Old or missing files never change what a `read_committed` consumer sees.

use std::path::Path;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{ProducerId, TransactionalId, WriteTxnMarkersRequest};
use record::{BatchBuilder, ProducerFields};

use crate::moving::{place, wait_placed};
use crate::node::cluster::Cluster;
use crate::node::records::create;
use crate::node::requests::{BY_NAME_MAX, fetch, known, name, text};
use crate::node::segments::*;
use crate::node::{Node, eventually};

/// Lets a test write transactions without a coordinator.
pub const UNVERIFIED: &str = "transaction.partition.verification.enable=false";
/// The last version of Produce that does not add its partitions to the transaction.
const EXPLICIT_ADD_MAX: i16 = 11;
/// Added to the producer ids of a test, so that the node hands out none of them to a client.
const PRODUCER_ID_BASE: i64 = 1 << 20;

/// Appends the only record of a producer's transaction to `t-0`.
pub fn begin(mut connect: impl FnMut() -> Connection, producer: i64, key: u32, value: &[u8]) {
    let producer_id = PRODUCER_ID_BASE + producer;
    let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new().transactional(true).producer(producer);
    batch.push(now_ms(), Some(key.to_string().as_bytes()), Some(value), &[]).unwrap();
    let records = batch.finish().unwrap().to_vec();
    let data = PartitionProduceData::default().with_records(Some(records.into()));
    let topic = TopicProduceData::default().with_name(name("t")).with_partition_data(vec![data]);
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId(text("unknown"))))
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(vec![topic]);
    eventually("the append", || {
        let response = connect().call_up_to(&request, EXPLICIT_ADD_MAX).unwrap();
        (response.responses[0].partition_responses[0].error_code == 0).then_some(())
    });
}

pub fn end(mut connect: impl FnMut() -> Connection, producer: i64, commit: bool) {
    let topic =
        WritableTxnMarkerTopic::default().with_name(name("t")).with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(PRODUCER_ID_BASE + producer))
        .with_producer_epoch(1)
        .with_transaction_result(commit)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    eventually("the marker", || {
        let response = connect().call(&request).unwrap();
        (response.markers[0].topics[0].partitions[0].error_code == 0).then_some(())
    });
}

/// The offsets of the batches that a consumer gets from `offset` on; then the offset at which it
/// stops, and the error there.
fn read_committed(mut connection: Connection, mut offset: i64) -> (Vec<i64>, i64, ErrorCode) {
    let (mut offsets, mut request) = (Vec::new(), fetch("t", 0..1).with_isolation_level(1));
    loop {
        request.topics[0].partitions[0].fetch_offset = offset;
        let mut response = connection.call_up_to(&request, BY_NAME_MAX).unwrap();
        let data = response.responses.remove(0).partitions.remove(0);
        let batches = headers(&data.records.unwrap_or_default());
        let Some(last) = batches.last() else { return (offsets, offset, known(data.error_code)) };
        offset = last.next_offset();
        let aborted = data.aborted_transactions.unwrap_or_default();
        for batch in batches.iter().filter(|it| it.records_count > 0 && !it.is_control()) {
            let is_aborted = aborted.iter().any(|it| it.producer_id.0 == batch.producer_id);
            offsets.extend((!is_aborted).then_some(batch.base_offset));
        }
    }
}

/// Writes 35 transactions of one large record, ten to a segment, and stops the node. Every third
/// is aborted. Returns the offsets of the committed records.
fn write_transactions(data: &Path) -> Vec<i64> {
    let node = Node::start(data, 1, &[UNVERIFIED]);
    create(&node, "t", 1, &[SMALL_SEGMENTS]);
    for nth in 0..35 {
        begin(|| node.connect(), nth, 0, &vec![b'v'; LARGE_BYTES]);
        end(|| node.connect(), nth, nth % 3 != 0);
    }
    assert!(node.stop().success());
    (0..35).filter(|nth| nth % 3 != 0).map(|nth| 2 * nth).collect()
}

#[test]
fn aborted_records_stay_hidden_after_the_index_files_are_removed() {
    let data = tempfile::tempdir().unwrap();
    let committed = write_transactions(data.path());
    let segments = segment_files(&data.path().join("t-0"));
    for extensions in [&["index", "timeindex", "txnindex"][..], &["txnindex", "snapshot"]] {
        for segment in &segments {
            extensions.iter().for_each(|it| _ = std::fs::remove_file(segment.with_extension(it)));
        }
        let node = Node::start(data.path(), 1, &[]);
        assert_eq!(read_committed(node.connect(), 0), (committed.clone(), 70, ErrorCode::None));
        assert!(node.stop().success());
        // Only a read that begins within a segment needs its offset index.
        let node = Node::start(data.path(), 1, &[]);
        for offset in [55, 35, 15] {
            let later = committed.iter().copied().filter(|it| *it >= offset).collect();
            assert_eq!(read_committed(node.connect(), offset), (later, 70, ErrorCode::None));
        }
        assert!(node.stop().success());
        for extension in ["index", "timeindex", "txnindex"] {
            assert!(segments.iter().all(|it| it.with_extension(extension).exists()), "{extension}");
        }
    }
}

#[test]
fn a_consumer_reads_up_to_the_first_record_whose_outcome_is_in_a_lost_segment() {
    let data = tempfile::tempdir().unwrap();
    let mut committed = write_transactions(data.path());
    let node = Node::start(data.path(), 1, &[UNVERIFIED]);
    begin(|| node.connect(), 100, 0, b"its marker is lost");
    write_large(&node.address, 0..10);
    end(|| node.connect(), 100, false);
    write_large(&node.address, 0..10);
    assert!(node.stop().success());
    let segments = segment_files(&data.path().join("t-0"));
    remove_segment(&segments[4], true);
    std::fs::remove_file(segments[4].with_extension("txnindex")).unwrap();

    let node = Node::start(data.path(), 1, &[]);
    let read_from = |offset| read_committed(node.connect(), offset);
    assert_eq!(read_from(0), (committed.clone(), 70, ErrorCode::CorruptMessage));
    committed.retain(|offset| *offset >= 64);
    assert_eq!(read_from(64), (committed, 70, ErrorCode::CorruptMessage));
    assert_eq!(read_from(71), ((71..76).collect(), 76, ErrorCode::CorruptMessage));
    assert_eq!(read_from(87), ((87..92).collect(), 92, ErrorCode::None));
}

#[test]
fn a_replica_that_was_reassigned_away_and_back_while_stopped_does_not_continue_its_files() {
    let mut cluster = Cluster::start_with(|_| {
        format!("{UNVERIFIED}\nlog.cleaner.backoff.ms=200\nmillrace.checkpoint.interval.ms=300\n")
    });
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "200"),
        ("delete.retention.ms", "0"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    cluster.create_configured("t", 1, 3, &configs);
    let leader = |cluster: &Cluster| cluster.connect(cluster.leader("t", 0));
    write_record(&cluster.bootstrap(), 0, 1, Some(b"committed".to_vec()));
    begin(|| leader(&cluster), 7, 1, b"aborted");
    let has_offset = |cluster: &Cluster, node, offset| {
        let batches = headers(&fetch_batches(&mut cluster.connect(node), offset).ok()?);
        Some(batches.first()?.base_offset == offset && batches[0].records_count > 0)
    };
    eventually("node 3 has the record", || has_offset(&cluster, 2, 1).filter(|has| *has));
    cluster.stop(2);
    end(|| leader(&cluster), 7, false);
    place(&cluster, "t", &[&[1, 2]]);
    wait_placed(&cluster, "t", &[&[1, 2]]);
    eventually("the marker is compacted away", || {
        write_record(&cluster.bootstrap(), 0, 2, Some(b"filler".to_vec()));
        [0, 1].iter().all(|node| has_offset(&cluster, *node, 2) == Some(false)).then_some(())
    });
    place(&cluster, "t", &[&[3, 1, 2]]);
    cluster.restart(2);
    wait_placed(&cluster, "t", &[&[3, 1, 2]]);
    let offsets = eventually("node 3 serves the partition", || {
        let (offsets, _, error) = read_committed(cluster.connect(2), 0);
        (error == ErrorCode::None).then_some(offsets)
    });
    assert!(offsets.contains(&0) && !offsets.contains(&1), "{offsets:?}");
}
