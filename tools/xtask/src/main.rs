//! `cargo xtask`: all development tasks of the repository, in Rust and in one place.
//!
//! `test` runs the tests and counts the skipped ones; `tidy` checks the repository's
//! conventions; `generate` writes derived files; `compat`, `chaos`, `sim`, `bench`, `upgrade` and
//! `fixtures` build their tool in the right profile and run it; `dist` builds the packages, and
//! `manual` the site; `ci` runs everything that CI runs, and `release` all checks of a release.
//! Each suite ends with `N passed, N failed` and a matching exit code. Nothing here is linked into
//! the broker.

// A build tool runs outside shards, so it may use the real file system, clock and processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod bench;
mod broker;
mod chaos;
mod ci;
mod compat;
mod dist;
mod fuzz;
mod generate;
mod host;
mod manual;
mod part;
mod pgo;
mod proto_doc;
mod release;
mod releases;
mod sim;
mod step;
mod tally;
mod test;
mod tidy;
mod upgrade;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Development tasks of the Millrace repository")]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Build the `millrace` binary; by default unoptimized, in the build that the tests share
    Build(broker::Args),
    /// Build the unoptimized `millrace` and run it with these arguments
    #[command(disable_help_flag = true)]
    Run(Passed),
    /// Run the unit and integration tests, and list those that this host cannot run
    Test(test::Args),
    /// Check the repository's conventions: dependencies, names, sizes, formatting, documents
    Tidy(tidy::Args),
    /// Write the generated files: the request guard's table, the API matrix, the reference pages,
    /// the C header, the table of crates
    Generate(generate::Args),
    /// Run real third-party clients against a fresh node
    #[command(disable_help_flag = true)]
    Compat(Passed),
    /// Run real nodes in network namespaces under rotating faults and check the history
    #[command(disable_help_flag = true)]
    Chaos(Passed),
    /// Whole nodes under seeded faults in virtual time
    Sim(sim::Args),
    /// Run the parsers' fuzz targets under libFuzzer
    Fuzz(fuzz::Args),
    /// Load scenarios against Millrace and Apache Kafka
    #[command(disable_help_flag = true)]
    Bench(Passed),
    /// Upgrade a cluster of each release node by node under load
    Upgrade(upgrade::Args),
    /// Write the data directories of one format version, which later builds must open
    Fixtures(upgrade::FixtureArgs),
    /// Build a tarball, a Debian package and a container image
    Dist(dist::Args),
    /// Build only the C library, with its header, CMake package, Java project and examples
    Library(dist::LibraryArgs),
    /// Build the manual as a site with navigation and search, beside the API reference
    Manual(manual::Args),
    /// Run the merge gate; with --full also the slow suites
    Ci(ci::Args),
    /// Run the checks of a release that have not yet passed on this commit, and print all results
    Release(release::Args),
}

/// Arguments that are forwarded to another program of the repository.
#[derive(clap::Args)]
struct Passed {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<String>,
}

fn main() -> ExitCode {
    let done = match Args::parse().command {
        Command::Build(args) => broker::build(&args.profile, &[]).map(|_| true),
        Command::Run(passed) => broker::run(&passed.args),
        Command::Test(args) => test::run(&args),
        Command::Tidy(args) => tidy::run(&args),
        Command::Compat(passed) => compat::run(&passed.args),
        Command::Chaos(passed) => chaos::run(&passed.args),
        Command::Sim(args) => sim::run(&args),
        Command::Fuzz(args) => fuzz::run(&args),
        Command::Bench(passed) => bench::run(&passed.args),
        Command::Generate(args) => generate::run(&args),
        Command::Upgrade(args) => upgrade::run(&args),
        Command::Fixtures(args) => upgrade::write_fixtures(&args),
        Command::Dist(args) => dist::run(&args),
        Command::Library(args) => dist::install_library(&args),
        Command::Manual(args) => manual::run(&args),
        Command::Ci(args) => ci::run(&args),
        Command::Release(args) => release::run(&args),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::from(2)
        }
    }
}
