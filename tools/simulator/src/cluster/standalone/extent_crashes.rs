//! Tests of a crash at each disk operation of writing extents, and of recovering them.

use super::SoleNode;
use crate::batches::{build, of_size, send_once};
use record::ProducerFields;
use runtime::sim::{Crash, DiskFaults};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

const BATCHES: i64 = 4;
/// Long enough for a start, a flush and a checkpoint.
const SETTLE_TIME: Duration = Duration::from_secs(4);
/// The kinds of crash, and whether the topic has `memory` durability.
const CASES: [(Crash, bool); 4] =
    [(Crash::Kill, false), (Crash::PowerCut, false), (Crash::Kill, true), (Crash::PowerCut, true)];

/// Writes batches until one is not acknowledged. Returns how many were. In a `memory` topic, every
/// second batch is too small for an extent, and is acknowledged before its sync.
async fn write(run: &SoleNode, memory: bool) -> i64 {
    let mut connection = run.connect().await;
    for offset in 0..BATCHES {
        let records = match memory {
            true => of_size([10, 2_000][offset as usize % 2]),
            false => build(&[run.cluster.value()], ProducerFields::default(), 2_000),
        };
        let at = ("once".to_owned(), 0);
        match timeout(SETTLE_TIME, send_once(&mut connection, &at, records)).await {
            Ok(Ok(response)) => assert_eq!(response, (0, offset)),
            _ => return offset,
        }
    }
    BATCHES
}

/// Crashes the node at its `first` disk change from the first batch on, or after the last batch,
/// and again at the `second` change after its restart. Then checks the segment. Returns the number
/// of acknowledged batches, and whether the second change was reached.
async fn crash_twice(
    run: Rc<SoleNode>,
    first: u64,
    second: u64,
    (crash, memory): (Crash, bool),
) -> (i64, bool) {
    run.start(1);
    let configs = memory.then(|| ("millrace.durability", "memory".to_owned()));
    run.create_topic("once", 1, Vec::from_iter(configs)).await;
    run.node.crash_at_disk_operation(first, crash);
    let acknowledged = write(&run, memory).await;
    let mut is_reached = false;
    for operation in [Some(second), None] {
        if run.node.is_running() {
            run.node.crash(crash);
        }
        run.node.ended().await;
        run.node.with_disk(|disk| disk.clear_rules());
        if let Some(operation) = operation {
            run.node.crash_at_disk_operation(operation, crash);
        }
        run.start(1);
        is_reached |= timeout(SETTLE_TIME, run.node.ended()).await.is_ok();
    }
    let mut connection = run.connect().await;
    let sent = send_once(&mut connection, &("once".to_owned(), 0), of_size(2_000)).await;
    let Ok((0, last)) = sent else { panic!("the node accepts no batch") };
    // A power cut may take a small batch of a `memory` topic that no extent has followed.
    let may_lose = memory && matches!(crash, Crash::PowerCut);
    let kept = acknowledged - if may_lose { acknowledged % 2 } else { 0 };
    assert!((kept..=acknowledged + 1).contains(&last), "{last} after {acknowledged}");
    sleep(SETTLE_TIME).await;
    let segment = run.node.with_disk(|disk| disk.read("/data/once-0/00000000000000000000.log"));
    let (segment, mut position) = (segment.expect("a segment"), 0);
    for offset in 0..=last {
        let header = record::validate(&segment[position..]);
        let header = header.unwrap_or_else(|e| panic!("crashes at {first} and {second}: {e}"));
        assert_eq!(header.base_offset, offset);
        position += header.size;
    }
    assert_eq!(position, segment.len(), "crashes at {first} and {second}");
    run.cluster.check_last_exit(0);
    assert!(run.cluster.marks.borrow().contains_key("batches bypassed the WAL"));
    assert_eq!(run.cluster.violations.take(), Vec::<String>::new());
    (acknowledged, is_reached)
}

fn run(first: u64, second: u64, (crash, memory): (Crash, bool)) -> (i64, bool) {
    let run = SoleNode::for_test(first * 1_000 + second, DiskFaults::default(), |plan| {
        plan.checkpoint_ms = 1_000;
        plan.extent_bytes_min = Some(if memory { 2_000 } else { 1 });
    });
    run.cluster.world.run(crash_twice(run.clone(), first, second, (crash, memory)))
}

#[test]
fn a_crash_anywhere_in_writing_extents_loses_no_acknowledged_batch_and_leaves_no_tail() {
    for case in CASES {
        let is_after_the_last = |first: &u64| run(*first, 1, case).0 == BATCHES;
        let operations = (1..200).find(is_after_the_last).expect("the writes end");
        assert!(operations > 3 * BATCHES as u64, "only {operations} operations");
    }
}

#[test]
fn a_second_crash_anywhere_in_the_recovery_of_extents_loses_none() {
    for case in CASES {
        let is_after_the_last = |second: &u64| !run(1_000, *second, case).1;
        let operations = (1..400).find(is_after_the_last).expect("the recovery ends");
        assert!(operations > 10, "only {operations} operations");
    }
}
