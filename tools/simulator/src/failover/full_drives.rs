//! One of a node's three drives is full. Each test runs with a WAL copy on that drive, and without.

use super::busy::create_on;
use super::sick_disks::within;
use super::{STEP_TIMEOUT, Trio, on_cluster};
use crate::batches::{of_size, send_once};
use crate::shared::topic_name;
use crate::wire::Connection;
use protocol::ErrorCode;
use protocol::messages::DeleteRecordsRequest;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use runtime::time::{Instant, sleep};
use std::rc::Rc;
use std::time::Duration;

const DRIVES: [&str; 3] = ["/data/a", "/data/b", "/data/c"];
const SETTINGS: &str = "log.dirs=/data/a,/data/b,/data/c\nmillrace.tail.cache.bytes=4194304\n\
    millrace.disk.reserve.bytes=16777216\nlog.segment.bytes=1048576\n\
    millrace.checkpoint.interval.ms=500\nauto.leader.rebalance.enable=true";
const RESERVE_BYTES: u64 = 16 << 20;
const FIRST_SEGMENT: &str = "/bulk-0/00000000000000000000.log";
const BATCH_BYTES: usize = 100_000;
/// Every node has measured its drives by then, and has the reports of the others.
const NOTICED: Duration = Duration::from_secs(3);
const ACCEPTED: i16 = 0;
const REJECTED: i16 = ErrorCode::KafkaStorageError as i16;

/// Two partitions of one Raft group. On every replica, only the first is on the drive that fills.
struct Neighbours {
    trio: Rc<Trio>,
    drives: [&'static str; 3],
    full: i32,
    other: i32,
}

fn with_neighbours(replicas: &'static [i32], test: impl AsyncFn(Neighbours) + Copy + 'static) {
    for has_wal in [false, true] {
        println!("with the WAL on the full drive: {has_wal}");
        on_cluster(1, SETTINGS, async move |trio| {
            test(Neighbours::create(trio, replicas, has_wal).await).await;
        });
    }
}

impl Neighbours {
    async fn create(trio: Rc<Trio>, replicas: &[i32], has_wal: bool) -> Neighbours {
        create_on(&trio, "bulk", 4, "standard", replicas).await;
        let image = trio.context(0).metrics.image().unwrap();
        let group = |index| image.placement(image.topic("bulk").unwrap(), index).unwrap().group;
        let other = (1..4).find(|index| group(*index) == group(0)).unwrap();
        let mut drives = DRIVES;
        for node in replicas.iter().map(|node| *node as usize) {
            let shard = trio.context(node).metrics.image().unwrap().groups[&group(0)].shard;
            let holds_wal = |drive: &&str| {
                let pattern = format!("{drive}/.millrace/wal-{}/", shard.0);
                !trio.nodes[node].with_disk(|disk| disk.files(&pattern)).is_empty()
            };
            drives[node] = DRIVES.into_iter().find(|it| holds_wal(it) == has_wal).unwrap();
            let elsewhere = DRIVES.into_iter().find(|it| *it != drives[node]).unwrap();
            trio.request_move(node, ("bulk", 0), drives[node]).await;
            trio.request_move(node, ("bulk", other), elsewhere).await;
            trio.wait_for_moves(node).await;
        }
        let neighbours = Neighbours { trio, drives, full: 0, other };
        neighbours.write(0, neighbours.full, 50).await;
        sleep(NOTICED).await;
        neighbours
    }

    /// Another program takes the space of a node's drive, or gives it back.
    fn leave_free(&self, node: usize, bytes: u64) {
        self.trio.nodes[node].with_disk(|disk| {
            let capacity = disk.used_below(self.drives[node]) + bytes;
            disk.faults_mut().volumes = vec![(self.drives[node].into(), capacity)];
        });
    }

    async fn send(&self, node: usize, partition: i32) -> i16 {
        let mut connection = Connection::open(self.trio.address(node)).await.unwrap();
        let at = ("bulk".to_owned(), partition);
        send_once(&mut connection, &at, of_size(BATCH_BYTES)).await.unwrap().0
    }

    /// Retries each batch until `node` accepts it.
    async fn write(&self, node: usize, partition: i32, batches: usize) {
        for _ in 0..batches {
            let began = Instant::now();
            while self.send(node, partition).await != ACCEPTED {
                assert!(began.elapsed() < STEP_TIMEOUT, "node {node} rejects bulk-{partition}");
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    async fn trim(&self, leader: usize, before: i64) {
        let part = DeleteRecordsPartition::default().with_partition_index(self.full);
        let topic = DeleteRecordsTopic::default().with_name(topic_name("bulk"));
        let topics = vec![topic.with_partitions(vec![part.with_offset(before)])];
        let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(10_000);
        let mut connection = Connection::open(self.trio.address(leader)).await.unwrap();
        assert_eq!(connection.call(&request).await.unwrap().topics[0].partitions[0].error_code, 0);
    }

    fn leader(&self) -> Option<usize> {
        let image = self.trio.context(2).metrics.image().unwrap();
        let placement = image.placement(image.topic("bulk").unwrap(), self.full).unwrap();
        placement.leader.map(|node| node.0 as usize)
    }

    fn segment_bytes(&self, node: usize) -> u64 {
        let dir = format!("{}/bulk-{}", self.drives[node], self.full);
        self.trio.nodes[node].with_disk(|disk| disk.used_below(dir))
    }

    fn assert_never_offline(&self, node: usize) {
        let shards = &self.trio.context(node).metrics.shards;
        assert_eq!(shards.iter().map(|it| it.replica_failures.get()).sum::<u64>(), 0);
    }
}

#[test]
fn leadership_leaves_a_full_drive_and_returns_once_the_drive_has_space() {
    with_neighbours(&[0, 1, 2], async |it| {
        // Node 1 would be no better.
        [0, 1].into_iter().for_each(|node| it.leave_free(node, RESERVE_BYTES / 2));
        within(STEP_TIMEOUT, Instant::now(), "node 2 leads", || it.leader() == Some(2)).await;
        it.leave_free(1, 8 * RESERVE_BYTES);
        it.write(2, it.full, 1).await;
        let began = Instant::now();
        while began.elapsed() < STEP_TIMEOUT {
            assert_ne!(it.leader(), Some(0), "the preferred leader's drive is still full");
            sleep(Duration::from_millis(20)).await;
        }
        it.leave_free(0, 8 * RESERVE_BYTES);
        within(STEP_TIMEOUT, Instant::now(), "node 0 leads", || it.leader() == Some(0)).await;
    });
}

#[test]
fn a_follower_stops_before_its_drive_runs_out_and_a_trim_frees_the_drive() {
    with_neighbours(&[0, 1, 2], async |it| {
        it.leave_free(2, RESERVE_BYTES + (4 << 20));
        for _ in 0..30 {
            it.write(0, it.full, 10).await;
            sleep(Duration::from_millis(200)).await;
        }
        it.assert_never_offline(2);
        assert!(it.segment_bytes(2) + (8 << 20) < it.segment_bytes(0));
        // This ends within the records that the follower has.
        it.trim(0, 150).await;
        let is_freed = || it.trio.nodes[2].with_disk(|disk| disk.files(FIRST_SEGMENT)).is_empty();
        within(STEP_TIMEOUT, Instant::now(), "the follower trims", is_freed).await;
        it.trim(0, 320).await;
        it.trio.settle().await;
        let has_space = || it.trio.context(2).metrics.shards[0].log_dirs_full.get() == 0;
        within(STEP_TIMEOUT, Instant::now(), "the follower has space", has_space).await;
    });
}

#[test]
fn full_drives_of_a_majority_stop_only_their_own_partitions() {
    for nodes in [&[1, 2][..], &[0, 1, 2]] {
        with_neighbours(&[0, 1, 2], async move |it| {
            nodes.iter().for_each(|node| it.leave_free(*node, RESERVE_BYTES / 5));
            sleep(NOTICED).await;
            assert_eq!(it.send(0, it.full).await, REJECTED);
            assert_eq!(it.send(0, it.other).await, ACCEPTED);
            it.trim(0, 50).await;
            let is_freed = || nodes.iter().all(|node| it.segment_bytes(*node) < 1 << 20);
            within(STEP_TIMEOUT, Instant::now(), "the trim frees space", is_freed).await;
            nodes.iter().for_each(|node| it.leave_free(*node, 2 * RESERVE_BYTES));
            sleep(NOTICED).await;
            assert_eq!(it.send(0, it.full).await, ACCEPTED);
        });
    }
}

#[test]
fn full_drives_with_different_partitions_of_a_group_stop_each_only_when_nearly_exhausted() {
    with_neighbours(&[0, 1, 2], async |mut it| {
        // The drive of the other partition.
        it.drives[2] = DRIVES.into_iter().find(|drive| *drive != it.drives[2]).unwrap();
        [1, 2].into_iter().for_each(|node| it.leave_free(node, RESERVE_BYTES / 2));
        sleep(NOTICED).await;
        assert_eq!(it.send(0, it.full).await, ACCEPTED);
        assert_eq!(it.send(0, it.other).await, ACCEPTED);

        // The group needs both followers, so neither may be made to run out of space.
        it.leave_free(1, RESERVE_BYTES / 5);
        sleep(NOTICED).await;
        assert_eq!(it.send(0, it.full).await, REJECTED);
        assert_eq!(it.send(0, it.other).await, ACCEPTED);
    });
}

#[test]
fn a_single_replica_whose_flush_finds_no_space_stays_online_and_can_be_trimmed() {
    with_neighbours(&[0], async |it| {
        assert_eq!(it.send(0, it.full).await, ACCEPTED);
        let mut connection = Connection::open(it.trio.address(0)).await.unwrap();
        let small = send_once(&mut connection, &("bulk".to_owned(), it.full), of_size(900)).await;
        assert_eq!(small.unwrap().0, ACCEPTED);
        it.leave_free(0, 0);
        sleep(NOTICED).await;
        it.assert_never_offline(0);
        assert_eq!(it.send(0, it.full).await, REJECTED);
        it.trim(0, 52).await;
        let is_freed = || it.segment_bytes(0) < 1 << 20;
        within(STEP_TIMEOUT, Instant::now(), "the trim frees space", is_freed).await;
        it.leave_free(0, 2 * RESERVE_BYTES);
        it.write(0, it.full, 1).await;
    });
}

#[test]
fn the_other_drives_continue_beside_a_flush_that_finds_no_space() {
    with_neighbours(&[0], async |it| {
        assert_eq!(it.send(0, it.full).await, ACCEPTED);
        it.leave_free(0, 0);
        // More than the backlog holds.
        it.write(0, it.other, 200).await;
        it.assert_never_offline(0);
    });
}

#[test]
fn without_a_ballast_a_replica_spills_rather_than_stop_the_other_drives() {
    with_neighbours(&[0], async |it| {
        assert_eq!(it.send(0, it.full).await, ACCEPTED);
        let ballast = format!("{}/.millrace/ballast", it.drives[0]);
        it.trio.nodes[0].with_disk(|disk| disk.put(&ballast, &[])).unwrap();
        it.leave_free(0, 0);
        it.write(0, it.other, 200).await;
        it.leave_free(0, 2 * RESERVE_BYTES);
        it.write(0, it.full, 1).await;
    });
}
