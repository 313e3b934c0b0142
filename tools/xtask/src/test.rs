//! `cargo xtask test`: runs the tests, as any user and with only Rust and a C compiler.
//!
//! All test binaries run, so one failure never hides another. A test that needs more from the host
//! is listed as skipped. The tests in the simulated world need a second, optimized build (`--cfg
//! simulation`), so they run only with `--simulated` or when their package is named.

use crate::skips::Skips;
use crate::tally::Tally;
use crate::{host, sim, step};
use anyhow::Result;
use std::process::Command;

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
    /// Arguments for the test binaries, after `--`
    #[arg(last = true)]
    rest: Vec<String>,
}

pub fn run(args: &Args) -> Result<bool> {
    host::check()?;
    let (skips, mut tally) = (Skips::new()?, Tally::default());
    if !args.simulated {
        tally.add(skips.run(&mut real(args))?);
    }
    let is_wanted = |name: &&str| args.simulated || args.package.iter().any(|it| it == name);
    let simulated: Vec<&str> = sim::SIMULATED.into_iter().filter(is_wanted).collect();
    if !simulated.is_empty() {
        let mut test = sim::cargo();
        test.args(["test", "--no-fail-fast"]).args(sim::PROFILE);
        test.args(simulated.iter().flat_map(|name| ["--package", name]));
        tally.add(skips.run(test.arg("--").args(&args.rest))?);
    }
    for skip in skips.list()? {
        println!("skipped test {}: {}", skip.test, skip.reason);
    }
    println!("{tally}");
    Ok(tally.green())
}

fn real(args: &Args) -> Command {
    let mut test = step::cargo();
    test.args(["test", "--no-fail-fast"]);
    if args.package.is_empty() {
        test.arg("--workspace");
    }
    test.args(args.features.iter().flat_map(|features| ["--features", features]));
    test.args(args.package.iter().flat_map(|name| ["--package", name]));
    test.arg("--").args(&args.rest);
    test
}
