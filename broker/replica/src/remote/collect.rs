//! Compares a partition's directory in the bucket with its committed state, and deletes the segments
//! that are provably obsolete.
//!
//! An unlisted segment may come from a history that this cluster has forgotten, after a restore from
//! a backup or a recovery without a majority. It is deleted only if
//! - the log start offset has passed it, or tiering was turned off with its remote records;
//! - or the partition has the same batches (`duplicate.rs`).
//!
//! Every other one is reported, and gets a marker that keeps it after the log start offset has
//! passed it: its offsets may have been used again for other records. After a takeover every
//! unlisted segment gets one: the log start offset may have moved while no marker could be written.
//!
//! Deleting needs no confirmation of leadership. A leader has applied everything that earlier epochs
//! will ever commit, and none of its own uploads is undecided while it collects. It never deletes
//! the objects of later epochs.

use std::collections::BTreeSet;
use std::rc::Rc;

use remote_log::{Layout, SegmentName, StoreError};
use runtime::{Mutant, task};

use super::bucket::Bucket;
use super::duplicate::OwnRecords;
use super::findings::Finding;
use super::tiering::Tiering;
use crate::partition::PartitionState;
use crate::shard::Partition;

/// What the name of a segment in the bucket tells a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Listed,
    /// Of a later leader, or of another history.
    Later,
    Obsolete,
    /// Its objects decide.
    Unlisted,
}

fn kind_of(name: SegmentName, state: &PartitionState) -> Kind {
    let tiering = state.config.tiering;
    let is_given_up = !tiering.is_enabled && tiering.deletes_on_disable;
    let obsolete_end = if is_given_up { state.high_watermark() } else { state.earliest_offset() };
    if state.remote.as_ref().is_some_and(|remote| remote.contains(name)) {
        Kind::Listed
    } else if name.leader_epoch > state.leader_epoch {
        Kind::Later
    } else if name.end_offset <= obsolete_end || Mutant::UnknownSegmentsDeleted.is_on() {
        Kind::Obsolete
    } else {
        Kind::Unlisted
    }
}

impl Tiering<'_> {
    /// Fails if a segment could not be examined or deleted.
    pub(super) async fn collect(
        self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        bucket: &Bucket,
        dir: &str,
    ) -> Result<(), StoreError> {
        bucket.confirm().await?;
        let names = bucket.list(dir).await?;
        let present: BTreeSet<_> = names.iter().filter_map(|it| SegmentName::parse(it)).collect();
        let marked = names.iter().filter_map(|it| SegmentName::parse(Layout::kept_by(it)?));
        let mut marked: BTreeSet<_> = marked.collect();
        let (mut garbage, mut unknown, mut outcome) = (Vec::new(), Vec::new(), Ok(()));
        let mut is_sole_leader = None;
        let rewound = self.rewound(partition);
        let is_taken_over = names.iter().any(|it| Layout::keeps_unlisted(it));
        for &name in &present {
            task::yield_if_needed().await;
            if !self.leads_in(partition, leader_epoch) || Mutant::RemoteOrphansStay.is_on() {
                return Ok(());
            }
            let kind = kind_of(name, &partition.state.borrow());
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
                Kind::Later if is_sole_leader == Some(false) => continue,
                Kind::Later => Ok(false),
                Kind::Obsolete => Ok(true),
                Kind::Unlisted if rewound.contains(&name) => continue,
                Kind::Unlisted => self.is_redundant(partition, bucket, dir, name).await,
            };
            match is_obsolete {
                Ok(true) => garbage.push(name.dir(dir)),
                Ok(false) => {
                    unknown.push(name);
                    outcome = outcome.and(bucket.keep(&name.dir(dir)).await);
                }
                Err(error) => outcome = Err(error),
            }
        }
        if !self.leads_in(partition, leader_epoch) {
            return Ok(());
        }
        let missing = self.rewind_absent(partition, leader_epoch, &present).await;
        let finding = Finding { name: partition.name(), unknown, missing };
        self.shard.tiering.findings.set(partition.id, finding, &self.shard.node.problems);
        bucket.delete_dirs(&garbage).await?;
        self.shard.metrics.remote_deleted_segments.add(garbage.len() as u64);
        let mut needless = Vec::from_iter(marked.iter().map(|name| Layout::marker(&name.dir(dir))));
        if is_taken_over && outcome.is_ok() {
            needless.push(Layout::marker(&Layout::unlisted(dir)));
        }
        bucket.delete_dirs(&needless).await.and(outcome)
    }

    /// Whether an unlisted segment holds no record that the partition lacks.
    async fn is_redundant(
        self,
        partition: &Rc<Partition>,
        bucket: &Bucket,
        dir: &str,
        name: SegmentName,
    ) -> Result<bool, StoreError> {
        if name.end_offset > partition.state.borrow().high_watermark() {
            return Ok(bucket.list(&name.dir(dir)).await?.is_empty());
        }
        let mut own = OwnRecords::new(self.shard, partition, bucket, dir);
        match bucket.read_index(dir, name).await? {
            Some(index) => own.include(&index).await,
            None => own.include_parts(name).await,
        }
    }

    /// Uploads the listed segments that are not `present` again, as far as they are still local.
    /// Returns the others.
    async fn rewind_absent(
        self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        present: &BTreeSet<SegmentName>,
    ) -> Vec<SegmentName> {
        let mut absent: Vec<_> = {
            let state = partition.state.borrow();
            let listed = state.remote.iter().flat_map(|remote| remote.segments());
            listed.map(|it| it.name).filter(|name| !present.contains(name)).collect()
        };
        if let Some(first) = absent.iter().position(|name| self.can_rewind(partition, *name))
            && self.rewind(partition, leader_epoch, absent[first]).await
        {
            absent.truncate(first);
        }
        absent
    }

    /// Whether no later leader of the partition existed when the call began.
    async fn is_sole_leader(self, partition: &Rc<Partition>, leader_epoch: i32) -> bool {
        let group = partition.state.borrow().group;
        self.shard.raft.confirm_leadership(group).await
            && self.shard.image().reassignment_of(partition.id).is_none()
            && self.leads_in(partition, leader_epoch)
    }

    /// The directories of the unknown segments of the partitions that this shard leads.
    pub fn unknown_segments(self) -> Vec<String> {
        let unknown = self.shard.tiering.findings.unknown().into_iter();
        unknown.filter_map(|(id, name)| Some(name.dir(&self.locate(id)?.1))).collect()
    }

    /// Deletes those of [`Tiering::unknown_segments`] that are in `dirs`, at an operator's request.
    ///
    /// # Errors
    /// The store failed, or belongs to another history.
    pub async fn remove_unknown(self, dirs: &BTreeSet<String>) -> Result<(), StoreError> {
        let findings = &self.shard.tiering.findings;
        for (id, name) in findings.unknown() {
            task::yield_if_needed().await;
            let (Some(partition), Some((bucket, dir))) =
                (self.shard.partition(id), self.locate(id))
            else {
                continue;
            };
            let dir = name.dir(&dir);
            if dirs.contains(&dir) && kind_of(name, &partition.state.borrow()) != Kind::Listed {
                bucket.delete_kept(&dir).await?;
                self.shard.metrics.remote_deleted_segments.add(1);
                let forget = |it: &mut Finding| it.unknown.retain(|other| *other != name);
                findings.change(id, partition.name(), &self.shard.node.problems, forget);
            }
        }
        Ok(())
    }
}
