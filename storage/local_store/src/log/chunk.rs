//! The unit of the read cache: consecutive, verified batches of one segment, from one read.

use bytes::Bytes;
use record::BatchHeader;
use runtime::task::yield_if_slice_used;

use super::read::{ReadBatches, ReadRequest};

/// A search for an offset passes at most this many batches.
const INDEX_INTERVAL_BATCHES: usize = 128;

/// Immutable once it is built.
pub(super) struct Chunk {
    bytes: Bytes,
    pub next_offset: i64,
    /// The size of the batch after the chunk, or 0 if it is unknown.
    pub next_batch_bytes: usize,
    /// The cache's clock when it allocated the buffer.
    pub allocated_at: u64,
    /// The memory that any slice of the chunk keeps alive.
    pub allocation_bytes: usize,
    /// The base offsets and positions of some batches.
    index: Vec<(i64, usize)>,
}

impl Chunk {
    pub async fn new(
        batches: ReadBatches,
        next_batch_bytes: usize,
        allocated_at: u64,
        allocation_bytes: usize,
    ) -> Chunk {
        let ReadBatches { bytes, next_offset } = batches;
        let mut index = Vec::new();
        for (position, header) in headers(&bytes, 0).step_by(INDEX_INTERVAL_BATCHES).skip(1) {
            index.push((header.base_offset, position));
            yield_if_slice_used().await;
        }
        Chunk { bytes, next_offset, next_batch_bytes, allocated_at, allocation_bytes, index }
    }

    /// The batches that `request` asks for, without a copy.
    pub fn select(&self, request: &ReadRequest) -> ReadBatches {
        let start = self.position_of(request.offset);
        let first = headers(&self.bytes, start).next().map(|(_, header)| header);
        let first_bytes = if request.min_one_batch { first.map_or(0, |it| it.size) } else { 0 };
        let end_max = start.saturating_add(request.bytes_max.max(first_bytes));
        let fits = |base_offset, end| base_offset < request.offset_end && end <= end_max;

        // The walk begins one entry early, because the last batch that fits gives the next offset.
        let entries = self.index.partition_point(|(offset, position)| fits(*offset, *position));
        let from = entries.checked_sub(2).map_or(start, |at| self.index[at].1.max(start));
        let ends = headers(&self.bytes, from).map(|(at, header)| (at + header.size, header));
        let last_fitting = ends.take_while(|(end, header)| fits(header.base_offset, *end)).last();

        match last_fitting {
            Some((end, last)) => {
                ReadBatches { bytes: self.bytes.slice(start..end), next_offset: last.next_offset() }
            }
            None => ReadBatches { bytes: Bytes::new(), next_offset: request.offset },
        }
    }

    /// The position of the batch that contains `offset` or is the first after it.
    fn position_of(&self, offset: i64) -> usize {
        let entries = self.index.partition_point(|(base_offset, _)| *base_offset <= offset);
        let from = entries.checked_sub(1).map_or(0, |at| self.index[at].1);
        let found = headers(&self.bytes, from).find(|(_, header)| header.last_offset() >= offset);
        found.map_or(self.bytes.len(), |(position, _)| position)
    }
}

/// The batches from `position` on, each with its position.
fn headers(bytes: &[u8], position: usize) -> impl Iterator<Item = (usize, BatchHeader)> {
    let at =
        |position: usize| Some((position, BatchHeader::parse_prefix(&bytes[position..]).ok()?));
    std::iter::successors(at(position), move |(position, header)| at(position + header.size))
}
