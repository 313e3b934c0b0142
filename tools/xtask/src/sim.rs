//! `cargo xtask sim`: whole nodes in the simulated world, by seed.
//!
//! The simulator is the same code built with `--cfg simulation` in a separate target directory,
//! optimised but with assertions. Seeded defects (`--cfg mutants`) are compiled in but inactive, so
//! `--mutants`, which hunts them all, needs no separate build. `--minutes` and `--fresh` search
//! fresh seeds in rounds on every core, until the time or the count is reached. Other arguments
//! are forwarded to the simulator unchanged.

use crate::part::Part;
use crate::tally::Tally;
use crate::{step, test};
use anyhow::{Context, Result, bail, ensure};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

#[derive(clap::Args)]
pub struct Args {
    /// Search fresh seeds for at least this many minutes
    #[arg(long)]
    minutes: Option<f64>,
    /// Search at least this many fresh seeds
    #[arg(long, conflicts_with = "minutes")]
    fresh: Option<u64>,
    /// With --fresh: the first seed (default: from the clock)
    #[arg(long, requires = "fresh", value_name = "SEED")]
    from: Option<u64>,
    /// Run the merge gate's seeds: the first single-node and cluster ones
    #[arg(long, conflicts_with_all = ["minutes", "fresh", "mutants"])]
    gate: bool,
    /// Lint the simulator and the crates that it runs, as they are built for the simulated world
    #[arg(long, exclusive = true)]
    clippy: bool,
    /// Hunt the seeded defects: each must be caught
    #[arg(long)]
    mutants: bool,
    /// With --mutants: only this share of them, such as 1/5
    #[arg(long, requires = "mutants", value_name = "N/COUNT")]
    part: Option<Part>,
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
    if let Some(part) = args.part {
        return report(hunt_part(&program, part, &args.args)?);
    }
    match (args.minutes, args.fresh) {
        (None, None) => {
            let mutants = args.mutants.then_some("--mutants");
            step::succeeds(step::command(&program).args(mutants).args(&args.args))
        }
        (Some(minutes), _) => {
            let end = Instant::now() + Duration::from_secs_f64(minutes * 60.0);
            report(search(&program, fresh_seed()?, |_| Instant::now() >= end, &args.args)?)
        }
        (None, Some(count)) => {
            let from = args.from.map_or_else(fresh_seed, Ok)?;
            report(search(&program, from, |begun| begun >= count, &args.args)?)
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
    program: &Path,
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
    on_every_core(rounds)
}

/// Hunts each mutant of the part in a process of its own.
fn hunt_part(program: &Path, part: Part, args: &[String]) -> Result<Tally> {
    // A hunt without seeds lists every mutant as a survivor.
    let listed = step::command(program).args(["--mutants", "--seeds", "0"]).args(args).output()?;
    let names = part.of(survivors(&String::from_utf8_lossy(&listed.stdout))?);
    let next = AtomicUsize::new(0);
    on_every_core(|| {
        let mut tally = Tally::default();
        while let Some(name) = names.get(next.fetch_add(1, Relaxed)) {
            tally.run(step::command(program).args(["--mutants", "--mutant", name]).args(args))?;
        }
        Ok(tally)
    })
}

/// The sorted names of the mutants that have survived a hunt.
fn survivors(output: &str) -> Result<Vec<String>> {
    let lines = output.lines().filter_map(|line| line.split_once(" SURVIVED "));
    let mut names: Vec<String> = lines.map(|(name, _)| name.trim().to_owned()).collect();
    names.sort();

    let counted = output.lines().rev().find_map(Tally::of_line).map(|tally| tally.failed);
    ensure!(counted == Some(names.len() as u64), "cannot list the mutants:\n{output}");
    Ok(names)
}

/// Runs `work` once on each core, and adds up the results.
fn on_every_core(work: impl Fn() -> Result<Tally> + Sync) -> Result<Tally> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let tallies: Vec<Result<Tally>> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(&work)).collect();
        let ended = workers.into_iter().map(|worker| worker.join());
        ended.map(|tally| tally.unwrap_or_else(|_| bail!("a worker panicked"))).collect()
    });
    let mut all = Tally::default();
    for tally in tallies {
        all.add(tally?);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::survivors;

    #[test]
    fn the_list_of_mutants_must_agree_with_the_simulators_count() {
        let lines = "wal-unsynced   SURVIVED 0 seeds: one\nack-early SURVIVED 0 seeds: two\n";
        let names = survivors(&format!("{lines}0 passed, 2 failed\n")).unwrap();
        assert_eq!(names, ["ack-early", "wal-unsynced"]);

        for output in [&format!("{lines}0 passed, 3 failed\n"), lines, ""] {
            assert!(survivors(output).is_err(), "{output}");
        }
    }
}
