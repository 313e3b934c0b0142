//! The offsets that the store has of one partition, according to a listing of its directory.
//!
//! What the leaders report would not do: it is older than the last deletion, and a full store takes
//! no new report. A listing shows neither corrupt bytes nor the loss of a segment's last part.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::backup::GenerationName;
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
}

/// The uploads of one partition, except those with a marker.
#[derive(Debug, Default)]
pub struct Holdings {
    dir: String,
    sources: BTreeMap<Source, Uploads>,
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
    /// The offsets that they hold, in order. No two ranges touch.
    ranges: Vec<Range<i64>>,
    /// [`BackupNote::compacted_end`](crate::BackupNote) by end offset, for the notes that were read.
    compacted_ends: BTreeMap<i64, i64>,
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
        let mut holdings = Holdings { dir, ..Holdings::default() };
        // Until the leader has written its markers, any upload may be another history's.
        if entries().any(|(entry, _)| Layout::keeps_unlisted(entry)) {
            return holdings;
        }
        let mut found = BTreeMap::<_, Objects>::new();
        for (entry, rest) in entries().filter(|(entry, _)| !marked.contains(entry)) {
            let (source, (segment, object)) = match GenerationName::parse(entry) {
                Some(name) => (Source::Generation(name), rest.split_once('/').unwrap_or_default()),
                None => (Source::Tier, (entry, rest)),
            };
            if let Some(segment) = SegmentName::parse(segment) {
                found.entry((source, segment)).or_default().add(object);
            }
        }
        for ((source, name), objects) in found.into_iter().filter(|(_, it)| it.has_all_parts()) {
            if !objects.has_index {
                holdings
                    .unindexed
                    .extend((source == Source::Tier && objects.lost.is_none()).then_some(name));
                continue;
            }
            let uploads = holdings.sources.entry(source).or_default();
            let lost = objects.lost.unwrap_or(name.end_offset..name.end_offset);
            uploads.segments.push(name);
            holdings.end = holdings.end.max(name.end_offset);
            uploads.ranges.extend([name.base_offset..lost.start, lost.end..name.end_offset]);
        }
        holdings.sources.values_mut().for_each(Uploads::merge_ranges);
        holdings
    }

    /// Counts remote segments without an index for the offsets that a leader has `reported` as uploaded.
    /// Those uploads were finished, and a restore rebuilds the index.
    pub(crate) fn accept_unindexed(&mut self, reported: Range<i64>) {
        let finished = self.unindexed.iter().filter(|it| it.end_offset <= reported.end);
        let tier = self.sources.entry(Source::Tier).or_default();
        tier.ranges.extend(finished.map(|it| it.base_offset.max(reported.start)..it.end_offset));
        tier.merge_ranges();
    }

    /// The source that has `offsets` as they were when the partition ended there. Of several
    /// generations the oldest is taken, because compaction has removed the least from it.
    pub async fn source_of<S: PointStore>(
        &mut self,
        store: &S,
        offsets: &Range<i64>,
    ) -> Result<Option<Source>, S::Error> {
        for (source, uploads) in self.sources.iter_mut().filter(|(_, it)| it.has(offsets)) {
            let Source::Generation(name) = source else { return Ok(Some(*source)) };
            if uploads.has_all_keys(store, &name.dir(&self.dir), offsets.end).await? {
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

    /// Whether some source has these offsets, compacted or not.
    pub(crate) fn has(&self, offsets: &Range<i64>) -> bool {
        self.sources.values().any(|it| it.has(offsets))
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
        let holders =
            self.segments.iter().filter(|it| it.base_offset < end && end <= it.end_offset);
        let Some(&holder) = holders.max_by_key(|it| it.leader_epoch) else { return Ok(false) };
        let compacted_end = match self.compacted_ends.get(&holder.end_offset) {
            Some(known) => *known,
            None => {
                let note = store.note(&holder.index_key(dir), holder).await?;
                note.map_or(i64::MAX, |it| it.compacted_end)
            }
        };
        self.compacted_ends.insert(holder.end_offset, compacted_end);
        Ok(compacted_end <= end)
    }
}
