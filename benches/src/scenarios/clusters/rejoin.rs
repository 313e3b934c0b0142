//! How a replica's catch-up affects producers.
//!
//! A node is killed and misses one window of saturating writes, more than the Raft logs retain for
//! it. It then restarts while 2 000 records per second arrive. Latencies count from its start until
//! all replicas are in sync, and are compared with those of the same load right afterwards.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use hdrhistogram::Histogram;

use crate::clock::now_ns;
use crate::load::{Engine, Recorder};
use crate::results::Sample;
use crate::stage::{BIG_BATCHES, SMALL_RECORDS, STEADY, Settings, Stage, warm_up};
use crate::systems::{Cluster, Departure, Place};
use crate::wire::Admin;

/// How long the load runs after the node's start, even if catch-up finishes earlier.
const WINDOW_SECONDS: f64 = 45.0;
const IN_SYNC_LIMIT: Duration = Duration::from_secs(300);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    settings.for_each_durability(|durability| {
        // The load keeps the leaders that it found.
        let cluster =
            Cluster::configured(place, |it| it.add_settings("auto.leader.rebalance.enable=false"))?;
        warm_up(&cluster, settings)?;
        measure(Stage::new(&cluster, durability, settings)?)
    })
}

fn measure(mut stage: Stage<'_>) -> Result<Vec<Sample>> {
    let cluster = stage.cluster;
    let topic = stage.topic("rejoin", BIG_BATCHES.partitions)?;

    // Kill the last node: the first one serves the load generator's admin requests.
    let victim = cluster.members().last().context("no nodes")?.clone();
    cluster.take_down(victim.id, Departure::Kill)?;

    wait_for_failover(&mut stage, &topic, victim.address)?;
    let (written, _) = SMALL_RECORDS.saturate(&mut stage, &topic, Engine::new()?)?;

    let mut sample = stage.sample("a node that missed a backlog");
    let (latencies, in_sync_ms) = while_it_catches_up(&mut stage, &topic, victim.id, &mut sample)?;
    let quiet = STEADY.run(&mut stage, &topic, "quiet")?;
    sample.window_seconds = in_sync_ms / 1e3;
    sample.latencies("produce", &latencies);
    sample.compare_with_quiet(&quiet);
    sample.set("in sync again", in_sync_ms);
    sample.set("MB missed", written.acked_bytes as f64 / 1e6);

    sample.check_overload(None);
    Ok(vec![sample])
}

/// Starts the node when the window opens. Returns the latencies of the records that were due
/// before all replicas were in sync, and the catch-up time.
fn while_it_catches_up(
    stage: &mut Stage<'_>,
    topic: &str,
    victim: u16,
    sample: &mut Sample,
) -> Result<(Histogram<u64>, f64)> {
    let (cluster, mut engine) = (stage.cluster, STEADY.engine(stage, topic)?);
    let mut recorder = Recorder::new(stage.window(WINDOW_SECONDS));
    recorder.timeline = Some(Vec::new());
    let (address, replicas) = (cluster.address(), cluster.members().len());
    let begun = AtomicU64::new(0);
    let mut started = Ok(());
    let in_sync_ns = std::thread::scope(|scope| {
        let watcher = scope.spawn(|| watch(address, topic, replicas, &begun));
        engine.run(
            &mut recorder,
            stage.settings.nap,
            || {
                started = cluster.bring_back(victim, Departure::Kill).map(drop);
                begun.store(now_ns(), Ordering::Release);
            },
            || (),
        )?;
        watcher.join().expect("the watcher does not panic")
    })?;
    started?;
    cluster.ready()?;
    sample.errors = recorder.errors.clone();
    let timeline = recorder.timeline.unwrap_or_default();
    let mut latencies = Histogram::new(3)?;
    for (_, latency) in timeline.into_iter().filter(|(intended, _)| *intended < in_sync_ns) {
        latencies.record(latency)?;
    }
    Ok((latencies, (in_sync_ns - begun.into_inner()) as f64 / 1e6))
}

/// Waits until all partitions of an ingest topic accept records without the node at `victim`.
pub fn wait_for_failover(stage: &mut Stage<'_>, topic: &str, victim: SocketAddr) -> Result<()> {
    let gone = Instant::now();
    // The lookup fails if a deregistered node is still listed as leader; keep waiting then, too.
    while stage.leaders(topic).map_or(true, |by_leader| by_leader.contains_key(&victim)) {
        if gone.elapsed() > FAILOVER_TIMEOUT {
            bail!("the killed node's partitions have no new leader");
        }
        std::thread::sleep(POLL);
    }
    (0..BIG_BATCHES.partitions).try_for_each(|index| {
        stage.admin.produce_until_acknowledged(topic, index, FAILOVER_TIMEOUT).map(drop)
    })
}

/// Returns the first time after `begun` was set at which all replicas were in sync.
fn watch(address: SocketAddr, topic: &str, replicas: usize, begun: &AtomicU64) -> Result<u64> {
    let mut admin = Admin::connect(address)?;
    let begin = Instant::now();
    loop {
        let placed = admin.placed(topic)?;
        let full = placed.iter().filter(|p| p.in_sync == replicas).count();
        if begun.load(Ordering::Acquire) > 0 && full == BIG_BATCHES.partitions as usize {
            return Ok(now_ns());
        }
        if begin.elapsed() > IN_SYNC_LIMIT {
            bail!("only {full} of {} partitions have all replicas in sync", BIG_BATCHES.partitions);
        }
        std::thread::sleep(POLL);
    }
}
