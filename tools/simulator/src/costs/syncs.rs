//! Records that no request waits for share later syncs, and keep their promises.

use super::node::{Node, on_node};
use crate::batches::{build_keyed, of_size, read_one, send_once};
use crate::shared::{RETRY_PAUSE, text};
use protocol::messages::{
    EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, TransactionalId,
};
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, Uuid};
use record::{BatchBuilder, ProducerFields};
use runtime::sim::Crash;
use runtime::time::{Instant, sleep, sleep_until};
use std::time::Duration;

const ID: &str = "transactional";

#[test]
fn memory_records_that_arrive_each_millisecond_share_syncs() {
    on_node(1, 1, async |mut node| {
        node.create("memory", 1).await;
        let (syncs, began) = (node.syncs(), Instant::now());
        for nth in 0..200 {
            sleep_until(began + Duration::from_millis(nth)).await;
            node.produce("memory", 0).await;
        }
        let syncs = node.syncs() - syncs;
        println!("{syncs} syncs for 200 records");
        assert!((25..=50).contains(&syncs));
    });
}

#[test]
fn a_memory_record_survives_a_kill_at_once_and_a_power_cut_after_milliseconds() {
    for seed in 1..=10 {
        on_node(seed, 1, async |mut node| {
            node.create("memory", 1).await;
            for (offset, crash, after_ms) in [(0, Crash::Kill, 0), (1, Crash::PowerCut, 9)] {
                assert_eq!(node.produce("memory", 0).await, offset);
                sleep(Duration::from_millis(after_ms)).await;
                node.restart(crash).await;
            }
            assert_eq!(node.produce("memory", 0).await, 2);
        });
    }
}

#[test]
fn a_disk_record_ends_the_deferral_of_a_memory_record() {
    on_node(1, 1, async |mut node| {
        node.create("memory", 1).await;
        node.create("disk", 1).await;
        let (syncs, began) = (node.syncs(), Instant::now());
        for _ in 0..50 {
            node.produce("memory", 0).await;
            node.produce("disk", 0).await;
        }
        assert_eq!(node.syncs() - syncs, 50);
        assert!(began.elapsed() < 50 * Duration::from_millis(4), "in virtual time");
    });
}

#[test]
fn a_large_memory_batch_is_written_once_without_waiting_for_a_deferred_sync() {
    on_node(1, 1, async |mut node| {
        node.run.settings.set("millrace.extent.min.bytes=2000\n");
        node.restart(Crash::Kill).await;
        node.create("memory", 1).await;
        let at = ("memory".to_owned(), 0);
        assert_eq!(send_once(&mut node.connection, &at, of_size(2_000)).await.unwrap(), (0, 0));
        let began = Instant::now();
        for nth in 1..=20 {
            node.produce("memory", 0).await;
            let sent = send_once(&mut node.connection, &at, of_size(2_000)).await;
            assert_eq!(sent.unwrap(), (0, 2 * nth));
        }
        assert!(began.elapsed() < 20 * Duration::from_millis(5), "in virtual time");
        assert_eq!(node.extents(), 21);
    });
}

async fn init_producer(node: &mut Node) -> ProducerFields {
    let find =
        FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(ID)]);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(ID))))
        .with_transaction_timeout_ms(60_000);
    loop {
        node.connection.call(&find).await.unwrap();
        let response = node.connection.call(&init).await.unwrap();
        if response.error_code == 0 {
            let (producer_id, producer_epoch) = (response.producer_id.0, response.producer_epoch);
            return ProducerFields { producer_id, producer_epoch, base_sequence: 0 };
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Sends one transactional request with a record for each partition.
async fn send(node: &mut Node, producer: ProducerFields, topic: &str, partitions: i32) {
    let batch = BatchBuilder::new().producer(producer).transactional(true);
    let records = build_keyed(batch, &[node.run.cluster.value()], |_| None, 100);
    let part =
        |index| ProducePart { topic, topic_id: Uuid::nil(), index, records: records.clone() };
    let parts: Vec<_> = (0..partitions).map(part).collect();
    let connection = &mut node.connection;
    let header = connection.header(ApiKey::Produce);
    connection.send(encode_produce_request(&header, Some(ID), -1, 10_000, &parts)).await.unwrap();
    assert_eq!(read_one(connection.receive(&header).await.unwrap(), &header).0, 0);
}

async fn commit(node: &mut Node, producer: &mut ProducerFields) {
    let end = EndTxnRequest::default()
        .with_transactional_id(TransactionalId(text(ID)))
        .with_producer_id(producer.producer_id.into())
        .with_producer_epoch(producer.producer_epoch)
        .with_committed(true);
    let ended = node.connection.call(&end).await.unwrap();
    assert_eq!(ended.error_code, 0);
    producer.producer_epoch = ended.producer_epoch;
}

#[test]
fn the_sync_of_a_transactional_memory_record_is_not_deferred() {
    on_node(1, 1, async |mut node| {
        node.create("memory", 1).await;
        let (producer, syncs) = (init_producer(&mut node).await, node.syncs());
        send(&mut node, producer, "memory", 1).await;
        sleep(Duration::from_millis(3)).await;
        assert_eq!(node.syncs() - syncs, 2, "the added partition and the record");
    });
}

#[test]
fn the_coordinator_syncs_although_memory_is_the_default_durability() {
    on_node(1, 1, async |mut node| {
        node.run.settings.set("millrace.durability=memory\n");
        node.restart(Crash::Kill).await;
        node.create("disk", 1).await;
        let (mut producer, syncs) = (init_producer(&mut node).await, node.syncs());
        send(&mut node, producer, "disk", 1).await;
        assert_eq!(node.syncs() - syncs, 2, "the added partition and the record");
        commit(&mut node, &mut producer).await;
        assert!(node.syncs() - syncs >= 3, "the outcome is synced before the response");
    });
}

#[test]
fn the_last_record_of_a_transaction_shares_a_sync_with_the_next_transaction() {
    for partitions in [1, 16] {
        on_node(1, 1, async move |mut node| {
            node.create("disk", partitions).await;
            let mut producer = init_producer(&mut node).await;
            let syncs = node.syncs();
            for _ in 0..20 {
                send(&mut node, producer, "disk", partitions).await;
                commit(&mut node, &mut producer).await;
                sleep(Duration::from_millis(3)).await;
            }
            assert_eq!(node.syncs() - syncs, 4 * 20, "{partitions} partitions");
            sleep(Duration::from_millis(10)).await;
            assert_eq!(node.syncs() - syncs, 4 * 20 + 1, "the last record is written too");
        });
    }
}
