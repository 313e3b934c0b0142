//! Replicated topics on drives that large batches saturate.

use super::{Trio, on_cluster};
use crate::batches::{of_size, send_once};
use crate::shared::{text, topic_name};
use crate::wire::Connection;
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::{BrokerId, CreateTopicsRequest};
use runtime::task::{Class, Task, spawn};
use runtime::time::{Instant, sleep};
use std::rc::Rc;
use std::time::Duration;

const BULK_PARTITIONS: i32 = 8;
const BYTES_PER_SECOND: u64 = 12_000_000;

/// Creates a topic whose partitions node 0 leads.
async fn create(trio: &Trio, name: &str, partitions: i32, class: &str) {
    create_on(trio, name, partitions, class, &[0, 1, 2]).await;
}

pub(super) async fn create_on(
    trio: &Trio,
    name: &str,
    partitions: i32,
    class: &str,
    nodes: &[i32],
) {
    let on_all = |index| {
        let replicas = CreatableReplicaAssignment::default().with_partition_index(index);
        replicas.with_broker_ids(nodes.iter().copied().map(BrokerId).collect())
    };
    let config = CreatableTopicConfig::default().with_name(text("millrace.class"));
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..partitions).map(on_all).collect())
        .with_configs(vec![config.with_value(Some(text(class)))]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let response = Connection::open(trio.address(0)).await.unwrap().call(&request).await;
    assert_eq!(response.unwrap().topics[0].error_code, 0);
    sleep(Duration::from_secs(1)).await;
    trio.settle().await;
}

/// Keeps a large batch in flight for each partition of `bulk`, beside small ones to `latency`,
/// until the tasks are dropped.
async fn saturate(trio: &Rc<Trio>) -> Vec<Task<()>> {
    create(trio, "bulk", BULK_PARTITIONS, "standard").await;
    create(trio, "latency", 1, "latency").await;
    longest(trio, "latency").await;
    let shared = trio.clone();
    let small = spawn(Class::Latency, async move {
        loop {
            longest(&shared, "latency").await;
        }
    });
    (0..3).for_each(|at| trio.set_disk(at, |disk| disk.bytes_per_second = Some(BYTES_PER_SECOND)));
    let address = trio.address(0);
    let produce = |index| async move {
        let mut connection = Connection::open(address).await.unwrap();
        loop {
            let sent =
                send_once(&mut connection, &("bulk".into(), index), of_size(1_000_000)).await;
            assert_eq!(sent.unwrap().0, 0);
        }
    };
    (0..BULK_PARTITIONS).map(|index| spawn(Class::Latency, produce(index))).chain([small]).collect()
}

/// The longest wait of a small batch for its acknowledgement, in the next seconds.
async fn longest(trio: &Trio, topic: &str) -> Duration {
    let (mut connection, mut times) = (Connection::open(trio.address(0)).await.unwrap(), vec![]);
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        let began = Instant::now();
        let sent = send_once(&mut connection, &(topic.into(), 0), of_size(256)).await;
        assert_eq!(sent.unwrap().0, 0);
        times.push(began.elapsed());
        sleep(Duration::from_millis(7)).await;
    }
    times.into_iter().max().unwrap()
}

#[test]
fn a_latency_topic_does_not_wait_for_the_large_batches_of_another() {
    on_cluster(1, "", async |trio| {
        create(&trio, "standard", 1, "standard").await;
        let _bulk = saturate(&trio).await;
        sleep(Duration::from_secs(2)).await;
        let (standard, latency) =
            (longest(&trio, "standard").await, longest(&trio, "latency").await);
        assert!(3 * latency < standard, "{latency:?} against {standard:?}");
    });
}

#[test]
fn saturated_drives_write_large_batches_once() {
    on_cluster(1, "", async |trio| {
        let _bulk = saturate(&trio).await;
        sleep(Duration::from_secs(20)).await;
        let shards = &trio.context(0).metrics.shards;
        let produced: u64 = shards.iter().map(|it| it.produce_bytes.get()).sum();
        let in_extents: u64 = shards.iter().map(|it| it.produce_extent_bytes.get()).sum();
        assert!(produced > 10 * BYTES_PER_SECOND, "{produced}");
        assert!(in_extents > produced / 10 * 9, "{in_extents} of {produced}");
    });
}
