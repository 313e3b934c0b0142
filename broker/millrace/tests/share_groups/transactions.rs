//! `share.isolation.level` over a partition with committed, aborted and open transactions.

use std::collections::BTreeMap;

use client::Connection;
use protocol::ErrorCode;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::*;
use record::{BatchBuilder, ProducerFields};

use super::consumer::*;
use crate::node::records::create;
use crate::node::requests::{known, name, text};
use crate::node::{Node, eventually};

/// A transactional producer with the protocol in which Produce adds its partition.
pub struct Producer {
    connection: Connection,
    id: TransactionalId,
    fields: ProducerFields,
    sequences: BTreeMap<String, i32>,
}

impl Producer {
    pub fn new(node: &Node, id: &str) -> Producer {
        let mut connection = node.connect();
        let find = FindCoordinatorRequest::default().with_key_type(1).with_key(text(id));
        let id = TransactionalId(text(id));
        let init = InitProducerIdRequest::default()
            .with_transactional_id(Some(id.clone()))
            .with_transaction_timeout_ms(600_000);
        let response = eventually("a producer id", || {
            connection.call_up_to(&find, 3).ok()?;
            connection.call(&init).ok().filter(|it| it.error_code == 0)
        });
        let (producer_id, producer_epoch) = (response.producer_id.0, response.producer_epoch);
        let fields = ProducerFields { producer_id, producer_epoch, base_sequence: 0 };
        Producer { connection, id, fields, sequences: BTreeMap::new() }
    }

    /// Appends two records to `t-0`, and returns the offset of the first.
    pub fn send(&mut self) -> i64 {
        self.send_to("t")
    }

    /// Appends two records to partition 0 of a topic.
    pub fn send_to(&mut self, topic: &str) -> i64 {
        let sequence = self.sequences.entry(topic.to_owned()).or_default();
        let fields = ProducerFields { base_sequence: *sequence, ..self.fields };
        *sequence += 2;
        let mut batch = BatchBuilder::new().transactional(true).producer(fields);
        for _ in 0..2 {
            batch.push(1_000, None, Some(b"v"), &[]).unwrap();
        }
        let records = batch.finish().unwrap().to_vec();
        let data = PartitionProduceData::default().with_records(Some(records.into()));
        let topic = TopicProduceData::default().with_name(name(topic));
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic.with_partition_data(vec![data])]);
        eventually("the append", || {
            let response = self.connection.call_up_to(&request, 12).unwrap();
            let response = &response.responses[0].partition_responses[0];
            (response.error_code == 0).then_some(response.base_offset)
        })
    }

    pub fn end(mut self, is_committed: bool) {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id)
            .with_producer_id(ProducerId(self.fields.producer_id))
            .with_producer_epoch(self.fields.producer_epoch)
            .with_committed(is_committed);
        assert_eq!(known(self.connection.call(&request).unwrap().error_code), ErrorCode::None);
    }
}

#[test]
fn read_committed_waits_for_open_transactions_and_skips_aborted_ones() {
    let data = tempfile::tempdir().unwrap();
    let settings = [
        "offsets.topic.num.partitions=1",
        "share.coordinator.state.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    let node = Node::start(data.path(), 2, &settings);
    create(&node, "t", 1, &[]);
    let mut admin = node.connect();
    configure(&mut admin, "share.auto.offset.reset", "earliest");
    configure(&mut admin, "share.isolation.level", "read_committed");
    heartbeat(&mut [node.connect()], 0);
    let [mut committed, mut aborted, mut open] = ["c", "a", "o"].map(|id| Producer::new(&node, id));
    let offsets = [committed.send(), aborted.send(), committed.send(), aborted.send()];
    assert_eq!(offsets, [0, 2, 4, 6]);

    let mut member = Consumer::new(node.connect(), "m");
    // A fetch that precedes the initialization of the new group's state chooses no start offset.
    let polled = || {
        assert_eq!(member.poll(0).acquired_records, []);
        position(&mut admin)
    };
    assert_eq!(eventually("a start offset", polled), (0, 8));
    assert_eq!(member.poll(0).acquired_records, [], "both transactions are open");
    committed.end(true);
    assert_eq!(member.acquire(), [(0, 1, 1)], "the other transaction holds back the rest");
    aborted.end(false);
    assert_eq!(member.acquire(), [(4, 5, 1)]);
    assert_eq!(member.acknowledge(&[(0, 1, ACCEPT), (4, 5, RELEASE)]), ErrorCode::None);
    assert_eq!(member.acquire(), [(4, 5, 2)], "a read from inside an aborted transaction");
    assert_eq!(member.acknowledge(&[(4, 5, ACCEPT)]), ErrorCode::None);
    eventually("the group to pass the aborted records and the markers", || {
        assert_eq!(member.poll(0).acquired_records, []);
        (position(&mut admin)? == (10, 0)).then_some(())
    });

    assert_eq!(open.send(), 10);
    assert_eq!(member.poll(0).acquired_records, []);
    configure(&mut admin, "share.isolation.level", "read_uncommitted");
    assert_eq!(member.acquire(), [(10, 11, 1)]);
}
