//! Scripted removals and uploads of corrupt replicas.

use super::form;
use crate::batches::of_size;
use crate::cluster::client::Client;
use crate::cluster::partition_view::PartitionView;
use crate::cluster::plan::Topic;
use crate::cluster::stored::{self, Stored};
use crate::cluster::tiered::{Contents, EARLIEST_LOCAL, Isolation, offset_of};
use crate::cluster::{Cluster, Feature, Features, TopicPartition, bulk, faults, reassign, share};
use protocol::messages::BrokerId;
use runtime::sim::{NodeHandle, World};
use runtime::time::{sleep, timeout};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// They fill two segments and half of a third.
const BATCHES: i64 = 25;
const VALUE_BYTES: usize = 300;
const SEGMENT_BYTES: u64 = 4_000;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Virtual time in which nodes delete what they have released.
const CLEANUP: Duration = Duration::from_secs(90);
/// Positions in a batch. A wrong length hides the batches that follow.
const LENGTH: u64 = 9;
const RECORDS: u64 = 100;

struct Stage {
    cluster: Rc<Cluster>,
    client: Client,
    at: TopicPartition,
}

/// Runs a scenario on two clusters of three nodes, with a partition that has [`BATCHES`].
fn with_replicas(replication: i16, scenario: impl AsyncFn(Stage) + Copy + 'static) {
    let run_if_it_fits = |seed: &u64| {
        let world = World::with_seed(*seed);
        let (cluster, _) = form(&world, Features::of(&[Feature::Tiered, Feature::Scrubber]));
        let fits = cluster.plan.nodes == 3 && cluster.plan.loss == 0.0;
        if fits {
            let run = cluster.clone();
            let script = async move { scenario(Stage::fill(run, replication).await).await };
            let bounded = async { timeout(Duration::from_secs(600), script).await };
            assert!(cluster.world.run(bounded).is_ok(), "seed {seed}");
        }
        raft_group::observer::observe(None);
        fits
    };
    assert_eq!((1..200).filter(run_if_it_fits).take(2).count(), 2);
}

impl Stage {
    async fn fill(cluster: Rc<Cluster>, replication: i16) -> Stage {
        (0..3).for_each(|node| cluster.start(node));
        let (mut client, at) = (Client::new(&cluster), ("t".to_owned(), 0));
        let configs = vec![
            ("internal.segment.bytes", SEGMENT_BYTES.to_string()),
            ("min.insync.replicas", replication.to_string()),
            ("retention.ms", "-1".to_owned()),
        ];
        let topic = Topic { partitions: 1, replication };
        client.create_configured(&at.0, topic, configs).await.unwrap();
        for _ in 0..BATCHES {
            bulk::write_batch(&mut client, &at, &of_size(VALUE_BYTES)).await;
        }
        let is_flushed =
            |node: &&NodeHandle| Stored::read(node, &at).batches.contains(&(BATCHES - 1));
        while cluster.nodes.iter().filter(is_flushed).count() < replication as usize {
            sleep(POLL_INTERVAL).await;
        }
        Stage { cluster, client, at }
    }

    /// Flips a bit in each of these batches while the node is stopped.
    async fn corrupt(&self, index: usize, offsets: &[i64], position: u64) {
        let node = &self.cluster.nodes[index];
        faults::stop(&self.cluster, node).await;
        let segments = stored::segments(node, &self.at);
        for offset in offsets {
            let (path, segment) = stored::segment_of(&segments, *offset).unwrap();
            let batch = (offset - segment.start) as u64 * of_size(VALUE_BYTES).len() as u64;
            assert!(node.with_disk(|disk| disk.flip_bit(path, batch + position, 0)));
        }
        self.cluster.start(index);
    }

    /// Corrupts a batch on nodes 0 and 1 while node 2 is down. Returns once their repairs have
    /// failed so often that the next attempt is far off.
    async fn mark_while_the_valid_replica_is_down(&self, offset: i64) {
        faults::stop(&self.cluster, &self.cluster.nodes[2]).await;
        faults::stop(&self.cluster, &self.cluster.nodes[1]).await;
        for node in [0, 1] {
            self.corrupt(node, &[offset], LENGTH).await;
        }
        while self.files(".unrepairable").len() < 2 {
            sleep(POLL_INTERVAL).await;
        }
        sleep(Duration::from_secs(32)).await;
    }

    fn files(&self, pattern: &str) -> Vec<PathBuf> {
        self.cluster.nodes.iter().flat_map(|it| it.with_disk(|disk| disk.files(pattern))).collect()
    }

    async fn reassign_to(&mut self, node: usize) {
        while PartitionView::from_leader(&mut self.client, &self.at).await.replicas != [node] {
            let replicas = vec![BrokerId(node as i32 + 1)];
            reassign::send_request(&mut self.client, &self.at, Some(replicas)).await;
            sleep(Duration::from_secs(2)).await;
        }
    }

    async fn move_to_the_store(&mut self) {
        for config in [("remote.storage.enable", "true"), ("local.retention.ms", "1")] {
            share::configure(&mut self.client, share::TOPIC_RESOURCE, "t", config).await.unwrap();
        }
        while offset_of(&mut self.client, &self.at, EARLIEST_LOCAL).await < BATCHES {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The offsets that consumers cannot read in the end, and the number of nodes with a stray.
    async fn outcome(&self) -> (Vec<i64>, usize) {
        sleep(CLEANUP).await;
        assert_eq!(self.files("-unconfirmed-stray/"), Vec::<PathBuf>::new());
        let read = Contents::fetch(&self.cluster, &self.at, Isolation::Uncommitted).await.unwrap();
        let strays = self.cluster.nodes.iter().map(|it| it.with_disk(|disk| disk.files("-stray/")));
        let unreadable = (0..BATCHES).filter(|offset| !read.has(*offset, &[]));
        (unreadable.collect(), strays.filter(|files| !files.is_empty()).count())
    }
}

#[test]
fn replicas_that_were_marked_while_the_valid_one_was_down_are_removed_without_a_stray() {
    for offset in [0, 13, BATCHES - 2] {
        with_replicas(3, async move |mut stage| {
            stage.mark_while_the_valid_replica_is_down(offset).await;
            stage.cluster.start(2);
            stage.reassign_to(2).await;
            assert_eq!(stage.outcome().await, (vec![], 0), "offset {offset}");
        });
    }
}

#[test]
fn segments_that_were_marked_while_the_valid_replica_was_down_are_uploaded_without_a_stray() {
    with_replicas(3, async |mut stage| {
        stage.mark_while_the_valid_replica_is_down(3).await;
        stage.cluster.start(2);
        stage.move_to_the_store().await;
        assert_eq!(stage.outcome().await, (vec![], 0));
    });
}

#[test]
fn a_removed_replica_stays_wherever_its_corrupt_header_hides_batches() {
    for offset in [0, 13, BATCHES - 2] {
        with_replicas(1, async move |mut stage| {
            let node = stage.client.leader(&stage.at).await;
            stage.corrupt(node, &[offset], LENGTH).await;
            stage.reassign_to((node + 1) % 3).await;
            let (unreadable, strays) = stage.outcome().await;
            assert_eq!((unreadable.first(), strays), (Some(&offset), 1));
        });
    }
}

#[test]
fn every_replica_keeps_a_marked_segment_whose_upload_lacks_records() {
    with_replicas(3, async |mut stage| {
        stage.mark_while_the_valid_replica_is_down(3).await;
        stage.corrupt(2, &[3], LENGTH).await;
        stage.move_to_the_store().await;
        let (unreadable, strays) = stage.outcome().await;
        assert_eq!((unreadable.first(), strays), (Some(&3), 3));
    });
}

#[test]
fn a_log_whose_first_and_last_batches_are_corrupt_is_uploaded() {
    with_replicas(1, async |mut stage| {
        let (node, ends) = (stage.client.leader(&stage.at).await, vec![0, BATCHES - 1]);
        stage.corrupt(node, &ends, RECORDS).await;
        stage.move_to_the_store().await;
        assert_eq!(stage.outcome().await, (ends, 1));
    });
}
