//! Scenarios for work on the broker, the client and the load generator. They print their own lines.

pub mod agreement;
pub mod hot_path;
mod poll_loads;
mod poll_meter;
pub mod polls;
