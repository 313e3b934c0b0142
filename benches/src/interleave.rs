//! The order of a comparison: A B, B A, A B, ... in blocks with fresh directories, with only one
//! system running at a time. A block starts a node, warms it up, runs all shared scenarios on it,
//! stops it, and then runs the scenarios that start their own nodes.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::host::{hold_cpu_latency_bound, wait_for_idle_device};
use crate::limits::Probes;
use crate::report::number;
use crate::sample::Sample;
use crate::scenarios::{
    OWN, SHARED, Settings, Stage, run_own, run_shared, run_topics, warm_up_new_nodes,
};
use crate::systems::{Cluster, Durability, KafkaThreads, Place, Remote, System};

/// How long a block waits for earlier I/O on the device to finish.
const IDLE_DEVICE_TIMEOUT: Duration = Duration::from_secs(15);

/// Number of synced writes that measure the device before a block.
const DEVICE_WRITES: u32 = 2_000;

#[derive(Clone)]
pub struct Plan {
    /// The two sides; equal for a run of one system against itself.
    pub sides: Vec<System>,
    /// The clusters of the sides; empty if the run starts its own nodes.
    pub remotes: Vec<Remote>,
    pub pairs: usize,
    pub scenarios: Vec<u8>,
    pub durabilities: Vec<Durability>,
    pub settings: Settings,
    pub place: Place,
    /// Whether the host's own speed is measured before each block.
    pub probes_host: bool,
}

impl Plan {
    /// The blocks of a pair. A local Kafka has one for each size of its thread pools.
    fn blocks(&self) -> Vec<(usize, Option<KafkaThreads>)> {
        let of_side = |(side, system): (usize, &System)| match system {
            System::Kafka if self.remotes.is_empty() => {
                self.place.kafka_threads.candidates().iter().map(|it| (side, Some(*it))).collect()
            }
            _ => vec![(side, None)],
        };
        self.sides.iter().enumerate().flat_map(of_side).collect()
    }

    fn wait_for_device(&self) {
        if self.settings.waits_for_device && self.remotes.is_empty() {
            wait_for_idle_device(&self.place.dir, IDLE_DEVICE_TIMEOUT);
        }
    }
}

/// A sample with the side it was measured for; sides differ when a system runs against itself.
pub struct Measured {
    pub side: usize,
    pub sample: Sample,
}

/// The results of a run.
pub struct RunResults {
    pub measured: Vec<Measured>,
    /// The host's own speed before each block.
    pub probes: Probes,
}

pub fn run(plan: &Plan) -> Result<RunResults> {
    if plan.remotes.is_empty() {
        plan.sides.iter().try_for_each(|side| side.prepare())?;
    }
    let (mut measured, mut probes) = (Vec::new(), Probes::new()?);
    let mut order = plan.blocks();
    for pair in 0..plan.pairs {
        for &(side, threads) in &order {
            let (system, variant) = (plan.sides[side], threads.map_or("", KafkaThreads::name));
            if plan.probes_host {
                let _bound = hold_cpu_latency_bound();
                plan.wait_for_device();
                probes.measure(&plan.place, DEVICE_WRITES)?;
            }
            plan.wait_for_device();
            eprintln!("pair {} of {}: {} {variant}", pair + 1, plan.pairs, system.name());
            let is_unprivileged = system == System::Millrace && plan.place.millrace.is_unprivileged;
            let _bound = (plan.remotes.is_empty() && !is_unprivileged).then(hold_cpu_latency_bound);
            let kafka_threads = threads.unwrap_or(plan.place.kafka_threads);
            let block =
                Plan { place: Place { kafka_threads, ..plan.place.clone() }, ..plan.clone() };
            let samples = run_block(&block, system).with_context(|| system.name().to_owned())?;
            measured.extend(samples.into_iter().map(|sample| Measured {
                side,
                sample: Sample { pair, variant: variant.to_owned(), ..sample },
            }));
        }
        order.reverse();
    }
    Ok(RunResults { measured, probes })
}

fn run_block(plan: &Plan, system: System) -> Result<Vec<Sample>> {
    let mut samples = Vec::new();
    let chosen = |list: &[u8]| -> Vec<u8> {
        plan.scenarios.iter().copied().filter(|n| list.contains(n)).collect()
    };
    let shared = chosen(SHARED);
    if !shared.is_empty() {
        run_shared_block(plan, system, &shared, &mut samples)?;
    }
    for number in chosen(OWN) {
        eprintln!("  scenario {number}");
        let done = run_own(number, system, &plan.durabilities, &plan.place, &plan.settings)
            .with_context(|| format!("scenario {number}"))?;
        done.iter().for_each(print);
        samples.extend(done);
    }
    Ok(samples)
}

fn run_shared_block(
    plan: &Plan,
    system: System,
    scenarios: &[u8],
    samples: &mut Vec<Sample>,
) -> Result<()> {
    let place = &plan.place;
    if let Some(remote) = plan.remotes.iter().find(|remote| remote.system == system) {
        let mut cluster = Cluster::remote(*remote, place);
        let done = run_on_nodes(plan, system, scenarios, &mut cluster, samples);
        let removed = run_topics::remove(remote.address);
        if let (Err(_), Err(error)) = (&done, &removed) {
            eprintln!("{error:#}");
        }
        return done.and(removed);
    }
    let dir = tempfile::Builder::new().prefix("block-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    plan.wait_for_device();
    cluster.start()?;
    let done = run_on_nodes(plan, system, scenarios, &mut cluster, samples);
    done.with_context(|| cluster.log_tail())
}

fn run_on_nodes(
    plan: &Plan,
    system: System,
    scenarios: &[u8],
    cluster: &mut Cluster,
    samples: &mut Vec<Sample>,
) -> Result<()> {
    let (place, settings) = (&plan.place, &plan.settings);
    cluster.ready()?;
    let mut stage = Stage::new(cluster, system, Durability::Memory, settings, place)?;
    warm_up_new_nodes(&mut stage).context("warming up")?;
    for &number in scenarios {
        for &durability in &plan.durabilities {
            eprintln!("  scenario {number}, {durability:?}");
            stage.durability = durability;
            let done = run_shared(number, &mut stage);
            let done = done.with_context(|| format!("scenario {number}, {durability:?}"))?;
            done.iter().for_each(print);
            samples.extend(done);
        }
    }
    // The data is discarded, and the nodes of a cluster would wait for each other in a clean
    // shutdown.
    match place.nodes {
        1 => cluster.stop(),
        _ => cluster.kill(),
    }
}

/// Prints one progress line per point.
pub fn print(sample: &Sample) {
    let shown = [
        "produce p50",
        "produce p99",
        "end-to-end p50",
        "end-to-end p99",
        "records/s",
        "requests/s",
        "MB/s in",
        "MB/s out",
        "MB/s out, first read",
        "MB/s out, cold",
        "transactions/s",
        "CPU per request",
        "CPU per GB",
        "broker CPU",
        "device bytes per byte",
        "removed of the topic",
        "smallest replica",
        "resident",
        "stable after",
        "shard held, longest",
        "load turn, longest",
        "create topic",
        "CPU per topic creation",
        "CPU per config change",
        "CPU per topic deletion",
        "leaders settled",
        "surviving leaders deposed",
        "in maintenance after",
        "recovered after",
        "ready, empty directory",
        "first ack, empty directory",
        "first ack after stop",
        "first ack after kill -9",
        "resident, empty node",
        "unavailable p50",
        "unavailable max",
        "acknowledged and lost",
        "in sync again",
        "MB missed",
        "produce p50, quiet",
        "produce p99, quiet",
        "produce p99 over quiet",
        "end-to-end p50 over quiet",
        "end-to-end p99 over quiet",
        "neighbour's MB/s",
        "of its rate alone",
        "handshakes/s",
        "CPU over no authorizer",
    ];
    let found = shown.iter().filter_map(|name| Some((name, sample.metrics.get(*name)?)));
    let text: Vec<String> =
        found.map(|(name, value)| format!("{name} {}", number(*value))).collect();
    let noisy = if sample.usage.is_noisy() { " NOISY" } else { "" };
    let errors = match sample.errors.is_empty() {
        true => String::new(),
        false => format!(" ERRORS {:?}", sample.errors),
    };
    let point = format!("{} {}", sample.id.point, sample.variant);
    eprintln!("    {}: {}{noisy}{errors}", point.trim_end(), text.join(", "));
}
