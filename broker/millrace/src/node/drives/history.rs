//! Has the cluster remember the failures of this node's drives; on shard 0.
//!
//! A drive that was away does not know what it missed. If it comes back while the drives that
//! continued are missing, the node looks intact, but has forgotten votes and acknowledged entries.
//! Only the other nodes can tell.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::Change;
use context::DataDirError;
use context::drives::Manifest;
use metadata::{DriveRecord, FormatVersion, Image, MetadataRecord, TopicId};
use runtime::task::{self, Class};
use runtime::time::next_round;

use super::drive_set::DriveSet;
use crate::node::shard::Shard;

const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Fails if `image` has a failure of one of this node's drives that its manifest lacks.
pub(in crate::node) fn check_history(set: &DriveSet, image: &Image) -> Result<(), DataDirError> {
    let known = |id: &TopicId| image.drive_failures.get(id).copied().unwrap_or(0);
    match set.manifest.drives.iter().find(|entry| entry.failures < known(&entry.id)) {
        Some(stale) if !set.node.is_recovering_alone.load(Ordering::Relaxed) => {
            Err(DataDirError::StaleDrive { dir: stale.path.clone() })
        }
        _ => Ok(()),
    }
}

/// Copies the stored failure counts into the metadata.
pub(super) struct FailureReporter(Rc<RefCell<Vec<(TopicId, u32)>>>);

impl FailureReporter {
    pub fn start(shard: &Rc<Shard>) -> FailureReporter {
        let counts = Rc::<RefCell<Vec<_>>>::default();
        if shard.node.config.quorum.is_clustered() {
            task::spawn(Class::Latency, run_report_loop(shard.clone(), counts.clone())).detach();
        }
        FailureReporter(counts)
    }

    /// `manifest` must be durable, or the next start would take itself for stale.
    pub fn report(&self, manifest: &Manifest) {
        self.0.replace(manifest.drives.iter().map(|entry| (entry.id, entry.failures)).collect());
    }
}

async fn run_report_loop(shard: Rc<Shard>, counts: Rc<RefCell<Vec<(TopicId, u32)>>>) {
    loop {
        let counts = counts.borrow().clone();
        if !unreported(&shard.image(), &counts).is_empty() {
            let change =
                move |it: &Image| Change { records: unreported(it, &counts), response: () };
            if let Err(error) = shard.cluster.metadata_writer.change_metadata(change).await {
                tracing::debug!(%error, "failed to report a drive failure; will retry");
            }
        }
        next_round(REPORT_INTERVAL).await;
    }
}

fn unreported(image: &Image, counts: &[(TopicId, u32)]) -> Vec<MetadataRecord> {
    let is_news = |(drive, count): &&(TopicId, u32)| {
        image.format_version() >= FormatVersion::V5
            && *count > image.drive_failures.get(drive).copied().unwrap_or(0)
    };
    let record = |&(drive, count): &(TopicId, u32)| DriveRecord::Failures { drive, count };
    counts.iter().filter(is_news).map(record).map(MetadataRecord::Drive).collect()
}
