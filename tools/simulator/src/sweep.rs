//! Corrupts each file of a node in each way, one at a time, and starts from those disks.
//!
//! Every case checks that nothing wrong is served. In a cluster, where another node is intact, every
//! acknowledged record must stay readable. A single node may pay what `file_kinds.rs` allows for the
//! file, and must report that.

mod cases;
mod consumer;
mod history;
mod nodes;

use crate::batches::of_size;
use crate::failover::mutants::assert_caught;
use crate::file_kinds::{Cost, KINDS, Treatment};
use crate::shared::crash_stride;
use cases::{Case, Fault, cases_of};
use history::{BATCH_BYTES, History, offer};
use nodes::{Nodes, STEP_TIMEOUT, Shape, on_machines};
use runtime::Mutant;
use runtime::time::{Instant, sleep};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// How long the corrupt node and the lagging one are left alone.
const ALONE: Duration = Duration::from_secs(5);
const READ_INTERVAL: Duration = Duration::from_secs(3);
/// A flipped base offset also casts doubt on a neighbour.
const BATCHES_PER_FLIP_MAX: usize = 2;
/// Those that overlap a block of 4 KiB.
const BATCHES_PER_SECTOR_MAX: usize = 4096 / BATCH_BYTES + 2;

fn run(history: &History, case: &Case) -> Result<(), String> {
    let history = history.clone();
    let case = case.clone();
    on_machines(history.shape, async move |nodes| {
        history.restore(&nodes).await;
        nodes.handles[0].with_disk(|disk| case.inject(disk));
        nodes.start(0);
        match history.shape {
            Shape::Cluster => check_cluster(&nodes, &history).await?,
            Shape::Single | Shape::TwoDrives => check_single(&nodes, &history, &case).await?,
        }

        match (nodes.handles[0].is_running(), nodes.context(0).failure.get()) {
            (true, _) => Ok(()),
            (false, None) => Err("the node exits without an error".to_owned()),
            (false, Some(_)) if case.cost == Cost::Start => Ok(()),
            (false, Some(reason)) => Err(format!("the node exits: {reason}")),
        }
    })
}

/// The corrupt node first gets the chance to elect a leader with the lagging one.
async fn check_cluster(nodes: &Nodes, history: &History) -> Result<(), String> {
    nodes.start(2);
    offer(nodes, of_size(BATCH_BYTES), ALONE).await;
    consumer::unserved(nodes, &history.batches).await?;

    nodes.start(1);
    let began = Instant::now();
    loop {
        sleep(READ_INTERVAL).await;
        let unserved = consumer::unserved(nodes, &history.batches).await?;
        if unserved.is_empty() {
            return Ok(());
        }
        if began.elapsed() > STEP_TIMEOUT {
            return Err(format!("{unserved:?} stay unreadable beside an intact copy"));
        }
    }
}

async fn check_single(nodes: &Nodes, history: &History, case: &Case) -> Result<(), String> {
    nodes.wait_for_start(0).await?;
    consumer::unserved(nodes, &history.batches).await?;
    sleep(READ_INTERVAL).await;
    let unserved = consumer::unserved(nodes, &history.batches).await?;
    if unserved.is_empty() || !nodes.handles[0].is_running() {
        return Ok(());
    }

    let unserved_max = match (case.cost, case.kind, case.fault) {
        (Cost::Nothing, ..) => 0,
        (_, "#.log", Fault::Flipped(_)) => BATCHES_PER_FLIP_MAX,
        (_, "#.log", Fault::Unreadable(_)) => BATCHES_PER_SECTOR_MAX,
        _ => usize::MAX,
    };
    if unserved.len() > unserved_max {
        return Err(format!("intact records are not served: {unserved:?}"));
    }

    let node = nodes.context(0);
    let is_offline = node.metrics.shards.iter().any(|shard| shard.replica_failures.get() > 0);
    match node.problems.list().is_empty() && !is_offline {
        true => Err(format!("health does not report the loss of {unserved:?}")),
        false => Ok(()),
    }
}

fn hides_batch(case: &Case) -> bool {
    case.kind == "#.log" && matches!(case.fault, Fault::Unreadable(_))
}

fn sweep(shape: Shape, stride: usize) {
    sweep_chosen(shape, stride, |_| true);
}

fn sweep_chosen(shape: Shape, stride: usize, is_chosen: fn(&Case) -> bool) {
    let history = History::write(shape);
    let cases = Vec::from_iter(cases_of(&history).into_iter().filter(is_chosen));

    assert!(!cases.is_empty(), "no case is chosen");

    let mut failures = Vec::new();
    for case in cases.iter().step_by(stride) {
        let outcome = catch_unwind(AssertUnwindSafe(|| run(&history, case)));
        if let Err(failure) = outcome.unwrap_or_else(|_| Err("a panic".to_owned())) {
            failures.push(format!("{} {:?}: {failure}", case.path.display(), case.fault));
        }
    }
    println!("{shape:?}: {} of {} cases", cases.len().div_ceil(stride), cases.len());
    assert!(failures.is_empty(), "{} cases fail:\n{}", failures.len(), failures.join("\n"));
}

#[test]
fn a_corrupt_file_on_one_of_three_nodes_loses_nothing_while_another_lags() {
    sweep(Shape::Cluster, crash_stride(5));
}

/// The lagging node cannot copy past the sector, so the elected node never commits in its term. It
/// serves as a follower outside the ISR, up to an old high watermark.
#[test]
fn a_stalled_replica_does_not_report_an_early_log_end() {
    sweep_chosen(Shape::Cluster, 1, hides_batch);
}

#[test]
fn a_single_node_reports_what_a_corrupt_file_has_cost() {
    sweep(Shape::Single, crash_stride(3));
}

#[test]
fn a_node_with_two_drives_reports_what_a_corrupt_file_has_cost() {
    sweep(Shape::TwoDrives, crash_stride(5));
}

#[test]
fn the_sweep_meets_every_kind_of_file() {
    let shapes = [Shape::Cluster, Shape::Single, Shape::TwoDrives];
    let cases = Vec::from_iter(shapes.into_iter().flat_map(|it| cases_of(&History::write(it))));
    let swept = KINDS.iter().filter(|(_, it)| matches!(it, Treatment::Swept(..)));
    let missed = swept.filter(|(kind, _)| cases.iter().all(|case| case.kind != *kind));
    assert_eq!(Vec::from_iter(missed.map(|(kind, _)| *kind)), [""; 0]);
}

#[test]
fn the_sweep_catches_the_mutants_of_its_path() {
    let assert_fails = |mutant, shape, failure, is_chosen: fn(&Case) -> bool| {
        assert_caught(mutant, failure, move || {
            let history = History::write(shape);
            for case in cases_of(&history).into_iter().filter(is_chosen) {
                run(&history, &case).unwrap();
            }
        });
    };

    let cuts_wal = |it: &Case| it.kind == "#.wal" && matches!(it.fault, Fault::Cut(_));
    assert_fails(Mutant::AbsenceTakenForTheEnd, Shape::Cluster, "offset", cuts_wal);
    let flips_epoch = |it: &Case| it.kind == "#.log" && it.fault == Fault::Flipped(12);
    assert_fails(Mutant::FlippedEpochServed, Shape::Single, "leader epoch", flips_epoch);
    assert_fails(Mutant::BadSectorFailsWholeRead, Shape::Single, "intact records", hides_batch);
}
