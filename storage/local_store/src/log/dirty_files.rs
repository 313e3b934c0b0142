//! The files of one log that have changed since the log's last sync.
//!
//! Pure. Invariant: a sync clears only the writes that it captured before it began.

use std::collections::BTreeMap;

use super::file_names::FileKind;

/// The last change of a file.
#[derive(Clone, Copy)]
struct Change {
    /// The value of `writes` at that change.
    number: u64,
    /// False if the file's bytes are durable, so that only the log's synced state lags.
    needs_sync: bool,
}

/// Changed files, by base offset and kind.
#[derive(Clone, Default)]
pub(super) struct DirtyFiles {
    files: BTreeMap<(i64, FileKind), Change>,
    writes: u64,
    /// The directory's entries need a sync.
    has_new_names: bool,
    /// The name of every segment file is durable, or will be after the next sync.
    are_names_covered: bool,
}

impl DirtyFiles {
    pub fn mark(&mut self, base: i64, kind: FileKind) {
        self.insert(base, kind, true);
    }

    /// Records that the log has grown by bytes that are durable in segment `base` already.
    pub fn mark_durable_append(&mut self, base: i64) {
        let earlier = self.files.get(&(base, FileKind::Log));
        self.insert(base, FileKind::Log, earlier.is_some_and(|change| change.needs_sync));
    }

    /// Records a sync of segment `base` during which nothing was written to it.
    pub fn segment_synced(&mut self, base: i64) {
        if let Some(change) = self.files.get_mut(&(base, FileKind::Log)) {
            change.needs_sync = false;
        }
    }

    fn insert(&mut self, base: i64, kind: FileKind, needs_sync: bool) {
        self.writes += 1;
        self.files.insert((base, kind), Change { number: self.writes, needs_sync });
        // A snapshot is always a new file.
        self.has_new_names |= !self.are_names_covered || kind == FileKind::Snapshot;
        self.are_names_covered = true;
    }

    /// Makes the sync after the next write include the directory.
    pub fn distrust_names(&mut self) {
        self.are_names_covered = false;
    }

    pub fn mark_names(&mut self, has_new_names: bool) {
        self.has_new_names |= has_new_names;
    }

    /// The files with bytes that are not durable.
    pub fn files_to_sync(&self) -> impl Iterator<Item = (i64, FileKind)> {
        self.files.iter().filter(|(_, change)| change.needs_sync).map(|(file, _)| *file)
    }

    pub fn contains(&self, base: i64, kind: FileKind) -> bool {
        self.files.contains_key(&(base, kind))
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub fn has_new_names(&self) -> bool {
        self.has_new_names
    }

    /// Forgets the files that were deleted or replaced.
    pub fn forget(&mut self, is_gone: impl Fn(i64, FileKind) -> bool) {
        self.files.retain(|(base, kind), _| !is_gone(*base, *kind));
    }

    /// What a sync that begins now covers. The new names pass to the result.
    pub fn capture(&mut self) -> DirtyFiles {
        let has_new_names = std::mem::take(&mut self.has_new_names);
        DirtyFiles { has_new_names, ..self.clone() }
    }

    /// Marks `captured` as synced, and empties it. Files that were written again stay dirty.
    pub fn clear_synced(&mut self, captured: &mut DirtyFiles) {
        let synced = std::mem::take(captured).files;
        self.files.retain(|file, last| synced.get(file).is_none_or(|it| it.number != last.number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_sync(dirty: &DirtyFiles) -> Vec<(i64, FileKind)> {
        dirty.files_to_sync().collect()
    }

    #[test]
    fn a_durable_append_changes_the_log_and_needs_no_sync() {
        let mut dirty = DirtyFiles::default();
        dirty.mark_durable_append(0);
        assert!(dirty.contains(0, FileKind::Log));
        assert_eq!(to_sync(&dirty), []);
    }

    #[test]
    fn a_durable_append_does_not_hide_a_write_after_the_sync_of_the_segment() {
        let mut dirty = DirtyFiles::default();
        dirty.mark(0, FileKind::Log);
        dirty.mark(0, FileKind::Index);
        dirty.segment_synced(0);
        assert_eq!(to_sync(&dirty), [(0, FileKind::Index)]);

        dirty.mark(0, FileKind::Log);
        dirty.mark_durable_append(0);
        assert!(to_sync(&dirty).contains(&(0, FileKind::Log)));
    }

    #[test]
    fn a_sync_does_not_clear_a_durable_append_that_came_after_it_began() {
        let mut dirty = DirtyFiles::default();
        dirty.mark_durable_append(0);
        let mut captured = dirty.capture();
        dirty.mark_durable_append(0);
        dirty.clear_synced(&mut captured);
        assert!(!dirty.is_empty());
    }
}
