//! Writes a new manifest when the cluster's state has changed, and thins out the old manifests.
//!
//! Lives on: the metadata shard of the steward, and of any node while it shuts down. Two nodes may
//! write at once: each manifest is valid by itself, and none is overwritten.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::{Image, PartitionId};
use remote_log::{Manifest, ManifestName, ManifestPartition, encode_object};
use runtime::sync::Semaphore;
use runtime::task::compute;

use super::census::{Census, Reports};
use super::contents;
use super::deleted_topics::DeletedTopics;
use super::error::CustodyError;
use super::lost_offsets::needed_points;
use super::steward::Steward;
use super::stored_manifests::{Newest, StoredManifests};
use crate::bucket::Bucket;

/// The least pause between two rounds, for each partition and each group offset.
const PAUSE_PER_ENTRY: Duration = Duration::from_micros(20);
/// Manifests that one round deletes.
const DELETIONS_MAX: usize = 8;

/// What is asked of a manifest. Each demand includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ManifestDemand {
    /// It has whatever the leaders report.
    Available,
    /// It has all groups, and is read back if nothing has changed.
    Checked,
    /// It is a new, requested one.
    Requested,
    /// It has all partitions that are uploaded.
    Whole,
}

pub(super) struct ManifestWriter {
    pub census: Rc<Census>,
    pub steward: Rc<Steward>,
    pub topics: Rc<DeletedTopics>,
    pub stored: Rc<StoredManifests>,
    pub one_at_a_time: Semaphore,
    /// What this node last wrote to `Layout::newest_manifest`.
    pub announced: Cell<Option<ManifestName>>,
}

impl ManifestWriter {
    /// Returns the least pause before the next round.
    pub async fn write(
        &self,
        bucket: &Bucket,
        demand: ManifestDemand,
    ) -> Result<Duration, CustodyError> {
        let _lock = self.one_at_a_time.acquire(1).await;
        if demand >= ManifestDemand::Checked {
            self.stored.forget();
            self.announced.set(None);
        }
        let Newest { listing, name: newest, manifest: previous } =
            self.stored.newest(bucket).await?;
        let reports = self.census.take().await;
        if demand >= ManifestDemand::Checked && !reports.has_all_groups {
            return Err(CustodyError::Groups);
        }
        // The manifest must have every topic to which a group can have written.
        if !self.steward.catch_up().await {
            return Err(CustodyError::Metadata);
        }
        let (image, time_ms) = (self.steward.writer.latest(), reports.time_ms);
        let deleted = self.topics.with_uploads(bucket, &image, &previous, time_ms).await?;
        let mut manifest =
            Manifest { catalog: contents::topics(&image).await, deleted, ..Manifest::default() };
        let needed = needed_points(&image, listing.names());
        let is_requested = demand >= ManifestDemand::Requested;
        let reusable = newest.filter(|it| !is_requested && Some(it) == listing.names().last());
        let is_same_era = newest.is_some_and(|it| listing.fork_after(it).is_none());
        let build = move || {
            if !add_reports(&mut manifest, &image, reports) && demand == ManifestDemand::Whole {
                return Err(CustodyError::Metadata);
            }
            manifest.inherit(&previous);
            if is_same_era {
                manifest.inherit_checksums(&previous);
            }
            let entries = manifest.all_partitions().count() + manifest.all_offsets().count();
            let is_due = reusable.is_none() || manifest != *previous;
            Ok((entries, is_due.then(|| (manifest.encode(), Arc::new(manifest)))))
        };
        let ((entries, new), layout, mut newest) =
            (compute(build).await?, bucket.layout(), reusable);
        if let Some((bytes, manifest)) = new {
            let (sequence, id) = (listing.next_sequence(), runtime::random::u64());
            let name = *newest.insert(ManifestName { sequence, time_ms, id, is_requested });
            bucket.put(&name.key(layout), vec![bytes]).await?;
            self.stored.remember(name, manifest);
        }
        if let Some(name) = newest.filter(|_| newest != self.announced.get()) {
            bucket.put(&layout.newest_manifest(), vec![encode_object(&name)]).await?;
            self.announced.set(newest);
        }
        if demand == ManifestDemand::Available && !bucket.defers_deletions() {
            let now_ms = self.steward.shard.node.clock.expiry_ms();
            let mut obsolete = listing.obsolete(now_ms, self.topics.retention_ms());
            obsolete.retain(|name| !needed.contains(name));
            let dirs = obsolete.iter().take(DELETIONS_MAX).map(|name| name.dir(layout));
            bucket.delete_dirs(&Vec::from_iter(dirs)).await?;
        }
        Ok(PAUSE_PER_ENTRY * entries as u32)
    }
}

/// Returns whether every uploaded partition has reported.
fn add_reports(manifest: &mut Manifest, image: &Image, reports: Reports) -> bool {
    for topic in image.topics().filter(|topic| !topic.internal) {
        let is_uploaded = topic.config.tiering.is_uploaded();
        let silent = ManifestPartition { is_uploaded, ..ManifestPartition::default() };
        let entry = |index| {
            let report = reports.partitions.get(&PartitionId { topic: topic.id, index });
            (index, report.copied().unwrap_or(silent))
        };
        manifest
            .partitions
            .insert(topic.id.0, (0..topic.partitions.len() as i32).map(entry).collect());
    }
    manifest.groups = reports.groups;
    manifest.all_partitions().all(|(.., it)| it.is_confirmed || !it.is_uploaded)
}
