//! The CPUs of the host, and the plan that assigns them to a node's threads.

mod list;
mod plan;
#[cfg(test)]
mod tests;
mod topology;

pub use list::{Cpus, format_list, parse_list};
pub use plan::{CpuPlan, ShardCpus};
pub use topology::{Topology, isolated_cpus};
