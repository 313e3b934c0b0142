//! Selects the tests and runs them, as any user and with only Rust and a C compiler.
//!
//! All tests run, so one failure never hides another. A test that needs more from the host is
//! listed as skipped. The tests in the simulated world need a second, optimized build (`--cfg
//! simulation`), so they run only with `--simulated` or when their package is named.

use super::build::Build;
use super::case::Case;
use super::queue;
use super::skips::Skips;
use crate::part::Part;
use crate::tally::Tally;
use crate::{host, sim};
use anyhow::{Context, Result, ensure};
use std::cmp::Reverse;
use std::num::NonZeroUsize;

/// How many tests that mostly wait share one core.
const SLOTS_PER_CORE: NonZeroUsize = NonZeroUsize::new(2).unwrap();

#[derive(clap::Args)]
pub struct Args {
    /// Only these packages (default: all)
    #[arg(short, long)]
    package: Vec<String>,
    /// Cargo features of the real build, such as `glommio`
    #[arg(long)]
    features: Option<String>,
    /// Run the tests in the simulated world instead
    #[arg(long, conflicts_with_all = ["package", "features"])]
    simulated: bool,
    /// Only the tests that may depend on the I/O backend or the executor
    #[arg(long, conflicts_with = "simulated")]
    backend_dependent: bool,
    /// Only this share of the selected tests, such as 1/2
    #[arg(long, value_name = "N/COUNT", default_value = "1/1")]
    part: Part,
    /// Arguments for the test binaries, after `--`
    #[arg(last = true)]
    rest: Vec<String>,
}

/// Which tests of a build run.
struct Selection<'a> {
    /// Those of libtest.
    arguments: &'a [String],
    part: Part,
    is_backend_dependent: bool,
}

pub fn run(args: &Args) -> Result<bool> {
    host::check()?;
    let selection = Selection {
        arguments: &args.rest,
        part: args.part,
        is_backend_dependent: args.backend_dependent,
    };
    let mut tally = Tally::default();
    if !args.simulated {
        tally.add(run_build(&Build::real(&args.package, args.features.as_deref()), &selection)?);
    }
    let is_wanted = |name: &&str| args.simulated || args.package.iter().any(|it| it == name);
    let simulated: Vec<&str> = sim::SIMULATED.into_iter().filter(is_wanted).collect();
    // The simulated world replaces the backend.
    if !simulated.is_empty() && !args.backend_dependent {
        tally.add(run_build(&Build::simulated(&simulated), &selection)?);
    }
    println!("{tally}");
    Ok(tally.green())
}

/// Runs the tests in the simulated world whose names contain `filter`.
pub fn run_simulated(filter: &str) -> Result<Tally> {
    let selection = Selection {
        arguments: &[filter.to_owned()],
        part: Part::WHOLE,
        is_backend_dependent: false,
    };
    run_build(&Build::simulated(&sim::SIMULATED), &selection)
}

fn run_build(build: &Build, selection: &Selection<'_>) -> Result<Tally> {
    let Selection { arguments, part, is_backend_dependent } = *selection;
    // Options such as `--nocapture` and `--list` ask for libtest's own way of running and printing.
    if !arguments.iter().all(|argument| is_filter(argument)) {
        let is_whole = part == Part::WHOLE && !is_backend_dependent;
        ensure!(is_whole, "with --part or --backend-dependent, only filters may follow --");
        return Skips::run(build.cargo_test().arg("--").args(arguments));
    }
    let Some(mut artifacts) = build.compile()? else {
        return Ok(Tally { failed: 1, ..Tally::default() });
    };
    let mut tally = Tally::default();
    if artifacts.has_doc_tests && part.is_first() {
        tally.add(Skips::run(build.cargo_test().args(["--doc", "--"]).args(arguments))?);
    }
    // Every part must see the tests in the same order, whichever binary cargo finishes first.
    artifacts.binaries.sort_by(|a, b| a.path.cmp(&b.path));
    let mut cases = Vec::new();
    for binary in &artifacts.binaries {
        match binary.list(arguments) {
            Ok(listed) => cases.extend(listed),
            Err(error) => {
                println!("FAILED to list the tests of {}: {error:#}", binary.package);
                tally.failed += 1;
            }
        }
    }

    if is_backend_dependent {
        cases.retain(Case::may_depend_on_backend);
    }
    let mut cases = part.of(cases);
    // The largest binaries have the longest tests, and short ones at the end keep all workers busy.
    cases.sort_by_cached_key(|case| Reverse(case.binary_bytes()));
    tally.add(run_cases(&cases)?);
    Ok(tally)
}

fn is_filter(argument: &str) -> bool {
    !argument.starts_with('-') || matches!(argument.split('=').next(), Some("--skip" | "--exact"))
}

fn run_cases(cases: &[Case<'_>]) -> Result<Tally> {
    if let Ok(count) = std::env::var("RUST_TEST_THREADS") {
        let count = count.parse().context("RUST_TEST_THREADS is not a positive number")?;
        return Ok(queue::run(cases, count, |_| 1, Case::run));
    }
    let slots = std::thread::available_parallelism()?.saturating_mul(SLOTS_PER_CORE);
    let slots_of = |case: &Case<'_>| if case.mostly_waits() { 1 } else { SLOTS_PER_CORE.get() };
    Ok(queue::run(cases, slots, slots_of, Case::run))
}
