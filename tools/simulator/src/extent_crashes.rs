//! Tests of a crash at each disk operation of writing extents, and of recovering them.

use crate::faults::{check_last_exit, start_with};
use crate::plan::Plan;
use crate::run::Run;
use crate::topics::create_topic;
use crate::workload::{build, send_once};
use record::ProducerFields;
use runtime::sim::{Crash, DiskFaults, World};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

const BATCHES: i64 = 4;
/// Long enough for a start, a flush and a checkpoint.
const SETTLE_TIME: Duration = Duration::from_secs(4);

/// Writes batches until one is not acknowledged. Returns how many were.
async fn write(run: &Run) -> i64 {
    let mut connection = run.connect().await;
    for offset in 0..BATCHES {
        let records = build(&[run.value()], ProducerFields::default(), 2_000);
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
async fn crash_twice(run: Rc<Run>, first: u64, second: u64, crash: Crash) -> (i64, bool) {
    start_with(&run, 1);
    create_topic(&run, "once", 1, Vec::new()).await.expect("a topic");
    run.node.crash_at_disk_operation(first, crash);
    let acknowledged = write(&run).await;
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
        start_with(&run, 1);
        is_reached |= timeout(SETTLE_TIME, run.node.ended()).await.is_ok();
    }
    let mut connection = run.connect().await;
    let records = build(&[run.value()], ProducerFields::default(), 100);
    let sent = send_once(&mut connection, &("once".to_owned(), 0), records).await;
    let Ok((0, last)) = sent else { panic!("the node accepts no batch") };
    assert!((acknowledged..=acknowledged + 1).contains(&last), "{last} after {acknowledged}");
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
    check_last_exit(&run);
    assert!(run.marks.borrow().contains_key("batches bypassed the WAL"));
    assert_eq!(run.violations.take(), Vec::<String>::new());
    (acknowledged, is_reached)
}

fn run(first: u64, second: u64, crash: Crash) -> (i64, bool) {
    let world = World::with_seed(first * 1_000 + second);
    let plan = Plan { checkpoint_ms: 1_000, extent_bytes_min: 1, ..Plan::draw(&world) };
    let node = world.add_node("node", DiskFaults::default());
    let run = Run::new(world, node, plan);
    run.topics.borrow_mut().clear();
    run.world.run(crash_twice(run.clone(), first, second, crash))
}

#[test]
fn a_crash_anywhere_in_writing_extents_loses_no_acknowledged_batch_and_leaves_no_tail() {
    for crash in [Crash::Kill, Crash::PowerCut] {
        let is_after_the_last = |first: &u64| run(*first, 1, crash).0 == BATCHES;
        let operations = (1..200).find(is_after_the_last).expect("the writes end");
        assert!(operations > 3 * BATCHES as u64, "only {operations} operations");
    }
}

#[test]
fn a_second_crash_anywhere_in_the_recovery_of_extents_loses_none() {
    for crash in [Crash::Kill, Crash::PowerCut] {
        let is_after_the_last = |second: &u64| !run(1_000, *second, crash).1;
        let operations = (1..400).find(is_after_the_last).expect("the recovery ends");
        assert!(operations > 10, "only {operations} operations");
    }
}
