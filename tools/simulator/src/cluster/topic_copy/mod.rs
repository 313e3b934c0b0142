//! Copies a generated log into a read-only topic at its offsets, as `millrace import` does.

mod source_log;
mod state;
mod workload;

pub use state::check;
pub use workload::{TOPIC, run};
