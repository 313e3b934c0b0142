//! `cargo xtask sim`: whole nodes in the simulated world, by seed.
//!
//! The simulator is the same code built with `--cfg simulation` in a separate target directory,
//! optimised but with assertions. Seeded defects (`--cfg mutants`) are compiled in but inactive, so
//! `--mutants`, which hunts them all, needs no separate build. `--minutes` and `--fresh` search
//! fresh seeds in rounds on every core, until the time or the count is reached; `--minutes` runs
//! the regression seeds first. Other arguments are forwarded to the simulator unchanged.

use crate::tally::Tally;
use crate::{step, test};
use anyhow::{Context, Result, bail, ensure};
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

#[derive(clap::Args)]
pub struct Args {
    /// Search fresh seeds for at least this many minutes
    #[arg(long)]
    minutes: Option<f64>,
    /// Search at least this many fresh seeds
    #[arg(long, conflicts_with = "minutes")]
    fresh: Option<u64>,
    /// Run the merge gate's seeds: the first single-node and cluster ones
    #[arg(long, conflicts_with_all = ["minutes", "fresh", "mutants"])]
    gate: bool,
    /// Lint the simulator and the crates that it runs, as they are built for the simulated world
    #[arg(long, exclusive = true)]
    clippy: bool,
    /// Hunt the seeded defects: each must be caught
    #[arg(long)]
    mutants: bool,
    /// Forwarded to the simulator: --seeds N, --seed S, ...
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

/// One profile for simulator runs and simulated tests, so that they share one build.
pub const PROFILE: [&str; 2] = ["--profile", "simulation"];
/// Crates with tests that need the simulated world.
pub const SIMULATED: [&str; 4] = ["runtime", "rpc", "local_store", "simulator"];
/// The simulator's tests that run the gate's seeds.
const GATE_TESTS: &str = "gate_seeds::";
const SEEDS_PER_ROUND: u64 = 50;
const FLAGS: &str = "--cfg simulation --cfg mutants";
/// A subdirectory of the target directory, because different flags need a separate build.
const FOLDER: &str = "simulation";

/// Cargo, building for the simulated world.
pub fn cargo() -> Command {
    let mut cargo = step::cargo();
    cargo.env("RUSTFLAGS", FLAGS).env("RUSTDOCFLAGS", FLAGS);
    cargo.env("CARGO_TARGET_DIR", step::target_dir().join(FOLDER));
    cargo
}

pub fn run(args: &Args) -> Result<bool> {
    if args.gate {
        let tally = test::run_simulated(GATE_TESTS)?;
        ensure!(tally != Tally::default(), "the simulator has no tests named {GATE_TESTS}");
        return report(tally);
    }
    let packages = SIMULATED.iter().flat_map(|name| ["--package", name]);
    if args.clippy {
        let mut clippy = cargo();
        clippy.args(["clippy", "--quiet", "--all-targets"]).args(PROFILE).args(packages);
        return step::succeeds(clippy.args(["--", "-D", "warnings"]));
    }
    // Selecting these packages and an example gives dependencies the same features as in the tests,
    // so the test build is reused.
    let mut build = cargo();
    build.args(["build", "--bin", "simulator", "--example", "kafka_partition"]).args(PROFILE);
    step::must(build.args(packages))?;
    let program = step::target_dir().join(FOLDER).join("simulation/simulator");
    match (args.minutes, args.fresh) {
        (None, None) => {
            let mutants = args.mutants.then_some("--mutants");
            step::succeeds(step::command(&program).args(mutants).args(&args.args))
        }
        (Some(minutes), _) => {
            let mut tally = Tally::default();
            tally.run(step::command(&program).arg("--kept"))?;
            let end = Instant::now() + Duration::from_secs_f64(minutes * 60.0);
            tally.add(search(&program, fresh_seed()?, |_| Instant::now() >= end, &args.args)?);
            report(tally)
        }
        (None, Some(count)) => {
            report(search(&program, fresh_seed()?, |begun| begun >= count, &args.args)?)
        }
    }
}

fn report(tally: Tally) -> Result<bool> {
    println!("{tally}");
    Ok(tally.green())
}

/// The first of a range of seeds that has not been run before.
fn fresh_seed() -> Result<u64> {
    let clock = SystemTime::now().duration_since(UNIX_EPOCH).context("clock before 1970")?;
    Ok(clock.as_secs() * 1_000)
}

/// Runs rounds of seeds starting at `from` on every core, until one fails or `over` returns true
/// for the number of seeds started.
fn search(
    program: &std::path::Path,
    from: u64,
    over: impl Fn(u64) -> bool + Sync,
    args: &[String],
) -> Result<Tally> {
    let next = AtomicU64::new(from);
    println!("seeds from {from} on");
    let failed = AtomicBool::new(false);
    let rounds = || -> Result<Tally> {
        let mut tally = Tally::default();
        while !over(next.load(Relaxed) - from) && !failed.load(Relaxed) {
            let first = next.fetch_add(SEEDS_PER_ROUND, Relaxed);
            let mut round = step::command(program);
            round.args(["--first", &first.to_string(), "--seeds", &SEEDS_PER_ROUND.to_string()]);
            let before = tally;
            let green = tally.run(round.args(args))?;
            ensure!(tally != before, "the simulator did not say how many seeds passed");
            if !green {
                failed.store(true, Relaxed);
            }
        }
        Ok(tally)
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let tallies: Vec<Result<Tally>> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(rounds)).collect();
        let ended = workers.into_iter().map(|worker| worker.join());
        ended.map(|tally| tally.unwrap_or_else(|_| bail!("a round panicked"))).collect()
    });
    let mut all = Tally::default();
    for tally in tallies {
        all.add(tally?);
    }
    Ok(all)
}
