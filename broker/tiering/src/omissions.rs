//! The offsets that uploads have left out because no replica could read them.
//!
//! Lives on: the partition's leader. The indexes are the record of these offsets, but a new leader
//! cannot afford to read them all. An upload therefore also leaves empty objects that show in a
//! listing. Records that have become readable again are uploaded again.

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use remote_log::{GenerationName, SegmentName, StoreError};
use runtime::task::yield_if_needed;

use crate::backup::Job;
use crate::release::Releaser;
use crate::salvage::{Salvage, Salvaged};
use crate::schedule::Schedule;
use crate::state::RemoteState;

/// Consecutive offsets that one upload lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Omission {
    /// `None` for a remote segment.
    pub generation: Option<GenerationName>,
    pub segment: SegmentName,
    pub offsets: Range<i64>,
    /// A replica can read them now, and they can be uploaded again.
    pub is_repaired: bool,
}

impl Omission {
    /// From the key of an object, relative to its partition's directory.
    fn parse(key: &str) -> Option<Omission> {
        let mut names = key.rsplit('/');
        let offsets = SegmentName::parse_loss(names.next()?)?;
        let segment = SegmentName::parse(names.next()?)?;
        let generation = match names.next() {
            Some(name) => Some(GenerationName::parse(name)?),
            None => None,
        };
        Some(Omission { generation, segment, offsets, is_repaired: false })
    }
}

/// What a leader knows of the omissions in a partition's directory.
#[derive(Default)]
pub(crate) struct Omissions {
    /// Includes those of uploads that are replaced or expired.
    pub all: Vec<Omission>,
    /// A collection has found `Layout::lossy`.
    pub is_listing_due: bool,
    is_listed: bool,
}

impl Omissions {
    /// Whether the partition may have omissions that this leader has not seen yet.
    pub fn are_unknown(&self) -> bool {
        self.is_listing_due && !self.is_listed
    }
}

/// Finds the omissions of a shard's partitions.
pub(crate) struct OmissionFinder {
    pub salvage: Rc<Salvage>,
    pub releaser: Rc<Releaser>,
    pub schedule: Rc<Schedule>,
}

impl OmissionFinder {
    /// Lists the omissions if a collection calls for that, and has repaired remote segments uploaded
    /// again. For a backup, [`BackupProgress::current`](crate::backup::BackupProgress::current) does.
    pub async fn review(&self, job: Job<'_>) -> Result<(), StoreError> {
        let Job { partition, leader_epoch, bucket, dir } = job;
        let id = partition.id;
        if self.schedule.backup(id, leader_epoch, |it| it.omissions.is_listing_due) != Some(true) {
            return Ok(());
        }
        let (objects, mut all) = (bucket.list_objects(dir).await?, Vec::new());
        let mut indexed = BTreeSet::new();
        for (key, _) in &objects {
            yield_if_needed().await;
            indexed.extend(key.strip_suffix("/index"));
        }
        // An interrupted upload has none.
        let has_index = |key: &str| key.rsplit_once('/').is_some_and(|it| indexed.contains(it.0));
        for (key, _) in &objects {
            yield_if_needed().await;
            if let Some(omission) = Omission::parse(key).filter(|_| has_index(key)) {
                all.push(Omission {
                    is_repaired: self.is_repaired(job, &omission).await,
                    ..omission
                });
            }
        }
        let repaired = all.iter().filter(|it| it.is_repaired && it.generation.is_none());
        let first = repaired.map(|it| it.segment).min();
        let end = partition.state().cold_end().filter(|_| first.is_some());
        self.schedule.backup(id, leader_epoch, |it| {
            it.omissions = Omissions { all, is_listing_due: false, is_listed: true };
            it.wanted_end = it.wanted_end.max(end.unwrap_or(0));
        });
        if let Some(first) = first {
            self.releaser.rewind(partition, leader_epoch, first).await;
        }
        Ok(())
    }

    async fn is_repaired(&self, Job { partition, .. }: Job<'_>, omission: &Omission) -> bool {
        let Omission { generation, segment, offsets, .. } = omission;
        let is_listed = partition.state().remote().is_some_and(|it| it.contains(*segment));
        let start = offsets.start.max(partition.state().earliest_offset());
        if start >= offsets.end
            || generation.is_none() && !(is_listed && self.releaser.can_rewind(partition, *segment))
        {
            return false;
        }
        let read = self.salvage.read(partition, start..segment.end_offset).await;
        matches!(read, Ok(Salvaged::Batches(_)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_shows_the_omissions_of_remote_segments_and_of_backups() {
        let segment = SegmentName { base_offset: 0, end_offset: 9, leader_epoch: 1, id: 2 };
        let name = GenerationName { number: 1, leader_epoch: 1, id: 3 };
        for (dir, generation) in [("p".to_owned(), None), (name.dir("p"), Some(name))] {
            let key = segment.loss_key(&dir, &(3..5));
            assert!(key.ends_with("/lost-3-5"), "{key}");
            let expected = Omission { generation, segment, offsets: 3..5, is_repaired: false };
            assert_eq!(Omission::parse(&key["p/".len()..]), Some(expected));
            assert_eq!(Omission::parse(&segment.index_key(&dir)["p/".len()..]), None);
        }
    }
}
