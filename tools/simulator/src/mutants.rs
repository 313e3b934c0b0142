//! Seeded defects (`--cfg mutants`), and the proof that each of them is found.
//!
//! Each mutant is one wrong line in the node ([`runtime::mutant`]). It runs the same seeds as the
//! correct node until one fails. A mutant that survives them all reveals a missing check.

use crate::cluster::{self, Feature, Features};
use crate::{scenario, seeds};
use std::sync::atomic::{AtomicUsize, Ordering};

/// A mutant must be caught within this many seeds.
pub const SEEDS: u64 = 600;

/// A mutant's name in the code, and a description of its defect.
pub struct Mutant {
    pub name: &'static str,
    pub defect: &'static str,
    /// Whether detecting the defect takes several nodes.
    cluster: bool,
    /// The features of the cluster runs that hunt it. Omitting all others keeps hunts short.
    features: &'static [Feature],
}

impl Mutant {
    const fn with(self, features: &'static [Feature]) -> Mutant {
        Mutant { features, ..self }
    }
}

const fn mutant(name: &'static str, defect: &'static str) -> Mutant {
    Mutant { name, defect, cluster: false, features: &[] }
}

const fn in_cluster(name: &'static str, defect: &'static str) -> Mutant {
    Mutant { name, defect, cluster: true, features: &[] }
}

pub const ALL: &[Mutant] = &[
    mutant("wal-write-not-synced", "the WAL is written without a sync"),
    mutant("wal-write-not-awaited", "entries are committed before their write ended"),
    mutant("wal-error-ignored", "a WAL write that failed counts as written"),
    mutant("corruption-taken-for-the-end", "a corrupt frame ends the replay"),
    mutant("replay-skips-batches", "batches are not replayed from the WAL"),
    mutant("acknowledged-before-durable", "produce is acknowledged once offsets are assigned"),
    mutant("commit-before-durable", "an offset commit is acknowledged before it is durable"),
    mutant("checkpoint-claims-too-much", "entries applied during a flush count as flushed"),
    mutant("checkpoint-without-sync", "segments are not synced before a checkpoint"),
    mutant("written-out-not-synced", "the file system is not synced before a checkpoint"),
    mutant("snapshot-claims-too-much", "a metadata snapshot claims one entry more than it has"),
    mutant("older-log-wins", "the older of two checkpointed log states is used"),
    mutant("producers-forgotten", "deduplication is lost after a checkpoint and a restart"),
    mutant("old-producer-epoch-taken", "batches of an old producer epoch are appended"),
    mutant("old-leader-epoch-served", "a fetch with an old leader epoch is served"),
    mutant("high-watermark-too-high", "a fetch uses a high watermark one too high"),
    mutant("high-watermark-too-low", "a fetch uses a high watermark one too low"),
    mutant("log-start-too-far", "DeleteRecords deletes one record too many"),
    mutant("deletion-forgotten", "DeleteRecords is undone by a restart"),
    mutant("index-points-too-far", "entries of the offset index point past their batch"),
    mutant("deleted-topic-keeps-files", "the files of a deleted topic stay"),
    mutant("answers-out-of-order", "a response that is ready overtakes others"),
    mutant("two-members-on-one-partition", "all members of a group get the same assignment"),
    in_cluster("commit-before-durable", "the next coordinator lacks an acknowledged commit"),
    in_cluster("strays-stay", "stray directories of deleted topics are kept"),
    in_cluster("replicas-differ", "a replica has another leader epoch in its segments"),
    in_cluster("committed-without-majority", "a leader commits entries that only it has"),
    in_cluster("follower-skips-its-disk", "a follower acknowledges entries before syncing them"),
    in_cluster(
        "min-in-sync-not-waited-for",
        "a majority is enough where all replicas must have it",
    ),
    in_cluster("vote-before-durable", "a vote is given before it is durable"),
    in_cluster("vote-forgotten", "a replica forgets its vote on restart"),
    in_cluster("old-vote-counts", "a vote of an old term elects a leader"),
    in_cluster("follower-applies-too-much", "a follower applies one entry more than committed"),
    in_cluster("replaced-tail-comes-back", "entries that another leader replaced are replayed"),
    in_cluster("new-leader-forgets-producers", "a new leader does not deduplicate"),
    in_cluster("gap-behind-a-refusal", "a batch is validated after its predecessor failed"),
    in_cluster("lost-lead-keeps-its-tail", "a deposed leader keeps uncommitted batches"),
    in_cluster("lost-lead-acknowledges", "produce is acknowledged when leadership is lost"),
    in_cluster("metadata-not-waited-for", "batches of a partition that is not known are dropped"),
    in_cluster("snapshot-without-data", "a lagging replica takes the index without the data"),
    in_cluster("copy-forgets-producers", "a copied partition has no producers"),
    in_cluster("other-replicas-not-read", "a corrupt batch is not read from another replica"),
    in_cluster("damage-stays", "a corrupt segment is not repaired"),
    in_cluster("missing-counts-as-deleted", "a replica treats lost segments as deleted"),
    in_cluster("sealed-takes-batches", "a partition accepts batches while changing groups"),
    in_cluster("moved-before-its-end", "a partition moves to replicas that lack its last batches"),
    in_cluster("retry-window-ignored", "producer state is evicted while its producer may retry")
        .with(&[Feature::ProducerBound]),
    in_cluster("retention-per-replica", "each replica advances its own log start offset")
        .with(&[Feature::Retention, Feature::Watermarks]),
    in_cluster("memory-not-staged", "a record is acknowledged before it reaches the page cache")
        .with(&[Feature::Memory, Feature::ProcessCrashes]),
    in_cluster("lost-entries-not-fetched", "an idle follower does not recover a corrupt WAL tail")
        .with(&[Feature::WalTail]),
    in_cluster("scrubber-idle", "corruption that no consumer reads is never found")
        .with(&[Feature::BitRot]),
    in_cluster("isr-joined-early", "a replica joins the ISR before it has caught up")
        .with(&[Feature::LaggingReplica, Feature::Isr]),
    in_cluster("never-offline", "a replica whose files fail holds up its shard")
        .with(&[Feature::FailingPartition, Feature::Progress]),
    in_cluster("full-disk-drops-commits", "a full follower drops every entry over 1 KiB")
        .with(&[Feature::FullDisks]),
];

/// The result of hunting a mutant.
pub struct HuntResult {
    pub name: &'static str,
    pub seeds: u64,
    /// `None` if the mutant survived.
    pub caught_by: Option<String>,
}

/// Runs a mutant over seeds until one fails.
pub fn hunt(mutant: &Mutant, seeds: impl Iterator<Item = u64>) -> HuntResult {
    choose(mutant.name);
    let mut tried = 0;
    let mut caught_by = None;
    for seed in seeds {
        tried += 1;
        let scenario = |seed| match mutant.cluster {
            true => cluster::run_with(seed, Features::of(mutant.features)),
            false => scenario::run(seed),
        };
        let failure = match seeds::run(seed, false, scenario) {
            Ok(verdict) => verdict.failure,
            Err(panic) => Some(panic),
        };
        if let Some(failure) = failure {
            let reason = failure.lines().next().unwrap_or_default();
            caught_by = Some(format!("seed {seed}: {reason}"));
            break;
        }
    }
    choose("");
    HuntResult { name: mutant.name, seeds: tried, caught_by }
}

/// Hunts all single-node mutants, all cluster mutants, or `only` one of them. Prints each result
/// and returns whether all were caught.
pub fn hunt_all(cluster: bool, only: Option<&str>, first: u64, seeds: u64) -> bool {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let is_hunted =
        |mutant: &&Mutant| mutant.cluster == cluster && only.is_none_or(|name| name == mutant.name);
    let hunted: Vec<&Mutant> = ALL.iter().filter(is_hunted).collect();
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
    fn report(&self, mutant: &Mutant) -> bool {
        let (name, seeds) = (self.name, self.seeds);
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

/// Activates the named mutant.
#[cfg(mutants)]
pub fn choose(name: &'static str) {
    runtime::mutant::choose(name);
}

/// Without `--cfg mutants` there is nothing to choose.
#[cfg(not(mutants))]
pub fn choose(name: &'static str) {
    assert!(
        name.is_empty(),
        "mutants are compiled in with --cfg mutants: `cargo xtask sim --mutants`"
    );
}
