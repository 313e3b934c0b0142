//! What the nodes know about the health of their cluster.
//!
//! - `report.rs`: collects the problems and warnings of all nodes;
//! - `probes.rs`: each node calls its neighbours once a second, from which `clocks.rs` derives
//!   whether its clock is right, and `cuts.rs` which running nodes it cannot reach;
//! - `drives.rs`: the drives of this node that need an operator;
//! - `restart.rs`: whether a node could stop and return.

mod clocks;
mod cuts;
mod drives;
mod probes;
mod report;
mod restart;

pub(crate) use drives::DriveFindings;
pub(crate) use probes::Prober;
pub use report::Health;
pub use restart::RestartCheck;
