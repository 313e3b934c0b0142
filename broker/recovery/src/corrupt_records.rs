//! Tells health about corrupt segments that no replica can make up for.
//!
//! Lives on: every shard, in one task that sleeps while nothing is corrupt. Nothing is stored: after a
//! restart, a reader or the scrubber finds the corruption again.
//!
//! A segment is read once more before it is reported, and whenever the log is trimmed or compacted. A
//! read error may have passed, or the corrupt batch may have been deleted. Compaction then resumes
//! with a segment that is valid.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use context::ShardContext;
use local_store::log::LogError;
use metadata::PartitionId;
use replica::{Membership, OnlineLog, Partitions, ReplicaObserver, ReplicaShard};
use runtime::fs::IoClass;
use runtime::sync::Notify;
use runtime::time::sleep;

use crate::job::spawn_recovery;
use crate::repair::Repairer;

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const PROBLEM_KIND: &str = "corrupt-records";

/// A log's start offset, rewrites and compacted end.
type Version = (i64, u64, i64);

/// A partition with a segment that has failed a read.
#[derive(Clone)]
struct Suspect {
    /// The base offset of the first such segment.
    base_offset: i64,
    /// Its name, and the log's version when the corruption was confirmed.
    reported: Option<(String, Version)>,
}

/// Follows the corrupt segments of a shard.
pub(crate) struct CorruptionMonitor {
    suspects: RefCell<BTreeMap<PartitionId, Suspect>>,
    /// Notified when a suspect is added.
    added: Notify,
    shard: ShardContext,
    partitions: Partitions,
    membership: Membership,
    repairer: Rc<Repairer>,
}

impl CorruptionMonitor {
    pub(crate) fn new(replicas: &ReplicaShard, repairer: &Rc<Repairer>) -> Rc<CorruptionMonitor> {
        let part = Rc::new(CorruptionMonitor {
            suspects: RefCell::default(),
            added: Notify::new(),
            shard: replicas.shard.clone(),
            partitions: replicas.partitions.clone(),
            membership: replicas.membership.clone(),
            repairer: repairer.clone(),
        });
        replicas.observers.add(&part);
        part
    }

    async fn run_check_loop(self: Rc<Self>) {
        loop {
            let suspects = self.suspects.borrow().clone();
            if suspects.is_empty() {
                self.added.notified().await;
                continue;
            }

            for (id, suspect) in suspects {
                self.check(id, suspect).await;
            }
            sleep(ROUND_INTERVAL).await;
        }
    }

    async fn check(&self, id: PartitionId, suspect: Suspect) {
        let Some(partition) = self.partitions.get(id) else { return self.forget(id) };
        let Ok(log) = OnlineLog::of(&partition) else { return };

        // A repair may still succeed, and lost ranges are a problem of their own.
        let has_source = self.membership.has_other_replicas(id) && !self.repairer.is_stuck(id);
        if has_source || !partition.state().lost_ranges().is_empty() {
            match self.repairer.first_hole(&partition) {
                Some(_) => self.withdraw(id),
                None => self.forget(id),
            }
            return;
        }

        let summary = partition.log_summary();
        let version = (summary.start_offset, summary.rewrites, summary.compacted_end);
        if suspect.reported.is_some_and(|(_, checked)| checked == version) {
            return;
        }
        match IoClass::Upkeep.run(first_corrupt_segment(&log, suspect.base_offset)).await {
            Ok(Some(offsets)) => self.report(id, partition.name(), offsets, version),
            Ok(None) => self.forget(id),
            Err(error) => tracing::debug!(%error, "failed to verify a segment; will retry"),
        }
    }

    fn report(&self, id: PartitionId, name: String, offsets: Range<i64>, version: Version) {
        let message = format!(
            "some records of {name} between offsets {} and {} are corrupt, and no replica has a \
             valid copy; restore the segment while its node is stopped, or move consumers past \
             the offsets whose reads fail with CORRUPT_MESSAGE",
            offsets.start,
            offsets.end - 1
        );
        self.shard.node.problems.report(PROBLEM_KIND, &name, message);
        if let Some(suspect) = self.suspects.borrow_mut().get_mut(&id) {
            suspect.reported = Some((name, version));
        }
    }

    fn withdraw(&self, id: PartitionId) {
        let reported = self.suspects.borrow_mut().get_mut(&id).and_then(|it| it.reported.take());
        if let Some((name, _)) = reported {
            self.shard.node.problems.clear(PROBLEM_KIND, &name);
        }
    }

    fn forget(&self, id: PartitionId) {
        self.withdraw(id);
        self.suspects.borrow_mut().remove(&id);
    }
}

/// Verifies the segment with this base offset, and the later ones that are known to have a hole.
/// Returns the offsets of the first that is corrupt.
async fn first_corrupt_segment(
    log: &OnlineLog,
    base_offset: i64,
) -> Result<Option<Range<i64>>, LogError> {
    let mut offset = base_offset.max(log.partition().log_summary().start_offset);
    while let Some(scrub) = log.scrub(offset).await? {
        let offsets = offset..scrub.end_offset();
        offset = offsets.end;
        if offsets.start > base_offset && !log.partition().known_holes().overlap(&offsets) {
            continue;
        }

        match scrub.finish().await {
            Err(error) if error.corrupt_segment().is_some() => return Ok(Some(offsets)),
            verified => verified?,
        }
        log.resume_compaction(offsets.start);
    }
    Ok(None)
}

impl ReplicaObserver for CorruptionMonitor {
    fn hosting_started(self: Rc<Self>) {
        spawn_recovery(self.run_check_loop());
    }

    fn corruption_found(self: Rc<Self>, id: PartitionId, base_offset: i64) {
        let mut suspects = self.suspects.borrow_mut();
        let suspect = suspects.entry(id).or_insert(Suspect { base_offset, reported: None });
        suspect.base_offset = suspect.base_offset.min(base_offset);
        self.added.notify_one();
    }
}
