//! Decides which remote segments in a partition's directory are obsolete, and marks those of other
//! histories.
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
//! segment gets a marker.

use std::collections::{BTreeMap, BTreeSet};

use metadata::FormatVersion;
use partition::PartitionState;
use remote_log::{Layout, SegmentName, StoreError};
use runtime::{Mutant, task};

use crate::backup::Job;
use crate::collect::Collector;
use crate::duplicate::OwnRecords;
use crate::grace::Horizon;
use crate::inventory::{is_in_inventory, record_inventory};
use crate::state::{RemoteState, is_uploaded, upload_start};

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

/// What a leader knows of an upload that ends after the listed segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Uncommitted {
    CompleteDuplicate,
    /// The comparison has failed. Uploads go on, and a later collection would take it for obsolete,
    /// so this one has to decide whether another history needs it.
    Uncompared,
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

/// What one collection has decided about the segments in its listing.
pub(crate) struct Triage<'a> {
    pub job: Job<'a>,
    /// The entries of the partition's directory.
    entries: &'a [String],
    pub is_taken_over: bool,
    has_inventory: bool,
    /// The segments with a marker. After `examine`, only those whose marker is needless.
    pub markers: BTreeSet<SegmentName>,
    /// The directories of the obsolete segments.
    pub garbage: Vec<String>,
    /// The segments of other histories.
    pub unknown: BTreeSet<SegmentName>,
    /// The uploads that end after the listed segments, and are not known to differ from the log.
    uncommitted: BTreeMap<SegmentName, Uncommitted>,
    /// The least end offset of a segment that only the grace period keeps.
    pub first_retained_end: Option<i64>,
    pub are_others_marked: bool,
    /// An uncommitted upload stays until its offsets are uploaded again.
    pub awaits_uploads: bool,
    /// The first failure that has affected only one segment.
    pub outcome: Result<(), StoreError>,
}

impl<'a> Triage<'a> {
    pub fn new(job: Job<'a>, entries: &'a [String]) -> Triage<'a> {
        let is_taken_over = entries.iter().any(|it| Layout::keeps_unlisted(it));
        let markers = entries.iter().filter_map(|it| SegmentName::parse(Layout::kept_by(it)?));
        Triage {
            job,
            entries,
            is_taken_over,
            // A takeover has written its own.
            has_inventory: is_taken_over,
            markers: markers.collect(),
            garbage: Vec::new(),
            unknown: BTreeSet::new(),
            uncommitted: BTreeMap::new(),
            first_retained_end: None,
            are_others_marked: true,
            awaits_uploads: false,
            outcome: Ok(()),
        }
    }

    /// Decides about each of the `present` segments. Returns false if the leader epoch has ended.
    pub async fn examine(
        &mut self,
        collector: &Collector,
        present: &BTreeSet<SegmentName>,
    ) -> Result<bool, StoreError> {
        if Mutant::RemoteOrphansStay.is_on() {
            return Ok(true);
        }
        let Job { partition, leader_epoch, bucket, dir } = self.job;
        let schedule = &collector.schedule;
        let format = collector.images.current().format_version();
        let rewound = schedule.rewound(partition);
        let horizon = schedule.backup(partition.id, leader_epoch, |it| it.grace.effective());

        let mut is_sole_leader = None;
        for &name in present {
            task::yield_if_needed().await;
            if !partition.leads_in(leader_epoch) {
                return Ok(false);
            }
            let kind = kind_of(name, &partition.state(), format, horizon.unwrap_or_default());
            if kind == Kind::Later && is_sole_leader.is_none() {
                is_sole_leader = Some(collector.is_sole_leader(partition, leader_epoch).await);
            }

            let decided = match kind {
                Kind::Listed => continue,
                _ if self.markers.contains(&name) => {
                    self.markers.remove(&name);
                    self.unknown.insert(name);
                    continue;
                }
                _ if self.is_taken_over => self.mark(name).await,
                Kind::Later if is_sole_leader == Some(false) => {
                    self.are_others_marked = false;
                    continue;
                }
                Kind::Later => self.mark(name).await,
                Kind::Foreign => match bucket.list(&name.dir(dir)).await {
                    Ok(objects) if objects.is_empty() => {
                        self.discard(name);
                        continue;
                    }
                    Ok(_) => self.mark(name).await,
                    Err(error) => Err(error),
                },
                Kind::Retained => {
                    let first = self.first_retained_end.get_or_insert(name.end_offset);
                    *first = name.end_offset.min(*first);
                    continue;
                }
                Kind::Obsolete => {
                    self.discard(name);
                    continue;
                }
                Kind::Unlisted if rewound.contains(&name) => continue,
                Kind::Unlisted => self.examine_unlisted(collector, name).await,
            };
            if let Err(error) = decided {
                self.are_others_marked &= !matches!(kind, Kind::Later | Kind::Foreign);
                self.note_failure(error);
            }
        }

        self.settle_uncommitted(collector).await?;
        Ok(true)
    }

    async fn examine_unlisted(
        &mut self,
        collector: &Collector,
        name: SegmentName,
    ) -> Result<(), StoreError> {
        let job = self.job;
        if awaits_replacement(collector, job, name) {
            self.uncommitted.insert(name, Uncommitted::CompleteDuplicate);
            return Ok(());
        }

        let comparison = compare(collector, job, name).await;
        let is_replaced = name.end_offset <= upload_start(job.partition);
        if comparison.is_err() && !is_replaced {
            self.uncommitted.insert(name, Uncommitted::Uncompared);
        }
        match comparison? {
            Comparison::Different => self.mark(name).await?,
            Comparison::CompleteDuplicate if !is_replaced => {
                self.uncommitted.insert(name, Uncommitted::CompleteDuplicate);
            }
            Comparison::CompleteDuplicate | Comparison::PartialDuplicate => self.discard(name),
        }
        Ok(())
    }

    async fn settle_uncommitted(&mut self, collector: &Collector) -> Result<(), StoreError> {
        // From the last one back, because each may be the next link of another history's chain.
        while let Some((name, known)) = self.uncommitted.pop_last() {
            if self.is_continued(name).await? {
                if let Err(error) = self.mark(name).await {
                    self.are_others_marked = false;
                    self.note_failure(error);
                }
                continue;
            }
            if known == Uncommitted::Uncompared {
                continue;
            }

            if request_replacement(collector, self.job, name) {
                self.awaits_uploads = true;
            } else {
                self.discard(name);
            }
        }
        Ok(())
    }

    /// Whether the segments of another history continue an upload.
    async fn is_continued(&self, name: SegmentName) -> Result<bool, StoreError> {
        let continues =
            |it: &SegmentName| (it.base_offset..it.end_offset).contains(&name.end_offset);
        if !self.unknown.iter().any(continues) {
            return Ok(false);
        }

        // An upload that is younger than the fork only uses the same offsets.
        let Job { bucket, dir, .. } = self.job;
        Ok(self.has_inventory || is_in_inventory(bucket, dir, self.entries, name).await?)
    }

    /// Marks a segment as another history's. A collection writes an inventory before its first marker.
    async fn mark(&mut self, name: SegmentName) -> Result<(), StoreError> {
        let Job { bucket, dir, .. } = self.job;
        self.unknown.insert(name);
        if !self.has_inventory {
            record_inventory(bucket, dir, None).await?;
            self.has_inventory = true;
        }
        bucket.keep(&name.dir(dir)).await
    }

    fn discard(&mut self, name: SegmentName) {
        self.garbage.push(name.dir(self.job.dir));
    }

    fn note_failure(&mut self, error: StoreError) {
        if self.outcome.is_ok() {
            self.outcome = Err(error);
        }
    }
}

/// Compares an unlisted segment with the partition's own records.
async fn compare(
    collector: &Collector,
    job: Job<'_>,
    name: SegmentName,
) -> Result<Comparison, StoreError> {
    let Job { partition, bucket, dir, .. } = job;
    let mut own = OwnRecords::new(&collector.reader, &collector.reindexer, partition, bucket, dir);
    Ok(match bucket.read_index(dir, name).await? {
        Some(index) if own.include(&index).await? => Comparison::CompleteDuplicate,
        None if own.include_parts(name).await? => Comparison::PartialDuplicate,
        Some(_) | None => Comparison::Different,
    })
}

/// Makes uploads due up to the end of an unlisted segment, unless the partition is not uploaded any
/// more. Returns whether it did.
fn request_replacement(collector: &Collector, job: Job<'_>, name: SegmentName) -> bool {
    let Job { partition, leader_epoch, .. } = job;
    if !is_uploaded(partition, &collector.images.current()) {
        return false;
    }

    collector.schedule.backup(partition.id, leader_epoch, |backup| {
        backup.wanted_end = backup.wanted_end.max(name.end_offset);
        backup.to_replace.insert(name);
    });
    true
}

/// Whether this leader has compared an unlisted segment already, and has yet to replace it.
fn awaits_replacement(collector: &Collector, job: Job<'_>, name: SegmentName) -> bool {
    let uploaded_end = upload_start(job.partition);
    let awaits = collector.schedule.backup(job.partition.id, job.leader_epoch, |backup| {
        if name.end_offset <= uploaded_end {
            backup.to_replace.remove(&name);
        }
        backup.to_replace.contains(&name)
    });
    awaits == Some(true)
}
