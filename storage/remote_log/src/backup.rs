//! The backup of a partition that is not tiered. From format version 9 on.
//!
//! It has the objects of uploaded segments, in one directory per *generation*. A generation begins
//! at the log start offset and grows at its end. No replicated state refers to it: its last index
//! has all that a leader or a restore needs to know.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::envelope::{CorruptObject, decode_object};
use crate::index::SegmentIndex;
use crate::segment::SegmentName;

const PREFIX: &str = "backup-";

/// Names a generation within its partition's directory. A greater one replaces a lesser one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GenerationName {
    /// One more than that of the generation that it replaces.
    pub number: u64,
    /// The leader epoch in which it was begun.
    pub leader_epoch: i32,
    /// A random number.
    pub id: u64,
}

impl GenerationName {
    /// The inverse of `to_string`; `None` for any other text.
    pub fn parse(text: &str) -> Option<GenerationName> {
        let mut fields = text.strip_prefix(PREFIX)?.split('-');
        let name = GenerationName {
            number: fields.next()?.parse().ok()?,
            leader_epoch: fields.next()?.parse().ok()?,
            id: u64::from_str_radix(fields.next()?, 16).ok()?,
        };
        (name.to_string() == text).then_some(name)
    }

    /// The generations in the listing of a partition, in order: those without a marker, and those
    /// with one.
    pub fn split_by_marker(names: &[String]) -> (Vec<GenerationName>, Vec<GenerationName>) {
        let mut all = Vec::from_iter(names.iter().filter_map(|it| GenerationName::parse(it)));
        all.sort_unstable();
        let marked =
            names.iter().filter_map(|it| GenerationName::parse(crate::Layout::kept_by(it)?));
        let marked = BTreeSet::from_iter(marked);
        all.into_iter().partition(|it| !marked.contains(it))
    }

    /// Its directory, given that of its partition.
    pub fn dir(&self, partition: &str) -> String {
        format!("{partition}/{self}")
    }
}

impl fmt::Display for GenerationName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}-{}-{:016x}", self.number, self.leader_epoch, self.id)
    }
}

/// Follows the index of a segment in the same object, and describes the generation up to its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupNote {
    /// The generation has reached the end of the earlier ones and its own `compacted_end`, with
    /// this segment or a previous one. A restore takes the greatest such generation.
    pub is_usable: bool,
    /// Compaction may have removed a record from the generation in favour of one before this
    /// offset. The records up to an earlier offset may lack keys.
    pub compacted_end: i64,
    /// The generation has every record that was committed before this time.
    pub complete_ms: Option<i64>,
    /// The size of the batches that were uploaded to it.
    pub bytes: u64,
    /// The leader epoch and the checksum of the batch with the last offset, if that has records.
    pub last_batch: Option<(i32, u32)>,
}

impl BackupNote {
    /// Decodes the index object of the segment `name`.
    pub fn decode(bytes: &[u8], name: SegmentName) -> Result<BackupNote, CorruptObject> {
        let (index, note): (SegmentIndex, BackupNote) = decode_object(bytes)?;
        if index.name == name { Ok(note) } else { Err(CorruptObject::Misplaced) }
    }
}
