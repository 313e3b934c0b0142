//! `millrace debug latency`, and the report that it shares with the console and the debug bundle.

mod activities;
mod causes;
mod command;
mod follower_cause;
mod report;
mod summary;

pub use command::{Args, report, run};
pub use report::{LATENCY_ENTRIES_MIN, latency_report};
