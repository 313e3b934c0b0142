//! Decides which restore points are complete, for `millrace backup list` and `millrace restore`.
//!
//! A point is complete if the store has, for each partition that was tiered or backed up then, the
//! records from its start offset to its end offset, and the markers of the transactions that were open.
//! Each manifest is read once, and each partition is listed once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures_util::{StreamExt, stream};

use crate::backup::BackupNote;
use crate::holdings::Holdings;
use crate::layout::{Layout, TopicId};
use crate::manifest::{Manifest, ManifestPartition};
use crate::manifest_name::ManifestName;
use crate::segment::SegmentName;

/// The manifests, and the partitions, that are read at a time.
const MANIFESTS_MAX: usize = 8;
const PARTITIONS_MAX: usize = 32;

/// The reads that a check needs. An object that is missing or corrupt is `None`.
pub trait PointStore {
    /// A request failed.
    type Error;

    /// Reads a manifest.
    fn manifest(
        &self,
        name: ManifestName,
    ) -> impl Future<Output = Result<Option<Arc<Manifest>>, Self::Error>>;

    /// Lets other tasks run during a long computation.
    fn pause(&self) -> impl Future<Output = ()> {
        async {}
    }

    /// Lists a partition's directory for [`Holdings::parse`].
    fn holdings(&self, dir: String) -> impl Future<Output = Result<Holdings, Self::Error>>;

    /// Reads the note in the index `key` of a segment.
    fn note(
        &self,
        key: &str,
        segment: SegmentName,
    ) -> impl Future<Output = Result<Option<BackupNote>, Self::Error>>;
}

/// A restore point, with the topics of which a restore would not give exactly its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckedPoint {
    /// Its manifest.
    pub name: ManifestName,
    /// The topics whose uploads have yet to reach it.
    pub pending: BTreeSet<String>,
    /// The topics that no further upload can complete.
    pub lost: BTreeSet<String>,
}

impl CheckedPoint {
    /// Whether a restore of it gives exactly its records.
    pub fn is_complete(&self) -> bool {
        self.pending.is_empty() && self.lost.is_empty()
    }
}

/// What a point needs of one partition.
#[derive(PartialEq, Eq)]
struct Need {
    offsets: Range<i64>,
    /// The markers of the transactions that were open are before this offset.
    markers_end: i64,
}

/// What the points need of one partition. They are added from the newest to the oldest.
struct Needs {
    topic: String,
    /// The sequence, last stable offset and end offset of later manifests. The ends descend.
    later: Vec<(u64, i64, i64)>,
    /// Each with the positions of its points.
    ranges: Vec<(Need, Range<usize>)>,
}

impl Needs {
    fn new(topic: &str) -> Needs {
        Needs { topic: topic.to_owned(), later: Vec::new(), ranges: Vec::new() }
    }

    /// Whether the log was cut back after `then`, so that other records have taken its offsets.
    /// A manifest of the same sequence was written at the same time, and may have older reports.
    fn was_cut_back(&self, sequence: u64, then: &ManifestPartition) -> bool {
        let next = self.later.iter().rfind(|(later, ..)| *later > sequence);
        next.is_some_and(|(.., end)| *end < then.end_offset)
    }

    /// Returns false if no store can have the point's records.
    fn add(&mut self, point: usize, sequence: u64, then: &ManifestPartition) -> bool {
        let offsets = then.start_offset..then.end_offset;
        if !then.is_confirmed || offsets.is_empty() || self.was_cut_back(sequence, then) {
            return then.is_confirmed && offsets.is_empty();
        }
        let markers_end = match then.stable_offset >= offsets.end {
            true => offsets.end,
            false => {
                let decided = self.later.iter().rfind(|(_, stable, _)| *stable >= offsets.end);
                decided.map_or(i64::MAX, |(.., end)| *end)
            }
        };
        let need = Need { offsets, markers_end };
        match self.ranges.last_mut() {
            Some((last, points)) if *last == need && points.end == point => points.end += 1,
            _ => self.ranges.push((need, point..point + 1)),
        }
        true
    }

    fn note_later(&mut self, sequence: u64, then: &ManifestPartition) {
        let (stable, end) = (then.stable_offset, then.end_offset);
        let is_known = self.later.last().is_some_and(|it| (it.1, it.2) == (stable, end));
        if then.is_confirmed && !is_known && !self.was_cut_back(sequence, then) {
            self.later.push((sequence, stable, end));
        }
    }
}

/// Checks the manifests `names`, which are in order. Those that cannot be read are left out.
pub async fn check_points<S: PointStore>(
    store: &S,
    layout: Layout<'_>,
    names: &[ManifestName],
) -> Result<Vec<CheckedPoint>, S::Error> {
    check_topics(store, layout, names, &BTreeSet::new()).await
}

/// Like [`check_points`], but only `topics` count, unless that is empty.
pub async fn check_topics<S: PointStore>(
    store: &S,
    layout: Layout<'_>,
    names: &[ManifestName],
    topics: &BTreeSet<String>,
) -> Result<Vec<CheckedPoint>, S::Error> {
    let reads = names.iter().rev().map(|&name| async move { (name, store.manifest(name).await) });
    let mut manifests = stream::iter(reads).buffered(MANIFESTS_MAX);
    let (mut points, mut needs, mut newest) = (Vec::new(), BTreeMap::<_, Needs>::new(), None);
    while let Some((name, manifest)) = manifests.next().await {
        let Some(manifest) = manifest? else { continue };
        let (mut lost, all) = (BTreeSet::new(), manifest.catalog.topics.iter());
        for topic in all.filter(|it| topics.is_empty() || topics.contains(&it.name)) {
            for (index, then) in manifest.partitions.get(&topic.id).into_iter().flatten() {
                let own =
                    needs.entry((topic.id, *index)).or_insert_with(|| Needs::new(&topic.name));
                if then.is_uploaded && !own.add(points.len(), name.sequence, then) {
                    lost.insert(topic.name.clone());
                }
                own.note_later(name.sequence, then);
            }
            store.pause().await;
        }
        points.push(CheckedPoint { name, pending: BTreeSet::new(), lost });
        newest.get_or_insert(manifest);
    }
    let Some(newest) = newest.as_deref() else { return Ok(points) };
    let checks = needs.iter().filter(|(_, it)| !it.ranges.is_empty()).map(|(id, it)| async move {
        (&it.topic, shortfalls(store, layout, newest, *id, it).await)
    });
    let mut checks = stream::iter(checks).buffer_unordered(PARTITIONS_MAX);
    while let Some((topic, shortfalls)) = checks.next().await {
        for (positions, is_pending) in shortfalls? {
            for point in &mut points[positions] {
                if !is_pending {
                    point.pending.remove(topic);
                    point.lost.insert(topic.clone());
                } else if !point.lost.contains(topic) {
                    point.pending.insert(topic.clone());
                }
            }
        }
    }
    points.reverse();
    Ok(points)
}

/// The points that lack records of a partition, and whether further uploads can give them those.
async fn shortfalls<S: PointStore>(
    store: &S,
    layout: Layout<'_>,
    newest: &Manifest,
    (topic, index): (TopicId, i32),
    needs: &Needs,
) -> Result<Vec<(Range<usize>, bool)>, S::Error> {
    let now = newest.partition(topic, index);
    // A restore does not read the directory of a topic that the cluster has forgotten.
    let mut holdings = match now {
        Some(_) => store.holdings(layout.partition(topic, index)).await?,
        None => Holdings::default(),
    };
    if let Some(now) = now {
        holdings.accept_unindexed(now.start_offset..now.uploaded_end);
    }
    let uploading = now.filter(|it| it.is_uploaded && !newest.deleted.contains_key(&topic));
    let mut shortfalls = Vec::new();
    for (Need { offsets, markers_end }, points) in &needs.ranges {
        let markers = offsets.end..*markers_end;
        let lacking = match holdings.source_of(store, offsets).await? {
            None => offsets,
            Some(_) if !markers.is_empty() && !holdings.has(&markers) => &markers,
            Some(_) => continue,
        };
        let is_pending = uploading.is_some_and(|it| holdings.awaits(lacking, it.start_offset));
        shortfalls.push((points.clone(), is_pending));
    }
    Ok(shortfalls)
}

#[cfg(test)]
mod tests;
