//! Runs whole nodes with clients and faults in a simulated world, and checks the history.
//!
//! The seed determines the whole run. A failing seed prints what went wrong and how to replay it.
//! Requires `--cfg simulation`, which `cargo xtask sim` sets. [`cluster`] derives a run from its
//! seed and executes it.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "a tool that measures real time around simulated worlds"
)]

#[cfg(simulation)]
mod batches;
#[cfg(simulation)]
mod cluster;
#[cfg(all(simulation, test))]
mod copy_rate;
#[cfg(simulation)]
mod corruption;
#[cfg(all(simulation, test))]
mod costs;
#[cfg(all(simulation, test))]
mod failover;
#[cfg(simulation)]
mod fetch_session;
#[cfg(simulation)]
mod file_kinds;
#[cfg(all(simulation, test))]
mod gate_seeds;
#[cfg(simulation)]
mod incarnation;
#[cfg(simulation)]
mod log;
#[cfg(simulation)]
mod mutants;
#[cfg(simulation)]
mod requests;
#[cfg(simulation)]
mod scale;
#[cfg(simulation)]
mod seeds;
#[cfg(simulation)]
mod session_driver;
#[cfg(simulation)]
mod shared;
#[cfg(all(simulation, test))]
mod sweep;
#[cfg(all(simulation, test))]
mod syncs;
#[cfg(simulation)]
mod wire;

#[cfg(simulation)]
fn main() -> std::process::ExitCode {
    seeds::main(std::env::args_os())
}

#[cfg(not(simulation))]
fn main() -> std::process::ExitCode {
    eprintln!("The simulator is built with --cfg simulation: run `cargo xtask sim`.");
    std::process::ExitCode::FAILURE
}
