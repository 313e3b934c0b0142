//! Reads a replica's files directly, so that checks do not depend on what its node reports.

use super::TopicPartition;
use super::liveness::partition_of;
use record::layout::BATCH_OVERHEAD;
use record::{BatchView, Codec, Decompressor, Records};
use runtime::sim::NodeHandle;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

/// The content of a replica's segments.
#[derive(Default)]
pub struct Stored {
    /// The value at each offset, from all valid batches.
    pub values: BTreeMap<i64, u64>,
    /// The base offsets of all valid batches.
    pub batches: BTreeSet<i64>,
    /// A segment with bytes that belong to no valid batch.
    pub corrupt: Option<PathBuf>,
}

impl Stored {
    pub fn read(node: &NodeHandle, at: &TopicPartition) -> Stored {
        let mut stored = Stored::default();
        // A stop may interrupt compaction. A `.swap` file is committed: the next start puts it in
        // place of the segments that it replaces, some of which may be gone already.
        let mut swaps = node.with_disk(|disk| disk.files("*.log.swap"));
        swaps.retain(|path| partition_of(path) == Some((&at.0, at.1)));
        for path in segments(node, at).into_iter().chain(swaps) {
            let is_valid = node.with_disk(|disk| disk.inspect(&path, |bytes| stored.add(bytes)));
            if is_valid == Some(false) {
                stored.corrupt = Some(path);
            }
        }
        stored
    }

    /// The content of one part of an upload.
    pub fn of_part(bytes: &[u8]) -> Stored {
        let mut stored = Stored::default();
        stored.add(bytes);
        stored
    }

    /// Adds the valid batches of a segment, including those after corruption; whether it had none.
    fn add(&mut self, mut rest: &[u8]) -> bool {
        let (mut is_valid, mut decompressor) = (true, Decompressor::default());
        while !rest.is_empty() {
            let batch = BatchView::parse(rest).ok().filter(|batch| batch.verify_crc().is_ok());
            let Some(batch) = batch else {
                (is_valid, rest) = (false, &rest[1..]);
                continue;
            };
            self.batches.insert(batch.header.base_offset);
            let plain = match batch.header.attributes.codec() {
                Ok(Codec::None) | Err(_) => batch.records_bytes(),
                Ok(codec) => {
                    decompressor.decompress(codec, batch.records_bytes()).unwrap_or_default()
                }
            };
            let records = Records::new(&batch.header, plain);
            for record in records.clone().flatten() {
                let value = record.value.and_then(|value| value.first_chunk().copied());
                let offset = records.offset_of(&record);
                self.values.extend(value.map(|value| (offset, u64::from_be_bytes(value))));
            }
            rest = &rest[batch.header.size..];
        }
        is_valid
    }
}

/// The segment files of a partition on a node, in offset order.
pub fn segments(node: &NodeHandle, at: &TopicPartition) -> Vec<PathBuf> {
    let mut files = node.with_disk(|disk| disk.files("*.log"));
    files.retain(|path| partition_of(path) == Some((&at.0, at.1)));
    files
}

/// The segment file that is responsible for `offset` among `segments`, and its offsets. The last
/// one has no end.
pub fn segment_of(segments: &[PathBuf], offset: i64) -> Option<(&PathBuf, Range<i64>)> {
    let mut end = i64::MAX;
    for path in segments.iter().rev() {
        let base: i64 = path.file_stem()?.to_str()?.parse().ok()?;
        if base <= offset {
            return Some((path, base..end));
        }
        end = base;
    }
    None
}

/// Whether the replica has recorded `offset` as missing, so that reads of it fail until a repair.
pub fn has_placeholder(node: &NodeHandle, at: &TopicPartition, offset: i64) -> bool {
    let is_placeholder = |content: &[u8]| (1..BATCH_OVERHEAD).contains(&content.len());
    segment_of(&segments(node, at), offset)
        .and_then(|(path, _)| node.with_disk(|disk| disk.inspect(path, is_placeholder)))
        .unwrap_or(false)
}

/// Whether each of these records is still valid in the segments of some node.
pub fn survives(nodes: &[NodeHandle], at: &TopicPartition, records: &Stored) -> bool {
    let now: Vec<Stored> = nodes.iter().map(|node| Stored::read(node, at)).collect();
    records.values.keys().all(|offset| now.iter().any(|it| it.values.contains_key(offset)))
}

/// Whether the partition's segments, the node's WAL or a spill log in use contain these bytes. An
/// offline replica catches up into its spill log, and its leader may not know yet that it is offline.
pub fn contains(node: &NodeHandle, at: &TopicPartition, wanted: &[u8]) -> bool {
    let mut spilled = node.with_disk(|disk| disk.files("*/spill-*.log"));
    // The name of a spill log that was given up has a suffix.
    spilled.retain(|path| path.parent().is_some_and(|dir| dir.extension().is_none()));
    let wal = node.with_disk(|disk| disk.files("*.wal"));
    any_holds(node, segments(node, at).into_iter().chain(wal).chain(spilled), wanted)
}

/// Whether a stray directory of the partition contains these bytes.
pub fn is_in_stray(node: &NodeHandle, (topic, index): &TopicPartition, wanted: &[u8]) -> bool {
    let files = node.with_disk(|disk| disk.files(&format!("*/{topic}-{index}.*-stray/*.log")));
    any_holds(node, files.into_iter(), wanted)
}

fn any_holds(node: &NodeHandle, mut files: impl Iterator<Item = PathBuf>, wanted: &[u8]) -> bool {
    let holds = |content: &[u8]| memchr::memmem::find(content, wanted).is_some();
    node.with_disk(|disk| files.any(|path| disk.inspect(path, holds) == Some(true)))
}
