//! Where the store differs from the partitions that a shard leads, for the metrics, the health
//! check and `millrace store clean`.

use std::cell::RefCell;
use std::collections::BTreeMap;

use context::{Problems, ShardMetrics};
use metadata::PartitionId;
use remote_log::{GenerationName, SegmentName};

/// The health problem of segments and topics that are in the store and not in the cluster.
pub const UNKNOWN_OBJECTS: &str = "unknown-objects";
const MISSING_OBJECTS: &str = "missing-objects";

/// The result of comparing one partition with its directory.
#[derive(Clone, Default)]
pub(crate) struct Finding {
    /// The topic and index, for messages.
    pub name: String,
    /// Segments that the partition does not list and that may be the only copy of their records.
    pub unknown: Vec<SegmentName>,
    /// Generations of a backup that may be, likewise.
    pub unknown_backups: Vec<GenerationName>,
    /// Listed segments that the store lacks and that cannot be uploaded again, by offset.
    pub missing: Vec<SegmentName>,
}

/// The findings that are not empty.
#[derive(Default)]
pub(crate) struct Findings(RefCell<BTreeMap<PartitionId, Finding>>);

impl Findings {
    /// Replaces a partition's finding.
    pub fn set(&self, id: PartitionId, finding: Finding, problems: &Problems) {
        let Finding { name, unknown, unknown_backups, missing } = &finding;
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
        if unknown_backups.is_empty() {
            problems.clear(UNKNOWN_OBJECTS, &backup_subject(name));
        } else {
            let message = format!(
                "the object store has {} backup(s) of {name} with records that this cluster may lack; \
                 they are kept for `millrace restore --unknown-segments` until `millrace store clean` \
                 removes them",
                unknown_backups.len()
            );
            if before.unknown_backups.len() < unknown_backups.len() {
                tracing::warn!("{message}");
            }
            problems.report(UNKNOWN_OBJECTS, &backup_subject(name), message);
        }
        match offsets(missing) {
            None => problems.clear(MISSING_OBJECTS, name),
            Some((first, last)) => {
                let message = format!(
                    "the object store lacks {} segment(s) of {name}, between offsets {first} and \
                     {last}; put the objects back, or move consumers past them with `millrace group \
                     seek`; `millrace topic trim` ends this report, but deletes all earlier records too",
                    missing.len()
                );
                if before.missing.len() < missing.len() {
                    tracing::error!("{message}");
                }
                problems.report(MISSING_OBJECTS, name, message);
            }
        }
        if !unknown.is_empty() || !unknown_backups.is_empty() || !missing.is_empty() {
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
        let mut finding = Finding { name, ..self.0.borrow().get(&id).cloned().unwrap_or_default() };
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
            problems.clear(UNKNOWN_OBJECTS, &backup_subject(&gone.name));
            problems.clear(MISSING_OBJECTS, &gone.name);
        }
        let unknown = |it: &Finding| (it.unknown.len() + it.unknown_backups.len()) as u64;
        metrics.remote_unknown_segments.set(all.values().map(unknown).sum());
        metrics.remote_missing_segments.set(all.values().map(|it| it.missing.len() as u64).sum());
    }

    /// Whether the partition has unknown or missing segments.
    pub fn has(&self, id: PartitionId) -> bool {
        self.0.borrow().contains_key(&id)
    }

    /// See [`Finding::missing`].
    pub fn missing(&self, id: PartitionId) -> Vec<SegmentName> {
        self.0.borrow().get(&id).map(|it| it.missing.clone()).unwrap_or_default()
    }

    /// The names of all unknown segments and generations.
    pub fn unknown(&self) -> Vec<(PartitionId, String)> {
        let mut names = Vec::new();
        for (id, it) in self.0.borrow().iter() {
            names.extend(it.unknown.iter().map(|name| (*id, name.to_string())));
            names.extend(it.unknown_backups.iter().map(|name| (*id, name.to_string())));
        }
        names
    }
}

fn backup_subject(partition: &str) -> String {
    format!("backup of {partition}")
}

/// The first and the last offset of some segments.
fn offsets(segments: &[SegmentName]) -> Option<(i64, i64)> {
    let first = segments.iter().map(|it| it.base_offset).min()?;
    Some((first, segments.iter().map(|it| it.end_offset).max()? - 1))
}
