//! Compares a partition's directory in the bucket with its committed state, and deletes the segments
//! that are provably obsolete.
//!
//! An unlisted segment may come from a history that this cluster has forgotten, after a restore from
//! a backup or a recovery without a majority, and its offsets may have been used again for other
//! records. It is deleted only if this history has begun uploads up to its end, and
//! - the log start offset passed it a grace period ago, or tiering was turned off with its remote
//!   records;
//! - or the partition has the same batches (`duplicate.rs`). A complete upload first waits until the
//!   listed segments reach its end: restore points count on it, although it was never committed.
//!   If another history's segments continue it, it counts as one of them.
//!
//! Every other one is reported, and gets a marker. A leader begins no upload before it has written
//! these markers, so a segment without one that ends within the begun uploads has this history's
//! records. Two histories that ran at once break that rule, so after a takeover every unlisted
//! segment gets a marker. A purge's copy of a listed segment is adopted first (`purge/adoption.rs`).
//!
//! Deleting needs no confirmation of leadership. A leader has applied everything that earlier epochs
//! will ever commit, and none of its own uploads is undecided while it collects. It never deletes
//! the objects of later epochs.

use std::collections::BTreeSet;
use std::rc::Rc;

use context::{Images, ShardContext};
use metadata::FormatVersion;
use partition::PartitionState;
use remote_log::{GenerationName, InventoryName, Layout, RemoteSegment, SegmentName, StoreError};
use replica::{Partition, PartitionReader, Partitions, Raft};
use runtime::time::Instant;
use runtime::{Mutant, task};

use crate::audit::stored_segments;
use crate::backup::Job;
use crate::bucket::Bucket;
use crate::changes::Changes;
use crate::duplicate::OwnRecords;
use crate::findings::{Finding, Findings};
use crate::grace::Horizon;
use crate::inventory::{is_in_inventory, record_inventory};
use crate::purge::adopt_copies;
use crate::reindex::Reindexer;
use crate::release::Releaser;
use crate::schedule::Schedule;
use crate::state::{RemoteState, is_uploaded, upload_start};
use crate::store::Store;

/// What the name of a segment in the bucket tells a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Listed,
    /// Of a later leader, or of another history.
    Later,
    /// It ends after every upload that this history has begun.
    Foreign,
    /// The log start offset has passed it, and a restore point may need it.
    Retained,
    Obsolete,
    /// Its objects decide.
    Unlisted,
}

/// What the objects of an unlisted segment tell a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    /// It has a record that the partition lacks.
    Different,
    /// It has no valid index, and the partition has its batches.
    PartialDuplicate,
    /// It has its index, and the partition has its batches.
    CompleteDuplicate,
}

/// The offset up to which uploads may be this history's. Those from before format version 7 have no
/// recorded bound.
fn own_end(state: &PartitionState, format: FormatVersion) -> i64 {
    let is_unrecorded = format < FormatVersion::V7 || state.remote_version() > 0;
    state.begun_end().unwrap_or(if is_unrecorded { i64::MAX } else { 0 })
}

fn kind_of(
    name: SegmentName,
    state: &PartitionState,
    format: FormatVersion,
    horizon: Horizon,
) -> Kind {
    let tiering = state.config().tiering;
    let is_given_up = !tiering.is_enabled && tiering.deletes_on_disable;
    let obsolete_end = if is_given_up { state.high_watermark() } else { state.earliest_offset() };
    if state.remote().is_some_and(|remote| remote.contains(name)) {
        Kind::Listed
    } else if name.leader_epoch > state.leader_epoch() {
        Kind::Later
    } else if Mutant::UnknownSegmentsDeleted.is_on() {
        Kind::Obsolete
    } else if name.end_offset > own_end(state, format).min(state.high_watermark()) {
        Kind::Foreign
    } else if name.end_offset > obsolete_end {
        Kind::Unlisted
    } else if is_given_up || name.end_offset <= horizon.start_offset {
        Kind::Obsolete
    } else {
        Kind::Retained
    }
}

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
        let marked = names.iter().filter_map(|it| SegmentName::parse(Layout::kept_by(it)?));
        let mut marked: BTreeSet<_> = marked.collect();
        let job = Job { partition, leader_epoch, bucket, dir };
        adopt_copies(&self.changes, job, &present, &marked).await?;

        let (mut garbage, mut unknown, mut outcome) = (Vec::new(), Vec::new(), Ok(()));
        let (mut is_sole_leader, mut are_others_marked) = (None, true);
        let format = self.images.current().format_version();
        let rewound = self.schedule.rewound(partition);
        let horizon = self.schedule.backup(partition.id, leader_epoch, |it| it.grace.effective());
        let mut retained_ends = Vec::new();
        let mut uncommitted = Vec::new();
        let is_taken_over = names.iter().any(|it| Layout::keeps_unlisted(it));
        // A takeover has written its own.
        let mut has_inventory = is_taken_over;
        for &name in present.iter().filter(|_| !Mutant::RemoteOrphansStay.is_on()) {
            task::yield_if_needed().await;
            if !partition.leads_in(leader_epoch) {
                return Ok(false);
            }
            let kind = kind_of(name, &partition.state(), format, horizon.unwrap_or_default());
            if kind == Kind::Later && is_sole_leader.is_none() {
                is_sole_leader = Some(self.is_sole_leader(partition, leader_epoch).await);
            }
            let is_obsolete = match kind {
                Kind::Listed => continue,
                _ if marked.remove(&name) => {
                    unknown.push(name);
                    continue;
                }
                _ if is_taken_over => Ok(false),
                Kind::Later if is_sole_leader == Some(false) => {
                    are_others_marked = false;
                    continue;
                }
                Kind::Later => Ok(false),
                Kind::Foreign => bucket.list(&name.dir(dir)).await.map(|it| it.is_empty()),
                Kind::Retained => {
                    retained_ends.push(name.end_offset);
                    continue;
                }
                Kind::Obsolete => Ok(true),
                Kind::Unlisted if rewound.contains(&name) => continue,
                Kind::Unlisted if self.awaits_replacement(job, name) => {
                    uncommitted.push(name);
                    continue;
                }
                Kind::Unlisted => match self.compare(job, name).await {
                    Ok(Comparison::CompleteDuplicate)
                        if name.end_offset > upload_start(partition) =>
                    {
                        uncommitted.push(name);
                        continue;
                    }
                    comparison => comparison.map(|it| it != Comparison::Different),
                },
            };
            let handled = match is_obsolete {
                Ok(true) => {
                    garbage.push(name.dir(dir));
                    Ok(())
                }
                Ok(false) => {
                    unknown.push(name);
                    mark(job, name, &mut has_inventory).await
                }
                Err(error) => Err(error),
            };
            are_others_marked &= handled.is_ok() || !matches!(kind, Kind::Later | Kind::Foreign);
            outcome = outcome.and(handled);
        }

        // From the last one back, because each may be the next link of another history's chain.
        let mut awaits_uploads = false;
        for &name in uncommitted.iter().rev() {
            let is_continued =
                unknown.iter().any(|it| (it.base_offset..it.end_offset).contains(&name.end_offset));
            // An upload that is younger than the fork only uses the same offsets.
            if is_continued && (has_inventory || is_in_inventory(bucket, dir, &names, name).await?)
            {
                unknown.push(name);
                let handled = mark(job, name, &mut has_inventory).await;
                are_others_marked &= handled.is_ok();
                outcome = outcome.and(handled);
            } else if self.request_replacement(job, name) {
                awaits_uploads = true;
            } else {
                garbage.push(name.dir(dir));
            }
        }
        unknown.sort_unstable();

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
            backup.grace.first_retained_end = retained_ends.into_iter().min();
            backup.number_max = backup.number_max.max(number_max.unwrap_or(0));
            // Until the takeover's marker is gone, a new generation would be marked too.
            backup.listed = (!is_taken_over).then_some(own_backups);
            backup.surveyed.take_if(|_| is_taken_over);
            backup.omissions.is_listing_due = names.iter().any(|it| Layout::is_lossy(it));
            backup.audits.collected((is_audit && whole.is_ok()).then_some(began));
        });
        if are_others_marked {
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
        let mut needless = Vec::from_iter(marked.iter().map(|name| Layout::marker(&name.dir(dir))));
        needless.extend(needless_inventories(&names).map(|it| it.dir(dir)));
        if is_taken_over && outcome.is_ok() {
            needless.push(Layout::marker(&Layout::unlisted(dir)));
        }
        bucket.delete_dirs(&needless).await.and(outcome).and(whole)?;
        Ok(is_deferred || awaits_uploads)
    }

    /// Compares an unlisted segment with the partition's own records.
    async fn compare(&self, job: Job<'_>, name: SegmentName) -> Result<Comparison, StoreError> {
        let Job { partition, bucket, dir, .. } = job;
        let mut own = OwnRecords::new(&self.reader, &self.reindexer, partition, bucket, dir);
        Ok(match bucket.read_index(dir, name).await? {
            Some(index) if own.include(&index).await? => Comparison::CompleteDuplicate,
            None if own.include_parts(name).await? => Comparison::PartialDuplicate,
            Some(_) | None => Comparison::Different,
        })
    }

    /// Makes uploads due up to the end of an unlisted segment, unless the partition is not uploaded any
    /// more. Returns whether it did.
    fn request_replacement(&self, job: Job<'_>, name: SegmentName) -> bool {
        let Job { partition, leader_epoch, .. } = job;
        if !is_uploaded(partition, &self.images.current()) {
            return false;
        }

        self.schedule.backup(partition.id, leader_epoch, |backup| {
            backup.wanted_end = backup.wanted_end.max(name.end_offset);
            backup.to_replace.insert(name);
        });
        true
    }

    /// Whether this leader has compared an unlisted segment already, and has yet to replace it.
    fn awaits_replacement(&self, job: Job<'_>, name: SegmentName) -> bool {
        let uploaded_end = upload_start(job.partition);
        let awaits = self.schedule.backup(job.partition.id, job.leader_epoch, |backup| {
            if name.end_offset <= uploaded_end {
                backup.to_replace.remove(&name);
            }
            backup.to_replace.contains(&name)
        });
        awaits == Some(true)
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

/// Marks a segment as another history's. A collection writes an inventory before its first marker.
async fn mark(job: Job<'_>, name: SegmentName, has_inventory: &mut bool) -> Result<(), StoreError> {
    if !*has_inventory {
        record_inventory(job.bucket, job.dir, None).await?;
        *has_inventory = true;
    }
    job.bucket.keep(&name.dir(job.dir)).await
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
