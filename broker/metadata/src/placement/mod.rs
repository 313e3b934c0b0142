//! Chooses the Raft group of a partition, and with it its nodes and its shard on each of them.
//!
//! A replica list is a group's list of voters, with the preferred leader first. A list has one
//! *slot* for each shard of its largest node, and a group's number decides its slot. A standalone
//! node creates its groups at startup. A cluster creates them with the first partition that needs
//! them, one for each slot of each automatic list (`replica_lists.rs`). The number of groups
//! therefore grows with nodes times shards, whatever the number of topics. A manual replica
//! assignment adds groups for its list as it needs them, and so does a latency topic
//! (`group_class.rs`).

mod placer;
mod racks;
mod raise;
mod replica_lists;
mod shard_counts;
mod shard_plan;
#[cfg(test)]
mod tests;

pub use placer::{Placer, left_over_groups, place_partitions};
pub use racks::Racks;
pub use raise::raise_replication;
pub use replica_lists::replica_lists;
pub use shard_plan::{PlannedHandover, plan_handovers};
