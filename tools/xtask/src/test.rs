//! `cargo xtask test`: runs all tests, even on a fresh machine with only Rust and a C compiler.
//!
//! There are two builds: the normal workspace, and the crates with simulated tests (`--cfg
//! simulation`, in a separate target directory). All test binaries run, so one failure never hides
//! another.

use crate::tally::Tally;
use crate::{host, sim, step};
use anyhow::Result;

#[derive(clap::Args)]
pub struct Args {
    /// Only these packages (default: all)
    #[arg(short, long)]
    package: Vec<String>,
    /// Cargo features of the real build, such as `glommio`
    #[arg(long)]
    features: Option<String>,
    /// Arguments for the test binaries, after `--`
    #[arg(last = true)]
    rest: Vec<String>,
}

pub fn run(args: &Args) -> Result<bool> {
    host::prepare()?;
    // Without Kerberos or promtool a few tests fail; the others can still run.
    if wanted(args, "millrace") {
        let prepared = [host::prepare_kerberos(), host::prepare_promtool()];
        for error in prepared.into_iter().filter_map(Result::err) {
            eprintln!("xtask: {error:#}");
        }
    }
    let mut tally = Tally::default();
    tally.run(&mut real(args))?;
    let simulated: Vec<&str> =
        sim::SIMULATED.into_iter().filter(|name| wanted(args, name)).collect();
    if !simulated.is_empty() {
        let mut test = sim::cargo();
        test.args(["test", "--no-fail-fast"]).args(sim::PROFILE);
        test.args(simulated.iter().flat_map(|name| ["--package", name]));
        test.arg("--").args(&args.rest);
        tally.run(&mut test)?;
    }
    println!("{tally}");
    Ok(tally.green())
}

fn real(args: &Args) -> std::process::Command {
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

fn wanted(args: &Args, name: &str) -> bool {
    args.package.is_empty() || args.package.iter().any(|package| package == name)
}
