//! Tests of node startup after a fault at a specific disk operation.

use super::SoleNode;
use crate::batches::{build, send_once};
use record::ProducerFields;
use runtime::sim::{Crash, DiskFaults, DiskOperation, FaultRule};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

fn run(seed: u64) -> Rc<SoleNode> {
    run_on(seed, DiskFaults { ordered_metadata: true, ..DiskFaults::default() })
}

fn run_on(seed: u64, disk: DiskFaults) -> Rc<SoleNode> {
    run_with(seed, disk, 100)
}

fn run_with(seed: u64, disk: DiskFaults, checkpoint_ms: u64) -> Rc<SoleNode> {
    SoleNode::for_test(seed, disk, |plan| plan.checkpoint_ms = checkpoint_ms)
}

#[test]
fn a_node_exits_when_any_of_its_shards_cannot_start() {
    let mut with_others = 0;
    for seed in 1..30 {
        let run = run(seed);
        let rule = FaultRule {
            path: "wal-1/stream".to_owned(),
            operation: DiskOperation::Sync,
            error: std::io::ErrorKind::Other,
            times: 1,
        };
        run.node.with_disk(|disk| disk.fail(rule));
        let within = run.clone();
        let ended = run.cluster.world.run(async move {
            within.cluster.start(0);
            timeout(EXIT_TIMEOUT, within.node.ended()).await.is_ok()
        });
        if run.node.with_disk(|disk| disk.rules()) > 0 {
            continue; // a node of one shard
        }
        with_others += 1;
        assert!(ended, "seed {seed}: shard 1 could not start and the others wait for it");
        let reason = run.cluster.take_exit_error(0);
        assert!(reason.as_ref().is_some_and(|it| it.contains("wal-1")), "{seed}: {reason:?}");
    }
    assert!(with_others > 0);
}

/// Creates a topic and writes to it. The node is killed at its `operation`-th disk change from the
/// first batch on, restarts, and later loses power. Returns whether it was killed and how many
/// partitions remain.
async fn write_and_lose_power(run: Rc<SoleNode>, operation: u64) -> (bool, usize) {
    run.cluster.start(0);
    run.create_topic("written", 3, Vec::new()).await;
    run.node.crash_at_disk_operation(operation, Crash::Kill);
    let killed = {
        let run = run.clone();
        async move {
            run.node.ended().await;
            run.cluster.start(0);
        }
    };
    let killed = runtime::task::spawn(runtime::task::Class::Latency, killed);
    write_everywhere(&run, "written", 3).await;
    let killed = timeout(Duration::from_secs(2), killed).await.is_ok();
    run.node.with_disk(|disk| disk.clear_rules());
    // Wait for checkpoints to cover the segments.
    sleep(Duration::from_secs(5)).await;
    run.crash(Crash::PowerCut).await;
    (killed, run.node.with_disk(|disk| disk.files("/data/written-*.log")).len())
}

#[test]
fn a_directory_that_a_killed_node_created_survives_a_power_cut() {
    let mut kills = 0;
    for operation in 1..60 {
        let run =
            run_on(operation, DiskFaults { keep_unsynced_name: 0.0, ..DiskFaults::default() });
        let (killed, partitions) =
            run.cluster.world.run(write_and_lose_power(run.clone(), operation));
        kills += u64::from(killed);
        assert_eq!(partitions, 3, "operation {operation}");
    }
    assert!(kills > 10, "only {kills} kills");
}

/// Writes a record to each partition of a topic, retrying until the node serves; returns the
/// offsets.
async fn write_everywhere(run: &SoleNode, topic: &str, partitions: i32) -> Vec<i64> {
    let mut offsets = Vec::new();
    for partition in 0..partitions {
        offsets.push(run.write(topic, partition, 100).await);
    }
    offsets
}

/// Starts the node with this number of shards and kills it at its `operation`-th disk change.
/// Returns false if it does not reach that change soon.
async fn start_and_crash(run: &SoleNode, shards: usize, operation: u64) -> bool {
    run.node.crash_at_disk_operation(operation, Crash::Kill);
    run.start(shards);
    let crashed = timeout(Duration::from_secs(5), run.node.ended()).await.is_ok();
    run.node.with_disk(|disk| disk.clear_rules());
    crashed
}

const PARTITIONS: i32 = 6;

/// Grows a node from one shard to two. It is killed at its `first` disk change during startup, and
/// at its `second` after the next start. Returns whether both kills happened, and the offsets of
/// the final writes.
async fn grow_and_crash_twice(run: Rc<SoleNode>, first: u64, second: u64) -> (bool, Vec<i64>) {
    run.start(1);
    run.create_topic("grown", PARTITIONS, Vec::new()).await;
    write_everywhere(&run, "grown", PARTITIONS).await;
    // Checkpoints take the records out of the WAL.
    sleep(Duration::from_secs(2)).await;
    run.crash(Crash::Kill).await;
    let mut crashed = true;
    for operation in [first, second] {
        crashed &= start_and_crash(&run, 2, operation).await;
        if !crashed {
            run.crash(Crash::Kill).await;
        }
    }
    run.start(2);
    (crashed, write_everywhere(&run, "grown", PARTITIONS).await)
}

#[test]
fn logs_survive_two_crashes_anywhere_after_the_number_of_shards_changed() {
    let mut crashes = 0;
    for (first, second) in (1..50).flat_map(|first| (1..50).map(move |second| (first, second))) {
        let run = run(first);
        let grown = grow_and_crash_twice(run.clone(), first, second);
        let (crashed, offsets) = run.cluster.world.run(grown);
        crashes += u64::from(crashed);
        assert_eq!(offsets, [1; PARTITIONS as usize], "crashes at {first} and {second}");
    }
    assert!(crashes > 100, "only {crashes} crashes");
}

/// Shrinks a node from four shards to one. It is killed at its `operation`-th disk change during
/// startup, restarts and loses power. Returns whether it was killed, and the offsets of the final
/// writes.
async fn shrink_and_lose_power(run: Rc<SoleNode>, operation: u64) -> (bool, Vec<i64>) {
    run.start(4);
    run.create_topic("shrunk", PARTITIONS, Vec::new()).await;
    write_everywhere(&run, "shrunk", PARTITIONS).await;
    run.crash(Crash::Kill).await;
    let killed = start_and_crash(&run, 1, operation).await;
    if killed {
        run.start(1);
        sleep(Duration::from_millis(run.cluster.below(400))).await;
    }
    run.crash(Crash::PowerCut).await;
    run.start(1);
    (killed, write_everywhere(&run, "shrunk", PARTITIONS).await)
}

#[test]
fn wal_streams_of_removed_shards_do_not_partly_reappear() {
    let mut kills = 0;
    for (operation, seed) in (1..80).flat_map(|operation| (1..9).map(move |seed| (operation, seed)))
    {
        let run = run_on(seed, DiskFaults::default());
        let (killed, offsets) =
            run.cluster.world.run(shrink_and_lose_power(run.clone(), operation));
        kills += u64::from(killed);
        assert_eq!(offsets, [1; PARTITIONS as usize], "operation {operation}, seed {seed}");
    }
    assert!(kills > 50, "only {kills} kills");
}

/// Crashes the node when a copy of `batch` is written to a WAL stream but not synced.
async fn crash_before_the_sync(run: &SoleNode, stream: u16, batch: &[u8], crash: Crash) {
    /// The node stamps the offset and epoch into this many leading bytes.
    const STAMPED: usize = 16;
    /// No stream of the test gets longer.
    const STREAM_BYTES: usize = 256 << 10;
    let batch = &batch[STAMPED..];
    let copies = |file: Vec<u8>| {
        file[..STREAM_BYTES].windows(batch.len()).filter(|bytes| *bytes == batch).count()
    };
    let file = format!("/data/.millrace/wal-{stream}/00000000000000000001.wal");
    let is_unsynced = || {
        run.node.with_disk(|disk| {
            disk.is_durable(&file) == Some(false)
                && disk.read(&file).map(copies) > disk.stable(&file).map(copies)
        })
    };
    let written = async {
        while !is_unsynced() {
            sleep(Duration::from_micros(40)).await;
        }
    };
    timeout(Duration::from_secs(2), written).await.expect("the batch is written there");
    run.crash(crash).await;
}

/// Kills a node while a group moves to a second shard, and cuts its power while the group moves
/// back. Returns the offsets of the final writes.
async fn move_there_and_back(run: Rc<SoleNode>) -> Vec<i64> {
    run.start(2);
    run.create_topic("moved", 2, Vec::new()).await;
    run.crash(Crash::Kill).await;
    run.start(1);
    let batch = build(&[run.cluster.value()], ProducerFields::default(), 100);
    let mut connection = run.connect().await;
    for partition in 0..2 {
        let sent =
            send_once(&mut connection, &("moved".to_owned(), partition), batch.clone()).await;
        assert!(matches!(sent, Ok((0, 0))));
    }
    run.crash(Crash::Kill).await;
    run.start(2);
    crash_before_the_sync(&run, 1, &batch, Crash::Kill).await;
    run.start(1);
    crash_before_the_sync(&run, 0, &batch, Crash::PowerCut).await;
    run.start(1);
    write_everywhere(&run, "moved", 2).await
}

#[test]
fn a_copy_of_a_group_that_never_became_durable_does_not_supersede_one_that_did() {
    for seed in 1..30 {
        let run = run_with(seed, DiskFaults::default(), 60_000);
        assert_eq!(run.cluster.world.run(move_there_and_back(run.clone())), [1, 1], "seed {seed}");
    }
}

/// Kills the node between the write of a batch and its sync, and cuts its power after it has
/// acknowledged another one. Returns the offsets of that one and the next.
async fn replay_an_unsynced_write(run: Rc<SoleNode>) -> [i64; 2] {
    run.start(1);
    run.create_topic("unsynced", 1, Vec::new()).await;
    let batch = build(&[run.cluster.value()], ProducerFields::default(), 100);
    let (mut connection, at) = (run.connect().await, ("unsynced".to_owned(), 0));
    let killed = crash_before_the_sync(&run, 0, &batch, Crash::Kill);
    let _ = futures_lite::future::zip(send_once(&mut connection, &at, batch.clone()), killed).await;
    run.start(1);
    let acknowledged = run.write("unsynced", 0, 100).await;
    run.crash(Crash::PowerCut).await;
    run.start(1);
    [acknowledged, run.write("unsynced", 0, 100).await]
}

#[test]
fn the_unsynced_last_write_of_a_killed_node_is_durable_once_it_was_replayed() {
    for seed in 1..20 {
        let run = run_with(seed, DiskFaults::default(), 60_000);
        let offsets = run.cluster.world.run(replay_an_unsynced_write(run.clone()));
        assert_eq!(offsets, [1, 2], "seed {seed}");
    }
}
