//! The offsets that the store has of one partition, according to a listing of its directory.
//!
//! What the leaders report would not do: it is older than the last deletion, and a full store takes
//! no new report. A listing shows neither corrupt bytes nor the loss of a segment's last part.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;

use crate::backup::{BackupNote, GenerationName};
use crate::history::{History, PointRecords};
use crate::kept_chains::kept_chains;
use crate::layout::Layout;
use crate::points::PointStore;
use crate::segment::SegmentName;

/// Where a restore reads a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The segments directly in the partition's directory.
    Tier,
    /// One generation of its backup.
    Generation(GenerationName),
    /// The remote segments of an abandoned history, named by the last of them.
    KeptTier(SegmentName),
    /// A generation with a marker.
    KeptGeneration(GenerationName),
}

impl Source {
    /// Whether the cluster has set it aside, so that only a restore point may read it.
    pub fn is_kept(self) -> bool {
        matches!(self, Source::KeptTier(_) | Source::KeptGeneration(_))
    }

    /// `None` for remote segments.
    pub fn generation(self) -> Option<GenerationName> {
        match self {
            Source::Generation(name) | Source::KeptGeneration(name) => Some(name),
            Source::Tier | Source::KeptTier(_) => None,
        }
    }
}

/// The uploads of one partition.
#[derive(Debug, Default)]
pub struct Holdings {
    dir: String,
    sources: BTreeMap<Source, Uploads>,
    /// The remote segments that lack only their index. Most are interrupted uploads.
    unindexed: Vec<SegmentName>,
    /// The greatest end of any upload without a marker.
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
    /// [`PointRecords::takeovers`] and the end offset of a point whose checksum has matched.
    matched: Option<(usize, i64)>,
}

/// The objects of one upload.
#[derive(Default)]
struct Objects {
    has_index: bool,
    parts: u64,
    last_part: u32,
    lost: Option<Range<i64>>,
}

impl Objects {
    fn add(&mut self, name: &str) {
        self.has_index |= name == "index";
        if let Some(part) = name.strip_suffix(".log").and_then(|it| it.parse().ok()) {
            (self.parts, self.last_part) = (self.parts + 1, self.last_part.max(part));
        }
        let lost = SegmentName::parse_loss(name).into_iter().chain(self.lost.take());
        self.lost = lost.reduce(|one, other| one.start.min(other.start)..one.end.max(other.end));
    }

    fn has_all_parts(&self) -> bool {
        self.parts == u64::from(self.last_part) + 1
    }
}

impl Holdings {
    /// Parses the objects below a partition's directory `dir`.
    pub fn parse(dir: String, objects: &[(String, u64)]) -> Holdings {
        let entries = || objects.iter().filter_map(|(key, _)| key.split_once('/'));
        let marked = BTreeSet::from_iter(entries().filter_map(|(entry, _)| Layout::kept_by(entry)));
        // Until the leader has written its markers, any upload may be another history's.
        let is_taken_over = entries().any(|(entry, _)| Layout::keeps_unlisted(entry));
        let mut found = BTreeMap::<_, Objects>::new();
        for (entry, rest) in entries() {
            let generation = GenerationName::parse(entry);
            let (segment, object) = match generation {
                Some(_) => rest.split_once('/').unwrap_or_default(),
                None => (entry, rest),
            };
            let Some(segment) = SegmentName::parse(segment) else { continue };
            let source = match (generation, is_taken_over || marked.contains(entry)) {
                (None, false) => Source::Tier,
                (None, true) => Source::KeptTier(segment),
                (Some(name), false) => Source::Generation(name),
                (Some(name), true) => Source::KeptGeneration(name),
            };
            found.entry((source, segment)).or_default().add(object);
        }
        found.retain(|_, it| it.has_all_parts());

        let mut holdings = Holdings { dir, ..Holdings::default() };
        let mut kept = Vec::new();
        for (&(source, name), objects) in &found {
            if !objects.has_index {
                if source == Source::Tier && objects.lost.is_none() {
                    holdings.unindexed.push(name);
                }
            } else if source == Source::KeptTier(name) {
                kept.push(name);
            } else {
                holdings.add(source, name, objects);
            }
        }
        for chain in kept_chains(holdings.segments(Source::Tier), &kept) {
            for &name in chain.iter().rev() {
                let objects = found.get(&(Source::Tier, name));
                let objects = objects.unwrap_or_else(|| &found[&(Source::KeptTier(name), name)]);
                holdings.add(Source::KeptTier(chain[0]), name, objects);
            }
        }
        holdings.sources.values_mut().for_each(Uploads::merge_ranges);
        holdings
    }

    fn add(&mut self, source: Source, name: SegmentName, objects: &Objects) {
        let uploads = self.sources.entry(source).or_default();
        let lost = objects.lost.clone().unwrap_or(name.end_offset..name.end_offset);
        uploads.segments.push(name);
        uploads.ranges.extend([name.base_offset..lost.start, lost.end..name.end_offset]);
        if !source.is_kept() {
            self.end = self.end.max(name.end_offset);
        }
    }

    /// The complete uploads of a source.
    pub fn segments(&self, source: Source) -> &[SegmentName] {
        self.sources.get(&source).map_or(&[], |it| &it.segments)
    }

    /// Counts remote segments without an index for the offsets that a leader has `reported` as uploaded.
    /// Those uploads were finished, and a restore rebuilds the index.
    pub(crate) fn accept_unindexed(&mut self, reported: Range<i64>) {
        let finished = self.unindexed.iter().filter(|it| it.end_offset <= reported.end);
        let tier = self.sources.entry(Source::Tier).or_default();
        tier.unindexed.extend(finished.clone());
        self.end = finished.clone().map(|it| it.end_offset).fold(self.end, i64::max);
        tier.ranges.extend(finished.map(|it| it.base_offset.max(reported.start)..it.end_offset));
        tier.merge_ranges();
    }

    /// The source that has a point's own records. Of several generations the oldest is taken, because
    /// compaction has removed the least from it. Later points are to be asked for first.
    pub async fn source_of<S: PointStore>(
        &mut self,
        store: &S,
        records: &PointRecords,
    ) -> Result<Option<Source>, S::Error> {
        let mut sources = Vec::from_iter(self.sources.iter_mut());
        sources.retain(|(_, it)| it.has(&records.offsets));
        // Only the point's own history has the markers of its open transactions.
        sources.sort_by_key(|(source, _)| source.is_kept() != records.precedes_fork());
        for (source, uploads) in sources {
            let generation = source.generation();
            let dir = generation.map_or_else(|| self.dir.clone(), |it| it.dir(&self.dir));
            if generation.is_some()
                && !uploads.has_all_keys(store, &dir, records.offsets.end).await?
            {
                continue;
            }
            if uploads.has_history(store, &dir, records, source.is_kept()).await? {
                return Ok(Some(*source));
            }
        }
        Ok(None)
    }

    /// Whether the uploads have yet to reach the end of `offsets`, and can do so without a gap in a
    /// log that starts at `log_start`.
    pub(crate) fn awaits(&self, offsets: &Range<i64>, log_start: i64) -> bool {
        let deleted = offsets.start..log_start;
        self.end < offsets.end && (deleted.is_empty() || self.has(&deleted))
    }

    /// Whether some source without a marker has these offsets, compacted or not.
    fn has(&self, offsets: &Range<i64>) -> bool {
        self.sources.iter().any(|(source, it)| !source.is_kept() && it.has(offsets))
    }

    /// Whether a restore from `source` can read on through these offsets.
    pub(crate) fn continues(&self, source: Source, offsets: &Range<i64>) -> bool {
        match source.is_kept() {
            true => self.sources[&source].has(offsets),
            false => self.has(offsets),
        }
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
        is_kept: bool,
    ) -> Result<bool, S::Error> {
        let end = records.offsets.end;
        let holder = holder(&self.segments, end).or_else(|| holder(&self.unindexed, end));
        let Some(holder) = holder else { return Ok(false) };

        // Epochs do not repeat between two takeovers, so one checksum vouches for all earlier points.
        // Otherwise each point would cost a block. Compaction may have changed the earlier checksums.
        let may_share = !records.is_cut_back && self.compacted_ends.values().all(|it| *it == 0);
        let covers = |(takeovers, later)| takeovers == records.takeovers && end <= later;
        if let Some(history) = records.history.filter(|it| it.checksum.is_some())
            && may_share
            && self.matched.is_some_and(covers)
        {
            let epoch_only = History { checksum: None, ..history };
            return epoch_only.is_in(store, dir, holder, end, true).await;
        }

        let matches = records.match_upload(store, dir, holder, is_kept).await?;
        let has_checksum = records.history.is_some_and(|it| it.checksum.is_some());
        if matches && may_share && has_checksum && (is_kept || records.precedes_fork()) {
            self.matched = Some((records.takeovers, end));
        }
        Ok(matches)
    }
}

/// The latest leader's upload of the offset before `end`.
fn holder(segments: &[SegmentName], end: i64) -> Option<SegmentName> {
    let holders = segments.iter().filter(|it| it.base_offset < end && end <= it.end_offset);
    holders.max_by_key(|it| it.leader_epoch).copied()
}
