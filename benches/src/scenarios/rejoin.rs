//! Scenario 20: how a replica's catch-up affects producers.
//!
//! A node is killed and misses one window of saturating writes, more than the Raft logs retain for
//! it. It then restarts while 2 000 records per second arrive. Latencies count from its start until
//! all replicas are in sync, and are compared with those of the same load right afterwards.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use hdrhistogram::Histogram;

use super::paced::steady;
use super::{Settings, Stage, ingest, warm_up};
use crate::clock::now_ns;
use crate::load::{Engine, Recorder};
use crate::sample::Sample;
use crate::systems::{Cluster, Departure, Durability, Place, System};
use crate::wire::Admin;

/// How long the load runs after the node's start, even if catch-up finishes earlier.
const WINDOW_SECONDS: f64 = 45.0;
const IN_SYNC_LIMIT: Duration = Duration::from_secs(300);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

pub fn run(
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Sample>> {
    durabilities.iter().map(|&level| run_one(system, level, place, settings)).collect()
}

fn run_one(
    system: System,
    durability: Durability,
    place: &Place,
    settings: &Settings,
) -> Result<Sample> {
    let dir = tempfile::Builder::new().prefix("rejoin-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    cluster.start()?;
    cluster.ready()?;
    let mut bench = Rejoin { system, durability, place, settings };
    let done = bench.run(&mut cluster).with_context(|| cluster.log_tail())?;
    cluster.kill()?;
    Ok(done)
}

struct Rejoin<'a> {
    system: System,
    durability: Durability,
    place: &'a Place,
    settings: &'a Settings,
}

impl Rejoin<'_> {
    fn stage<'c>(&'c self, cluster: &'c Cluster) -> Result<Stage<'c>> {
        Stage::new(cluster, self.system, self.durability, self.settings, self.place)
    }

    fn run(&mut self, cluster: &mut Cluster) -> Result<Sample> {
        let mut stage = self.stage(cluster)?;
        if self.system == System::Kafka {
            warm_up(&mut stage, self.settings.warm_up)?;
        }
        let topic = stage.topic("rejoin", ingest::PARTITIONS)?;
        drop(stage);

        // Kill the last node: the first one serves the load generator's admin requests.
        let victim = cluster.members().last().context("no nodes")?.clone();
        cluster.take_down(victim.id, Departure::Kill)?;
        let mut stage = self.stage(cluster)?;
        wait_for_failover(&mut stage, &topic, victim.address)?;
        let (written, _) = ingest::saturate(&mut stage, &topic, &ingest::SMALL_RECORDS)?;
        drop(stage);

        let mut sample = self.stage(cluster)?.sample(20, "a node that missed a backlog");
        let (latencies, in_sync_ms) =
            self.while_it_catches_up(cluster, &topic, victim.id, &mut sample)?;
        let quiet = self.paced(cluster, &topic)?;
        let quiet_us = |q: f64| quiet.produce.value_at_quantile(q) as f64 / 1e3;
        let p99_us = latencies.value_at_quantile(0.99) as f64 / 1e3;
        sample.latencies("produce", &latencies);
        sample.set("produce p50, quiet", quiet_us(0.5));
        sample.set("produce p99, quiet", quiet_us(0.99));
        sample.set("produce p99 over quiet", p99_us / quiet_us(0.99));
        sample.set("in sync again", in_sync_ms);
        sample.set("MB missed", written.acked_bytes as f64 / 1e6);
        Ok(sample)
    }

    /// Starts the node when the window opens. Returns the latencies of the records that were due
    /// before all replicas were in sync, and the catch-up time.
    fn while_it_catches_up(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        victim: u16,
        sample: &mut Sample,
    ) -> Result<(Histogram<u64>, f64)> {
        let mut engine = Engine::new()?;
        let mut stage = self.stage(cluster)?;
        let window = stage.window(WINDOW_SECONDS);
        stage.add_open_loop(&mut engine, &steady(topic, window.end_ns))?;
        drop(stage);
        let mut recorder = Recorder::new(window);
        recorder.timeline = Some(Vec::new());
        let (address, replicas) = (cluster.address(), cluster.members().len());
        let begun = AtomicU64::new(0);
        let mut started = Ok(());
        let in_sync_ns = std::thread::scope(|scope| {
            let watcher = scope.spawn(|| watch(address, topic, replicas, &begun));
            engine.run(
                &mut recorder,
                self.settings.nap,
                || {
                    started = cluster.start_one(victim);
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

    /// Runs the same load without a catch-up in progress.
    fn paced(&self, cluster: &Cluster, topic: &str) -> Result<Recorder> {
        let mut stage = self.stage(cluster)?;
        let window = stage.window(self.settings.seconds);
        let mut engine = Engine::new()?;
        stage.add_open_loop(&mut engine, &steady(topic, window.end_ns))?;
        let mut recorder = Recorder::new(window);
        stage.run(&mut engine, &mut recorder)?;
        Ok(recorder)
    }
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
    (0..ingest::PARTITIONS).try_for_each(|index| {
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
        if begun.load(Ordering::Acquire) > 0 && full == ingest::PARTITIONS as usize {
            return Ok(now_ns());
        }
        if begin.elapsed() > IN_SYNC_LIMIT {
            bail!("only {full} of {} partitions have all replicas in sync", ingest::PARTITIONS);
        }
        std::thread::sleep(POLL);
    }
}
