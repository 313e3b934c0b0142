//! The resident memory of a node.

pub mod bursts;
pub mod partition_limit;
pub mod slow_consumers;
