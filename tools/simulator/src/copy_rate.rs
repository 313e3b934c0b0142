//! The rate at which replicas are copied on an idle cluster, in virtual time.
//!
//! Nodes 0 and 1 have the records, and node 2 copies them over a link with a round trip of 10 ms.

use crate::batches::{of_size, send_once};
use crate::failover::{Trio, on_cluster};
use crate::shared::{text, topic_name};
use crate::wire::Connection;
use protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest,
    IncrementalAlterConfigsRequest,
};
use runtime::time::{Instant, sleep, timeout};
use std::time::Duration;

const TOPIC: &str = "copied";
/// The leader's Raft log keeps little, so a replica that was away has to copy.
const SETTINGS: &str = "millrace.tail.cache.bytes=1048576\nmillrace.checkpoint.interval.ms=500";
const ONE_WAY: Duration = Duration::from_millis(5);
const BATCH_BYTES: usize = 16_000;
const BROKER_RESOURCE: i8 = 4;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Creates the topic on `replicas`, stops node 2, and writes `batches` to each partition.
async fn fill(trio: &Trio, replicas: &[i32], partitions: i32, batches: usize) {
    let assignment = |index| {
        let nodes = replicas.iter().copied().map(BrokerId).collect();
        CreatableReplicaAssignment::default().with_partition_index(index).with_broker_ids(nodes)
    };
    let throttled = ["leader", "follower"].map(|side| {
        let key = format!("{side}.replication.throttled.replicas");
        CreatableTopicConfig::default().with_name(text(&key)).with_value(Some(text("*")))
    });
    let topic = CreatableTopic::default()
        .with_name(topic_name(TOPIC))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..partitions).map(assignment).collect())
        .with_configs(throttled.into());
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
    let mut connection = Connection::open(trio.address(0)).await.unwrap();
    assert_eq!(connection.call(&request).await.unwrap().topics[0].error_code, 0);
    trio.settle().await;
    trio.nodes[2].power_cut();
    trio.nodes[2].ended().await;
    sleep(Duration::from_secs(15)).await;
    let batch = of_size(BATCH_BYTES);
    for index in (0..batches).flat_map(|_| 0..partitions) {
        let sent = send_once(&mut connection, &(TOPIC.to_owned(), index), batch.clone()).await;
        assert_eq!(sent.unwrap().0, 0);
    }
    sleep(Duration::from_secs(2)).await;
}

/// Starts node 2 at the end of a link that carries `rate` bytes per second.
fn start_distant(trio: &Trio, rate: f64) {
    trio.world.set_window((rate * ONE_WAY.as_secs_f64()) as usize);
    trio.nodes[..2].iter().for_each(|near| trio.world.set_distance(near, &trio.nodes[2], ONE_WAY));
    trio.start(2);
}

/// Waits until node 2 has stored `batches`. Returns the bytes per second of its slowest shard, and
/// those that all nodes have sent meanwhile. Each shard has its own connection, and so its own link.
async fn measure(trio: &Trio, batches: usize) -> (f64, f64) {
    let node = trio.contexts.borrow()[2].clone().unwrap();
    let stored = || node.metrics.shards.iter().map(|shard| shard.destaged_bytes.get());
    // The time, the shard's stored bytes and the sent bytes, whenever a shard has stored more.
    let mut samples = vec![Vec::new(); stored().count()];
    let copied = async {
        while stored().sum::<u64>() < (batches * BATCH_BYTES) as u64 {
            sleep(Duration::from_millis(1)).await;
            for (samples, bytes) in samples.iter_mut().zip(stored()) {
                if bytes > samples.last().map_or(0, |(_, before, _)| *before) {
                    samples.push((Instant::now(), bytes, trio.world.traffic().bytes));
                }
            }
        }
    };
    timeout(TIMEOUT, copied).await.expect("the copy ends");
    let rates = samples.iter().filter_map(|samples| {
        let (first, last) = samples.first().zip(samples.last())?;
        let rate = |bytes: u64| bytes as f64 / (last.0 - first.0).as_secs_f64();
        Some((rate(last.1 - first.1), rate(last.2 - first.2)))
    });
    let rates = rates.min_by(|one, other| one.0.total_cmp(&other.0)).unwrap();
    println!("stored {:.1} MB/s, sent {:.1} MB/s", rates.0 / 1e6, rates.1 / 1e6);
    rates
}

#[test]
fn catch_up_uses_half_of_the_link_however_the_backlog_is_spread() {
    // The link's rate, the partitions, and the batches of each.
    for (link, partitions, batches) in
        [(200e6, 1, 3_000), (200e6, 10, 300), (50e6, 300, 5), (0.5e6, 1, 500)]
    {
        let (stored, _) = on_cluster(1, SETTINGS, async move |trio| {
            fill(&trio, &[0, 1, 2], partitions, batches).await;
            start_distant(&trio, link);
            let rates = measure(&trio, partitions as usize * batches).await;
            trio.settle().await;
            rates
        });
        assert!(stored >= link / 2.0, "{partitions} partitions: {stored} of {link} bytes/s");
    }
}

/// The rates of a reassignment to node 2 over a link of 200 MB/s, with a throttle on one side.
fn reassign(side: &'static str, throttle: f64) -> (f64, f64) {
    const BATCHES: usize = 3_000;
    on_cluster(1, SETTINGS, async move |trio| {
        fill(&trio, &[0, 1], 1, BATCHES).await;
        start_distant(&trio, 200e6);
        trio.settle().await;
        let mut connection = Connection::open(trio.address(0)).await.unwrap();
        let rate = AlterableConfig::default()
            .with_name(text(&format!("{side}.replication.throttled.rate")))
            .with_value(Some(text(&throttle.to_string())));
        let nodes = AlterConfigsResource::default().with_resource_type(BROKER_RESOURCE);
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(vec![nodes.with_configs(vec![rate])]);
        assert_eq!(connection.call(&request).await.unwrap().responses[0].error_code, 0);
        let replicas = Some([0, 1, 2].map(BrokerId).into());
        let topic = ReassignableTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![ReassignablePartition::default().with_replicas(replicas)]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(10_000)
            .with_allow_replication_factor_change(true)
            .with_topics(vec![topic]);
        let response = connection.call(&request).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
        measure(&trio, BATCHES).await
    })
}

#[test]
fn a_reassignment_uses_half_of_the_link() {
    assert!(reassign("follower", 1e12).0 >= 100e6);
}

#[test]
fn a_throttle_on_either_side_bounds_what_a_reassignment_sends() {
    const THROTTLE: f64 = 20e6;
    for side in ["leader", "follower"] {
        let (stored, sent) = reassign(side, THROTTLE);
        assert!(stored >= THROTTLE / 2.0 && sent <= THROTTLE * 1.1, "on the {side}");
    }
}
