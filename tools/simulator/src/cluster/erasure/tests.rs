//! Erasure on a single node: crashes at each of its disk operations, and its cost.

use std::path::PathBuf;
use std::rc::Rc;

use runtime::sim::{Crash, DiskFaults};
use runtime::time::{sleep, timeout};

use super::search::{find_on_disks, stated_time, wait_until_erased};
use super::workload::{Eraser, KEYS_TOPIC};
use crate::cluster::standalone::SoleNode;
use crate::cluster::stored;
use crate::corruption::flip_a_batch_of;

fn sole_node(seed: u64) -> Rc<SoleNode> {
    SoleNode::for_test(seed, DiskFaults::default(), |plan| {
        plan.checkpoint_ms = 1_000;
        plan.wal_file_bytes = 1 << 20;
    })
}

/// Starts the node, and erases values in each way.
async fn erase_values(sole: &SoleNode) -> Eraser {
    sole.start(1);
    let mut eraser = Eraser::new(&sole.cluster).await.unwrap();
    eraser.delete_a_topic().await.unwrap();
    eraser.append().await;
    eraser.append().await;
    eraser.add_keys().await;
    eraser.delete_a_key().await;
    eraser.trim().await.unwrap();
    assert!(find_on_disks(&sole.cluster, &eraser.erased).is_some());
    eraser
}

/// Returns whether the node crashed before the stated time was over.
async fn erase_and_crash(sole: Rc<SoleNode>, operation: u64) -> bool {
    let cluster = &sole.cluster;
    let mut eraser = erase_values(&sole).await;
    let crash = [Crash::Kill, cluster.plan.worst_crash()][cluster.below(2) as usize];
    sole.node.crash_at_disk_operation(operation, crash);
    let has_crashed = timeout(stated_time(&cluster.plan), sole.node.ended()).await.is_ok();
    sole.node.with_disk(|disk| disk.clear_rules());
    if has_crashed {
        sole.start(1);
    }

    eraser.wait_until_compacted().await.unwrap();
    wait_until_erased(cluster, &eraser.erased).await.unwrap();
    eraser.check_trimmed_replicas().await.unwrap();
    has_crashed
}

#[test]
fn a_crash_anywhere_in_an_erasure_loses_no_record_and_keeps_no_erased_one() {
    let mut crashes = 0;
    for operation in 1..200 {
        let sole = sole_node(operation);
        crashes += u64::from(sole.cluster.world.run(erase_and_crash(sole.clone(), operation)));
        assert_eq!(sole.cluster.violations.take(), Vec::<String>::new(), "operation {operation}");
    }
    assert!((50..199).contains(&crashes), "{crashes} crashes");
}

/// Has compaction meet a flipped bit before a tombstone, and restores the bit while the node runs.
async fn erase_across_a_passing_fault(sole: Rc<SoleNode>) {
    let (cluster, at) = (&sole.cluster, (KEYS_TOPIC.to_owned(), 0));
    sole.start(1);
    let mut eraser = Eraser::new(cluster).await.unwrap();
    eraser.add_keys().await;
    sleep(stated_time(&cluster.plan)).await;

    let first = &stored::segments(&sole.node, &at)[..1];
    let flip = flip_a_batch_of(&sole.node, first, &|bound| bound - 1).expect("it has a batch");
    cluster.set_corrupted(true);
    eraser.delete_a_key().await;
    sleep(stated_time(&cluster.plan)).await;
    flip.undo();
    cluster.set_corrupted(false);
    assert!(find_on_disks(cluster, &eraser.erased).is_some());

    let compacted = timeout(stated_time(&cluster.plan), eraser.wait_until_compacted()).await;
    compacted.expect("compaction resumes").unwrap();
    wait_until_erased(cluster, &eraser.erased).await.unwrap();
}

#[test]
fn compaction_resumes_once_a_corrupt_segment_of_a_sole_replica_is_valid_again() {
    for seed in 1..4 {
        let sole = sole_node(seed);
        sole.cluster.world.run(erase_across_a_passing_fault(sole.clone()));
        assert_eq!(sole.cluster.violations.take(), Vec::<String>::new(), "seed {seed}");
    }
}

/// The WAL files, and the checkpoint.
fn state_of_wal(sole: &SoleNode) -> (Vec<PathBuf>, Vec<Option<Vec<u8>>>) {
    sole.node.with_disk(|disk| {
        let checkpoints = disk.files("*/checkpoint");
        assert!(!checkpoints.is_empty());
        (disk.files("*.wal"), checkpoints.iter().map(|path| disk.read(path)).collect())
    })
}

#[test]
fn an_idle_node_stops_writing_once_it_has_erased_everything() {
    let sole = sole_node(1);
    let node = sole.clone();
    sole.cluster.world.run(async move {
        let eraser = erase_values(&node).await;
        let time = stated_time(&node.cluster.plan);
        sleep(2 * time).await;
        assert_eq!(find_on_disks(&node.cluster, &eraser.erased), None);

        let before = state_of_wal(&node);
        sleep(10 * time).await;
        assert!(state_of_wal(&node) == before, "the WAL has moved on from {:?}", before.0);
    });
}
