//! Holes: the offsets that a log should have and cannot read, whatever records that.
//!
//! Deletion, upload, compaction and repair ask [`Holes`], and never one of its sources. A new kind
//! of missing records therefore protects their other copies as soon as it is loaded here.

use std::io;
use std::ops::Range;
use std::path::Path;

use runtime::fs;

use super::error::LogError;
use super::file_names::{self, FileKind};
use super::known_corruption::Corruption;
use super::lost_ranges::LostRanges;
use super::partition_log::Log;

/// What shows that records are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoleKind {
    /// A segment is too short for a batch (`missing.rs`).
    Placeholder,
    /// A read has found a segment corrupt.
    Corrupt,
    /// Compaction or recovery has, so compaction skips it (`uncleanable.rs`).
    Uncleanable,
    /// No other replica could supply a corrupt segment either (`unrepairable.rs`).
    Unrepairable,
    /// Only the headers of the batches are known (`lost_ranges.rs`).
    Lost,
    /// The bytes past the log's end may be a last copy that no stray has yet (`lost_batches.rs`).
    Protected,
}

/// The holes of a replica or a directory at one moment. They may overlap.
#[derive(Clone, Debug, Default)]
pub struct Holes {
    /// Those of one kind ascend.
    holes: Vec<(HoleKind, Range<i64>)>,
    log_start_offset: i64,
}

impl Holes {
    /// The end of a hole in a directory's last segment, which no file name gives.
    pub const UNKNOWN_END: i64 = i64::MAX;

    /// The placeholders and marked segments of a directory.
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub async fn in_dir(dir: &Path) -> io::Result<Holes> {
        let entries = fs::read_dir(dir).await?;
        let files = |kind| {
            let parsed =
                entries.iter().filter_map(|it| Some((file_names::parse(&it.name)?, it.len)));
            Vec::from_iter(
                parsed.filter(|it| it.0.1 == kind).map(|((base, _), bytes)| (base, bytes)),
            )
        };
        let (segments, marks) = (files(FileKind::Log), files(FileKind::Unrepairable));
        let ends = segments.iter().skip(1).map(|next| next.0).chain([Holes::UNKNOWN_END]);
        let mut holes = Vec::new();
        for (&(base, bytes), end) in segments.iter().zip(ends) {
            if (1..record::layout::BATCH_OVERHEAD as u64).contains(&bytes) {
                holes.push((HoleKind::Placeholder, base..end));
            }
            if marks.iter().any(|mark| mark.0 == base) {
                holes.push((HoleKind::Unrepairable, base..end));
            }
        }
        Ok(Holes { holes, log_start_offset: 0 })
    }

    /// The offsets of the marked segments of a directory, which need not exist.
    ///
    /// # Errors
    /// The directory cannot be listed.
    pub async fn marked_in(dir: &Path) -> io::Result<Vec<Range<i64>>> {
        match Holes::in_dir(dir).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            holes => Ok(holes?.of(HoleKind::Unrepairable).collect()),
        }
    }

    /// Adds the lost ranges, which are part of a partition's state and not of its log.
    #[must_use]
    pub fn with_lost(mut self, lost: &LostRanges) -> Holes {
        self.holes.extend(lost.iter().map(|range| (HoleKind::Lost, range.offsets())));
        self
    }

    /// Whether nothing is known to be missing.
    pub fn is_empty(&self) -> bool {
        self.holes.is_empty()
    }

    /// The offsets of the holes of one kind, in order.
    pub fn of(&self, kind: HoleKind) -> impl DoubleEndedIterator<Item = Range<i64>> {
        self.holes.iter().filter(move |hole| hole.0 == kind).map(|hole| hole.1.clone())
    }

    /// The offset from which the replica does not count as a copy.
    pub fn first(&self) -> Option<i64> {
        self.within_log().map(|offsets| offsets.start).min()
    }

    /// Whether the replica does not count as a copy of these offsets.
    pub fn overlap(&self, offsets: &Range<i64>) -> bool {
        self.within_log().any(|hole| hole.start.max(offsets.start) < hole.end.min(offsets.end))
    }

    /// The base offset of the first segment that compaction cannot pass.
    pub fn first_uncleanable(&self) -> Option<i64> {
        let segments = self.of(HoleKind::Placeholder).chain(self.of(HoleKind::Uncleanable));
        segments.map(|offsets| offsets.start).min()
    }

    /// The base offsets of the segments whose repair no failed read or lost range has to request.
    pub fn segments_to_repair(&self) -> impl Iterator<Item = i64> {
        let marked = self.of(HoleKind::Unrepairable).filter(|it| it.end > self.log_start_offset);
        self.first_uncleanable().into_iter().chain(marked.map(|offsets| offsets.start))
    }

    fn within_log(&self) -> impl Iterator<Item = &Range<i64>> {
        self.holes.iter().filter(|hole| hole.0 != HoleKind::Protected).map(|hole| &hole.1)
    }
}

impl Log {
    /// The holes that are known without I/O. A log that is idle or has not been used since the
    /// start may lack placeholders and marks, and may report later ends.
    pub fn known_holes(&self) -> Holes {
        let inner = self.inner.borrow();
        let (segments, mut holes) = (&inner.segments, Vec::new());
        let log_start_offset = segments.state().log_start_offset;
        for (segment, end) in segments.closed_and_ends() {
            if segment.is_placeholder() && end > log_start_offset {
                holes.push((HoleKind::Placeholder, segment.base_offset..end));
            }
        }
        let offsets = |base| base..segments.end_of(base);
        for (base, corruption) in inner.corruption.segments() {
            holes.push((HoleKind::Corrupt, offsets(base)));
            if corruption == Corruption::Everywhere {
                holes.push((HoleKind::Unrepairable, offsets(base)));
            }
        }
        let uncleanable = inner.corruption.uncleanable(segments);
        holes.extend(uncleanable.map(|base| (HoleKind::Uncleanable, offsets(base))));
        holes.extend(inner.protected.iter().map(|range| (HoleKind::Protected, range.offsets())));
        Holes { holes, log_start_offset }
    }

    /// Like [`Log::known_holes`], but first lists the directory if necessary.
    ///
    /// # Errors
    /// The directory cannot be reconciled with the log's state.
    pub async fn load_holes(&self) -> Result<Holes, LogError> {
        let state = self.state();
        let has_records = state.closed_bytes > 0 || state.end_offset > state.log_start_offset;
        if has_records && !self.inner.borrow().segments.is_listed() {
            self.lock_prepared().await?;
        }
        Ok(self.known_holes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_placeholder_does_not_hide_an_earlier_uncleanable_segment() {
        let holes = vec![(HoleKind::Placeholder, 20..30), (HoleKind::Uncleanable, 0..10)];
        assert_eq!(Holes { holes, log_start_offset: 0 }.first_uncleanable(), Some(0));
    }
}
