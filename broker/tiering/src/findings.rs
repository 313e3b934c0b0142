//! Where the store differs from the partitions that a shard leads, for the metrics, the health
//! check and `millrace store clean`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use context::{Problems, ShardMetrics};
use metadata::PartitionId;
use remote_log::SegmentName;

/// The health problem of segments and topics that are in the store and not in the cluster.
pub const UNKNOWN_OBJECTS: &str = "unknown-objects";
const MISSING_OBJECTS: &str = "missing-objects";

/// The result of comparing one partition with its directory.
#[derive(Default)]
pub(crate) struct Finding {
    /// The topic and index, for messages.
    pub name: String,
    /// Segments that the partition does not list and that may be the only copy of their records.
    pub unknown: Vec<SegmentName>,
    /// Listed segments that the store lacks and that cannot be uploaded again, by offset.
    pub missing: Vec<SegmentName>,
}

/// The findings that are not empty.
#[derive(Default)]
pub(crate) struct Findings(RefCell<BTreeMap<PartitionId, Finding>>);

impl Findings {
    /// Replaces a partition's finding.
    pub fn set(&self, id: PartitionId, finding: Finding, problems: &Problems) {
        let Finding { name, unknown, missing } = &finding;
        let before = self.0.borrow_mut().remove(&id).unwrap_or_default();
        match offsets(unknown) {
            None => problems.clear(UNKNOWN_OBJECTS, name),
            Some((first, last)) => {
                let message = format!(
                    "the object store has {} segment(s) of {name} that this cluster does not know, \
                     between offsets {first} and {last}; they are kept for `millrace restore \
                     --unknown-segments` until `millrace store clean` removes them",
                    unknown.len()
                );
                if before.unknown.len() < unknown.len() {
                    tracing::warn!("{message}");
                }
                problems.report(UNKNOWN_OBJECTS, name, message);
            }
        }
        match offsets(missing) {
            None => problems.clear(MISSING_OBJECTS, name),
            Some((first, last)) => {
                let message = format!(
                    "the object store lacks {} segment(s) of {name}, between offsets {first} and \
                     {last}; put the objects back, or give the records up with `millrace topic trim`",
                    missing.len()
                );
                if before.missing.len() < missing.len() {
                    tracing::error!("{message}");
                }
                problems.report(MISSING_OBJECTS, name, message);
            }
        }
        if !unknown.is_empty() || !missing.is_empty() {
            self.0.borrow_mut().insert(id, finding);
        }
    }

    /// Changes a partition's finding.
    pub fn change(
        &self,
        id: PartitionId,
        name: String,
        problems: &Problems,
        change: impl FnOnce(&mut Finding),
    ) {
        let (unknown, missing) = match self.0.borrow().get(&id) {
            Some(old) => (old.unknown.clone(), old.missing.clone()),
            None => Default::default(),
        };
        let mut finding = Finding { name, unknown, missing };
        change(&mut finding);
        self.set(id, finding, problems);
    }

    /// Forgets the partitions that the shard no longer leads, and updates the metrics.
    pub fn publish(
        &self,
        leads: impl Fn(PartitionId) -> bool,
        problems: &Problems,
        metrics: &ShardMetrics,
    ) {
        let mut all = self.0.borrow_mut();
        for (_, gone) in all.extract_if(.., |id, _| !leads(*id)) {
            problems.clear(UNKNOWN_OBJECTS, &gone.name);
            problems.clear(MISSING_OBJECTS, &gone.name);
        }
        metrics.remote_unknown_segments.set(all.values().map(|it| it.unknown.len() as u64).sum());
        metrics.remote_missing_segments.set(all.values().map(|it| it.missing.len() as u64).sum());
    }

    /// Whether the partition has unknown or missing segments.
    pub fn has(&self, id: PartitionId) -> bool {
        self.0.borrow().contains_key(&id)
    }

    /// All unknown segments.
    pub fn unknown(&self) -> Vec<(PartitionId, SegmentName)> {
        let all = self.0.borrow();
        all.iter().flat_map(|(id, it)| it.unknown.iter().map(|name| (*id, *name))).collect()
    }
}

/// The first and the last offset of some segments.
fn offsets(segments: &[SegmentName]) -> Option<(i64, i64)> {
    let first = segments.iter().map(|it| it.base_offset).min()?;
    Some((first, segments.iter().map(|it| it.end_offset).max()? - 1))
}
