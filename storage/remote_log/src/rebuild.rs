//! Rebuilds the index of a remote segment from its parts.
//!
//! Without the checksums of the blocks, a batch counts if its own checksum matches and a neighbour
//! or an end of the segment confirms its base offset, which that checksum does not cover. All other
//! offsets become lost blocks. An upload ends its part at lost offsets, so a gap between two
//! adjacent batches of a part is one that compaction left.

use bytes::Bytes;
use record::{BatchHeader, BatchView};

use crate::index::{Block, SegmentIndex};
use crate::outcomes::Outcomes;
use crate::segment::SegmentName;

/// The numbers of the parts among the names in a segment's directory, in order.
pub fn part_numbers(names: &[String]) -> Vec<u32> {
    let mut numbers: Vec<u32> =
        names.iter().filter_map(|name| name.strip_suffix(".log")?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}

/// The content of a part, and how far it has been examined.
pub struct Part {
    number: u32,
    bytes: Bytes,
    position: usize,
    /// Whether a valid batch ends at `position`.
    follows_valid: bool,
}

impl Part {
    /// The whole object of the part with this number.
    pub fn new(number: u32, bytes: Bytes) -> Part {
        Part { number, bytes, position: 0, follows_valid: false }
    }
}

/// Receives the parts of a segment in order.
pub struct IndexRebuild {
    index: SegmentIndex,
    block_bytes: usize,
    /// The offset after the last block.
    offset: i64,
}

impl IndexRebuild {
    /// A block ends at the first batch boundary after `block_bytes`.
    pub fn new(name: SegmentName, block_bytes: usize) -> IndexRebuild {
        IndexRebuild { index: SegmentIndex::new(name), block_bytes, offset: name.base_offset }
    }

    /// The offset up to which the segment has been examined.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// Examines the next batch of `part`. Returns false if there is none.
    pub fn step(&mut self, part: &mut Part, outcomes: &mut Outcomes) -> bool {
        // After an invalid length, the next batch cannot be told from one inside a record's value.
        let Ok(batch) = BatchView::parse(&part.bytes[part.position..]) else { return false };
        let (header, position) = (batch.header, part.position);
        part.position += header.size;
        let next = BatchHeader::parse_prefix(&part.bytes[part.position..]).ok();
        let follows_valid = part.follows_valid;
        part.follows_valid = batch.verify_crc().is_ok()
            && self.is_in_place(&header, follows_valid, next.map(|next| next.base_offset));
        if part.follows_valid {
            if !follows_valid {
                self.lose_until(header.base_offset, outcomes);
            }
            outcomes.apply(&header, batch.bytes());
            self.push(&batch, part.number, position as u32);
        }
        true
    }

    fn is_in_place(&self, header: &BatchHeader, follows_valid: bool, next: Option<i64>) -> bool {
        let (name, base, end) = (self.index.name, header.base_offset, header.next_offset());
        // The first batch may contain the log start offset.
        let begins_early = base < self.offset;
        if !(self.offset..name.end_offset).contains(&header.last_offset())
            || (begins_early && !self.index.blocks.is_empty())
        {
            return false;
        }
        base == self.offset
            || match next {
                Some(next) => next == end || (follows_valid && next > end),
                None => end == name.end_offset || begins_early,
            }
    }

    fn push(&mut self, batch: &BatchView<'_>, part: u32, position: u32) {
        let (header, blocks) = (&batch.header, &mut self.index.blocks);
        let has_room = |last: &Block| {
            (1..self.block_bytes).contains(&(last.bytes as usize))
                && (last.part, last.range().end) == (part, position.into())
        };
        let mut block = blocks.pop_if(|last| has_room(last)).unwrap_or(Block::at(part, position));
        block.extend(header, batch.bytes());
        blocks.push(block);
        self.index.note_epoch(header, self.offset);
        self.offset = header.next_offset();
    }

    fn lose_until(&mut self, end_offset: i64, outcomes: &mut Outcomes) {
        if end_offset > self.offset {
            outcomes.lose(self.offset);
            self.index.push_lost(end_offset);
            self.offset = end_offset;
        }
    }

    /// The index without its aborted transactions, whose markers may be in later segments.
    pub fn finish(mut self, outcomes: &mut Outcomes) -> SegmentIndex {
        self.lose_until(self.index.name.end_offset, outcomes);
        self.index
    }
}

#[cfg(test)]
mod tests {
    use record::{BatchBuilder, EndTxnMarker, ProducerFields};

    use super::*;
    use crate::Aborted;

    /// One batch per character from offset 10 on: `.` is plain, `a` and `b` are transactional, `A`
    /// aborts, `C` commits `a`, `_` is a gap, and `|` ends a part.
    fn parts(log: &str) -> Vec<Vec<u8>> {
        let mut offsets = 10..;
        let mut batch = |kind: char| {
            let marker = |commit| EndTxnMarker { commit, coordinator_epoch: 0 }.batch(1, 0, 0);
            let producer_id = if kind == 'b' { 2 } else { 1 };
            let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence: 0 };
            let mut data = BatchBuilder::new().producer(producer).transactional(kind != '.');
            data.push(0, None, Some(b"v"), &[]).unwrap();
            let mut bytes = match kind {
                'A' | 'C' => marker(kind == 'C').unwrap(),
                _ => data.finish().unwrap().to_vec(),
            };
            record::stamp(&mut bytes, offsets.next().unwrap(), 0);
            if kind == '_' { Vec::new() } else { bytes }
        };
        log.split('|').map(|part| part.chars().flat_map(&mut batch).collect()).collect()
    }

    fn rebuild(parts: &[Vec<u8>], end_offset: i64) -> SegmentIndex {
        let name = SegmentName { base_offset: 10, end_offset, leader_epoch: 0, id: 0 };
        let (mut rebuild, mut outcomes) =
            (IndexRebuild::new(name, 100), Outcomes::until(end_offset));
        for (number, bytes) in (0..).zip(parts) {
            let mut part = Part::new(number, bytes.clone().into());
            while rebuild.step(&mut part, &mut outcomes) {}
        }
        let index = rebuild.finish(&mut outcomes);
        SegmentIndex { aborted: outcomes.finish(), ..index }
    }

    fn lost(index: &SegmentIndex) -> Vec<i64> {
        index.lost().flatten().collect()
    }

    #[test]
    fn intact_parts_give_blocks_that_verify_and_the_aborted_transactions() {
        let parts = parts("aC.a|.A_..");
        let index = rebuild(&parts, 19);
        for block in &index.blocks {
            let range = block.range().start as usize..block.range().end as usize;
            assert_eq!(block.verify(&parts[block.part as usize][range]), Ok(()));
        }
        assert_eq!(Vec::from_iter(index.blocks.iter().map(|it| it.end_offset)), [12, 14, 16, 19]);
        let aborted =
            Aborted { producer_id: 1, first_offset: 13, last_offset: 15, last_stable_offset: 16 };
        assert_eq!((lost(&index), index.aborted), (vec![], vec![aborted]));
    }

    #[test]
    fn a_later_commit_does_not_decide_a_transaction_that_was_open_at_a_lost_part() {
        let index = rebuild(&parts("ab|__|aCb"), 17);
        assert_eq!(lost(&index), [12, 13]);
        let undecided = [(1, 10, 12), (2, 11, 12), (2, 16, i64::MAX)];
        assert_eq!(
            index.aborted,
            undecided.map(|(id, first, at)| Aborted::undecided(id, first, at))
        );
    }

    #[test]
    fn no_flipped_bit_moves_a_batch_or_commits_an_aborted_one() {
        let valid = parts(".aA|aC.");
        let all = valid.concat();
        let without_epoch = |batch: &[u8]| [&batch[..12], &batch[16..]].concat();
        let originals: Vec<_> = record::batches(&all).map(|it| it.unwrap()).collect();
        for (nth, bit) in (0..2).flat_map(|nth| (0..valid[nth].len() * 8).map(move |it| (nth, it)))
        {
            let mut parts = valid.clone();
            parts[nth][bit / 8] ^= 1 << (bit % 8);
            let index = rebuild(&parts, 16);
            assert!(lost(&index).len() <= 3, "part {nth}, bit {bit}: {:?}", lost(&index));
            for block in index.blocks.iter().filter(|block| !block.is_lost()) {
                let range = block.range().start as usize..block.range().end as usize;
                for batch in record::batches(&parts[block.part as usize][range]).flatten() {
                    let offset = batch.header.base_offset;
                    let original = originals[offset as usize - 10].bytes();
                    assert_eq!(without_epoch(batch.bytes()), without_epoch(original));
                    assert!(offset != 11 || index.abort_of(&batch.header).is_some());
                }
            }
        }
    }
}
