//! Compares Millrace with Apache Kafka: load generator, scenarios, interleaved runs, report.
//!
//! A single process pins itself to the load CPU and starts brokers on the broker CPUs. See
//! `docs/internals/benchmarking.md` for the method, and `cargo xtask bench --help` for
//! options.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a load generator lives outside every shard and measures real time and processes"
)]

mod agreement;
mod clock;
mod comparison;
mod device;
mod headline;
mod host;
mod hot_path;
mod interleave;
mod limits;
mod load;
mod loopback;
mod metric;
mod options;
mod polls;
mod report;
mod sample;
mod scenarios;
mod statistics;
mod systems;
mod trading;
mod wire;

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, bail, ensure};
use clap::Parser;

use interleave::Plan;
use options::{Args, Side};
use scenarios::{OWN, REMOTE, SHARED, Settings, run_topics};
use systems::{MillraceOptions, Place, Remote, System};

fn main() -> Result<()> {
    let args = Args::parse();
    if let Some(json) = &args.redraw {
        let redraw =
            if trading::is_results_file(json) { trading::redraw } else { headline::redraw };
        return redraw(json, &args.out);
    }
    host::pin_to(args.load_cpu)?;
    raise_open_files();
    let remotes = connect_remotes(&args)?;
    let data = args.data.clone().unwrap_or_else(std::env::temp_dir);
    let home = tempfile::Builder::new().prefix("millrace-bench-").tempdir_in(&data)?;
    let place = Place {
        dir: home.path().to_owned(),
        address: SocketAddr::from(([127, 0, 0, 1], args.port)),
        broker_cpus: args.broker_cpus.clone(),
        nodes: args.nodes,
        kafka_threads: args.kafka_threads,
        millrace: MillraceOptions { is_unprivileged: args.unprivileged, ..Default::default() },
    };
    let settings = args.settings();
    match (args.hot_path, args.agreement) {
        (true, _) => count_hot_path(&args, &place, &settings),
        (_, true) => compare_generators(&args, &place, &settings),
        _ if args.polls => polls::run(&place),
        _ if args.trading => measure_trading(&args, place, settings),
        _ if args.is_headline() => measure_headline(&args, remotes, place, settings),
        _ => compare_systems(&args, remotes, place, settings),
    }
}

/// The clusters of `--bootstrap` that take part; none for a local run.
fn connect_remotes(args: &Args) -> Result<Vec<Remote>> {
    let mut remotes = Remote::connect_all(&args.bootstrap, args.nodes)?;
    if remotes.is_empty() {
        return Ok(remotes);
    }
    if let Some(system) = args.only.or(args.against_itself).map(Side::system) {
        remotes.retain(|remote| remote.system == system);
        ensure!(!remotes.is_empty(), "--bootstrap names no cluster of {}", system.name());
    }
    run_topics::remove_when_interrupted(remotes.iter().map(|remote| remote.address).collect())?;
    eprintln!("this run creates and removes the topics {}*", run_topics::prefix());
    Ok(remotes)
}

fn sides(args: &Args, remotes: &[Remote]) -> Vec<System> {
    match (args.only, args.against_itself) {
        (Some(side), _) => vec![side.system()],
        (None, Some(side)) => vec![side.system(); 2],
        _ if args.backends => vec![System::Millrace],
        _ if remotes.is_empty() => vec![System::Kafka, System::Millrace],
        _ => remotes.iter().map(|remote| remote.system).collect(),
    }
}

fn measure_headline(
    args: &Args,
    remotes: Vec<Remote>,
    place: Place,
    settings: Settings,
) -> Result<()> {
    let (systems, is_local) = (sides(args, &remotes), remotes.is_empty());
    let variable = std::env::var_os("MILLRACE_GLOMMIO_BIN").map(PathBuf::from);
    let glommio = args.glommio_bin.clone().or(variable);
    if is_local {
        ensure!(args.nodes == 1, "--nodes does not apply: this run starts its own clusters");
        systems.iter().try_for_each(|system| system.prepare())?;
        glommio.as_deref().map(systems::check_glommio).transpose()?;
    }
    headline::run(&headline::Request {
        backends_only: args.backends,
        systems,
        remotes,
        scenarios: args.scenario.clone(),
        rounds: args.blocks,
        seconds: args.seconds,
        glommio,
        probes_host: is_local && !args.no_probes,
        place,
        settings,
        out: args.out.clone(),
    })
}

fn measure_trading(args: &Args, place: Place, settings: Settings) -> Result<()> {
    trading::run(&trading::Request {
        stacks: args.stacks(),
        scenarios: args.scenario.clone(),
        durabilities: args.durabilities(),
        rounds: args.blocks.unwrap_or(if args.quick { 1 } else { 3 }),
        steady_seconds: args.steady_seconds.unwrap_or(if args.quick { 2.0 } else { 600.0 }),
        probes_host: !args.no_probes,
        load_cpu: args.load_cpu,
        place,
        settings,
        out: args.out.clone(),
    })
}

fn compare_systems(
    args: &Args,
    remotes: Vec<Remote>,
    place: Place,
    settings: Settings,
) -> Result<()> {
    let (sides, is_local) = (sides(args, &remotes), remotes.is_empty());
    let known = if is_local { [SHARED, OWN].concat() } else { REMOTE.to_vec() };
    let scenarios = match args.scenario.is_empty() {
        _ if args.busy => vec![scenarios::busy::SCENARIO],
        true => known.clone(),
        false => args.scenario.clone(),
    };
    match scenarios.iter().find(|n| !known.contains(n)) {
        None => {}
        Some(n @ 80..=83) => bail!("scenario {n} needs --trading"),
        Some(n) if is_local => bail!("unknown scenario {n}; the scenarios are {known:?}"),
        Some(n) => bail!("scenario {n} does not run with --bootstrap; these do: {known:?}"),
    }
    let describe = |system: &System| {
        let remote = remotes.iter().find(|remote| remote.system == *system);
        remote.map_or_else(|| system.describe(&place), |remote| remote.describe(place.nodes))
    };
    let mut conditions = report::Conditions {
        facts: if is_local { host::facts(&place.dir) } else { vec![] },
        systems: sides.iter().map(describe).collect(),
        seconds: settings.seconds,
        warm_up: settings.warm_up,
        pairs: args.blocks.unwrap_or(match (settings.quick, args.busy) {
            (true, _) => 1,
            (false, true) => 2,
            (false, false) => 8,
        }),
        broker_cpus: if is_local { place.broker_cpus.clone() } else { "(remote)".to_owned() },
        load_cpus: match args.load_nap {
            0 if settings.wait == load::Wait::Sleep => format!("{}, sleeping", args.load_cpu),
            0 => args.load_cpu.to_string(),
            nap => format!("{} with sleeps of {nap} us", args.load_cpu),
        },
        host: None,
        replicas: place.nodes,
    };
    let plan = Plan {
        pairs: conditions.pairs,
        probes_host: is_local && !args.no_probes,
        durabilities: args.durabilities(),
        sides,
        remotes,
        scenarios,
        settings,
        place,
    };
    let interleave::RunResults { measured, probes } = interleave::run(&plan)?;
    conditions.facts.extend(is_local.then(host::tuning).into_iter().chain(probes.facts()));
    conditions.host = probes.speed();
    let rows = comparison::compare(&measured, &plan.sides, &conditions);
    report::write(&args.out, &conditions, &rows, &measured)?;
    println!("{}", report::text(&conditions, &rows, &measured));
    println!("report: {}", args.out.join("report.html").display());
    Ok(())
}

fn compare_generators(args: &Args, place: &Place, settings: &Settings) -> Result<()> {
    let system = args.only.unwrap_or(Side::Kafka).system();
    for durability in args.durabilities() {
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
    for durability in args.durabilities() {
        for cost in hot_path::run(system, durability, place, settings)? {
            println!(
                "{} {durability:?}, {}: {} requests, {:.1} us CPU and {:.2} context switches each",
                system.name(),
                cost.shape,
                cost.requests,
                cost.cpu_us,
                cost.switches
            );
            let [allocations, allocated, copies, copied, clock_reads] = cost.memory;
            println!(
                "    {allocations:8.2} allocations of {allocated:.0} B in total, {copies:.2} copies \
                 (64 B or more) of {copied:.0} B in total"
            );
            println!("    {clock_reads:8.2} clock reads, {:.0} device bytes", cost.device_bytes);
            for (name, count) in &cost.syscalls {
                if *count >= 0.005 {
                    println!("    {count:8.3} {name}");
                }
            }
        }
    }
    Ok(())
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
