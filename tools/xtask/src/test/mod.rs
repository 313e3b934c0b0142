//! `cargo xtask test`: builds the test binaries, and runs all their tests from one queue.

mod build;
mod case;
mod queue;
mod run;
mod skips;

pub use run::{Args, run, run_simulated};
