//! Scenarios 55 to 57: the resident memory of a node.

pub mod bursts;
mod nodes;
pub mod partition_limit;
pub mod slow_consumers;

pub use nodes::peak_mib;
