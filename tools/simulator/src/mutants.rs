//! Seeded defects (`--cfg mutants`), and the proof that each of them is found.
//!
//! Each mutant is one wrong line in the node ([`Mutant`]). It runs the same seeds as the
//! correct node until one fails. A mutant that survives them all reveals a missing check.

use crate::cluster::plan::{Client, Fault, Plan};
use crate::cluster::{self, Feature, Features};
use crate::seeds;
use runtime::Mutant;
use runtime::sim::World;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A mutant must be caught within this many seeds.
pub const SEEDS: u64 = 600;

/// A mutant, its defect, and the runs that must detect it.
pub struct MutantSpec {
    pub id: Mutant,
    pub defect: &'static str,
    /// Whether detecting the defect takes several nodes.
    cluster: bool,
    /// The features of the cluster runs that hunt it. Omitting all others keeps hunts short.
    features: &'static [Feature],
    /// Whether a cluster's plan is likely to reach the defect. The hunt skips other seeds.
    suits: fn(&Plan) -> bool,
}

impl MutantSpec {
    const fn with(self, features: &'static [Feature]) -> MutantSpec {
        MutantSpec { features, ..self }
    }

    const fn when(self, suits: fn(&Plan) -> bool) -> MutantSpec {
        MutantSpec { suits, ..self }
    }

    fn suits_seed(&self, seed: u64) -> bool {
        (self.suits)(&Plan::draw(&World::with_seed(seed), Features::of(self.features)))
    }
}

fn reassigns(plan: &Plan) -> bool {
    plan.clients.contains(&Client::Reassigner) && plan.rounds > 0
}

fn creates_topics_under_faults(plan: &Plan) -> bool {
    plan.clients.contains(&Client::Churn) && plan.rounds > 1
}

fn crashes_at_a_vote(plan: &Plan) -> bool {
    let causes_elections = plan.kinds.iter().any(|it| matches!(it, Fault::Kill | Fault::PowerCut));
    plan.voters_crash() && causes_elections && plan.rounds > 1
}

const fn mutant(id: Mutant, defect: &'static str) -> MutantSpec {
    MutantSpec { id, defect, cluster: false, features: &[], suits: |_| true }
}

const fn in_cluster(id: Mutant, defect: &'static str) -> MutantSpec {
    MutantSpec { id, defect, cluster: true, features: &[], suits: |_| true }
}

pub const ALL: &[MutantSpec] = &[
    mutant(Mutant::WalWriteNotSynced, "the WAL is written without a sync"),
    in_cluster(Mutant::WalCopyNotWritten, "the second copy of a WAL misses its frames")
        .with(&[Feature::Drives, Feature::Progress]),
    in_cluster(
        Mutant::StaleWalCopyStaysCurrent,
        "a dropped copy of a WAL passes for a current one",
    )
    .with(&[Feature::Drives, Feature::Progress]),
    in_cluster(Mutant::ReplacementNotRefilled, "a replica on a new drive gets only its spill log")
        .with(&[Feature::Drives, Feature::Complete]),
    mutant(Mutant::FirstWalCopyWins, "the copies of a WAL are not compared"),
    mutant(Mutant::NewerRecordsTruncated, "records that the WAL lacks are truncated"),
    mutant(Mutant::UnknownTopicDeleted, "the directory of an unknown topic is deleted"),
    mutant(Mutant::WalWriteNotAwaited, "entries are committed before their write ended"),
    mutant(Mutant::WalErrorIgnored, "a WAL write that failed counts as written"),
    mutant(Mutant::CorruptionTakenForTheEnd, "a corrupt frame ends the replay"),
    mutant(Mutant::PackedFramesNotRead, "replay looks for frames only at the start of a page"),
    mutant(Mutant::LastWalPageReused, "after a restart the WAL continues in its last synced page"),
    mutant(Mutant::ReplaySkipsBatches, "batches are not replayed from the WAL"),
    mutant(Mutant::AcknowledgedBeforeDurable, "produce is acknowledged once offsets are assigned"),
    mutant(Mutant::CommitBeforeDurable, "an offset commit is acknowledged before it is durable"),
    mutant(Mutant::ExtentNotSynced, "the WAL refers to batches that are not synced"),
    mutant(Mutant::CheckpointClaimsTooMuch, "entries applied during a flush count as flushed"),
    mutant(Mutant::CheckpointWithoutSync, "segments are not synced before a checkpoint"),
    mutant(Mutant::WrittenOutNotSynced, "the file system is not synced before a checkpoint"),
    mutant(Mutant::SnapshotClaimsTooMuch, "a metadata snapshot claims one entry more than it has"),
    mutant(Mutant::JournalNotSynced, "a checkpoint names records of its journal before their sync"),
    mutant(Mutant::CheckpointMissesLogChanges, "a change of segments alone marks no partition"),
    mutant(Mutant::RemovedLogStaysCheckpointed, "checkpoints keep the logs of deleted topics"),
    mutant(Mutant::OlderLogWins, "the older of two checkpointed log states is used"),
    mutant(Mutant::ProducersForgotten, "deduplication is lost after a checkpoint and a restart"),
    mutant(Mutant::OldProducerEpochTaken, "batches of an old producer epoch are appended"),
    mutant(Mutant::OldLeaderEpochServed, "a fetch with an old leader epoch is served"),
    mutant(Mutant::HighWatermarkTooHigh, "a fetch reports a high watermark one too high"),
    mutant(Mutant::HighWatermarkTooLow, "a fetch reports a high watermark one too low"),
    mutant(Mutant::LogStartTooFar, "DeleteRecords deletes one record too many"),
    mutant(Mutant::DeletionForgotten, "DeleteRecords is undone by a restart"),
    mutant(Mutant::IndexPointsTooFar, "entries of the offset index point past their batch"),
    mutant(Mutant::DeletedTopicKeepsFiles, "the files of a deleted topic stay"),
    in_cluster(Mutant::LeaderlessReplicaServes, "a replica that is cut off keeps serving fetches")
        .with(&[Feature::Isolation]),
    in_cluster(Mutant::StaleNodeKeepsClients, "a node that is cut off is asked for ever")
        .with(&[Feature::Isolation]),
    in_cluster(Mutant::RecoveryForgetsFactor, "topics keep one replica after a recovery")
        .with(&[Feature::Recovery]),
    in_cluster(Mutant::ReadyBeforeFinalized, "a new cluster serves at format version 1")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::MoveDropsReceivedBytes, "a connection moves without its buffered requests")
        .with(&[Feature::ConnectionMoves]),
    in_cluster(
        Mutant::ShardDirectNamesFirstShard,
        "every replica is reported on its node's shard 0",
    )
    .with(&[Feature::ShardDirect]),
    mutant(Mutant::AnswersOutOfOrder, "a response that is ready overtakes others"),
    mutant(Mutant::LargeBatchOvertaken, "later batches overtake one that is off the shard"),
    mutant(Mutant::TwoMembersOnOnePartition, "all members of a group get the same assignment"),
    in_cluster(Mutant::CommitBeforeDurable, "the next coordinator lacks an acknowledged commit"),
    in_cluster(Mutant::NewPartitionsIgnored, "a group does not notice new topics and partitions")
        .with(&[Feature::ModernGroups]),
    in_cluster(Mutant::RemovalKeepsEpoch, "the partitions of a removed member are not reassigned")
        .with(&[Feature::ModernGroups]),
    in_cluster(
        Mutant::RevocationNotAwaited,
        "a partition counts as revoked before its owner confirms",
    )
    .with(&[Feature::ModernGroups]),
    in_cluster(Mutant::StaleEpochCommits, "offsets are committed with any member epoch")
        .with(&[Feature::ModernGroups]),
    in_cluster(Mutant::UnreleasedPartitionAssigned, "a member gets a partition that another holds")
        .with(&[Feature::ModernGroups]),
    in_cluster(
        Mutant::UnreleasedPartitionForgotten,
        "a member never gets a partition that it waited for",
    )
    .with(&[Feature::ModernGroups]),
    in_cluster(Mutant::CleanerDropsUnchangedBatches, "a rewritten segment lacks its first batches")
        .with(&[Feature::Compaction]),
    in_cluster(Mutant::RelayOmitsChanges, "the metadata leader does not pass on new leaders")
        .with(&[Feature::RelayedLeaders]),
    in_cluster(Mutant::StraysStay, "stray directories of deleted topics are kept")
        .when(creates_topics_under_faults),
    in_cluster(Mutant::ReplicasDiffer, "a replica has another leader epoch in its segments"),
    in_cluster(Mutant::CommittedWithoutMajority, "a leader commits entries that only it has"),
    in_cluster(Mutant::FollowerSkipsItsDisk, "a follower acknowledges entries before syncing them"),
    in_cluster(
        Mutant::MinInSyncNotWaitedFor,
        "a majority is enough where all replicas must have it",
    )
    .when(Plan::all_in_sync),
    in_cluster(Mutant::VoteBeforeDurable, "a vote is given before it is durable")
        .when(crashes_at_a_vote),
    in_cluster(Mutant::VoteForgotten, "a replica forgets its vote on restart"),
    in_cluster(Mutant::OldVoteCounts, "a vote of an old term elects a leader"),
    in_cluster(Mutant::FollowerAppliesTooMuch, "a follower applies one entry more than committed"),
    in_cluster(Mutant::ReplacedTailComesBack, "entries that another leader replaced are replayed"),
    in_cluster(Mutant::NewLeaderForgetsProducers, "a new leader does not deduplicate"),
    in_cluster(Mutant::GapBehindARefusal, "a batch is validated after its predecessor failed"),
    in_cluster(Mutant::LostLeadKeepsItsTail, "a deposed leader keeps uncommitted batches"),
    in_cluster(Mutant::LostLeadAcknowledges, "produce is acknowledged when leadership is lost"),
    in_cluster(
        Mutant::MetadataNotWaitedFor,
        "batches of a partition that is not known are dropped",
    )
    .when(creates_topics_under_faults),
    in_cluster(Mutant::SnapshotWithoutData, "a lagging replica takes the index without the data"),
    in_cluster(Mutant::CopyForgetsProducers, "a copy has only the producers of its own batches")
        .with(&[Feature::Tiered, Feature::Balancing]),
    in_cluster(Mutant::OtherReplicasNotRead, "a corrupt batch is not read from another replica")
        .when(Plan::one_rots),
    in_cluster(Mutant::DamageStays, "a corrupt segment is not repaired"),
    in_cluster(Mutant::MissingCountsAsDeleted, "a replica treats lost segments as deleted")
        .when(Plan::one_rots),
    in_cluster(Mutant::ArrivalNotAwaited, "a shard skips the batches of an arriving partition")
        .with(&[Feature::Balancing]),
    mutant(Mutant::HandOverNotCheckpointed, "no checkpoint has a partition that changed shards"),
    in_cluster(Mutant::SealedTakesBatches, "a partition accepts batches while changing groups")
        .when(reassigns),
    in_cluster(
        Mutant::MovedBeforeItsEnd,
        "a partition moves to replicas that lack its last batches",
    )
    .when(reassigns),
    in_cluster(
        Mutant::RetryWindowIgnored,
        "producer state is evicted while its producer may retry",
    )
    .with(&[Feature::ProducerBound]),
    in_cluster(Mutant::RestoredAgesTrusted, "a start with a wrong clock evicts active producers")
        .with(&[Feature::ProducerBound])
        .when(|plan| plan.kinds.contains(&Fault::Clock)),
    in_cluster(Mutant::UnflushedEntriesReleased, "a short log frees entries that are not flushed")
        .with(&[Feature::SmallBudget]),
    in_cluster(Mutant::RetentionPerReplica, "each replica advances its own log start offset")
        .with(&[Feature::Retention, Feature::Watermarks]),
    in_cluster(
        Mutant::MemoryNotStaged,
        "a record is acknowledged before it reaches the page cache",
    )
    .with(&[Feature::Memory, Feature::ProcessCrashes]),
    in_cluster(
        Mutant::LostEntriesNotFetched,
        "an idle follower does not recover a corrupt WAL tail",
    )
    .with(&[Feature::WalTail]),
    in_cluster(Mutant::ShareAcceptBeforeDurable, "an accept is confirmed before it is stored")
        .with(&[Feature::ShareGroup]),
    in_cluster(Mutant::ShareBatchesForgotten, "a new leader loads only the start offset")
        .with(&[Feature::ShareGroup]),
    in_cluster(Mutant::ShareGapsSkipped, "a new leader starts at the first stored state batch")
        .with(&[Feature::ShareGroup]),
    in_cluster(
        Mutant::ShareDeadLetterDropped,
        "a record is archived though its dead letter failed",
    )
    .with(&[Feature::ShareGroup]),
    in_cluster(Mutant::ShareAbortedDelivered, "a share group ignores the aborted transactions")
        .with(&[Feature::ShareGroup, Feature::Transactions]),
    in_cluster(Mutant::SecurityNotInSnapshot, "metadata snapshots omit ACLs, users and quotas")
        .with(&[Feature::Access]),
    in_cluster(Mutant::LinkPromotesUndrained, "a link is promoted before it has copied everything")
        .with(&[Feature::Link]),
    in_cluster(Mutant::LinkPromotesWithOldOffsets, "a promotion does not sync the group offsets")
        .with(&[Feature::Link]),
    in_cluster(Mutant::LinkResumesPastItsEnd, "a mirror skips an offset after an interruption")
        .with(&[Feature::Link]),
    in_cluster(Mutant::ReplacedExtentKept, "an extent stays although a new leader replaced it")
        .with(&[Feature::ExtentFaults]),
    in_cluster(Mutant::ReplicaExtentNotSynced, "replicas acknowledge an extent before its sync")
        .with(&[Feature::ExtentFaults]),
    in_cluster(
        Mutant::LostExtentForgotten,
        "a replica that lost extents votes as if it never had them",
    )
    .with(&[Feature::ExtentFaults]),
    in_cluster(Mutant::LostExtentApplied, "a lost extent is replicated without its records")
        .with(&[Feature::ExtentFaults]),
    in_cluster(Mutant::DeletedExtentAwaited, "replicas wait for the extents of a deleted topic")
        .with(&[Feature::ExtentFaults]),
    in_cluster(Mutant::ScrubberIdle, "corruption that no consumer reads is never found")
        .with(&[Feature::BitRot]),
    in_cluster(Mutant::IsrJoinedEarly, "a replica joins the ISR before it has caught up")
        .with(&[Feature::LaggingReplica, Feature::Isr]),
    in_cluster(Mutant::NeverOffline, "a replica whose files fail holds up its shard")
        .with(&[Feature::FailingPartition, Feature::Progress]),
    in_cluster(Mutant::FullDiskDropsCommits, "a full follower drops every entry over 1 KiB")
        .with(&[Feature::FullDisks]),
    in_cluster(Mutant::OpenTransactionIsStable, "the last stable offset is the high watermark")
        .with(&[Feature::Transactions]),
    in_cluster(Mutant::OpenTransactionsForgotten, "checkpoints and copies lose open transactions")
        .with(&[Feature::Transactions]),
    in_cluster(
        Mutant::UncommittedMarkerKept,
        "a deposed leader keeps the effect of uncommitted markers",
    )
    .with(&[Feature::Transactions]),
    in_cluster(
        Mutant::TransactionNotVerified,
        "a batch opens a transaction without asking its coordinator",
    )
    .with(&[Feature::Transactions]),
    in_cluster(Mutant::CopiedTransactionsStayOpen, "promotion aborts no transaction of the source")
        .with(&[Feature::TopicCopy]),
    in_cluster(Mutant::ReadOnlyNotInSnapshot, "a metadata snapshot forgets that a topic is a copy")
        .with(&[Feature::TopicCopy]),
    in_cluster(Mutant::AbortsNotIndexed, "a flush writes no transaction index")
        .with(&[Feature::Transactions]),
    in_cluster(Mutant::CopyForgetsAborts, "copied and repaired segments have no transaction index")
        .with(&[Feature::Transactions]),
    in_cluster(
        Mutant::TxnIndexTrusted,
        "a missing transaction index means that nothing was aborted",
    )
    .with(&[Feature::Transactions, Feature::LostIndexes]),
    in_cluster(Mutant::NewerRecordsTruncated, "records that every WAL lacks are truncated")
        .with(&[Feature::WalRollback]),
    in_cluster(Mutant::EarlierAssignmentContinued, "a returning replica continues its old files")
        .with(&[Feature::ReturningReplica]),
    in_cluster(Mutant::UncommittedNotSalvaged, "an unclean election keeps only committed entries")
        .with(&[Feature::LostReplicas]),
    in_cluster(Mutant::CleanerKeepsAborted, "aborted records supersede committed ones")
        .with(&[Feature::Transactions, Feature::Compaction]),
    in_cluster(Mutant::TombstonesIgnoreReplicas, "tombstones expire while a replica lacks them")
        .with(&[Feature::Tombstones]),
    in_cluster(Mutant::StaleLogContinued, "a copy continues a log that missed removed tombstones")
        .with(&[Feature::Tombstones]),
    in_cluster(Mutant::WalFilesNotErased, "released WAL files keep their frames")
        .with(&[Feature::Erasure]),
    in_cluster(Mutant::StagedFramesNotErased, "the staging files keep old frames")
        .with(&[Feature::Erasure]),
    in_cluster(Mutant::TrimmedBatchKeptWhole, "a trim within a batch erases none of its records")
        .with(&[Feature::Erasure]),
    in_cluster(Mutant::AbortedOffsetsCommitted, "an abort marker commits the pending offsets")
        .with(&[Feature::Transactions]),
    in_cluster(
        Mutant::CompleteBeforeMarkers,
        "a transaction is recorded as complete before its markers are written",
    )
    .with(&[Feature::Transactions]),
    in_cluster(
        Mutant::MarkersNotResumed,
        "a new coordinator writes no markers for prepared transactions",
    )
    .with(&[Feature::Transactions]),
    in_cluster(Mutant::UnstableOffsetsFetched, "OffsetFetch ignores require_stable")
        .with(&[Feature::Transactions]),
    in_cluster(
        Mutant::DeleteBeforeUploadCommits,
        "local records are deleted even if their upload failed",
    )
    .with(&[Feature::Tiered]),
    in_cluster(
        Mutant::CopyForgetsRemoteSegments,
        "a copy of a partition omits its remote segments",
    )
    .with(&[Feature::Tiered, Feature::LaggingReplica, Feature::Watermarks]),
    in_cluster(Mutant::OwnerNotChecked, "a backup or clone writes and deletes in the object store")
        .with(&[Feature::Rollback]),
    in_cluster(Mutant::StartNotAnnounced, "a clone of a running node claims the object store")
        .with(&[Feature::Rollback]),
    in_cluster(Mutant::GracePeriodIgnored, "deleted records leave the object store at once")
        .with(&[Feature::Rollback]),
    in_cluster(Mutant::UnknownSegmentsDeleted, "every unlisted remote segment is deleted")
        .with(&[Feature::Rollback]),
    in_cluster(
        Mutant::UnknownRemoteTopicsDeleted,
        "the objects of every unknown topic are deleted",
    )
    .with(&[Feature::Rollback]),
    in_cluster(
        Mutant::ReleasedWithoutReadingBack,
        "a local copy goes although the store has lost it",
    )
    .with(&[Feature::Rollback]),
    in_cluster(Mutant::LowSpaceSkipsReadingBack, "a full drive releases unconfirmed segments")
        .with(&[Feature::Rollback]),
    in_cluster(Mutant::LostUploadsNotRepeated, "what the store has lost is not uploaded again")
        .with(&[Feature::Rollback]),
    in_cluster(Mutant::AbortsNotUploaded, "remote segments list no aborted transactions")
        .with(&[Feature::Tiered, Feature::Transactions]),
    in_cluster(Mutant::RemoteChecksumIgnored, "blocks from the object store are not verified")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::RemoteOrphansStay, "the objects of interrupted uploads are not deleted")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::CorruptBatchStopsUploads, "an upload fails at a batch that no replica has")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::UploadsIgnoreStoreSpeed, "a slow store gets as many bytes as a fast one")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::FinishedPartsDropped, "one failed part fails its whole upload")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::FutureTimestampPinsDisk, "local retention waits for a future timestamp")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::RemoteIndexNotRebuilt, "a segment without its index object is not served")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::UndecidedCountsAsCommitted, "a lost marker commits its transaction")
        .with(&[Feature::Tiered, Feature::Transactions]),
    in_cluster(Mutant::RestoreSkipsMissingIndex, "a restore omits a segment without an index")
        .with(&[Feature::Tiered]),
    in_cluster(Mutant::RestorePointCutByTimestamps, "a restore point is cut like any other time")
        .with(&[Feature::Tiered, Feature::Backup, Feature::RestorePoints]),
    in_cluster(Mutant::RestoreIgnoresLostMarkers, "a restore does not replace lost markers")
        .with(&[Feature::Tiered, Feature::Transactions]),
];

/// The result of hunting a mutant.
pub struct HuntResult {
    pub name: &'static str,
    pub seeds: u64,
    /// `None` if the mutant survived.
    pub caught_by: Option<String>,
    /// The same seed's failure without the mutant: a bug, which says nothing about the mutant.
    pub fails_without: Option<String>,
}

/// Runs a mutant over seeds until one fails, and then that seed without it.
pub fn hunt(mutant: &MutantSpec, seeds: impl Iterator<Item = u64>) -> HuntResult {
    let scenario = |seed| match mutant.cluster {
        true => cluster::run_with(seed, Features::of(mutant.features)),
        false => cluster::run_standalone(seed),
    };
    let failure_of = |seed, defect| {
        choose(defect);
        let result = seeds::run(seed, false, scenario);
        choose(None);
        let failure = result.map_or_else(Some, |verdict| verdict.failure)?;
        Some(format!("seed {seed}: {}", failure.lines().next().unwrap_or_default()))
    };
    let name = mutant.id.name();
    let mut result = HuntResult { name, seeds: 0, caught_by: None, fails_without: None };
    for seed in seeds.filter(|seed| mutant.suits_seed(*seed)) {
        result.seeds += 1;
        result.caught_by = failure_of(seed, Some(mutant.id));
        if result.caught_by.is_some() {
            result.fails_without = failure_of(seed, None);
            break;
        }
    }
    result
}

/// Hunts all single-node mutants, all cluster mutants, or `only` one of them. Prints each result
/// and returns whether all were caught.
pub fn hunt_all(cluster: bool, only: Option<&str>, first: u64, seeds: u64) -> bool {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let is_hunted = |mutant: &&MutantSpec| {
        mutant.cluster == cluster && only.is_none_or(|name| name == mutant.id.name())
    };
    let hunted: Vec<&MutantSpec> = ALL.iter().filter(is_hunted).collect();
    let (next, survivors) = (AtomicUsize::new(0), AtomicUsize::new(0));
    // Worlds and the active mutant are thread-local.
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                loop {
                    let nth = next.fetch_add(1, Ordering::Relaxed);
                    let Some(mutant) = hunted.get(nth) else { return };
                    let result = hunt(mutant, first..first.saturating_add(seeds));
                    if !result.report(mutant) {
                        survivors.fetch_add(1, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    let survivors = survivors.into_inner();
    println!("{} passed, {survivors} failed", hunted.len() - survivors);
    survivors == 0 && !hunted.is_empty()
}

impl HuntResult {
    /// Prints the result; returns whether the mutant was caught.
    fn report(&self, mutant: &MutantSpec) -> bool {
        let (name, seeds) = (self.name, self.seeds);
        if let Some(reason) = &self.fails_without {
            println!("{name:<30} FAILED even without it, {}", short(reason));
            return false;
        }
        match &self.caught_by {
            Some(reason) => println!("{name:<30} caught after {seeds:>3} by {}", short(reason)),
            None => println!("{name:<30} SURVIVED {seeds} seeds: {}", mutant.defect),
        }
        self.caught_by.is_some()
    }
}

/// Truncates a failure message for printing.
fn short(reason: &str) -> String {
    const CHARS: usize = 120;
    reason.chars().take(CHARS).collect()
}

/// Activates a mutant, or none.
#[cfg(mutants)]
pub fn choose(mutant: Option<Mutant>) {
    Mutant::choose(mutant);
}

/// Without `--cfg mutants` there is nothing to choose.
#[cfg(not(mutants))]
pub fn choose(mutant: Option<Mutant>) {
    assert!(
        mutant.is_none(),
        "mutants are compiled in with --cfg mutants: `cargo xtask sim --mutants`"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mutant_is_hunted() {
        for id in Mutant::ALL.iter().filter(|id| !crate::failover::mutants::CAUGHT.contains(id)) {
            assert!(ALL.iter().any(|mutant| mutant.id == *id), "{id:?}");
        }
    }
}
