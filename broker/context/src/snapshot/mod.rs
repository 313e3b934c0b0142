//! The topics, groups and shards of a node at one time, for side threads.
//!
//! A side thread asks for a [`Snapshot`], the shards send what they have as a [`Collection`], and
//! the side thread assembles it. A node reports the traffic that it served, the partitions that it
//! leads and the groups that it coordinates, so a sum over nodes counts nothing twice.

mod collection;
mod exchange;
mod links;
mod stats;

pub use collection::{Collection, PartitionSample, ShardSample, Traffic};
pub use exchange::SnapshotExchange;
pub use links::LinkStats;
pub use stats::{
    FollowerLag, GroupStats, Lag, PartitionLag, PartitionStats, ShardStats, Snapshot, TopicStats,
};
