//! The index of a remote segment. It is written last, so it also marks the upload as complete.
//!
//! A segment's batches are grouped into blocks, the unit of reading, caching and checksums.
//! Consecutive blocks form a part, which is one object. Multipart uploads are avoided because
//! their remains cannot be listed through a portable interface.

use std::ops::Range;

use record::BatchHeader;
use serde::{Deserialize, Serialize};

use crate::envelope::{CorruptObject, decode_object};
use crate::segment::SegmentName;

/// The last stable offset that marks an [`Aborted`] as undecided.
const UNDECIDED: i64 = -1;

/// Whole batches at consecutive offsets or, if it has no bytes, offsets whose records are lost.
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
    /// A block that begins at `position` of a part, before its first batch is added.
    pub fn at(part: u32, position: u32) -> Block {
        Block { end_offset: 0, max_timestamp: -1, part, position, bytes: 0, crc: 0 }
    }

    /// Adds the next batch.
    pub fn extend(&mut self, header: &BatchHeader, batch: &[u8]) {
        self.end_offset = header.next_offset();
        self.max_timestamp = self.max_timestamp.max(header.max_timestamp);
        self.bytes += batch.len() as u32;
        self.crc = record::crc32c_append(self.crc, batch);
    }

    /// Whether it stands for lost records. No object holds such a block.
    pub fn is_lost(&self) -> bool {
        self.bytes == 0
    }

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

impl Aborted {
    /// A transaction that was open at `lost_offset`, so that its marker may be lost. Its batches
    /// must count neither as committed nor as aborted.
    pub fn undecided(producer_id: i64, first_offset: i64, lost_offset: i64) -> Aborted {
        Aborted {
            producer_id,
            first_offset,
            last_offset: lost_offset,
            last_stable_offset: UNDECIDED,
        }
    }

    /// Whether it is unknown how the transaction ended.
    pub fn is_undecided(&self) -> bool {
        self.last_stable_offset == UNDECIDED
    }

    /// Whether this batch belongs to the transaction.
    pub fn has(&self, header: &BatchHeader) -> bool {
        header.is_transactional()
            && header.producer_id == self.producer_id
            && (self.first_offset..=self.last_offset).contains(&header.base_offset)
    }
}

/// Everything needed to read a segment without consulting another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentIndex {
    /// The segment that it describes.
    pub name: SegmentName,
    /// The offset and time index, by offset.
    pub blocks: Vec<Block>,
    /// Every aborted or undecided transaction that has a batch in the segment, by marker offset.
    /// The marker may be in a later segment.
    pub aborted: Vec<Aborted>,
    /// `(leader epoch, first offset)` for the segment's batches.
    pub epochs: Vec<(i32, i64)>,
}

impl SegmentIndex {
    /// An index without blocks.
    pub fn new(name: SegmentName) -> SegmentIndex {
        SegmentIndex { name, blocks: Vec::new(), aborted: Vec::new(), epochs: Vec::new() }
    }

    /// Records the leader epoch of the next batch, which is taken from `offset` on.
    pub fn note_epoch(&mut self, header: &BatchHeader, offset: i64) {
        let epoch = header.partition_leader_epoch;
        if self.epochs.last().is_none_or(|(last, _)| *last < epoch) {
            self.epochs.push((epoch, header.base_offset.max(offset)));
        }
    }

    /// The leader epoch of the last batch that begins at or before `offset`.
    pub fn epoch_of(&self, offset: i64) -> Option<i32> {
        self.epochs.iter().rfind(|(_, start)| *start <= offset).map(|(epoch, _)| *epoch)
    }

    /// Records the offsets from the last block up to `end_offset` as lost.
    pub fn push_lost(&mut self, end_offset: i64) {
        self.blocks.pop_if(|last| last.is_lost());
        self.blocks.push(Block { end_offset, ..Block::at(0, 0) });
    }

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

    /// The offsets of a block.
    pub fn offsets_of(&self, nth: usize) -> Range<i64> {
        let previous = self.blocks[..nth].last();
        previous.map_or(self.name.base_offset, |it| it.end_offset)..self.blocks[nth].end_offset
    }

    /// The offsets whose records are lost, in order.
    pub fn lost(&self) -> impl Iterator<Item = Range<i64>> + '_ {
        let numbers = (0..self.blocks.len()).filter(|nth| self.blocks[*nth].is_lost());
        numbers.map(|nth| self.offsets_of(nth))
    }

    /// The transaction of one of the segment's batches, unless that was committed.
    pub fn abort_of(&self, header: &BatchHeader) -> Option<Aborted> {
        let overlapping = self.aborted_in(header.base_offset..header.next_offset());
        overlapping.into_iter().find(|it| it.has(header))
    }

    /// The aborted and undecided transactions that overlap `offsets`.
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
