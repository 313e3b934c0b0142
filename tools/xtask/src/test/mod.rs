//! `cargo xtask test`: builds the test binaries, and runs all their tests from one queue.

mod backends;
mod build;
mod case;
mod cpu_time;
mod queue;
mod run;
mod skips;

pub use run::{Args, run, run_simulated};
