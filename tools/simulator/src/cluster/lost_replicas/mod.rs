//! Two nodes fail together, and partitions continue from their surviving replicas: all of them by a
//! recovery that expels the nodes, or one by an unclean election, after which the nodes return.
//!
//! This ends a run, because acknowledged records may be lost by design.

pub mod operator;
#[cfg(test)]
pub mod pairs;
pub mod records;
pub mod reinstall;
mod scenario;

pub use scenario::run;
