//! Runs whole nodes with clients and faults in a simulated world, and checks the history.
//!
//! The seed determines the whole run. A failing seed prints what went wrong and how to replay it.
//! Requires `--cfg simulation`, which `cargo xtask sim` sets. [`scenario`] executes one run, and
//! [`plan`] derives it from the seed.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a tool that measures real time around simulated worlds"
)]

#[cfg(simulation)]
mod cluster;
#[cfg(simulation)]
mod consumer;
#[cfg(simulation)]
mod corruption;
#[cfg(all(simulation, test))]
mod costs;
#[cfg(all(simulation, test))]
mod extent_crashes;
#[cfg(all(simulation, test))]
mod failover;
#[cfg(simulation)]
mod faults;
#[cfg(all(simulation, test))]
mod gate_seeds;
#[cfg(simulation)]
mod group;
#[cfg(simulation)]
mod incarnation;
#[cfg(simulation)]
mod kept;
#[cfg(simulation)]
mod last_copy;
#[cfg(simulation)]
mod log;
#[cfg(simulation)]
mod mutants;
#[cfg(simulation)]
mod plan;
#[cfg(simulation)]
mod producer;
#[cfg(simulation)]
mod requests;
#[cfg(simulation)]
mod rollback;
#[cfg(simulation)]
mod run;
#[cfg(simulation)]
mod scale;
#[cfg(simulation)]
mod scenario;
#[cfg(simulation)]
mod seeds;
#[cfg(simulation)]
mod session_driver;
#[cfg(simulation)]
mod shard_moves;
#[cfg(simulation)]
mod shared;
#[cfg(all(simulation, test))]
mod starts;
#[cfg(simulation)]
mod topics;
#[cfg(simulation)]
mod wire;
#[cfg(simulation)]
mod workload;

#[cfg(simulation)]
fn main() -> std::process::ExitCode {
    seeds::main(std::env::args_os())
}

#[cfg(not(simulation))]
fn main() -> std::process::ExitCode {
    eprintln!("The simulator is built with --cfg simulation: run `cargo xtask sim`.");
    std::process::ExitCode::FAILURE
}
