//! Reports the drives of this node that are hung, failed, slow or full, and missing WAL copies.
//!
//! Lives on: the watchdog's thread, so the metrics and the log name a hung drive even while it blocks
//! a shard. The subject of each finding is the drive's path.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use context::drives::{Drive, DriveCondition};
use context::{DiskLag, NodeContext};
use controller::health::{FAILED_DISKS, FULL_DISKS, SLOW_DISKS, STALLED_DISKS};

const MISSING_WAL_COPIES: &str = "missing-wal-copies";

/// What the last round has reported.
#[derive(Default)]
pub(crate) struct DriveFindings {
    hung: BTreeSet<PathBuf>,
}

impl DriveFindings {
    /// Updates the node's problems and warnings.
    pub fn publish(&mut self, node: &NodeContext, drives: &[Arc<Drive>]) {
        for drive in drives {
            let (path, condition) = (drive.path.to_string_lossy(), drive.condition());
            let is = |it| condition == Some(it);
            let is_full = drive.is_online() && drive.is_full();
            for (list, kind, applies, text) in [
                (&node.problems, STALLED_DISKS, is(DriveCondition::Hung), "completes no writes"),
                (&node.problems, FAILED_DISKS, is(DriveCondition::Failed), "has failed"),
                (&node.problems, FULL_DISKS, is_full, "has less free space than its reserve"),
                (
                    &node.warnings,
                    SLOW_DISKS,
                    is(DriveCondition::Slow),
                    "is slow to sync small writes; check the drive and its load",
                ),
            ] {
                list.set(kind, &path, applies.then(|| format!("{path} {text}")));
            }
            self.log_change(drive, is(DriveCondition::Hung));
        }
        let missing: u64 =
            node.metrics.shards.iter().map(|shard| shard.wal_copies_missing.get()).sum();
        let warning = (missing > 0).then(|| {
            format!(
                "its WALs lack {missing} of their copies, so one more failed drive may stop the \
                 node; replace the failed drive, or free space on a full one"
            )
        });
        node.warnings.set(MISSING_WAL_COPIES, &node.node_id().0.to_string(), warning);
    }

    fn log_change(&mut self, drive: &Drive, is_hung: bool) {
        let dir = drive.path.display();
        if is_hung && self.hung.insert(drive.path.clone()) {
            let deadline = DiskLag::ROUND * DiskLag::DEADLINE_ROUNDS as u32;
            tracing::error!(%dir, ?deadline, "log directory hangs; check its drive and the kernel log");
        } else if !is_hung && self.hung.remove(&drive.path) {
            tracing::info!(%dir, "log directory no longer hangs");
        }
    }
}
