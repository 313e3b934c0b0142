//! Observes the layers of a shard for operators: collects the metrics of topics and groups, measures
//! consumer lag, and logs changes of the metadata. It changes no state of those layers.
#![forbid(unsafe_code)]

mod cluster_log;
mod collector;
mod group_positions;
mod lag;
mod partition_ends;
mod record_time;
mod shard;
mod share_positions;
mod topic_log;

pub use shard::MonitorShard;
