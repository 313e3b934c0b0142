//! Compares a partition's directory in the bucket with its committed state, and deletes the segments
//! that are provably obsolete.
//!
//! `triage.rs` decides which those are. A purge's copy of a listed segment is adopted first
//! (`purge/adoption.rs`).
//!
//! Deleting needs no confirmation of leadership. A leader has applied everything that earlier epochs
//! will ever commit, and none of its own uploads is undecided while it collects. It never deletes
//! the objects of later epochs.

use std::collections::BTreeSet;
use std::rc::Rc;

use context::{Images, ShardContext};
use remote_log::{GenerationName, InventoryName, Layout, RemoteSegment, SegmentName, StoreError};
use replica::{Partition, PartitionReader, Partitions, Raft};
use runtime::task;
use runtime::time::Instant;

use crate::audit::stored_segments;
use crate::backup::Job;
use crate::bucket::Bucket;
use crate::changes::Changes;
use crate::findings::{Finding, Findings};
use crate::purge::adopt_copies;
use crate::reindex::Reindexer;
use crate::release::Releaser;
use crate::schedule::Schedule;
use crate::state::RemoteState;
use crate::store::Store;
use crate::triage::Triage;

/// Collects the garbage of a shard's partitions.
pub(crate) struct Collector {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub raft: Rc<Raft>,
    pub reader: Rc<PartitionReader>,
    pub store: Rc<Store>,
    pub changes: Rc<Changes>,
    pub reindexer: Rc<Reindexer>,
    pub releaser: Rc<Releaser>,
    pub schedule: Rc<Schedule>,
    pub findings: Rc<Findings>,
}

impl Collector {
    /// Returns whether deletions were deferred. Fails if a segment was not examined or deleted.
    pub async fn collect(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        bucket: &Bucket,
        dir: &str,
    ) -> Result<bool, StoreError> {
        let began = Instant::now();
        // Only an audit shows that a missing part is still missing, or is back.
        let was_missing = self.findings.missing(partition.id);
        let is_audit = !was_missing.is_empty()
            || self.schedule.backup(partition.id, leader_epoch, |it| it.audits.is_due)
                == Some(true);

        bucket.confirm().await?;
        let names = bucket.list(dir).await?;
        let present: BTreeSet<_> = names.iter().filter_map(|it| SegmentName::parse(it)).collect();
        let mut triage = Triage::new(Job { partition, leader_epoch, bucket, dir }, &names);
        adopt_copies(&self.changes, triage.job, &present, &triage.markers).await?;
        if !triage.examine(self, &present).await? {
            return Ok(false);
        }
        let Triage { is_taken_over, mut garbage, mut outcome, .. } = triage;

        let (own_backups, mut unknown_backups) = GenerationName::split_by_marker(&names);
        let number_max = own_backups.iter().chain(&unknown_backups).map(|it| it.number).max();
        for name in own_backups.iter().filter(|_| is_taken_over) {
            outcome = outcome.and(bucket.keep(&name.dir(dir)).await);
            unknown_backups.push(*name);
        }
        let whole = match is_audit {
            true => whole_segments(partition, bucket, dir).await,
            false => Ok(present),
        };
        if !partition.leads_in(leader_epoch) {
            return Ok(false);
        }

        self.schedule.backup(partition.id, leader_epoch, |backup| {
            backup.grace.first_retained_end = triage.first_retained_end;
            backup.number_max = backup.number_max.max(number_max.unwrap_or(0));
            // Until the takeover's marker is gone, a new generation would be marked too.
            backup.listed = (!is_taken_over).then_some(own_backups);
            backup.surveyed.take_if(|_| is_taken_over);
            backup.omissions.is_listing_due = names.iter().any(|it| Layout::is_lossy(it));
            backup.audits.collected((is_audit && whole.is_ok()).then_some(began));
        });
        if triage.are_others_marked {
            self.schedule.note_others_marked(partition.id, leader_epoch);
            if partition.state().remote_version() > 0 {
                // Records a bound for the uploads from before format version 7.
                self.changes.commit_begin(partition, leader_epoch, 0).await;
            }
        }

        let missing = match &whole {
            Ok(whole) => self.rewind_absent(partition, leader_epoch, whole).await,
            Err(_) => was_missing,
        };
        let unknown = Vec::from_iter(triage.unknown);
        let finding = Finding { name: partition.name(), unknown, unknown_backups, missing };
        self.findings.set(partition.id, finding, &self.shard.node.problems);

        let is_deferred = !garbage.is_empty()
            && bucket.defers_deletions()
            && !self.schedule.is_purging(partition.id, leader_epoch);
        if is_deferred {
            garbage.clear();
        }
        bucket.delete_dirs(&garbage).await?;
        self.shard.metrics.remote_deleted_segments.add(garbage.len() as u64);

        let markers = triage.markers.iter().map(|name| Layout::marker(&name.dir(dir)));
        let mut needless = Vec::from_iter(markers);
        needless.extend(needless_inventories(&names).map(|it| it.dir(dir)));
        if is_taken_over && outcome.is_ok() {
            needless.push(Layout::marker(&Layout::unlisted(dir)));
        }
        bucket.delete_dirs(&needless).await.and(outcome).and(whole)?;
        Ok(is_deferred || triage.awaits_uploads)
    }

    /// Uploads the listed segments that are not `present` again, as far as they are still local.
    /// Returns the others.
    async fn rewind_absent(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        present: &BTreeSet<SegmentName>,
    ) -> Vec<SegmentName> {
        let mut absent: Vec<_> = {
            let state = partition.state();
            let listed = state.remote().into_iter().flat_map(|remote| remote.segments());
            listed.map(|it| it.name).filter(|name| !present.contains(name)).collect()
        };
        if let Some(first) =
            absent.iter().position(|name| self.releaser.can_rewind(partition, *name))
            && self.releaser.rewind(partition, leader_epoch, absent[first]).await
        {
            absent.truncate(first);
        }
        absent
    }

    /// Whether no later leader of the partition existed when the call began.
    pub async fn is_sole_leader(&self, partition: &Rc<Partition>, leader_epoch: i32) -> bool {
        let group = partition.state().group();
        self.raft.confirm_leadership(group).await
            && self.images.current().reassignment_of(partition.id).is_none()
            && partition.leads_in(leader_epoch)
    }

    /// The directories of the unknown segments of the partitions that this shard leads.
    pub fn unknown_segments(&self) -> Vec<String> {
        let unknown = self.findings.unknown().into_iter();
        unknown
            .filter_map(|(id, name)| Some(format!("{}/{name}", self.store.locate(id)?.1)))
            .collect()
    }

    /// Deletes those of [`Collector::unknown_segments`] that are in `dirs`, at an operator's request.
    ///
    /// # Errors
    /// The store failed, or belongs to another history.
    pub async fn remove_unknown(&self, dirs: &BTreeSet<String>) -> Result<(), StoreError> {
        let findings = &self.findings;
        for (id, name) in findings.unknown() {
            task::yield_if_needed().await;
            let (Some(partition), Some((bucket, dir))) =
                (self.partitions.get(id), self.store.locate(id))
            else {
                continue;
            };
            let (dir, segment) = (format!("{dir}/{name}"), SegmentName::parse(&name));
            let is_listed = segment
                .is_some_and(|name| partition.state().remote().is_some_and(|it| it.contains(name)));
            if dirs.contains(&dir) && !is_listed {
                bucket.delete_kept(&dir).await?;
                self.shard.metrics.remote_deleted_segments.add(1);
                let forget = |it: &mut Finding| {
                    it.unknown.retain(|other| Some(*other) != segment);
                    it.unknown_backups.retain(|other| other.to_string() != name);
                };
                findings.change(id, partition.name(), &self.shard.node.problems, forget);
            }
        }
        Ok(())
    }
}

/// The inventories among the entries of a partition's directory, once that has no upload.
fn needless_inventories(names: &[String]) -> impl Iterator<Item = InventoryName> {
    let is_upload =
        |it: &String| SegmentName::parse(it).is_some() || GenerationName::parse(it).is_some();
    let is_empty = !names.iter().any(is_upload);
    names.iter().filter(move |_| is_empty).filter_map(|it| InventoryName::parse(it))
}

/// The listed segments whose parts have their full size in the store. Reads rebuild a lost index.
async fn whole_segments(
    partition: &Partition,
    bucket: &Bucket,
    dir: &str,
) -> Result<BTreeSet<SegmentName>, StoreError> {
    if partition.state().cold_end().is_none() {
        return Ok(BTreeSet::new());
    }
    let stored = stored_segments(bucket, dir).await?;
    let is_whole = |segment: &&RemoteSegment| {
        stored.get(&segment.name).is_some_and(|it| it.bytes >= u64::from(segment.bytes))
    };
    let state = partition.state();
    let listed = state.remote().into_iter().flat_map(|remote| remote.segments());
    Ok(listed.filter(is_whole).map(|it| it.name).collect())
}
