//! The scenarios: one row in `table` and one file for each.

mod clusters;
mod consumers;
mod costs;
mod diagnostics;
mod http;
mod latencies;
mod memory;
mod scale;
mod scenario;
mod security;
mod storage;
mod table;
mod trading;
mod writes;

pub use latencies::neighbours::Neighbour;
pub use scenario::{NotApplicable, Run, Scenario};
pub use table::SCENARIOS;
pub use trading::aeron::AERON_VERSION;
