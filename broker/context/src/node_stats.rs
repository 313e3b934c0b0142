//! What one node reports to the console of any node: its load, and the sizes and lags that only it
//! knows. These types are part of the peer protocol.

use serde::{Deserialize, Serialize};

/// The part of a node's statistics that is wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// The shards, the latency and the disk.
    Load,
    /// The partitions that the node leads, of one topic or of all.
    Partitions(Option<String>),
    /// The groups that the node coordinates, or one of them.
    Groups(Option<String>),
}

/// The response to a [`Query`]; the other parts are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStats {
    pub load: NodeLoad,
    pub topics: Vec<LedTopic>,
    pub groups: Vec<CoordinatedGroup>,
}

/// Counters since the node started, and gauges.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLoad {
    pub shards: Vec<ShardLoad>,
    /// A histogram: microseconds and the number of requests, in ascending order.
    pub produce_latency: Vec<(u64, u64)>,
    pub connections: u64,
    pub disk_available_bytes: u64,
    pub is_disk_full: bool,
}

/// The counters of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardLoad {
    pub busy_us: u64,
    pub requests: u64,
    pub produce_bytes: u64,
    pub fetch_bytes: u64,
    pub partitions: u64,
}

/// The partitions of a topic that a node leads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedTopic {
    pub name: String,
    pub partitions: Vec<LedPartition>,
}

/// The extent of one partition's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedPartition {
    pub index: i32,
    pub bytes: u64,
    pub start_offset: i64,
    pub end_offset: i64,
}

/// A group as its coordinator sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoordinatedGroup {
    pub id: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub kind: String,
    pub state: String,
    pub members: u64,
    pub partitions: Vec<GroupLag>,
}

/// A group's lag in one partition, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupLag {
    pub topic: String,
    pub index: i32,
    pub records: Option<u64>,
    /// The age of the first record that is not consumed.
    pub age_ms: Option<u64>,
}
