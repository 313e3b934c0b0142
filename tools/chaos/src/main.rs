//! `cargo xtask chaos`: real nodes under real faults.
//!
//! Runs three to five `millrace` processes, each in its own network namespace and on a disk with
//! fault injection, with librdkafka and Java clients as producers and consumers. A seeded schedule
//! injects one fault after another (`fault`, `schedule`). The history that the clients observed
//! goes to the same checker as the simulator's. Everything runs in PID, mount and network
//! namespaces that die with this process (`sandbox`), so nothing is left over however it exits.

// This tool runs outside the node and works with real processes, files and clocks.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod args;
mod cluster;
mod disk;
mod disk_server;
mod epoch_bumps;
mod fault;
mod load;
mod membership;
mod network;
mod node;
mod open_transactions;
mod recorder;
mod report;
mod run;
mod sandbox;
mod schedule;
mod seeded;
mod shell;
mod storage_mix;
mod timeline;
mod verdict;

use clap::Parser;
use std::process::ExitCode;

fn main() -> ExitCode {
    let args = args::Args::parse();
    let done = if args.inside { run::run(&args) } else { sandbox::enter(&args) };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("chaos: {error:#}");
            ExitCode::from(2)
        }
    }
}
