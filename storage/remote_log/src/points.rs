//! Decides which restore points are complete, for `millrace backup list` and `millrace restore`.
//!
//! A point is complete if the store has, for each partition that was tiered or backed up then, the
//! records from its start offset to its end offset, and the markers of the transactions that were open.
//! They must be of the point's own history (`history.rs`). Each manifest is read once, and each
//! partition is listed once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use crate::history::PointRecords;
use crate::holdings::Holdings;
use crate::layout::{Layout, TopicId};
use crate::manifest::{Manifest, ManifestPartition};
use crate::manifest_name::{ManifestListing, ManifestName};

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

    /// Reads and decodes an object of an upload, or a range of it, with [`crate::read_until_valid`].
    fn read<T>(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        decode: impl Fn(Bytes) -> Option<T>,
    ) -> impl Future<Output = Result<Option<T>, Self::Error>>;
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
    records: PointRecords,
    /// The markers of the transactions that were open are before this offset.
    markers_end: i64,
}

/// A partition in a manifest after the point that is being added.
struct Later {
    sequence: u64,
    stable_offset: i64,
    end_offset: i64,
    /// The least end offset from this manifest on.
    end_offset_min: i64,
}

/// What the points need of one partition. They are added from the newest to the oldest.
struct Needs {
    topic: String,
    /// The [`PointRecords::fork`] of the point that is being added.
    fork: Option<u64>,
    /// The later manifests of its era, newest first.
    later: Vec<Later>,
    /// Each with the positions of its points.
    ranges: Vec<(Need, Range<usize>)>,
}

impl Needs {
    fn new(topic: &str) -> Needs {
        Needs { topic: topic.to_owned(), fork: None, later: Vec::new(), ranges: Vec::new() }
    }

    /// Forgets the manifests of a later era.
    fn enter_era(&mut self, fork: Option<u64>) {
        if self.fork != fork {
            self.fork = fork;
            self.later.clear();
        }
    }

    /// Returns false if no store can have the point's records.
    fn add(&mut self, point: usize, sequence: u64, then: &ManifestPartition) -> bool {
        let offsets = then.start_offset..then.end_offset;
        if !then.is_confirmed || offsets.is_empty() {
            return then.is_confirmed;
        }

        // A manifest of the same sequence was written at the same time, and may have older reports.
        let next = self.later.iter().rfind(|it| it.sequence > sequence);
        let is_cut_back = next.is_some_and(|it| it.end_offset_min < offsets.end);
        let markers_end = match then.stable_offset >= offsets.end {
            true => offsets.end,
            false => {
                let continues = |it: &&Later| it.end_offset >= offsets.end || !is_cut_back;
                let mut later = self.later.iter().rev().take_while(continues);
                let decided = later.find(|it| it.stable_offset >= offsets.end);
                decided.map_or(i64::MAX, |it| it.end_offset)
            }
        };

        let records = PointRecords { offsets, history: then.history, fork: self.fork, is_cut_back };
        let need = Need { records, markers_end };
        match self.ranges.last_mut() {
            Some((last, points)) if *last == need && points.end == point => points.end += 1,
            _ => self.ranges.push((need, point..point + 1)),
        }
        true
    }

    fn note_later(&mut self, sequence: u64, then: &ManifestPartition) {
        let ManifestPartition { stable_offset, end_offset, is_confirmed, .. } = *then;
        let last = self.later.last();
        let is_known =
            last.is_some_and(|it| (it.stable_offset, it.end_offset) == (stable_offset, end_offset));
        if is_confirmed && !is_known {
            let end_offset_min = last.map_or(end_offset, |it| it.end_offset_min.min(end_offset));
            self.later.push(Later { sequence, stable_offset, end_offset, end_offset_min });
        }
    }
}

/// Checks the manifests `names` of `listing`, which are in order. Those that cannot be read are left
/// out.
pub async fn check_points<S: PointStore>(
    store: &S,
    layout: Layout<'_>,
    listing: &ManifestListing,
    names: &[ManifestName],
) -> Result<Vec<CheckedPoint>, S::Error> {
    check_topics(store, layout, listing, names, &BTreeSet::new()).await
}

/// Like [`check_points`], but only `topics` count, unless that is empty.
pub async fn check_topics<S: PointStore>(
    store: &S,
    layout: Layout<'_>,
    listing: &ManifestListing,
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
                own.enter_era(listing.fork_after(name));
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
    // The cluster forgets a topic when its uploads are deleted, and in a fork.
    let precedes_fork = needs.ranges.iter().any(|(need, _)| need.records.fork.is_some());
    let has_history = needs.ranges.iter().any(|(need, _)| need.records.history.is_some());
    let mut holdings = match now.is_some() || precedes_fork || has_history {
        true => store.holdings(layout.partition(topic, index)).await?,
        false => Holdings::default(),
    };
    if let Some(now) = now {
        holdings.accept_unindexed(now.start_offset..now.uploaded_end);
    }
    let uploading = now.filter(|it| it.is_uploaded && !newest.deleted.contains_key(&topic));
    let mut shortfalls = Vec::new();
    for (Need { records, markers_end }, points) in &needs.ranges {
        let markers = records.offsets.end..*markers_end;
        let lacking = match holdings.view_of(store, records).await? {
            None => &records.offsets,
            Some(view) if !markers.is_empty() && !view.has(&markers) => &markers,
            Some(_) => continue,
        };
        let is_pending = !records.precedes_fork()
            && uploading.is_some_and(|it| holdings.awaits(lacking, it.start_offset));
        shortfalls.push((points.clone(), is_pending));
    }
    Ok(shortfalls)
}

#[cfg(test)]
mod tests;
