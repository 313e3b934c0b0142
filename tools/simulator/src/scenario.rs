//! One single-node run: topics, clients and faults, then healing, then the final checks.

use crate::consumer::{Consumer, consume};
use crate::faults::{self, start};
use crate::group;
use crate::plan::{Client, Plan};
use crate::producer::produce;
use crate::run::Run;
use crate::shared::Verdict;
use crate::topics::{self, create_topic};
use checker::Assignment;
use runtime::sim::{DiskFaults, World};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

/// After healing, everything must finish within this much virtual time.
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);

/// The files of deleted partitions must be gone within this time.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs a seed.
pub fn run(seed: u64) -> Verdict {
    let world = World::with_seed(seed);
    let plan = Plan::draw(&world);
    let disk = DiskFaults { ordered_metadata: !plan.strict_names, ..DiskFaults::default() };
    let node = world.add_node("node", disk);
    let run = Run::new(world.clone(), node, plan);
    let finished = world.run(live(run.clone()));
    faults::check_last_exit(&run);
    run.verdict(finished, &format!("{:?}", run.plan))
}

async fn live(run: Rc<Run>) -> Result<(), String> {
    start(&run);
    for (t, partitions) in run.plan.topics.iter().enumerate() {
        create_topic(&run, &format!("t{t}"), *partitions, run.plan.topic_configs(t)).await?;
    }
    let mut producers = Vec::new();
    for _ in 0..run.plan.producers {
        producers.push(spawn(Class::Latency, produce(run.clone())));
    }
    let mut readers = Vec::new();
    for _ in 0..run.plan.consumers {
        readers.push(spawn(Class::Latency, consume(run.clone())));
    }
    for _ in 0..run.plan.members {
        readers.push(spawn(Class::Latency, group::member(run.clone())));
    }
    readers.extend(topics::clients(&run));
    if crate::shard_moves::is_drawn(&run) {
        readers.push(spawn(Class::Latency, crate::shard_moves::move_partitions(run.clone())));
    }
    if run.with(Client::StandaloneCommitter) {
        readers.push(spawn(Class::Latency, group::commit_standalone(run.clone())));
    }
    faults::inject_faults(&run).await;
    sleep(Duration::from_millis(run.below(3_000))).await;
    faults::heal(&run).await;
    run.quiet.set(true);
    let ended = async {
        for client in producers.into_iter().chain(readers) {
            client.await;
        }
    };
    let stuck = |what: &str| format!("{what} in {FINISH_TIMEOUT:?} after healing");
    timeout(FINISH_TIMEOUT, ended).await.map_err(|_| stuck("clients did not finish"))?;
    timeout(FINISH_TIMEOUT, final_checks(run.clone()))
        .await
        .map_err(|_| stuck("the last read did not end"))??;
    let late = |_| format!("the node did not get over a snapshot in {FINISH_TIMEOUT:?}");
    timeout(FINISH_TIMEOUT, crate::rollback::run(&run)).await.map_err(late)?
}

async fn final_checks(run: Rc<Run>) -> Result<(), String> {
    let next = run.partitions().into_iter().map(|at| (at, 0)).collect();
    let mut consumer = Consumer::new(run.clone(), next, Assignment::Assigned).await;
    if !consumer.read_to_the_end().await {
        return Err("the final read never reached the end".to_owned());
    }
    run.history.borrow_mut().read_to_the_end_by(consumer.process);
    if run.plan.members > 0 {
        group::fetch_committed(&run).await;
    }
    topics::check_topics(&run).await;
    sleep(CLEANUP_TIMEOUT).await;
    for left_over in ["removed-", "-delete/"] {
        let found = run.node.with_disk(|disk| disk.files(left_over));
        if let Some(path) = found.first() {
            run.violation(format!("{} was deleted but still exists", path.display()));
        }
    }
    // Small batches that were written ahead of a crash cannot always be told from committed ones.
    let strays = run.node.with_disk(|disk| disk.files("-stray/"));
    let is_extent = |path: &&PathBuf| {
        run.plan.extent_bytes_min > 1 && !path.to_string_lossy().contains("/churn")
    };
    if let Some(path) = strays.iter().find(|path| !is_extent(path)) {
        run.violation(format!("{} was kept although nothing went back in time", path.display()));
    }
    Ok(())
}
