//! The one copy of an extent's batches. The disk, the Raft log and the tail cache share it.

use bytes::Bytes;
use metadata::PartitionId;
use runtime::fs::{ALIGNMENT, AlignedBuf, SLAB_BYTES, SlabRemainders};

use crate::format::entry::{self, ITEM_HEADER_BYTES};

/// Smaller buffers do not come from slabs, which a long-lived batch would pin.
const SLAB_BUFFER_BYTES_MIN: usize = 32 << 10;

/// The payload of a run, whose batches are aligned in memory as they will be in their segment.
#[derive(Clone)]
pub(super) struct ExtentBuffer {
    pub payload: Bytes,
}

impl ExtentBuffer {
    /// `fill` appends whole batches of `bytes` in all, which belong at `position`.
    pub fn new(
        slabs: &mut SlabRemainders,
        partition: PartitionId,
        position: usize,
        bytes: usize,
        fill: impl FnOnce(&mut AlignedBuf),
    ) -> ExtentBuffer {
        let skew = (position + ALIGNMENT - ITEM_HEADER_BYTES) % ALIGNMENT;
        let mut buffer = match skew + ITEM_HEADER_BYTES + bytes {
            bytes @ SLAB_BUFFER_BYTES_MIN..=SLAB_BYTES => slabs.cut(bytes),
            bytes => AlignedBuf::with_capacity(bytes),
        };
        buffer.resize(skew);
        buffer.extend_from_slice(&entry::run_header(partition, bytes));
        fill(&mut buffer);
        ExtentBuffer { payload: buffer.freeze().slice(skew..) }
    }

    /// All batches in one piece.
    pub fn extent(&self) -> Bytes {
        self.payload.slice(ITEM_HEADER_BYTES..)
    }

    pub fn batches(&self) -> Vec<Bytes> {
        entry::items(&self.payload).flatten().map(|item| item.body).collect()
    }

    /// The CRC-32C of the payload, derived from those of its batches, which were verified.
    pub fn checksum(&self) -> u32 {
        let add = |sum, batch: &Bytes| record::crc32c_append_batch(sum, batch);
        self.batches().iter().fold(record::crc32c(&self.payload[..ITEM_HEADER_BYTES]), add)
    }
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;
    use record::{BatchBuilder, COMBINED_BYTES_MIN};

    use super::*;

    #[test]
    fn the_batches_are_aligned_like_their_position_and_the_checksum_is_that_of_the_payload() {
        let batches = [10, COMBINED_BYTES_MIN, 10].map(|bytes| {
            let mut batch = BatchBuilder::new();
            batch.push(1_000, None, Some(&vec![7; bytes]), &[]).unwrap();
            batch.finish().unwrap().to_vec()
        });
        let (id, all) = (PartitionId { topic: TopicId([1; 16]), index: 0 }, batches.concat());
        for position in [0, 27, 28, 4_095, 70_000] {
            let fill = |buffer: &mut AlignedBuf| buffer.extend_from_slice(&all);
            let slabs = &mut SlabRemainders::new(1);
            let buffer = ExtentBuffer::new(slabs, id, position, all.len(), fill);
            assert_eq!(buffer.extent().as_ptr() as usize % ALIGNMENT, position % ALIGNMENT);
            assert_eq!(buffer.batches(), batches);
            assert_eq!(buffer.checksum(), record::crc32c(&buffer.payload));
        }
    }
}
