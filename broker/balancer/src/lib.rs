//! Plans the partition moves that even out leaders, traffic and stored bytes over nodes and shards.
//!
//! A plan is a pure function of a [`Model`] and its [`Limits`]: the crate has no I/O, clock or
//! randomness. `broker/cluster/src/balancing` measures the load and executes the plans.
#![forbid(unsafe_code)]

mod loads;
mod model;
mod planner;

pub use loads::{Load, Loads};
pub use model::{Disk, Goal, Limits, Model, Move, Node, Partition, ReplicaList};
pub use planner::{Planner, plan};
