//! Failures, moves and links.

pub mod balancer;
pub mod failover;
pub mod link;
pub mod lost_nodes;
pub mod many_groups;
pub mod moves;
pub mod new_cluster;
pub mod new_cluster_ingest;
pub mod new_cluster_tls;
pub mod reassignment;
pub mod rejoin;
pub mod shard_moves;
mod verification;
mod writers;
