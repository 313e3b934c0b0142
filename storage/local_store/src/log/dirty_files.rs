//! The files of one log that were written since their last sync.
//!
//! Pure. Invariant: a sync clears only the writes that it captured before it began.

use std::collections::BTreeMap;

use super::file_names::FileKind;

/// Unsynced files, by base offset and kind.
#[derive(Clone, Default)]
pub(super) struct DirtyFiles {
    /// The value of `writes` at each file's last write.
    files: BTreeMap<(i64, FileKind), u64>,
    writes: u64,
    /// The directory's entries need a sync.
    has_new_names: bool,
    /// The name of every segment file is durable, or will be after the next sync.
    are_names_covered: bool,
}

impl DirtyFiles {
    pub fn mark(&mut self, base: i64, kind: FileKind) {
        self.writes += 1;
        self.files.insert((base, kind), self.writes);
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

    pub fn files(&self) -> impl Iterator<Item = (i64, FileKind)> {
        self.files.keys().copied()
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
        self.files.retain(|file, written| synced.get(file) != Some(written));
    }
}
