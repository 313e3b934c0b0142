//! Scenario 25, `--busy`: the latency of small records beside each kind of neighbour.

mod neighbours;
mod run;

pub use neighbours::Neighbour;
pub use run::{SCENARIO, run};
