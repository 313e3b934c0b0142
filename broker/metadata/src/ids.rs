//! Newtypes for identifiers that must not be mixed.
//!
//! All are plain `Copy` values that can cross shards. Text forms follow Kafka: a topic id prints as
//! URL-safe base64 without padding (`org.apache.kafka.common.Uuid`).

use std::fmt;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raft_group::ReplicaId;
use runtime::shards::ShardId;
use serde::{Deserialize, Serialize};

/// `node.id`: identifies one Millrace process in a cluster; never negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub i32);

/// The replica that a node holds in any group.
pub fn replica_of(node: NodeId) -> ReplicaId {
    ReplicaId::of_node(u32::try_from(node.0).unwrap_or_default())
}

/// The node that holds this replica.
pub fn node_of(replica: ReplicaId) -> Option<NodeId> {
    replica.node().and_then(|node| i32::try_from(node).ok()).map(NodeId)
}

pub use raft_group::RaftGroupId;

/// The group whose log is the cluster metadata.
pub const METADATA_GROUP: RaftGroupId = RaftGroupId(0);

/// The shard of every node that hosts the metadata group.
pub const METADATA_SHARD: ShardId = ShardId(0);

/// Serialises a [`RaftGroupId`] as its number.
pub(crate) mod group_id {
    use raft_group::RaftGroupId;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(id: &RaftGroupId, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_u64(id.0)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<RaftGroupId, D::Error> {
        u64::deserialize(d).map(RaftGroupId)
    }
}

/// The 16 bytes that name one incarnation of a topic (KIP-516). Zero means "no topic id".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicId(pub [u8; 16]);

impl TopicId {
    /// The wire encoding of an absent topic id.
    pub const ZERO: TopicId = TopicId([0; 16]);

    /// The id as a number; numbers sort as their ids do.
    pub(crate) fn as_u128(self) -> u128 {
        u128::from_be_bytes(self.0)
    }

    /// A random id that is neither zero nor Kafka's reserved id 1. Its text form never starts with
    /// `-`, so it can be passed to command line tools.
    pub fn random() -> TopicId {
        loop {
            let id = TopicId(runtime::random::uuid_bytes());
            let small = id.0[..15].iter().all(|b| *b == 0);
            if !small && !id.to_string().starts_with('-') {
                return id;
            }
        }
    }
}

impl fmt::Display for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The position of a record in its partition, where it passes between layers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Offset(pub i64);

impl Offset {
    /// The wire encoding of an unknown offset.
    pub const NONE: Offset = Offset(-1);
}

/// The number of a partition's leadership (KIP-101), where it passes between layers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaderEpoch(pub i32);

impl LeaderEpoch {
    /// The wire encoding of an unknown epoch; in a request it skips the check.
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
}

/// One partition of one topic incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionId {
    /// The topic incarnation.
    pub topic: TopicId,
    /// Partition index, 0-based.
    pub index: i32,
}

impl PartitionId {
    /// The range that holds every partition of `topic`.
    pub(crate) fn all_of(topic: TopicId) -> RangeInclusive<PartitionId> {
        PartitionId { topic, index: 0 }..=PartitionId { topic, index: i32::MAX }
    }
}
