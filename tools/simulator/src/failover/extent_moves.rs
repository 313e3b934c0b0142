//! A node with two drives finds all its runs after a power cut, also while a replica changes its drive
//! or its shard.
//!
//! The other nodes would supply a lost run, so the tests inspect the node while it is down.

use super::busy::create_on;
use super::extents::{DRIVES, LARGE, TWO_DRIVES};
use super::mutants::assert_caught;
use super::sick_disks::within;
use super::{STEP_TIMEOUT, Trio, on_cluster};
use crate::batches::of_size;
use crate::shared::{crash_stride, text, topic_name};
use crate::wire::Connection;
use futures_lite::future::or;
use protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{AlterReplicaLogDirsRequest, CreateTopicsRequest};
use runtime::Mutant;
use runtime::shards::Context;
use runtime::sim::Crash;
use runtime::time::{Instant, sleep, timeout};
use std::path::Path;
use std::time::Duration;

const AT: (&str, i32) = ("t", 0);
const LOST: &str = "damaged here";
/// The gate cuts the power at one in this many disk operations.
const STRIDE: usize = 19;

impl Trio {
    pub(super) async fn request_move(&self, node: usize, (topic, index): (&str, i32), to: &str) {
        let mut moved = AlterReplicaLogDirTopic::default();
        (moved.name, moved.partitions) = (topic_name(topic), vec![index]);
        let dir = AlterReplicaLogDir::default().with_path(text(to)).with_topics(vec![moved]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        let response = Connection::open(self.address(node)).await.unwrap().call(&request).await;
        assert_eq!(response.unwrap().results[0].partitions[0].error_code, 0);
    }

    /// Requests a move of a replica to the node's other drive, and returns that drive.
    async fn request_other_drive(&self, node: usize, at: (&str, i32)) -> &'static str {
        self.wait_for_moves(node).await;
        until("one directory is left", || self.drives_with(node, at).len() == 1).await;
        let to = DRIVES[usize::from(self.drives_with(node, at) == DRIVES[..1])];
        self.request_move(node, at, to).await;
        to
    }

    pub(super) async fn wait_for_moves(&self, node: usize) {
        until("the moves end", || self.context(node).drives.relocations().is_empty()).await;
    }

    /// Cuts a node's power, and checks as `millrace recover` does that it has all its runs.
    async fn cut_power_and_check(&self, index: usize) {
        let (node, context) = (&self.nodes[index], self.context(index));
        node.power_cut();
        node.ended().await;
        node.with_disk(|disk| disk.clear_rules());
        node.start(1, move |_: Context<()>| {
            let context = context.clone();
            async move {
                let report = millrace::node::survey(&context.config).await.unwrap().to_string();
                assert!(!report.contains(LOST), "{report}");
            }
        });
        node.ended().await;
    }

    /// Writes a last batch, and waits until every replica has all batches. Returns its offset.
    pub(super) async fn check_replicas(&self, at @ (topic, index): (&str, i32)) -> i64 {
        let last = self.write(at).await;
        let is_complete = |node: usize| {
            let stored = self.nodes[node].with_disk(|disk| {
                let segments = disk.files(&format!("*/{topic}-{index}/*.log"));
                Vec::from_iter(segments.iter().filter_map(|it| disk.read(it))).concat()
            });
            let mut rest = &stored[..];
            (0..=last).all(|offset| {
                let header = record::validate(rest).inspect(|header| rest = &rest[header.size..]);
                header.is_ok_and(|header| header.base_offset == offset)
            })
        };
        let what = "the replicas are complete";
        within(STEP_TIMEOUT, Instant::now(), what, || (0..3).all(is_complete)).await;
        last
    }
}

/// Polls often enough to follow single disk operations.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(STEP_TIMEOUT, met).await.expect(what);
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Creation,
    Relocation,
    Refill,
    Resharding,
}

impl Change {
    /// Returns when the change is about to touch the node's drives.
    async fn begin(self, trio: &Trio, index: usize) {
        let (node, context) = (&trio.nodes[index], trio.context(index));
        match self {
            Change::Creation => {}
            Change::Relocation => {
                trio.request_other_drive(index, AT).await;
                until("the move begins", || context.drives.relocations_in_progress() > 0).await;
            }
            Change::Refill => {
                let drive = trio.drives_with(index, AT)[0];
                node.with_disk(|disk| disk.delete(Path::new(drive))).unwrap();
                until("the drive fails", || context.drives.online().len() == 1).await;
                node.with_disk(|disk| disk.make_dir(drive)).unwrap();
                until("the refill begins", || !trio.drives_with(index, AT).is_empty()).await;
            }
            Change::Resharding => {
                trio.cut_power_and_check(index).await;
                trio.start_shards(index, 3 - context.metrics.shards.len());
            }
        }
    }

    /// Writes until the node has completed the change, and stores extents again.
    async fn finish(self, trio: &Trio, node: usize, round: usize) {
        match self {
            Change::Creation => {
                let name = format!("new{round}");
                let mut topic = CreatableTopic::default().with_name(topic_name(&name));
                (topic.num_partitions, topic.replication_factor) = (2, 3);
                let request = CreateTopicsRequest::default().with_topics(vec![topic]);
                let mut other = Connection::open(trio.address((node + 1) % 3)).await.unwrap();
                other.call(&request.with_timeout_ms(10_000)).await.unwrap();
                for index in 0..2 {
                    trio.write_extent(node, (&name, index)).await;
                }
            }
            Change::Relocation => {
                while trio.drives_with(node, AT).len() > 1
                    || trio.context(node).drives.relocations_in_progress() > 0
                {
                    trio.write(AT).await;
                }
                trio.write_extent(node, AT).await;
            }
            Change::Refill | Change::Resharding => trio.write_extent(node, AT).await,
        }
    }

    /// Repeats the change on each node in turn, with a later power cut each time, until it ends first.
    fn cut_power_throughout(self) {
        self.cut_power_at_every(crash_stride(STRIDE));
    }

    fn cut_power_at_every(self, stride: usize) {
        on_cluster(1, TWO_DRIVES, async move |trio| {
            for round in 0.. {
                let (index, operation) = (round % 3, (1 + round * stride) as u64);
                trio.settle().await;
                trio.write_extent(index, AT).await;
                self.begin(&trio, index).await;
                trio.nodes[index].crash_at_disk_operation(operation, Crash::PowerCut);
                or(trio.nodes[index].ended(), self.finish(&trio, index, round)).await;
                let has_finished = trio.nodes[index].is_running();
                trio.cut_power_and_check(index).await;
                trio.start_shards(index, trio.context(index).metrics.shards.len());
                if has_finished {
                    println!("{self:?}: fewer than {operation} disk operations");
                    assert!(operation > 10);
                    break;
                }
            }
            trio.check_replicas(AT).await;
        });
    }
}

#[test]
fn a_power_cut_in_the_creation_of_a_partition_loses_no_run() {
    Change::Creation.cut_power_throughout();
    // Only a few operations lie between the first extent and the checkpoint.
    let scenario = || Change::Creation.cut_power_at_every(1);
    assert_caught(Mutant::ExtentBeforeDriveCheckpoint, LOST, scenario);
}

#[test]
fn a_power_cut_in_a_relocation_loses_no_run() {
    Change::Relocation.cut_power_throughout();
}

#[test]
fn a_power_cut_in_a_refill_loses_no_run() {
    Change::Refill.cut_power_throughout();
}

#[test]
fn a_power_cut_in_a_change_of_the_shard_count_loses_no_run() {
    Change::Resharding.cut_power_throughout();
}

fn relocate_without_a_majority() {
    on_cluster(1, TWO_DRIVES, async |trio| {
        let at = ("bulk", 0);
        create_on(&trio, at.0, 1, "standard", &[0, 1, 2]).await;
        trio.write_extent(0, at).await;
        trio.nodes[1..].iter().for_each(|node| node.pause());
        let (before, uncommitted) = (trio.extent_bytes(0), trio.offer(0, at, of_size(LARGE)));
        assert!(timeout(Duration::from_millis(50), uncommitted).await.is_err());
        assert!(trio.extent_bytes(0) > before);
        let to = trio.request_other_drive(0, at).await;
        trio.wait_for_moves(0).await;
        trio.cut_power_and_check(0).await;
        assert_eq!(trio.drives_with(0, at), [to]);
        assert!(trio.nodes[0].with_disk(|disk| disk.files("stray").is_empty()));
        trio.nodes[1..].iter().for_each(|node| node.resume());
        trio.start(0);
        trio.check_replicas(at).await;
    });
}

#[test]
fn a_relocation_takes_an_uncommitted_run_along_and_needs_no_majority() {
    relocate_without_a_majority();
    assert_caught(Mutant::RelocationDropsExtents, LOST, relocate_without_a_majority);
}

/// A batch waits for the last pass of a move, and the power fails before the next checkpoint.
fn write_during_the_switch() {
    on_cluster(1, TWO_DRIVES, async |trio| {
        let at = ("bulk", 0);
        create_on(&trio, at.0, 1, "standard", &[0, 1, 2]).await;
        trio.write_extent(0, at).await;
        sleep(Duration::from_secs(1)).await;
        trio.set_disk(0, |disk| disk.sync = Duration::from_millis(10)..Duration::from_millis(11));
        trio.request_other_drive(0, at).await;
        until("the copy is renamed", || trio.drives_with(0, at).len() == 2).await;
        trio.set_disk(0, |disk| disk.hung = Some("/checkpoint"));
        trio.write(at).await;
        // The followers may have committed it before the leader's WAL has it.
        sleep(Duration::from_millis(50)).await;
        assert_eq!(trio.drives_with(0, at).len(), 2, "no checkpoint has ended the move");
        trio.set_disk(0, |disk| disk.hung = None);
        trio.cut_power_and_check(0).await;
    });
}

#[test]
fn a_write_that_waits_for_a_relocation_leaves_no_reference_to_the_new_drive() {
    write_during_the_switch();
    assert_caught(Mutant::ExtentBeforeDriveCheckpoint, LOST, write_during_the_switch);
}
