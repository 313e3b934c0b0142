//! Writes the records of the sweep, and saves the disks that each case starts from.
//!
//! The partition gets closed segments, two leader epochs, an aborted transaction and extents. Its
//! last records follow the last checkpoint.

use super::consumer::{self, TOPIC};
use super::nodes::{Nodes, STEP_TIMEOUT, Shape, on_machines};
use crate::batches::{of_size, send_once};
use crate::shared::{text, topic_name};
use crate::wire::Connection;
use bytes::Bytes;
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::{
    CreateTopicsRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    TransactionalId,
};
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, Uuid};
use record::{BatchBuilder, ProducerFields};
use runtime::sim::Backup;
use runtime::time::{sleep, wall_clock_ms};
use std::time::Duration;

const TRANSACTIONAL_ID: &str = "txn";
pub const BATCH_BYTES: usize = 1_000;
const EXTENT_BYTES: usize = 5_000;
/// Longer than the interval of checkpoints.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(12);
/// The value of a record that only the WAL has durably, and that later writes follow.
pub const MARKER: &[u8] = b"between the checkpoint and the last write";

/// What the nodes have stored and acknowledged.
#[derive(Clone)]
pub struct History {
    pub shape: Shape,
    pub disks: Vec<Backup>,
    /// Every batch of the partition, and whether a `read_committed` consumer sees it.
    pub batches: Vec<(Bytes, bool)>,
    /// How long the nodes have run.
    pub age: Duration,
}

impl History {
    pub fn write(shape: Shape) -> History {
        on_machines(shape, async move |nodes| {
            let began = runtime::time::Instant::now();
            start_all(&nodes).await;
            create_topic(&nodes).await;
            write_batches(&nodes, 25, BATCH_BYTES).await;
            abort_a_transaction(&nodes).await;
            write_batches(&nodes, 25, BATCH_BYTES).await;

            stop_all(&nodes).await;
            start_all(&nodes).await;
            write_batches(&nodes, 20, BATCH_BYTES).await;
            if shape == Shape::Cluster {
                nodes.handles[2].kill();
            }
            write_batches(&nodes, 30, BATCH_BYTES).await;
            write_batches(&nodes, 3, EXTENT_BYTES).await;
            sleep(CHECKPOINT_WAIT).await;

            write_batches(&nodes, 3, BATCH_BYTES).await;
            write(&nodes, batch_with(BatchBuilder::new(), MARKER)).await;
            write_batches(&nodes, 3, BATCH_BYTES).await;
            let batches = consumer::read_all(&nodes).await;
            if shape == Shape::TwoDrives {
                stop_all(&nodes).await;
            }

            let back_up =
                |node: &runtime::sim::NodeHandle| node.with_disk(|it| it.back_up("/data"));
            let disks = nodes.handles.iter().map(back_up).collect();
            History { shape, disks, batches, age: began.elapsed() }
        })
    }

    /// Puts the disks into new machines.
    pub async fn restore(&self, nodes: &Nodes) {
        sleep(self.age).await;
        for (node, backup) in nodes.handles.iter().zip(&self.disks) {
            node.with_disk(|disk| disk.restore("/data", backup)).unwrap();
        }
    }
}

async fn start_all(nodes: &Nodes) {
    (0..nodes.handles.len()).for_each(|index| nodes.start(index));
    for index in 0..nodes.handles.len() {
        nodes.wait_for_start(index).await.unwrap();
    }
}

async fn stop_all(nodes: &Nodes) {
    nodes.handles.iter().for_each(|node| node.stop());
    for node in &nodes.handles {
        node.ended().await;
    }
}

async fn create_topic(nodes: &Nodes) {
    let config = CreatableTopicConfig::default()
        .with_name(text("internal.segment.bytes"))
        .with_value(Some(text("40000")));
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(1)
        .with_replication_factor(nodes.handles.len() as i16)
        .with_configs(vec![config]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let create = async |connection: &mut Connection| {
        (connection.call(&request).await.ok()?.topics[0].error_code == 0).then_some(())
    };
    nodes.on_any(STEP_TIMEOUT, create).await.expect("the topic is created");
}

fn batch_with(mut batch: BatchBuilder, value: &[u8]) -> Bytes {
    batch.push(wall_clock_ms(), None, Some(value), &[]).unwrap();
    Bytes::copy_from_slice(batch.finish().unwrap())
}

/// Offers a batch to the nodes for at most `limit`. Returns its offset if it is acknowledged.
pub async fn offer(nodes: &Nodes, batch: Bytes, limit: Duration) -> Option<i64> {
    let send = async |connection: &mut Connection| {
        let sent = send_once(connection, &(TOPIC.to_owned(), 0), batch.clone()).await;
        sent.ok().filter(|(code, _)| *code == 0).map(|(_, offset)| offset)
    };
    nodes.on_any(limit, send).await
}

async fn write(nodes: &Nodes, batch: Bytes) {
    offer(nodes, batch, STEP_TIMEOUT).await.expect("a batch is acknowledged");
    // Each batch gets a timestamp and a write of its own.
    sleep(Duration::from_millis(2)).await;
}

async fn write_batches(nodes: &Nodes, count: usize, bytes: usize) {
    for _ in 0..count {
        write(nodes, of_size(bytes)).await;
    }
}

async fn abort_a_transaction(nodes: &Nodes) {
    let id = TransactionalId(text(TRANSACTIONAL_ID));
    let find = FindCoordinatorRequest::default()
        .with_key_type(1)
        .with_coordinator_keys(vec![text(TRANSACTIONAL_ID)]);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000);
    let init = async |connection: &mut Connection| {
        connection.call(&find).await.ok()?;
        connection.call(&init).await.ok().filter(|it| it.error_code == 0)
    };
    let session = nodes.on_any(STEP_TIMEOUT, init).await.expect("a producer id");

    let producer = ProducerFields {
        producer_id: session.producer_id.0,
        producer_epoch: session.producer_epoch,
        base_sequence: 0,
    };
    let records =
        batch_with(BatchBuilder::new().producer(producer).transactional(true), b"aborted");
    let produce = async |connection: &mut Connection| {
        let header = connection.header(ApiKey::Produce);
        let records = records.clone();
        let part = ProducePart { topic: TOPIC, topic_id: Uuid::nil(), index: 0, records };
        let frame = encode_produce_request(&header, Some(TRANSACTIONAL_ID), -1, 10_000, &[part]);
        connection.send(frame).await.ok()?;
        let response = connection.receive(&header).await.ok()?;
        (crate::batches::read_one(response, &header).0 == 0).then_some(())
    };
    nodes.on_any(STEP_TIMEOUT, produce).await.expect("a transactional batch is acknowledged");

    let end = EndTxnRequest::default()
        .with_transactional_id(id)
        .with_producer_id(session.producer_id)
        .with_producer_epoch(session.producer_epoch)
        .with_committed(false);
    let abort = async |connection: &mut Connection| {
        connection.call(&end).await.ok().filter(|it| it.error_code == 0)
    };
    nodes.on_any(STEP_TIMEOUT, abort).await.expect("the transaction is aborted");
    sleep(Duration::from_secs(1)).await;
}
