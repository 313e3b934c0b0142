//! Regression seeds and the bug that each one found. `--kept` runs them, in the full tier.
//!
//! The run that a seed produces changes with the plans, the clients and the node, so a regression
//! seed may no longer reach the state in which it failed. A bug that must not return has its own
//! test next to the fix; these seeds are a cheap addition.

use crate::cluster::{self, Feature, Features};
use crate::seeds;
use crate::shared::Verdict;

/// A cluster's seed and the bug that it found.
pub struct RegressionSeed {
    pub seed: u64,
    /// Fixed here, so that new features do not change the run.
    features: &'static [Feature],
    pub found: &'static str,
}

const fn nodes(seed: u64, found: &'static str) -> RegressionSeed {
    RegressionSeed { seed, features: &[], found }
}

/// Seeds that were found together share one description.
const CLUSTERS: &str = "a window that kept another entry's index; a metadata group started twice; \
    a catch-up that began inside a batch; a checkpointed log start offset beyond the segments";

const GAP: &str = "a batch that followed a rejected one got a sequence gap error";
const JOIN: &str = "the ISR check read a disk whose drive was destroyed after the join";

pub const ALL: &[RegressionSeed] = &[
    nodes(28, CLUSTERS),
    nodes(47, CLUSTERS),
    nodes(1_139, CLUSTERS),
    nodes(1_161, CLUSTERS),
    nodes(1_310, CLUSTERS),
    nodes(1_315, CLUSTERS),
    nodes(2_607, CLUSTERS),
    nodes(9_002_679, "a shutdown before startup had finished"),
    nodes(9_002_417, "a stop of a node that waited for a majority"),
    nodes(9_002_668, "simulator bug: a follower learns the log start offset late"),
    nodes(9_100_763, "two voters that asked for votes at the same time, again and again"),
    nodes(910_001_002, "simulator bug: an isolated node still reports itself as leader"),
    nodes(950_001_587, "simulator bug: a restarted leader learns the log start offset late"),
    nodes(990_011_574, "simulator bug: a corrupt WAL on a full disk"),
    nodes(920_000_049, "a copy of a log that begins within a batch"),
    nodes(9_100_022, "a topic that was deleted while its directory was created"),
    nodes(930_000_034, "batches of a group that a partition had left and was returning to"),
    nodes(
        930_000_360,
        "a metadata leader with a new shard count queried itself about reassignments",
    ),
    nodes(
        960_000_239,
        "a partition that came back after a crash, and a checkpoint that named its old files",
    ),
    nodes(940_000_022, "a checkpoint for a reassignment during startup lost votes"),
    nodes(990_011_724, "files of a deleted topic beside a new one that has no replica here"),
    nodes(
        960_000_230,
        "two groups of a partition on different shards after a start; one deleted the other's files",
    ),
    nodes(990_040_405, "files of partitions that moved away while the node was down"),
    nodes(990_040_385, "the same"),
    nodes(992_000_022, "a catch-up waited for metadata whose own catch-up was queued after it"),
    nodes(
        998_000_855,
        "records were deleted just before a reassignment's seal, and one replica missed it",
    ),
    nodes(1_795_333_963_823, "simulator bug: a shutdown while the disk stalls"),
    nodes(998_201_271, "simulator bug: a corrupt WAL was read late because the disk stalled"),
    nodes(1_000_000_005, GAP),
    nodes(1_000_000_027, GAP),
    nodes(1_000_100_769, "the same where the topic was not known yet"),
    nodes(1_000_301_947, "the same where the partition had gone to another shard meanwhile"),
    nodes(
        1_000_410_057,
        "a change that was decided just before the previous leader's last entry was applied",
    ),
    nodes(1_000_100_985, "a group that waited for an index of the metadata that had no records"),
    nodes(1_000_100_515, "simulator bug: no disk space for the WAL of additional shards"),
    nodes(7_000_015, "a leader that woke up from a pause named itself in its successor's term"),
    nodes(1_798_183_896_224, "a power cut left a released WAL file at an odd length"),
    nodes(1_798_189_833_304, "a batch that was validated by a later replica of its partition"),
    nodes(2_000_001_849, "a directory that a crash left unfinished outlasted its topic"),
    nodes(2_000_010_433, "a deposed leader refused to delete records that its successor had"),
    nodes(2_000_007_719, "a copy of a group in a left-over stream was trusted and never durable"),
    nodes(6, "dead letters were dropped because their leader's clock was behind the sender's")
        .with(&[
            Feature::ShareGroup,
            Feature::FailingPartition,
            Feature::Transactions,
            Feature::Progress,
            Feature::Isr,
            Feature::Watermarks,
            Feature::Complete,
        ]),
    nodes(1_798_524_000_001, "a checkpoint that listed a partition which was empty again").with(&[
        Feature::ShareGroup,
        Feature::Registry,
        Feature::ProcessCrashes,
        Feature::ProducerBound,
        Feature::LaggingReplica,
        Feature::Access,
        Feature::RelayedLeaders,
        Feature::Link,
        Feature::DriveSnapshot,
        Feature::Tiered,
        Feature::ConnectionMoves,
        Feature::Extents,
        Feature::Isolation,
        Feature::WalRollback,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(1_798_529_100_341, JOIN).with(&[
        Feature::SmallBudget,
        Feature::ModernGroups,
        Feature::Drives,
        Feature::DriveSnapshot,
        Feature::Tiered,
        Feature::ConnectionMoves,
        Feature::ShardDirect,
        Feature::Isolation,
        Feature::WalRollback,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(1_798_529_100_351, JOIN).with(&[
        Feature::Compaction,
        Feature::Memory,
        Feature::ShareGroup,
        Feature::ProcessCrashes,
        Feature::Scrubber,
        Feature::BitRot,
        Feature::LaggingReplica,
        Feature::ReturningReplica,
        Feature::Transactions,
        Feature::Drives,
        Feature::FetchSessions,
        Feature::Tombstones,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(1_798_529_100_236, "a replica went offline during the checkpoint of its repair").with(&[
        Feature::Retention,
        Feature::Compaction,
        Feature::ProducerBound,
        Feature::FailingPartition,
        Feature::LaggingReplica,
        Feature::DriveSnapshot,
        Feature::Rollback,
        Feature::ConnectionMoves,
        Feature::FetchSessions,
        Feature::Isolation,
        Feature::Recovery,
        Feature::WalRollback,
        Feature::Tombstones,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(1_798_535_900_104, "a spill log was trimmed to an offset within a batch").with(&[
        Feature::FailingPartition,
        Feature::WalTail,
        Feature::Transactions,
        Feature::DriveSnapshot,
        Feature::ConnectionMoves,
        Feature::ShardDirect,
        Feature::Extents,
        Feature::Tombstones,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(5_049, "a promotion missed a topic that one source broker did not know yet").with(&[
        Feature::Retention,
        Feature::Memory,
        Feature::ProcessCrashes,
        Feature::ProducerBound,
        Feature::SmallBudget,
        Feature::WalTail,
        Feature::Transactions,
        Feature::RelayedLeaders,
        Feature::Link,
        Feature::DriveSnapshot,
        Feature::Backup,
        Feature::ConnectionMoves,
        Feature::LostReplicas,
        Feature::WalRollback,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(307, "a deposed metadata leader confirmed a change without records").with(&[
        Feature::ProcessCrashes,
        Feature::ProducerBound,
        Feature::SmallBudget,
        Feature::Scrubber,
        Feature::FailingPartition,
        Feature::LaggingReplica,
        Feature::LostIndexes,
        Feature::Transactions,
        Feature::Access,
        Feature::RelayedLeaders,
        Feature::Reversal,
        Feature::Drives,
        Feature::Tiered,
        Feature::Rollback,
        Feature::ConnectionMoves,
        Feature::ShardDirect,
        Feature::Recovery,
        Feature::LostReplicas,
        Feature::WalRollback,
        Feature::Complete,
    ]),
    nodes(9_000_004_117, "all replicas gave up their spill logs, which no rebuild read").with(&[
        Feature::Scrubber,
        Feature::Drives,
        Feature::DriveSnapshot,
        Feature::Extents,
        Feature::LostRuns,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(9_300_000_105, "a compaction came between a read and the lookup of its aborts").with(&[
        Feature::Compaction,
        Feature::ShareGroup,
        Feature::Scrubber,
        Feature::LostIndexes,
        Feature::Transactions,
        Feature::Balancing,
        Feature::DriveSnapshot,
        Feature::FetchSessions,
        Feature::Recovery,
        Feature::HungNodes,
        Feature::WalRollback,
        Feature::Classes,
        Feature::PollingClient,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(9_400_000_379, "simulator bug: a padded segment was dated 1970, and expired").with(&[
        Feature::Retention,
        Feature::Memory,
        Feature::ShareGroup,
        Feature::Registry,
        Feature::ProcessCrashes,
        Feature::LostIndexes,
        Feature::RelayedLeaders,
        Feature::ShardDirect,
        Feature::LostReplicas,
        Feature::HungNodes,
        Feature::Tombstones,
        Feature::PlannedWork,
        Feature::Classes,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
    nodes(1798943015, "a cancelled reassignment kept the old directory of a relocation").with(&[
        Feature::TopicCopy,
        Feature::Scrubber,
        Feature::FailingPartition,
        Feature::LaggingReplica,
        Feature::Transactions,
        Feature::Balancing,
        Feature::Drives,
        Feature::DriveSnapshot,
        Feature::Backup,
        Feature::ConnectionMoves,
        Feature::Extents,
        Feature::HungNodes,
        Feature::Classes,
        Feature::Progress,
        Feature::Isr,
        Feature::Watermarks,
        Feature::Complete,
    ]),
];

impl RegressionSeed {
    const fn with(self, features: &'static [Feature]) -> RegressionSeed {
        RegressionSeed { features, ..self }
    }

    /// Runs the seed.
    pub fn run(&self) -> Result<Verdict, String> {
        seeds::run(self.seed, false, |seed| cluster::run_with(seed, self.features()))
    }

    pub fn features(&self) -> Features {
        Features::of(self.features)
    }
}
