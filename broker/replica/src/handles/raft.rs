//! The shard's Raft groups.

use config::{Durability, TopicConfig};
use local_store::wal::Wal;
use metadata::RaftGroupId;
use raft_group::RaftShard;
use runtime::Mutant;

/// The Raft groups of a shard on its WAL.
pub type Raft = RaftShard<Wal>;

/// Whether this replica may be cut off from its group, so that it must not keep consumers waiting.
pub(crate) fn is_leaderless(raft: &Raft, group: RaftGroupId) -> bool {
    raft.is_leaderless(group) && !Mutant::LeaderlessReplicaServes.is_on()
}

/// Whether acknowledgements of the topic wait for a sync.
pub(crate) fn raft_durability(topic: &TopicConfig) -> raft_group::Durability {
    match topic.durability {
        Durability::Disk => raft_group::Durability::Disk,
        Durability::Memory => raft_group::Durability::Memory,
    }
}
