//! Chooses the uploads from which a partition continues: its tiered segments or its backup,
//! whichever ends later. Objects with a marker are of another history, and are never chosen.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use remote_log::{BackupNote, GenerationName, Layout, SegmentName, StoreError};

use crate::audit::{StoredSegment, stored_segments};
use crate::bucket::Bucket;

type Uploads = BTreeMap<SegmentName, StoredSegment>;

/// Consecutive uploads that end with the newest complete one.
pub(super) struct Chain {
    /// The directory of the partition, or of a generation.
    pub dir: String,
    pub is_tiered: bool,
    /// Never empty.
    pub segments: Vec<SegmentName>,
    /// All uploads in `dir` after the log start offset.
    pub uploads: Uploads,
}

impl Chain {
    /// The chain in a partition's `dir`, from the log start offset `start` on.
    pub async fn find(bucket: &Bucket, dir: &str, start: i64) -> Result<Option<Chain>, StoreError> {
        let names = bucket.list(dir).await?;
        if names.iter().any(|name| Layout::keeps_unlisted(name)) {
            return Ok(None);
        }
        let mut tiered = None;
        if names.iter().any(|name| SegmentName::parse(name).is_some()) {
            let marked = names.iter().filter_map(|it| SegmentName::parse(Layout::kept_by(it)?));
            tiered = Chain::read(bucket, dir.to_owned(), start, Some(marked.collect())).await?;
        }
        let mut backup: Option<Chain> = None;
        for name in GenerationName::split_by_marker(&names).0.into_iter().rev() {
            let Some(chain) = Chain::read(bucket, name.dir(dir), start, None).await? else {
                continue;
            };
            if chain.is_usable(bucket).await? {
                backup = Some(chain);
                break;
            }
            backup = backup.into_iter().chain([chain]).max_by_key(Chain::end);
        }
        Ok(backup.into_iter().chain(tiered).max_by_key(Chain::end))
    }

    /// `marked` is `None` for a generation, whose segments have no markers.
    async fn read(
        bucket: &Bucket,
        dir: String,
        start: i64,
        marked: Option<BTreeSet<SegmentName>>,
    ) -> Result<Option<Chain>, StoreError> {
        let (is_tiered, marked) = (marked.is_some(), marked.unwrap_or_default());
        let mut uploads = stored_segments(bucket, &dir).await?;
        uploads.retain(|name, _| name.end_offset > start && !marked.contains(name));
        let mut candidates = uploads.clone();
        // A purge may have been deleting an upload that it had copied.
        let indexed = uploads.iter().filter(|(_, it)| it.has_index).map(|(name, _)| name);
        for copy in indexed.filter(|it| it.base_offset <= start) {
            candidates.retain(|it, _| {
                it.end_offset != copy.end_offset || it.base_offset >= copy.base_offset
            });
        }
        // Only the reads of a tiered segment rebuild a lost index.
        candidates.retain(|_, it| it.has_index || is_tiered);
        loop {
            let segments = link(&candidates);
            let Some(&last) = segments.last() else { return Ok(None) };
            // No later upload confirms the last one, which may be a half-deleted orphan.
            let index = bucket.read_index(&dir, last).await?;
            let bytes = index.map(|it| it.blocks.iter().map(|it| u64::from(it.bytes)).sum::<u64>());
            if bytes.is_some_and(|bytes| bytes <= uploads[&last].bytes) {
                return Ok(Some(Chain { dir, is_tiered, segments, uploads }));
            }
            candidates.remove(&last);
        }
    }

    async fn is_usable(&self, bucket: &Bucket) -> Result<bool, StoreError> {
        let decode = |bytes: Bytes| BackupNote::decode(&bytes, self.last()).ok();
        let note = bucket.read_valid(&self.last().index_key(&self.dir), None, decode).await?;
        Ok(note.is_some_and(|note| note.is_usable))
    }

    pub fn last(&self) -> SegmentName {
        *self.segments.last().expect("a chain is never empty")
    }

    pub fn start(&self) -> i64 {
        self.segments[0].base_offset
    }

    pub fn end(&self) -> i64 {
        self.last().end_offset
    }
}

/// The longest run of adjacent uploads up to the last offset that has an index.
fn link(uploads: &Uploads) -> Vec<SegmentName> {
    // By end offset: the start of the best run, and its last upload.
    let mut runs = BTreeMap::<i64, (i64, SegmentName)>::new();
    let rank = |&(start, name): &(i64, SegmentName)| {
        (Reverse(start), uploads[&name].has_index, uploads[&name].bytes, name.leader_epoch)
    };
    for &name in uploads.keys().filter(|name| name.base_offset < name.end_offset) {
        let run = (runs.get(&name.base_offset).map_or(name.base_offset, |it| it.0), name);
        let best = runs.entry(name.end_offset).or_insert(run);
        *best = std::cmp::max_by_key(*best, run, rank);
    }
    let last = runs.values().rfind(|(_, name)| uploads[name].has_index);
    let run = std::iter::successors(last, |(_, later)| runs.get(&later.base_offset));
    let mut names = Vec::from_iter(run.map(|(_, name)| *name));
    names.reverse();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn linked(uploads: &[(i64, i64, bool)]) -> Vec<(i64, i64)> {
        let upload = |&(base_offset, end_offset, has_index)| {
            let name = SegmentName { base_offset, end_offset, leader_epoch: 0, id: 0 };
            (name, StoredSegment { has_index, bytes: 1 })
        };
        let names = link(&uploads.iter().map(upload).collect());
        names.iter().map(|name| (name.base_offset, name.end_offset)).collect()
    }

    #[test]
    fn a_chain_passes_rivals_and_lost_indexes_but_no_gap_and_no_interrupted_upload() {
        let rivals = [(0, 4, true), (0, 6, true), (4, 9, true), (5, 9, true)];
        assert_eq!(linked(&rivals), [(0, 4), (4, 9)]);
        assert_eq!(linked(&[(0, 4, false), (4, 6, true), (6, 9, false)]), [(0, 4), (4, 6)]);
        assert_eq!(linked(&[(0, 4, true), (6, 9, true)]), [(6, 9)]);
        assert_eq!(linked(&[(0, 4, false)]), []);
    }
}
