//! Chooses among the generations of a partition's backup.

use std::cmp::Reverse;

use remote_log::{BackupNote, GenerationName, ObjectStore, SegmentName};

use crate::objects::{ArchiveError, decode, list};

/// One generation.
pub(crate) struct Backup {
    pub name: GenerationName,
    pub dir: String,
    /// Its uploads up to `end_offset`.
    pub segments: Vec<SegmentName>,
    pub end_offset: i64,
    /// That of its last valid index.
    pub note: BackupNote,
}

impl Backup {
    /// The greatest usable one of the generations `names`, which are in order, or else the longest.
    /// `reported_end` is the end of the uploads according to the catalogs.
    ///
    /// Later generations follow it, unless the topic `is_compacted`: one of them may be whole, and
    /// have lost only the index that says so. With compaction an unfinished one may lack keys.
    pub fn candidates(
        store: &dyn ObjectStore,
        partition: &str,
        names: &[GenerationName],
        reported_end: i64,
        is_compacted: bool,
    ) -> Result<Vec<Backup>, ArchiveError> {
        let mut later = Vec::new();
        for &name in names.iter().rev() {
            let backup = Backup::read(store, name.dir(partition), name, reported_end)?;
            if backup.note.is_usable {
                // The topic may have been compacted before its policy changed.
                let is_whole = |it: &Backup| !is_compacted && it.note.compacted_end == 0;
                later.retain(|it| is_whole(it) && is_whole(&backup));
                later.insert(0, backup);
                return Ok(later);
            }
            later.push(backup);
        }
        Ok(Vec::from_iter(later.into_iter().min_by_key(|it| Reverse(it.end_offset))))
    }

    /// An upload after the last index counts only if a catalog shows that it had one: its leader may
    /// have cancelled it because it lacks tombstones.
    pub fn read(
        store: &dyn ObjectStore,
        dir: String,
        name: GenerationName,
        reported_end: i64,
    ) -> Result<Backup, ArchiveError> {
        let mut segments =
            Vec::from_iter(list(store, &dir)?.iter().filter_map(|it| SegmentName::parse(it)));
        segments.sort_unstable_by_key(|it| Reverse((it.end_offset, it.leader_epoch)));
        let (mut indexed_end, mut note) = (0, BackupNote::default());
        for &segment in &segments {
            let key = segment.index_key(&dir);
            match decode(store, &key, |bytes| BackupNote::decode(&bytes, segment)) {
                Ok(found) => {
                    (indexed_end, note) = (segment.end_offset, found);
                    break;
                }
                Err(error) if error.is_data_loss() => {}
                Err(error) => return Err(error),
            }
        }
        segments.retain(|it| it.end_offset <= indexed_end.max(reported_end));
        let end_offset = segments.first().map_or(0, |last| last.end_offset);
        Ok(Backup { name, dir, segments, end_offset, note })
    }
}
