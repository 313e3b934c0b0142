//! Latency at fixed rates.

pub mod busy;
pub mod curve;
pub mod deletion;
pub mod fan_out;
pub mod latency;
pub mod many_producers;
pub mod neighbours;
pub mod replicated_latency;
pub mod shards;
pub mod trades;
