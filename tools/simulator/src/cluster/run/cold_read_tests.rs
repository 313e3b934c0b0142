//! Scripted reads of remote segments through a cache that holds one block.

use super::form;
use crate::cluster::client::Client;
use crate::cluster::coordinated::{Coordinated, REQUEST_TIMEOUT};
use crate::cluster::plan::Topic;
use crate::cluster::tiered::{EARLIEST_LOCAL, Weather, offset_of};
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, Feature, Features, TopicPartition, bulk, share};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use bytes::Bytes;
use futures_util::future::join;
use protocol::messages::{
    FetchRequest, GroupId, ShareFetchRequest, ShareGroupHeartbeatRequest, fetch_request,
    share_fetch_request,
};
use record::BatchBuilder;
use runtime::sim::World;
use runtime::time::{sleep, timeout, wall_clock_ms};
use std::rc::Rc;
use std::time::Duration;

/// More than half of the cache that the smallest memory budget gives.
const VALUE_BYTES: usize = 70_000;
const COLD_BATCHES: i64 = 3;

/// Runs a scenario on several clusters, with a partition that begins in the object store.
fn with_cold_partition(scenario: impl AsyncFn(Client, TopicPartition) + Copy + 'static) {
    let run_if_it_fits = |seed: &u64| {
        let features = Features::of(&[Feature::Tiered, Feature::SmallBudget, Feature::ShareGroup]);
        let world = World::with_seed(*seed);
        let (cluster, _) = form(&world, features);
        let (plan, run) = (&cluster.plan, cluster.clone());
        let fits = plan.nodes == 3 && plan.loss == 0.0 && plan.choice("budget", 2) == 0;
        if fits {
            let script = async move { scenario(Client::new(&run), fill(&run).await).await };
            let bounded = async { timeout(Duration::from_secs(300), script).await };
            assert!(cluster.world.run(bounded).is_ok(), "seed {seed}");
        }
        raft_group::observer::observe(None);
        fits
    };
    assert_eq!((1..200).filter(run_if_it_fits).take(3).count(), 3);
}

async fn fill(cluster: &Rc<Cluster>) -> TopicPartition {
    (0..cluster.nodes.len()).for_each(|index| cluster.start(index));
    let (mut client, at) = (Client::new(cluster), (TopicKind::Tiered.name().to_owned(), 0));
    client.create_topic(&at.0, Topic { partitions: 1, replication: 1 }).await.unwrap();
    for config in [("internal.segment.bytes", "1048576"), ("local.retention.ms", "1")] {
        share::configure(&mut client, share::TOPIC_RESOURCE, &at.0, config).await.unwrap();
    }
    let mut batch = BatchBuilder::new();
    batch.push(wall_clock_ms(), None, Some(&vec![1; VALUE_BYTES]), &[]).unwrap();
    let batch = Bytes::copy_from_slice(batch.finish().unwrap());
    for _ in 0..COLD_BATCHES {
        bulk::write_batch(&mut client, &at, &batch).await;
    }
    while offset_of(&mut client, &at, EARLIEST_LOCAL).await < COLD_BATCHES {
        sleep(RETRY_PAUSE).await;
    }
    at
}

/// A share group reads in this order when it delivers records again.
#[test]
fn a_block_that_no_fetch_waits_for_does_not_keep_others_out_of_the_cache() {
    with_cold_partition(async |mut client, at| {
        let leader = client.leader(&at).await;
        for (nth, offset) in [0, 0, 1, 0, 2].into_iter().enumerate() {
            let partition = fetch_request::FetchPartition::default()
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20);
            let topic = fetch_request::FetchTopic::default().with_topic(topic_name(&at.0));
            let request = FetchRequest::default().with_min_bytes(1).with_max_wait_ms(500);
            let request = request.with_topics(vec![topic.with_partitions(vec![partition])]);
            let response = client.send_request(leader, &request).await.unwrap();
            let records = response.responses[0].partitions[0].records.as_ref();
            assert!(records.is_some_and(|it| !it.is_empty()), "fetch {nth} got no records");
        }
    });
}

#[test]
fn a_waiting_share_fetch_gets_its_records_once_the_store_is_back() {
    const OUTAGE: Duration = Duration::from_secs(10);
    with_cold_partition(async |mut client, at| {
        let cluster = client.cluster.clone();
        share::prepare(&cluster).await.unwrap();
        let heartbeat = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(share::GROUP)))
            .with_member_id(text("member"))
            .with_subscribed_topic_names(Some(vec![topic_name(&at.0)]));
        let mut group = Coordinated::new(&cluster, share::GROUP);
        while let Ok(None) =
            group.send_request(&heartbeat, REQUEST_TIMEOUT, |it| it.error_code).await
        {}
        let topics = client.metadata().await.topics;
        let topic_id =
            topics.iter().find(|it| it.name == Some(topic_name(&at.0))).unwrap().topic_id;
        let partitions = vec![share_fetch_request::FetchPartition::default()];
        let request = ShareFetchRequest {
            group_id: Some(text(share::GROUP)),
            member_id: Some(text("member")),
            max_wait_ms: 2 * OUTAGE.as_millis() as i32,
            max_records: 1,
            topics: vec![share_fetch_request::FetchTopic { topic_id, partitions }],
            ..ShareFetchRequest::default()
        };
        let leader = client.leader(&at).await;
        cluster.store.state().weather = Weather::Down;
        let outage = async {
            sleep(OUTAGE).await;
            cluster.store.state().weather = Weather::Healthy;
        };
        let (response, ()) =
            join(client.call(leader, &request, 3 * OUTAGE, i16::MAX), outage).await;
        let data = response.unwrap().responses.remove(0).partitions.remove(0);
        assert_eq!((data.error_code, data.acquired_records.len()), (0, 1));
    });
}
