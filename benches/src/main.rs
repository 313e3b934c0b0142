//! Compares Millrace with Apache Kafka: load generator, scenarios, interleaved runs, report.
//!
//! A single process pins itself to the load CPU and starts brokers on the broker CPUs. See
//! `docs/benchmarks.md` for the method and scenarios, and `cargo xtask bench --help` for options.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a load generator lives outside every shard and measures real time and processes"
)]

mod agreement;
mod clock;
mod comparison;
mod device;
mod host;
mod hot_path;
mod interleave;
mod load;
mod metric;
mod report;
mod sample;
mod scenarios;
mod statistics;
mod systems;
mod wire;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{Parser, ValueEnum};

use interleave::Plan;
use scenarios::{OWN, SHARED, Settings};
use systems::{Departure, Durability, KafkaThreads, Place, System};

#[derive(Clone, Copy, ValueEnum)]
enum Side {
    Kafka,
    Millrace,
}

impl Side {
    fn system(self) -> System {
        match self {
            Side::Kafka => System::Kafka,
            Side::Millrace => System::Millrace,
        }
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum Level {
    Memory,
    Synced,
}

#[derive(Clone, Copy, ValueEnum)]
enum Leave {
    /// kill -9
    Kill,
    /// SIGTERM: the node may transfer leadership first
    Stop,
    /// SIGSTOP: an unresponsive host
    Pause,
}

impl Leave {
    fn departure(self) -> Departure {
        match self {
            Leave::Kill => Departure::Kill,
            Leave::Stop => Departure::Stop,
            Leave::Pause => Departure::Pause,
        }
    }
}

#[derive(Parser)]
#[command(name = "cargo xtask bench", about = "Benchmark Millrace against Apache Kafka")]
struct Args {
    /// Scenarios to run, by number; all by default
    #[arg(long, value_delimiter = ',')]
    scenario: Vec<u8>,
    /// Run one short pair: a quick check, not a measurement
    #[arg(long)]
    quick: bool,
    /// Pairs of blocks, one block per side in each
    #[arg(long)]
    blocks: Option<usize>,
    /// Rates of scenarios 1 and 3; all by default
    #[arg(long, value_delimiter = ',')]
    rate: Vec<u32>,
    /// Partition counts for scenarios 10, 14, 18, 32 and 60 to 62, topic counts for 30, 31 and 35; all by
    /// default
    #[arg(long, value_delimiter = ',')]
    partitions: Vec<i32>,
    /// How leaders fail in scenario 14
    #[arg(long, value_delimiter = ',', default_value = "kill,stop,pause")]
    departure: Vec<Leave>,
    /// Seconds per measured point
    #[arg(long)]
    seconds: Option<f64>,
    /// Seconds of load on a fresh JVM before its first point
    #[arg(long)]
    warm_up: Option<f64>,
    /// Megabytes of the backlog in scenario 23; the deleted topic of 24 has twice as many
    #[arg(long, value_parser = clap::value_parser!(u64).range(64..=1_000_000))]
    backlog_mb: Option<u64>,
    /// Do not wait for an idle device before a block, or for dirty pages after a point
    #[arg(long)]
    no_idle_wait: bool,
    /// Do not measure the disk and the loopback interface before a block
    #[arg(long)]
    no_probes: bool,
    /// Only this system
    #[arg(long)]
    only: Option<Side>,
    /// Compare this system with itself, to find the noise below which no difference may be claimed
    #[arg(long)]
    against_itself: Option<Side>,
    /// The sizes of Kafka's thread pools
    #[arg(long, default_value = "fitted")]
    kafka_threads: KafkaThreads,
    /// Durabilities to run
    #[arg(long, value_delimiter = ',', default_value = "synced,memory")]
    durability: Vec<Level>,
    /// Count system calls and CPU per request instead
    #[arg(long)]
    hot_path: bool,
    /// Compare the load generator with kafka-producer-perf-test instead
    #[arg(long)]
    agreement: bool,
    /// Where brokers keep their data
    #[arg(long)]
    data: Option<PathBuf>,
    /// Where the report goes
    #[arg(long, default_value = "target/bench")]
    out: PathBuf,
    /// Nodes of each system, and replicas of every partition
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=5))]
    nodes: u16,
    #[arg(long, default_value = "0")]
    broker_cpus: String,
    #[arg(long, default_value_t = 1)]
    load_cpu: usize,
    /// Microseconds that the load generator sleeps per iteration instead of polling (counted as
    /// latency); for hosts that suspend a machine whose CPUs are all busy
    #[arg(long, default_value_t = 0)]
    load_nap: u64,
    #[arg(long, default_value_t = 19092)]
    port: u16,
}

fn main() -> Result<()> {
    let args = Args::parse();
    pin_to(args.load_cpu)?;
    raise_open_files();
    let data = args.data.clone().unwrap_or_else(std::env::temp_dir);
    let home = tempfile::Builder::new().prefix("millrace-bench-").tempdir_in(&data)?;
    let place = Place {
        dir: home.path().to_owned(),
        address: SocketAddr::from(([127, 0, 0, 1], args.port)),
        broker_cpus: args.broker_cpus.clone(),
        nodes: args.nodes,
        kafka_threads: args.kafka_threads,
    };
    let quick = args.quick;
    let settings = Settings {
        seconds: args.seconds.unwrap_or(if quick { 5.0 } else { 15.0 }),
        lead_in: if quick { 1.0 } else { 3.0 },
        warm_up: args.warm_up.unwrap_or(if quick { 10.0 } else { 60.0 }),
        nap: Duration::from_micros(args.load_nap),
        rates: args.rate.clone(),
        partitions: args.partitions.clone(),
        departures: args.departure.iter().map(|leave| leave.departure()).collect(),
        backlog_bytes: args.backlog_mb.unwrap_or(if quick { 256 } else { 1_000 }) * 1_000_000,
        ingest_bytes_max: u64::MAX,
        waits_for_device: !args.no_idle_wait,
        quick,
    };
    match (args.hot_path, args.agreement) {
        (true, _) => count_hot_path(&args, &place, &settings),
        (_, true) => compare_generators(&args, &place, &settings),
        _ => compare_systems(&args, place, settings),
    }
}

fn durabilities(args: &Args) -> Vec<Durability> {
    let level = |level: &Level| match level {
        Level::Memory => Durability::Memory,
        Level::Synced => Durability::Synced,
    };
    args.durability.iter().map(level).collect()
}

fn compare_systems(args: &Args, place: Place, settings: Settings) -> Result<()> {
    let sides = match (args.only, args.against_itself) {
        (Some(side), _) => vec![side.system()],
        (None, Some(side)) => vec![side.system(); 2],
        (None, None) => vec![System::Kafka, System::Millrace],
    };
    let known: Vec<u8> = SHARED.iter().chain(OWN).copied().collect();
    let scenarios = if args.scenario.is_empty() { known.clone() } else { args.scenario.clone() };
    if let Some(unknown) = scenarios.iter().find(|n| !known.contains(n)) {
        bail!("unknown scenario {unknown}; the scenarios are {known:?}");
    }
    let mut conditions = report::Conditions {
        facts: host::facts(&place.dir),
        systems: sides.iter().map(|s| s.describe(&place)).collect(),
        seconds: settings.seconds,
        warm_up: settings.warm_up,
        pairs: args.blocks.unwrap_or(if settings.quick { 1 } else { 8 }),
        broker_cpus: place.broker_cpus.clone(),
        load_cpus: match args.load_nap {
            0 => args.load_cpu.to_string(),
            nap => format!("{} with sleeps of {nap} us", args.load_cpu),
        },
    };
    let durabilities = durabilities(args);
    let plan = Plan {
        pairs: conditions.pairs,
        probes_host: !args.no_probes,
        sides,
        scenarios,
        durabilities,
        settings,
        place,
    };
    let interleave::RunResults { measured, device, device_rates } = interleave::run(&plan)?;
    if plan.probes_host {
        conditions
            .facts
            .push(("device alone".to_owned(), device::describe(&device, &device_rates)));
    }
    let rows = comparison::compare(&measured, &plan.sides);
    report::write(&args.out, &conditions, &rows, &measured)?;
    println!("{}", report::text(&conditions, &rows, &measured));
    println!("report: {}", args.out.join("report.html").display());
    Ok(())
}

fn compare_generators(args: &Args, place: &Place, settings: &Settings) -> Result<()> {
    let system = args.only.unwrap_or(Side::Kafka).system();
    for durability in durabilities(args) {
        for found in agreement::run(system, durability, place, settings)? {
            println!(
                "{} {durability:?}: {:.0} MB/s here, {:.0} MB/s by kafka-producer-perf-test",
                system.name(),
                found.ours,
                found.theirs
            );
        }
    }
    Ok(())
}

fn count_hot_path(args: &Args, place: &Place, settings: &Settings) -> Result<()> {
    let system = args.only.unwrap_or(Side::Millrace).system();
    for durability in durabilities(args) {
        for cost in hot_path::run(system, durability, place, settings)? {
            println!(
                "{} {durability:?}, {}: {} requests, {:.1} us CPU and {:.2} context switches each",
                system.name(),
                cost.shape,
                cost.requests,
                cost.cpu_us,
                cost.switches
            );
            let [allocations, allocated, copies, copied] = cost.memory;
            println!(
                "    {allocations:8.2} allocations of {allocated:.0} B in total, {copies:.2} copies \
                 (64 B or more) of {copied:.0} B in total"
            );
            for (name, count) in &cost.syscalls {
                if *count >= 0.005 {
                    println!("    {count:8.3} {name}");
                }
            }
        }
    }
    Ok(())
}

fn pin_to(cpu: usize) -> Result<()> {
    let mut set = rustix::thread::CpuSet::new();
    set.set(cpu);
    rustix::thread::sched_setaffinity(None, &set)
        .with_context(|| format!("pinning the load to CPU {cpu}"))
}

/// Kafka keeps three files open per partition; children inherit the limit.
fn raise_open_files() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let old = getrlimit(Resource::Nofile);
    let wanted = Some(200_000);
    // Root may exceed the hard limit; other users fall back to it.
    let raised = Rlimit { current: wanted, maximum: wanted.max(old.maximum) };
    if setrlimit(Resource::Nofile, raised).is_err() {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: old.maximum, maximum: old.maximum });
    }
}
