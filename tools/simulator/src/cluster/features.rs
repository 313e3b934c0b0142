//! Optional workloads, faults and checks of a cluster run.
//!
//! Features are drawn from a random stream of their own, so a new feature does not change the base
//! plan of any seed. `--features` replaces the draw, to narrow down a failure.

use clap::ValueEnum;
use std::collections::BTreeSet;

/// A workload, fault or check that a run may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// A topic whose retention limit is lowered and restored
    Retention,
    /// A compacted topic
    Compaction,
    /// A topic with `memory` durability
    Memory,
    /// A share group with a dead-letter topic
    ShareGroup,
    /// Schema registries that race for ids, and a topic that validates them
    Registry,
    /// A log is copied into a read-only topic at its offsets, which is then promoted
    TopicCopy,
    /// Every crash keeps the page cache, and some come right after an acknowledgement
    ProcessCrashes,
    /// More idempotent producers than `millrace.producer.ids.max`
    ProducerBound,
    /// Volumes of 64 MiB that fill up
    SmallVolume,
    /// A memory budget so small that fetches wait and Raft entries are released early
    SmallBudget,
    /// All disks are full at the same time
    FullDisks,
    /// The scrubber runs every few seconds
    Scrubber,
    /// Bits flip and segments vanish on one node, and only the node can repair them
    BitRot,
    /// All writes to one partition's files fail on one node
    FailingPartition,
    /// The last WAL write of a replica is corrupted while its group is idle
    WalTail,
    /// A replica restarts far behind, and the next one stops at once
    LaggingReplica,
    /// Index files and snapshots are removed or truncated while their node is down
    LostIndexes,
    /// A stopped replica is reassigned away and back
    ReturningReplica,
    /// Read-process-write transactions; consumers read with `read_committed`
    Transactions,
    /// A consumer group (KIP-848), and a share or streams group
    ModernGroups,
    /// An authorizer is on, and ACLs, roles, SCRAM users and quotas change
    Access,
    /// Partitions move between shards, and the balancer runs
    Balancing,
    /// The metadata leader relays leader announcements, as in a large cluster
    RelayedLeaders,
    /// A link mirrors topics of the cluster into the cluster, and is promoted
    Link,
    /// A link is promoted and reversed several times; with `access`, another copies ACLs
    Reversal,
    /// Two or three drives on each node, with moves, outages and a replacement
    Drives,
    /// With `drives` and `scrubber`: a drive is put back to a snapshot
    DriveSnapshot,
    /// Topics are tiered to an object store that delays, fails and loses responses
    Tiered,
    /// At the end, tiered nodes or their store go back in time, or a node is cloned
    Rollback,
    /// With `tiered` or `rollback`: the other topics are backed up, and restored at the end
    Backup,
    /// With `tiered` and `backup`: restore points are restored during faults; with `rollback`, after forks
    RestorePoints,
    /// Most nodes have `millrace.tuning=latency`, with its short election timeout
    LatencyTuning,
    /// Client connections move to the shard that owns their traffic
    ConnectionMoves,
    /// Most producers and consumers use a shard-direct listener
    ShardDirect,
    /// Each node has a consumer that reads all its partitions in a fetch session
    FetchSessions,
    /// Small batches bypass the WAL, often in a topic with one replica too
    Extents,
    /// Instead of all else: three replicas of extents crash, are replaced or get lost
    ExtentFaults,
    /// Nodes crash amid extents, and start without a drive; with `extent-faults`, also for good
    LostRuns,
    /// Instead of all else: an operator stops, replaces, adds and drains nodes, and moves replicas
    Operations,
    /// A replica is cut off from its peers only, and its consumers must move on
    Isolation,
    /// One node recovers from the loss of all others, and new nodes join
    Recovery,
    /// At the end, two nodes are lost, and their partitions continue from the survivors
    LostReplicas,
    /// Nodes that are expelled or unregistered have only paused, and resume afterwards
    HungNodes,
    /// At the end, the WALs of all nodes are put back to a snapshot
    WalRollback,
    /// Keys of a compacted topic are deleted, also while a replica is absent
    Tombstones,
    /// Marked values are trimmed, compacted or deleted with their topic, and must leave every disk
    Erasure,
    /// Two operators put nodes into maintenance; with reassignments, leaders are pinned and moved
    PlannedWork,
    /// Half of the topics have `millrace.class=latency`; with reassignments, classes change
    Classes,
    /// Producers, consumers and, with `transactions`, processors that use `millrace-client`
    PollingClient,
    /// Writers race for the claim of one partition, and freeze, release it or die
    Claims,
    /// Check: partitions with a healthy majority accept writes during faults
    Progress,
    /// Check: members of the ISR have the acknowledged records
    Isr,
    /// Check: log start offset and high watermark never decrease
    Watermarks,
    /// Check: every replica ends with every acknowledged record
    Complete,
}

impl Feature {
    /// The share of seeds that have this feature.
    fn percent(self) -> u64 {
        match self {
            Feature::Progress | Feature::Isr | Feature::Watermarks | Feature::Complete => 100,
            Feature::Scrubber | Feature::Transactions => 50,
            Feature::Retention | Feature::Compaction | Feature::Memory => 30,
            Feature::TopicCopy => 25,
            Feature::ShareGroup | Feature::ModernGroups | Feature::Access => 25,
            Feature::BitRot | Feature::LaggingReplica => 25,
            Feature::LostIndexes => 30,
            Feature::ReturningReplica => 15,
            Feature::FailingPartition | Feature::WalTail => 20,
            Feature::ProcessCrashes | Feature::ProducerBound | Feature::FullDisks => 15,
            Feature::Isolation | Feature::Recovery => 30,
            Feature::Drives => 25,
            Feature::DriveSnapshot => 60,
            Feature::Registry => 25,
            Feature::SmallBudget => 20,
            Feature::Balancing => 20,
            Feature::PlannedWork | Feature::Classes => 25,
            Feature::RelayedLeaders => 25,
            Feature::Link => 25,
            Feature::Reversal => 15,
            // Its frequent ticks make a run several times as slow.
            Feature::LatencyTuning => 5,
            Feature::ConnectionMoves => 75,
            Feature::ShardDirect => 25,
            Feature::FetchSessions => 30,
            Feature::Tiered => 25,
            Feature::Rollback => 20,
            Feature::Backup | Feature::RestorePoints | Feature::HungNodes => 50,
            Feature::WalRollback | Feature::LostReplicas => 40,
            Feature::Extents => 30,
            Feature::Tombstones | Feature::Erasure => 25,
            Feature::PollingClient => 30,
            Feature::Claims => 25,
            Feature::SmallVolume => 5,
            Feature::ExtentFaults => 2,
            Feature::Operations => 4,
            Feature::LostRuns => 10,
        }
    }
}

/// The features of one run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Features(BTreeSet<Feature>);

impl Features {
    pub fn of(features: &[Feature]) -> Features {
        let mut features: BTreeSet<Feature> = features.iter().copied().collect();
        if features.contains(&Feature::Operations) {
            features.retain(|feature| [Feature::Operations, Feature::Extents].contains(feature));
        }
        if features.contains(&Feature::LostRuns) {
            features.extend([Feature::Drives, Feature::Extents]);
            features.remove(&Feature::SmallVolume);
        }
        if features.contains(&Feature::ExtentFaults) {
            let scripted = [Feature::ExtentFaults, Feature::Drives, Feature::LostRuns];
            features.retain(|feature| scripted.contains(feature));
        }
        if features.contains(&Feature::BitRot) {
            // Nothing else finds corruption on a follower.
            features.insert(Feature::Scrubber);
        }
        if features.contains(&Feature::ReturningReplica) {
            features.extend([Feature::Transactions, Feature::Compaction]);
        }
        Features(features)
    }

    pub fn draw(seed: u64) -> Features {
        let all = Feature::value_variants().iter().copied();
        let is_drawn = |feature: &Feature| choice(seed, &name(*feature), 100) < feature.percent();
        let mut drawn: Vec<Feature> = all.filter(is_drawn).collect();
        if drawn.contains(&Feature::Memory) && choice(seed, "memory survives", 3) > 0 {
            drawn.push(Feature::ProcessCrashes);
        }
        Features::of(&drawn)
    }

    /// These features and the `added` ones.
    pub fn with(&self, added: &[Feature]) -> Features {
        Features::of(&Vec::from_iter(self.0.iter().chain(added).copied()))
    }

    pub fn has(&self, feature: Feature) -> bool {
        self.0.contains(&feature)
    }

    /// The value of `--features` that selects these.
    pub fn to_argument(&self) -> String {
        self.0.iter().copied().map(name).collect::<Vec<_>>().join(",")
    }
}

fn name(feature: Feature) -> String {
    feature.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// A number in `0..bound` that depends only on the seed and on the label of the decision.
pub fn choice(seed: u64, label: &str, bound: u64) -> u64 {
    let mix = |x: u64| {
        let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    };
    label.bytes().fold(mix(seed), |hash, byte| mix(hash ^ u64::from(byte))) % bound
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_pair_of_features_occurs_within_the_seeds_of_a_mutant_hunt() {
        let drawn: Vec<Features> = (1..=crate::mutants::SEEDS).map(Features::draw).collect();
        let alone = [Feature::ExtentFaults, Feature::Operations];
        assert!(alone.iter().all(|it| drawn.contains(&Features::of(&[*it]))), "they run alone");
        let combined = || Feature::value_variants().iter().filter(|it| !alone.contains(it));
        for one in combined() {
            for other in combined() {
                let together = drawn.iter().any(|run| run.has(*one) && run.has(*other));
                let excluded = [Feature::LostRuns, Feature::SmallVolume];
                let is_excluded =
                    one != other && excluded.contains(one) && excluded.contains(other);
                assert!(together != is_excluded, "{one:?} and {other:?}");
            }
        }
    }
}
