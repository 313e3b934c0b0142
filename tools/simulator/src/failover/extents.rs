//! Replicated extents on nodes with two drives, beside a voter or a file that does not respond.

use super::busy::create_on;
use super::mutants::assert_caught;
use super::sick_disks::within;
use super::{RETRY_PAUSE, STEP_TIMEOUT, Trio, on_cluster};
use crate::batches::{of_size, send_once};
use crate::wire::Connection;
use bytes::Bytes;
use futures_util::future::join_all;
use protocol::messages::ProduceResponse;
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, ErrorCode, Uuid};
use record::{BatchBuilder, ProducerFields};
use runtime::Mutant;
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep, timeout, wall_clock_ms};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

pub(super) const DRIVES: [&str; 2] = ["/data/a", "/data/b"];
pub(super) const TWO_DRIVES: &str = "log.dirs=/data/a,/data/b\nmillrace.extent.min.bytes=4096\n\
    millrace.checkpoint.interval.ms=100\nmillrace.wal.file.bytes=1048576";
const ALL_IN_SYNC: &str = "min.insync.replicas=3\nmillrace.extent.min.bytes=4096";
/// A batch of this size is an extent by itself.
pub(super) const LARGE: usize = 5_000;

impl Trio {
    /// Sends a batch to one node. Returns its offset if it is acknowledged.
    pub(super) async fn offer(&self, node: usize, at: (&str, i32), batch: Bytes) -> Option<i64> {
        let mut connection = Connection::open(self.address(node)).await.ok()?;
        let sent = send_once(&mut connection, &(at.0.to_owned(), at.1), batch).await;
        sent.ok().filter(|(code, _)| *code == 0).map(|(_, offset)| offset)
    }

    /// Offers a large batch to the running nodes until one acknowledges it. Returns its offset.
    pub(super) async fn write(&self, at: (&str, i32)) -> i64 {
        let began = Instant::now();
        loop {
            for node in (0..3).filter(|node| self.nodes[*node].is_running()) {
                let offered = timeout(Duration::from_secs(2), self.offer(node, at, of_size(LARGE)));
                if let Ok(Some(offset)) = offered.await {
                    return offset;
                }
            }
            assert!(began.elapsed() < STEP_TIMEOUT, "no node accepts a batch for {at:?}");
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The bytes that a node has written once since its start, as a leader or a follower.
    pub(super) fn extent_bytes(&self, node: usize) -> u64 {
        let shards = &self.context(node).metrics.shards;
        shards.iter().map(|it| it.produce_extent_bytes.get() + it.follower_extent_bytes.get()).sum()
    }

    /// Writes large batches until `node` has stored one as an extent.
    pub(super) async fn write_extent(&self, node: usize, at: (&str, i32)) {
        let (began, before) = (Instant::now(), self.extent_bytes(node));
        while self.extent_bytes(node) == before {
            assert!(began.elapsed() < STEP_TIMEOUT, "node {node} writes no extent of {at:?}");
            self.write(at).await;
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// The drives on which a node has a directory of the partition.
    pub(super) fn drives_with(
        &self,
        node: usize,
        (topic, index): (&str, i32),
    ) -> Vec<&'static str> {
        let files =
            |drive| self.nodes[node].with_disk(|it| it.files(&format!("{drive}/{topic}-{index}/")));
        DRIVES.into_iter().filter(|drive| !files(*drive).is_empty()).collect()
    }

    /// Creates `bulk`, which node 0 leads. Returns the drive of its partition 0 on that node, and a
    /// partition of the same Raft group on the other drive.
    async fn create_neighbours(&self) -> (&'static str, (&'static str, i32)) {
        create_on(self, "bulk", 4, "standard", &[0, 1, 2]).await;
        let image = self.context(0).metrics.image().unwrap();
        let group = |index| image.placement(image.topic("bulk").unwrap(), index).unwrap().group;
        let neighbour = ("bulk", (1..4).find(|index| group(*index) == group(0)).unwrap());
        for (at, drive) in [("bulk", 0), neighbour].into_iter().zip(DRIVES) {
            self.write_extent(0, at).await;
            self.request_move(0, at, drive).await;
            self.wait_for_moves(0).await;
            self.write_extent(0, at).await;
        }
        (DRIVES[0], neighbour)
    }
}

/// Node 2 is down, and the leader loses a drive while it is one batch ahead of node 1.
fn lose_a_drive_during_maintenance(cuts_power: bool) {
    on_cluster(1, TWO_DRIVES, async move |trio| {
        let (drive, neighbour) = trio.create_neighbours().await;
        let leader = &trio.nodes[0];
        trio.nodes[2].kill();
        sleep(Duration::from_secs(3)).await;
        let acknowledged = trio.write(("bulk", 0)).await;
        trio.world.cut(leader, &trio.nodes[1]);
        let ahead = trio.offer(0, ("bulk", 0), of_size(LARGE));
        assert!(timeout(Duration::from_millis(50), ahead).await.is_err());
        if cuts_power {
            // Node 1 restarts too, so that the network does not deliver the batch later.
            trio.world.power_cut_all();
            join_all(trio.nodes.iter().map(|node| node.ended())).await;
        }
        leader.with_disk(|disk| disk.delete(Path::new(drive))).unwrap();
        trio.world.heal_all();
        if cuts_power {
            (0..2).for_each(|node| trio.start(node));
        }
        trio.write(neighbour).await;

        leader.with_disk(|disk| disk.make_dir(drive)).unwrap();
        trio.start(2);
        trio.write_extent(0, ("bulk", 0)).await;
        assert!(trio.check_replicas(("bulk", 0)).await > acknowledged);
    });
}

#[test]
fn a_drive_that_fails_while_another_node_is_down_stops_no_group() {
    [false, true].into_iter().for_each(lose_a_drive_during_maintenance);
    let scenario = || lose_a_drive_during_maintenance(true);
    assert_caught(Mutant::RunsWhileVoterDown, "no node accepts a batch", scenario);
}

#[test]
fn a_busy_drive_does_not_hide_the_stall_of_another() {
    on_cluster(1, TWO_DRIVES, async |trio| {
        trio.set_disk(0, |disk| disk.volumes = DRIVES.map(|it| (it.into(), disk.capacity)).into());
        let ((drive, neighbour), shared) = (trio.create_neighbours().await, trio.clone());
        let _busy = spawn(Class::Latency, async move {
            loop {
                shared.write(neighbour).await;
                sleep(Duration::from_millis(50)).await;
            }
        });
        trio.set_disk(0, |disk| disk.hung = Some(drive));
        let offered = timeout(Duration::from_secs(2), trio.offer(0, ("bulk", 0), of_size(LARGE)));
        assert!(matches!(offered.await, Ok(Some(_))));
    });
}

/// A batch, a duplicate before its commit and a duplicate after it all wait for a stalled follower.
fn wait_for_the_third_replica() {
    on_cluster(1, ALL_IN_SYNC, async |trio| {
        create_on(&trio, "bulk", 1, "standard", &[0, 1, 2]).await;
        let producer = ProducerFields { producer_id: 7, producer_epoch: 0, base_sequence: 0 };
        let mut batch = BatchBuilder::new().producer(producer);
        batch.push(wall_clock_ms(), None, Some(&[b'v'; LARGE]), &[]).unwrap();
        let batch = Bytes::copy_from_slice(batch.finish().unwrap());
        trio.set_disk(2, |disk| disk.hung = Some("/data"));
        let send_after = async |ms| {
            sleep(Duration::from_millis(ms)).await;
            let offset = trio.offer(0, ("bulk", 0), batch.clone()).await;
            assert!(trio.extent_bytes(2) > 0, "a response came before the third replica");
            offset
        };
        let mut responses = pin!(join_all([send_after(0), send_after(0), send_after(100)]));
        assert!(timeout(Duration::from_millis(300), responses.as_mut()).await.is_err());
        trio.set_disk(2, |disk| disk.hung = None);
        assert_eq!(responses.await, [Some(0); 3]);
        assert_eq!([0, 1, 2].map(|node| trio.extent_bytes(node)), [batch.len() as u64; 3]);
    });
}

#[test]
fn an_extent_and_its_duplicates_wait_for_min_insync_replicas() {
    wait_for_the_third_replica();
    let failure = "before the third replica";
    assert_caught(Mutant::QueuedBatchSkipsReplicaAcks, failure, wait_for_the_third_replica);
}

#[test]
fn each_part_of_a_request_waits_for_min_insync_replicas_by_itself() {
    on_cluster(1, ALL_IN_SYNC, async |trio| {
        create_on(&trio, "bulk", 1, "standard", &[0, 1, 2]).await;
        create_on(&trio, "sole", 1, "standard", &[0]).await;
        let mut connection = Connection::open(trio.address(0)).await.unwrap();
        let mut produce = async || {
            let header = connection.header(ApiKey::Produce);
            let (topic_id, index) = (Uuid::nil(), 0);
            let parts = ["sole", "bulk"].map(|topic| ProducePart {
                topic,
                topic_id,
                index,
                records: of_size(LARGE),
            });
            connection.send(encode_produce_request(&header, None, -1, 200, &parts)).await.unwrap();
            let response = connection.receive(&header).await.unwrap();
            let decoded =
                protocol::decode_response::<ProduceResponse>(response, header.api_version);
            let topics = decoded.unwrap().1.responses;
            Vec::from_iter(topics.iter().map(|topic| topic.partition_responses[0].error_code))
        };
        trio.set_disk(2, |disk| disk.hung = Some("/data"));
        assert_eq!(produce().await, [0, ErrorCode::NotEnoughReplicasAfterAppend.code()]);
        trio.set_disk(2, |disk| disk.hung = None);
        within(STEP_TIMEOUT, Instant::now(), "node 2 resumes", || trio.extent_bytes(2) > 0).await;
        trio.set_disk(0, |disk| disk.hung = Some("/sole-0/"));
        assert_eq!(produce().await, [ErrorCode::RequestTimedOut.code(), 0]);
        assert!(trio.extent_bytes(1) > 2 * LARGE as u64);
    });
}
