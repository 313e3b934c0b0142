//! The index of a remote segment. It is written last, so it also marks the upload as complete.
//!
//! A segment's batches are grouped into blocks, the unit of reading, caching and checksums.
//! Consecutive blocks form a part, which is one object. Multipart uploads are avoided because
//! their remains cannot be listed through a portable interface.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::envelope::{CorruptObject, decode_object};
use crate::segment::SegmentName;

/// Whole batches at consecutive offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    /// The offset after its last batch.
    pub end_offset: i64,
    /// The largest timestamp of its batches, or -1.
    pub max_timestamp: i64,
    /// The number of the part that holds it.
    pub part: u32,
    /// Its position in that part.
    pub position: u32,
    /// Its size.
    pub bytes: u32,
    /// The CRC-32C of its bytes. Unlike a batch's own, it covers offsets and leader epochs.
    pub crc: u32,
}

impl Block {
    /// Its bytes within its part.
    pub fn range(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.bytes)
    }

    /// Checks what the store returned for [`Block::range`].
    pub fn verify(&self, bytes: &[u8]) -> Result<(), CorruptObject> {
        match bytes.len() == self.bytes as usize && record::crc32c(bytes) == self.crc {
            true => Ok(()),
            false => Err(CorruptObject::Checksum),
        }
    }
}

/// An entry of Kafka's transaction index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aborted {
    /// The producer of the transaction.
    pub producer_id: i64,
    /// The offset of its first batch.
    pub first_offset: i64,
    /// The offset of its abort marker.
    pub last_offset: i64,
    /// The last stable offset after that marker.
    pub last_stable_offset: i64,
}

/// Everything needed to read a segment without consulting another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentIndex {
    /// The segment that it describes.
    pub name: SegmentName,
    /// The offset and time index, by offset.
    pub blocks: Vec<Block>,
    /// Every aborted transaction that overlaps the segment, by marker offset. The marker may be in
    /// a later segment.
    pub aborted: Vec<Aborted>,
    /// `(leader epoch, first offset)` for the segment's batches.
    pub epochs: Vec<(i32, i64)>,
}

impl SegmentIndex {
    /// Decodes the index object of the segment `name`.
    pub fn decode(bytes: &[u8], name: SegmentName) -> Result<SegmentIndex, CorruptObject> {
        let index: SegmentIndex = decode_object(bytes)?;
        let end_offset = index.blocks.last().map(|block| block.end_offset);
        match index.name == name && end_offset == Some(name.end_offset) {
            true => Ok(index),
            false => Err(CorruptObject::Misplaced),
        }
    }

    /// The number of the block that holds `offset`.
    pub fn block_of(&self, offset: i64) -> usize {
        self.blocks.partition_point(|block| block.end_offset <= offset)
    }

    /// The aborted transactions that overlap `offsets`.
    pub fn aborted_in(&self, offsets: Range<i64>) -> Vec<Aborted> {
        let first = self.aborted.partition_point(|it| it.last_offset < offsets.start);
        let rest = &self.aborted[first..];
        let last = rest.iter().position(|it| it.last_stable_offset >= offsets.end);
        let candidates = rest.iter().take(last.map_or(rest.len(), |last| last + 1));
        candidates.filter(|it| it.first_offset < offsets.end).copied().collect()
    }

    /// The memory that it takes.
    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.blocks) + size_of_val(&*self.aborted) + size_of_val(&*self.epochs)
    }
}
