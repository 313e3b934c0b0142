//! Chooses where a partition is read: in its remote segments, or in generations of its backup.
//!
//! The store keeps expired segments and replaced generations for a grace period. The latest state
//! uses none of those, and an earlier state any that holds it.

use std::cmp::Reverse;

use remote_log::{GenerationName, ObjectStore, SegmentName};

use crate::backup::Backup;
use crate::chain::{Chain, Run};
use crate::objects::ArchiveError;
use crate::uploads::{Sizes, Uploads, sizes_below};

/// The listing of a partition's directory.
pub(crate) struct Sources<'a> {
    pub store: &'a dyn ObjectStore,
    pub dir: &'a str,
    pub segments: Vec<SegmentName>,
    /// In order.
    pub generations: Vec<GenerationName>,
    /// The log start offset at the last report.
    pub log_start: i64,
    /// The end of the uploads at that report.
    pub reported_upload_end: i64,
    pub is_compacted: bool,
}

/// The uploads of one directory, and any that continue them.
#[derive(Clone)]
pub(crate) struct Source {
    pub dir: String,
    /// `None` for the segments of tiered storage.
    pub generation: Option<GenerationName>,
    /// If the partition ends before this offset, compaction may have removed keys that it had then.
    pub compacted_end: i64,
    pub uploads: Uploads,
}

impl Sources<'_> {
    /// The source of the latest state.
    pub fn latest(&self) -> Result<Source, ArchiveError> {
        let Sources {
            store,
            dir,
            log_start: start,
            reported_upload_end: reported,
            is_compacted,
            ..
        } = *self;
        let tiered = self.examine(None, start, None)?;
        // A topic has both for a while after tiering is turned on or off.
        let mut backups =
            Backup::candidates(store, dir, &self.generations, reported, is_compacted)?;
        backups.retain(|it| it.end_offset > tiered.uploads.chain.end_offset);
        // A generation that has lost objects stays for the grace period, beside its replacement.
        let sizes = (backups.len() > 1).then(|| sizes_below(store, dir)).transpose()?;
        let examined = backups.iter().map(|it| self.examine(Some(it), start, sizes.as_ref()));
        let examined = examined.collect::<Result<Vec<_>, _>>()?.into_iter();
        Ok(examined.min_by_key(|it| Reverse(it.uploads.chain.offset_count())).unwrap_or(tiered))
    }

    /// The source that has the most of an earlier state, continued to the end of the uploads. That
    /// state begins at `start`, and ends where `end_of` says.
    pub fn earlier(
        &self,
        start: i64,
        end_of: impl Fn(&Chain) -> Result<i64, ArchiveError>,
    ) -> Result<Source, ArchiveError> {
        // An object that is being deleted must not take the place of a whole one.
        let has_uploads = !self.segments.is_empty() || !self.generations.is_empty();
        let sizes = has_uploads.then(|| sizes_below(self.store, self.dir)).transpose()?;
        let sizes = sizes.as_ref();
        let (tiered, mut all) = (self.examine(None, start, sizes)?, Vec::new());
        for name in &self.generations {
            // No report vouches for an upload without an index that may have been cancelled.
            let is_reported = !self.is_compacted && Some(name) == self.generations.last();
            let reported_end = if is_reported { self.reported_upload_end } else { 0 };
            let backup = Backup::read(self.store, name.dir(self.dir), *name, reported_end)?;
            all.push(self.examine(Some(&backup), start, sizes)?);
        }
        all.push(tiered.clone());
        all.retain(|it| !it.uploads.chain.runs.is_empty());
        all.sort_by_key(|it| it.uploads.chain.end_offset);
        let rank = |first: &Source| {
            let mut source = first.clone();
            all.iter().for_each(|later| source.continue_with(later));
            let chain = &source.uploads.chain;
            let end = end_of(chain)?;
            // Compaction may have removed the first records, so the first run always counts.
            let count = chain.runs.partition_point(|run| run.offsets.start < end).max(1);
            let runs = &chain.runs[..count];
            let held_from = |from: i64| -> i64 {
                let held = |run: &Run| run.offsets.end.min(end) - run.offsets.start.max(from);
                runs.iter().map(|run| held(run).max(0)).sum()
            };
            let (held, unexpired) = (held_from(start), held_from(self.log_start));
            source.compacted_end = runs.iter().filter_map(|it| it.compacted_end).max().unwrap_or(0);
            Ok(((held > 0, source.compacted_end <= end, unexpired, held), source))
        };
        let ranked = all.iter().map(rank).collect::<Result<Vec<_>, ArchiveError>>()?;
        Ok(ranked.into_iter().max_by_key(|it| it.0).map_or(tiered, |it| it.1))
    }

    /// Examines a generation, or else the remote segments.
    fn examine(
        &self,
        backup: Option<&Backup>,
        start: i64,
        sizes: Option<&Sizes>,
    ) -> Result<Source, ArchiveError> {
        let (dir, names) = backup.map_or((self.dir, &self.segments), |it| (&it.dir, &it.segments));
        let names = Vec::from_iter(names.iter().copied().filter(|it| it.end_offset > start));
        let mut uploads = Uploads::examine(self.store, dir, &names, start, sizes)?;
        let compacted_end = backup.map_or(0, |it| it.note.compacted_end);
        for run in &mut uploads.chain.runs {
            run.compacted_end.get_or_insert(compacted_end);
        }
        Ok(Source {
            dir: dir.to_owned(),
            generation: backup.map(|it| it.name),
            compacted_end,
            uploads,
        })
    }
}

impl Source {
    /// Appends what `later` has after the end of this source.
    fn continue_with(&mut self, later: &Source) {
        let (Uploads { chain, undecided, bytes, .. }, more) = (&mut self.uploads, &later.uploads);
        let (end, before) = (chain.end_offset, chain.offset_count());
        if more.chain.end_offset <= end {
            return;
        }
        let gaps = std::iter::once(end..more.start_offset).chain(more.chain.lost.iter().cloned());
        chain.lost.extend(gaps.map(|it| it.start.max(end)..it.end).filter(|it| !it.is_empty()));
        chain.runs.extend(more.chain.runs.iter().filter(|it| it.offsets.end > end).map(|run| {
            Run {
                offsets: run.offsets.start.max(end)..run.offsets.end,
                // A compacted run may lack the tombstones and markers of another generation's records.
                compacted_end: run.compacted_end.map(|it| if it > 0 { i64::MAX } else { 0 }),
                ..run.clone()
            }
        }));
        chain.end_offset = more.chain.end_offset;
        undecided.extend(more.undecided.iter().filter(|it| it.last_offset >= end));
        let share = (chain.offset_count() - before) as f64 / more.chain.offset_count() as f64;
        *bytes += (more.bytes as f64 * share) as u64;
    }
}
