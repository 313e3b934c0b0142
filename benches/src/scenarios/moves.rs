//! Scenarios 60 to 62: the cost of moving partitions that hold one record each, by their number.
//!
//! 60 restarts a node with two shards instead of one, and spreads its topic while a producer writes
//! to one of the moving partitions. 61 reassigns every partition to the next of three nodes. 62 has
//! the balancer do the work of 60, with its largest plans.

use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::balancing::Query;
use serde_json::Value;

use super::Settings;
use crate::host::{Snapshot, cpu_seconds};
use crate::sample::Sample;
use crate::systems::{Cluster, Departure, Durability, Place, System};
use crate::wire::Admin;

const COUNTS: [i32; 2] = [1_000, 10_000];
const TOPIC: &str = "moved";
const LIMIT: Duration = Duration::from_secs(300);
const PRODUCE_PAUSE: Duration = Duration::from_millis(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const BALANCER: &str = "millrace.balancer.mode=auto\nmillrace.balancer.interval.ms=100\n\
    millrace.balancer.moves.max=1024\nmillrace.balancer.disk.reserve.percent=0\n";

pub fn run(number: u8, place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let place = &Place { nodes: if number == 61 { 3 } else { 1 }, ..place.clone() };
    let counts = match (settings.partitions.is_empty(), settings.quick) {
        (false, _) => &settings.partitions[..],
        (true, true) => &COUNTS[..1],
        (true, false) => &COUNTS,
    };
    let run_count = |count: &i32| {
        let dir = tempfile::Builder::new().prefix("moves-").tempdir_in(&place.dir)?;
        let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
        cluster.start()?;
        let sample =
            measure(number, &mut cluster, *count, place).with_context(|| cluster.log_tail())?;
        cluster.kill()?;
        Ok(sample)
    };
    counts.iter().map(run_count).collect()
}

fn measure(number: u8, cluster: &mut Cluster, count: i32, place: &Place) -> Result<Sample> {
    let mut admin = cluster.ready()?;
    admin.create_topic(TOPIC, count, 1, &[])?;
    admin.wait_for_leaders(TOPIC, count)?;
    admin.produce_to_each(TOPIC)?;
    if number != 61 {
        let config_file = cluster.members()[0].config_file();
        let mut file = std::fs::OpenOptions::new().append(true).open(config_file)?;
        write!(file, "millrace.shards=2\n{}", if number == 62 { BALANCER } else { "" })?;
        cluster.take_down(1, Departure::Stop)?;
        cluster.bring_back(1, Departure::Stop)?;
        admin = cluster.ready()?;
    }
    let point = format!("{count} partitions");
    let mut sample = Sample::new(number, &point, System::Millrace, Durability::Synced);
    let pids = cluster.pids();
    let (start, cpu_s, began) =
        (Snapshot::take(&pids, &place.dir), cpu_seconds(&pids), Instant::now());
    match number {
        60 => sample.set("unavailable max", spread(cluster, &mut admin)?.as_secs_f64() * 1e3),
        61 => rotate(&mut admin)?,
        _ => wait_for_balancer(&mut admin)?,
    }
    sample.set("all moved after", began.elapsed().as_secs_f64() * 1e3);
    sample.set("CPU per partition", (cpu_seconds(&pids) - cpu_s) * 1e6 / f64::from(count));
    sample.usage = start.until(&Snapshot::take(&pids, &place.dir));
    sample.set("written per partition", sample.usage.broker_write_bytes as f64 / f64::from(count));
    sample.set("resident", sample.usage.rss_bytes as f64 / (1 << 20) as f64);
    Ok(sample)
}

/// Does what `millrace cluster balance` does. Returns the producer's longest wait.
fn spread(cluster: &Cluster, admin: &mut Admin) -> Result<Duration> {
    let plan = admin.query(Query::ShardPlan)?;
    let parse = |step: &Value| {
        Some((step["partition"].as_i64()? as i32, 1, step["target_shard"].as_i64()? as i16))
    };
    let moves: Vec<_> = plan.as_array().into_iter().flatten().filter_map(parse).collect();
    let (written, ..) = *moves.first().context("the plan is empty")?;
    let (mut producer, is_done) = (Admin::connect(cluster.address())?, AtomicBool::new(false));
    let longest = std::thread::scope(|scope| {
        let produce = scope.spawn(|| {
            let mut longest = Duration::ZERO;
            while !is_done.load(Ordering::Relaxed) {
                let began = Instant::now();
                producer.produce_until_acknowledged(TOPIC, written, LIMIT)?;
                longest = longest.max(began.elapsed());
                std::thread::sleep(PRODUCE_PAUSE);
            }
            Ok(longest)
        });
        let moved = admin.reassign(TOPIC, &moves).and_then(|()| admin.wait_for_moves());
        is_done.store(true, Ordering::Relaxed);
        moved.and(produce.join().expect("the producer does not panic"))
    })?;
    ensure!(admin.query(Query::ShardPlan)?[0].is_null(), "the topic is not spread");
    Ok(longest)
}

fn rotate(admin: &mut Admin) -> Result<()> {
    let placed = admin.placed(TOPIC)?;
    let moves: Vec<_> = placed.iter().map(|it| (it.partition, it.leader % 3 + 1, -1)).collect();
    admin.reassign(TOPIC, &moves)?;
    admin.wait_for_moves()?;
    let now = admin.placed(TOPIC)?;
    let arrived = now.iter().zip(&moves).filter(|(now, (_, node, _))| now.leader == *node);
    ensure!(arrived.count() == moves.len(), "not all partitions have reached their nodes");
    Ok(())
}

/// Waits until no shard leads more than the default threshold above its share.
fn wait_for_balancer(admin: &mut Admin) -> Result<()> {
    let began = Instant::now();
    loop {
        admin.wait_for_moves()?;
        if admin.query(Query::Balancer)?["imbalance_percent"]["leaders"].as_u64() <= Some(10) {
            return admin.wait_for_moves();
        }
        ensure!(began.elapsed() < LIMIT, "the balancer has not finished after {LIMIT:?}");
        std::thread::sleep(POLL_INTERVAL);
    }
}
