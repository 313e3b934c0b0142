//! The offsets that the store has of one partition, according to a listing of its directory.
//!
//! What the leaders report would not do: it is older than the last deletion, and a full store takes
//! no new report. A listing shows neither corrupt bytes nor the loss of a segment's last part.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use bytes::Bytes;

use crate::backup::{BackupNote, GenerationName};
use crate::history::{History, PointRecords};
use crate::inventory::{Inventory, InventoryName, Listing};
use crate::points::PointStore;
use crate::segment::SegmentName;

/// The uploads of one partition, by history.
#[derive(Debug, Default)]
pub struct Holdings {
    dir: String,
    listing: Listing,
    /// The uploads without a marker.
    present: View,
    /// The inventories that were read. A corrupt one names no upload.
    abandoned: BTreeMap<InventoryName, View>,
}

/// The uploads of one history.
#[derive(Debug, Default)]
pub struct View {
    /// `None` for the history that the cluster continues.
    pub inventory: Option<InventoryName>,
    /// The remote segments, and each generation.
    sources: BTreeMap<Option<GenerationName>, Uploads>,
    /// The remote segments that lack only their index. Most are interrupted uploads.
    unindexed: Vec<SegmentName>,
    /// The greatest end of any upload.
    end: i64,
}

/// The complete uploads of one source.
#[derive(Debug, Default)]
struct Uploads {
    /// By base offset.
    segments: Vec<SegmentName>,
    /// The finished uploads that have lost their index.
    unindexed: Vec<SegmentName>,
    /// The offsets that they hold, in order. No two ranges touch.
    ranges: Vec<Range<i64>>,
    /// [`BackupNote::compacted_end`](crate::BackupNote) by end offset, for the notes that were read.
    compacted_ends: BTreeMap<i64, i64>,
    /// [`PointRecords::fork`] and the end offset of a point whose checksum has matched.
    matched: Option<(Option<u64>, i64)>,
}

impl Holdings {
    /// Parses the objects below a partition's directory `dir`.
    pub fn parse(dir: String, objects: &[(String, u64)]) -> Holdings {
        let listing = Listing::parse(objects);
        let present = View::new(None, &listing.unmarked, &listing);
        Holdings { dir, listing, present, abandoned: BTreeMap::new() }
    }

    /// Counts remote segments without an index for the offsets that a leader has `reported` as uploaded.
    /// Those uploads were finished, and a restore rebuilds the index.
    pub(crate) fn accept_unindexed(&mut self, reported: Range<i64>) {
        let View { sources, unindexed, end, .. } = &mut self.present;
        let finished = unindexed.iter().filter(|it| it.end_offset <= reported.end);
        let tier = sources.entry(None).or_default();
        tier.unindexed.extend(finished.clone());
        *end = finished.clone().map(|it| it.end_offset).fold(*end, i64::max);
        tier.ranges.extend(finished.map(|it| it.base_offset.max(reported.start)..it.end_offset));
        tier.merge_ranges();
    }

    /// The uploads of the point's own era, whether or not they have its records.
    pub async fn era_of<S: PointStore>(
        &mut self,
        store: &S,
        records: &PointRecords,
    ) -> Result<&View, S::Error> {
        let name = records.fork.map(InventoryName::Fork);
        let name = name.filter(|it| self.listing.inventories.contains(it));
        Ok(self.view(store, name).await?)
    }

    /// The history that has a point's own records. Later points are to be asked for first.
    pub async fn view_of<S: PointStore>(
        &mut self,
        store: &S,
        records: &PointRecords,
    ) -> Result<Option<&View>, S::Error> {
        let listing = &self.listing;
        let mut names = vec![None];
        if records.fork.is_some() || listing.unmarked.0.len() < listing.uploads.len() {
            names.extend(listing.inventories.iter().copied().map(Some));
        }
        // Only the point's own history has the markers of its open transactions.
        names.sort_by_key(|name| !records.shares_era_with(*name));

        let dir = self.dir.clone();
        for name in names {
            if self.view(store, name).await?.has_point(store, &dir, records).await? {
                return Ok(Some(self.view(store, name).await?));
            }
        }
        Ok(None)
    }

    /// Reads each inventory once.
    async fn view<S: PointStore>(
        &mut self,
        store: &S,
        name: Option<InventoryName>,
    ) -> Result<&mut View, S::Error> {
        let Some(name) = name else { return Ok(&mut self.present) };
        match self.abandoned.entry(name) {
            Entry::Occupied(known) => Ok(known.into_mut()),
            Entry::Vacant(unknown) => {
                let inventory = store.read(&name.key(&self.dir), None, Inventory::decode).await?;
                let view = View::new(Some(name), &inventory.unwrap_or_default(), &self.listing);
                Ok(unknown.insert(view))
            }
        }
    }

    /// Whether the uploads have yet to reach the end of `offsets`, and can do so without a gap in a
    /// log that starts at `log_start`.
    pub(crate) fn awaits(&self, offsets: &Range<i64>, log_start: i64) -> bool {
        let deleted = offsets.start..log_start;
        self.present.end < offsets.end && (deleted.is_empty() || self.present.has(&deleted))
    }
}

impl View {
    /// What is left of an inventory's uploads.
    fn new(name: Option<InventoryName>, inventory: &Inventory, listing: &Listing) -> View {
        let mut view = View { inventory: name, ..View::default() };
        for upload @ &(generation, segment) in &inventory.0 {
            let Some(objects) = listing.uploads.get(upload) else { continue };
            if objects.has_index {
                let uploads = view.sources.entry(generation).or_default();
                let lost = objects.lost.clone().unwrap_or(segment.end_offset..segment.end_offset);
                uploads.segments.push(segment);
                uploads
                    .ranges
                    .extend([segment.base_offset..lost.start, lost.end..segment.end_offset]);
                view.end = view.end.max(segment.end_offset);
            } else if generation.is_none() && objects.lost.is_none() {
                view.unindexed.push(segment);
            }
        }
        view.sources.values_mut().for_each(Uploads::merge_ranges);
        view
    }

    /// Its remote segments, and its generations in order.
    pub fn names(&self) -> (Vec<SegmentName>, Vec<GenerationName>) {
        let tier = self.sources.get(&None).into_iter().flat_map(|it| &it.segments);
        let segments = tier.chain(&self.unindexed).copied().collect();
        (segments, self.sources.keys().copied().flatten().collect())
    }

    /// Whether some source has these offsets, compacted or not.
    pub(crate) fn has(&self, offsets: &Range<i64>) -> bool {
        self.sources.values().any(|it| it.has(offsets))
    }

    /// Whether some source has exactly the point's records.
    async fn has_point<S: PointStore>(
        &mut self,
        store: &S,
        partition: &str,
        records: &PointRecords,
    ) -> Result<bool, S::Error> {
        let is_same_era = records.shares_era_with(self.inventory);
        for (generation, uploads) in &mut self.sources {
            if !uploads.has(&records.offsets) {
                continue;
            }
            let dir = generation.map_or_else(|| partition.to_owned(), |it| it.dir(partition));
            if generation.is_some()
                && !uploads.has_all_keys(store, &dir, records.offsets.end).await?
            {
                continue;
            }
            if uploads.has_history(store, &dir, records, is_same_era).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Uploads {
    fn merge_ranges(&mut self) {
        self.ranges.retain(|it| !it.is_empty());
        self.ranges.sort_unstable_by_key(|it| it.start);
        self.ranges.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
    }

    fn has(&self, offsets: &Range<i64>) -> bool {
        let earlier = &self.ranges[..self.ranges.partition_point(|it| it.start <= offsets.start)];
        !offsets.is_empty() && earlier.last().is_some_and(|it| offsets.end <= it.end)
    }

    /// Whether compaction has removed no record before `end` in favour of a later one.
    async fn has_all_keys<S: PointStore>(
        &mut self,
        store: &S,
        dir: &str,
        end: i64,
    ) -> Result<bool, S::Error> {
        // A note covers all earlier segments, so most calls need no request.
        if self.compacted_ends.range(end..).next().is_some_and(|(_, it)| *it <= end) {
            return Ok(true);
        }
        let Some(holder) = holder(&self.segments, end) else { return Ok(false) };
        let compacted_end = match self.compacted_ends.get(&holder.end_offset) {
            Some(known) => *known,
            None => {
                let decode = |bytes: Bytes| BackupNote::decode(&bytes, holder).ok();
                let note = store.read(&holder.index_key(dir), None, decode).await?;
                note.map_or(i64::MAX, |it| it.compacted_end)
            }
        };
        self.compacted_ends.insert(holder.end_offset, compacted_end);
        Ok(compacted_end <= end)
    }

    /// Whether these uploads are of the point's history.
    async fn has_history<S: PointStore>(
        &mut self,
        store: &S,
        dir: &str,
        records: &PointRecords,
        is_same_era: bool,
    ) -> Result<bool, S::Error> {
        let end = records.offsets.end;
        let holder = holder(&self.segments, end).or_else(|| holder(&self.unindexed, end));
        let Some(holder) = holder else { return Ok(false) };

        if records.trusts_epoch(is_same_era) {
            return records.match_upload(store, dir, holder, is_same_era).await;
        }

        // Epochs do not repeat within an era, so one checksum vouches for its earlier points too.
        // Otherwise each point would cost a block.
        let covers = |(fork, later)| fork == records.fork && end <= later;
        if let Some(history) = records.history.filter(|it| it.checksum.is_some())
            && !records.is_cut_back
            && self.matched.is_some_and(covers)
        {
            let epoch_only = History { checksum: None, ..history };
            return epoch_only.is_in(store, dir, holder, end, true).await;
        }

        let matches = records.match_upload(store, dir, holder, is_same_era).await?;
        // A restore compares each point's own checksum, which compaction may have changed.
        if matches && !records.is_cut_back && self.compacted_ends.values().all(|it| *it == 0) {
            self.matched = Some((records.fork, end));
        }
        Ok(matches)
    }
}

/// The latest leader's upload of the offset before `end`.
fn holder(segments: &[SegmentName], end: i64) -> Option<SegmentName> {
    let holders = segments.iter().filter(|it| it.base_offset < end && end <= it.end_offset);
    holders.max_by_key(|it| it.leader_epoch).copied()
}
