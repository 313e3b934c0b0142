//! The command line: selects the seeds, runs them and prints the results.

use crate::cluster::{Feature, Features};
use crate::shared::Verdict;
use crate::{cluster, log, mutants, scale};
use clap::Parser;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::time::Duration;

/// The default number of seeds.
const SEEDS: u64 = 20;

#[derive(Parser)]
struct Args {
    /// Run this many seeds (default: 20, or 600 per mutant with --mutants)
    #[arg(long)]
    seeds: Option<u64>,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Run this seed only
    #[arg(long)]
    seed: Option<u64>,
    /// Run every seed twice: both runs must be the same
    #[arg(long)]
    meta: bool,
    /// Three to seven nodes instead of one
    #[arg(long, alias = "kept")]
    cluster: bool,
    /// Use exactly these cluster features instead of drawing them from the seed; no value: none
    #[arg(long, requires = "cluster", value_delimiter = ',', num_args = 0..)]
    features: Option<Vec<Feature>>,
    /// Add these cluster features to those that each seed draws
    #[arg(long, requires = "cluster", conflicts_with = "features", value_delimiter = ',')]
    with: Vec<Feature>,
    /// Print the nodes' logs with this filter: debug, raft_group=trace, ...
    #[arg(long)]
    log: Option<String>,
    /// Run with this seeded defect; with --mutants, hunt only this one
    #[arg(long)]
    mutant: Option<String>,
    /// Hunt every single-node seeded defect, or with --cluster every cluster one; each must be
    /// caught
    #[arg(long)]
    mutants: bool,
    /// Count the groups, connections, messages and memory of one large cluster, and of a failover
    #[arg(long, conflicts_with_all = ["cluster", "mutants", "seeds", "meta"])]
    scale: bool,
    #[command(flatten)]
    size: scale::Size,
}

#[derive(Default)]
struct Summary {
    cluster: bool,
    /// Replaces the features that seeds draw.
    features: Option<Features>,
    passed: u64,
    failed: u64,
    virtual_time: Duration,
    crashes: u64,
    acknowledged: u64,
    marks: BTreeMap<&'static str, u64>,
}

pub fn main(command_line: impl Iterator<Item = OsString>) -> ExitCode {
    let args = Args::parse_from(command_line);
    if args.mutants {
        quiet_panics();
        let caught = mutants::hunt_all(
            args.cluster,
            args.mutant.as_deref(),
            args.first,
            args.seeds.unwrap_or(mutants::SEEDS),
        );
        return if caught { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    if let Some(filter) = &args.log {
        log::print(filter);
    }
    if args.scale {
        return scale::run(args.seed.unwrap_or(args.first), args.size);
    }
    if let Some(name) = &args.mutant {
        let Some(mutant) = runtime::Mutant::ALL.iter().find(|mutant| mutant.name() == name) else {
            println!("there is no mutant {name}");
            return ExitCode::FAILURE;
        };
        mutants::choose(Some(*mutant));
    }
    let (first, count) =
        args.seed.map_or((args.first, args.seeds.unwrap_or(SEEDS)), |seed| (seed, 1));
    let features = |seed| match &args.features {
        Some(features) => Some(Features::of(features)),
        None => (!args.with.is_empty()).then(|| Features::draw(seed).with(&args.with)),
    };
    let scenario = |seed| match (args.cluster, features(seed)) {
        (false, _) => cluster::run_standalone(seed),
        (true, None) => cluster::run(seed),
        (true, Some(features)) => cluster::run_with(seed, features),
    };
    let mut summary = Summary { cluster: args.cluster, ..Summary::default() };
    for seed in first..first.saturating_add(count) {
        summary.features = features(seed);
        summary.add(seed, &run(seed, args.meta, scenario));
    }
    summary.print(count);
    if summary.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// A panic counts as catching the mutant, and its message appears in the result table.
fn quiet_panics() {
    std::panic::set_hook(Box::new(|_| {}));
}

/// Runs a seed; a panic counts as a failure.
pub fn run(seed: u64, twice: bool, scenario: impl Fn(u64) -> Verdict) -> Result<Verdict, String> {
    let once = || {
        catch_unwind(AssertUnwindSafe(|| scenario(seed))).map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            format!("panicked: {}", text.unwrap_or("no message"))
        })
    };
    let verdict = once()?;
    if twice {
        let (first, second) = (verdict.trace_hash, once()?.trace_hash);
        if first != second {
            return Err(format!("two runs differ: trace {first:016x}, then {second:016x}"));
        }
    }
    Ok(verdict)
}

impl Summary {
    fn add(&mut self, seed: u64, verdict: &Result<Verdict, String>) {
        let failure = match verdict {
            Ok(verdict) => {
                self.virtual_time += verdict.virtual_time;
                self.crashes += verdict.crashes;
                self.acknowledged += verdict.acknowledged;
                for (mark, times) in &verdict.marks {
                    *self.marks.entry(mark).or_default() += times;
                }
                verdict.failure.as_ref()
            }
            Err(panic) => Some(panic),
        };
        match failure {
            None => self.passed += 1,
            Some(failure) => {
                self.failed += 1;
                println!("seed {seed} FAILED: {failure}");
                let cluster = if self.cluster { "--cluster " } else { "" };
                let features = self.features.as_ref().map(Features::to_argument);
                let features =
                    features.map(|list| format!(" --features {list}")).unwrap_or_default();
                println!("  replay: cargo xtask sim {cluster}--seed {seed}{features}");
            }
        }
    }

    fn print(&self, seeds: u64) {
        let hours = self.virtual_time.as_secs_f64() / 3600.0;
        println!(
            "{seeds} seeds, {hours:.2} simulated hours, {} crashes, {} records acknowledged",
            self.crashes, self.acknowledged
        );
        for (mark, times) in &self.marks {
            println!("  sometimes: {mark} ({times})");
        }
        println!("{} passed, {} failed", self.passed, self.failed);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_cluster_run_is_deterministic() {
        let (one, two) = (crate::cluster::run(1), crate::cluster::run(1));
        assert_eq!(one.trace_hash, two.trace_hash);
    }

    #[test]
    fn a_single_node_run_is_deterministic() {
        for seed in 1..4 {
            let (one, two) =
                (crate::cluster::run_standalone(seed), crate::cluster::run_standalone(seed));
            assert_eq!(one.trace_hash, two.trace_hash, "seed {seed}");
            assert_eq!(one.failure, None, "seed {seed}");
        }
    }
}
