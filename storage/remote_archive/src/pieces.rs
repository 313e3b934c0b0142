//! Reads a chain in order and with read-ahead: verified batches, and the offsets that are lost.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use record::BatchHeader;
use remote_log::{Aborted, CorruptObject, ObjectStore, SegmentIndex};

use crate::chain::{Chain, Run};
use crate::objects::{ArchiveError, Read, decode};

/// Blocks that are requested ahead of the reader.
const BLOCKS_AHEAD_MAX: usize = 8;

/// A verified batch.
pub(crate) struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
    index: Arc<SegmentIndex>,
}

impl Batch {
    /// Whether it holds records of a transaction, and not its marker.
    pub fn is_transactional_data(&self) -> bool {
        let header = &self.header;
        header.is_transactional() && !header.is_control() && header.records_count > 0
    }

    /// Its transaction, unless that was committed.
    pub fn abort(&self) -> Option<Aborted> {
        self.index.abort_of(&self.header)
    }
}

/// What follows in a partition.
pub(crate) enum Piece {
    Batch(Batch),
    /// `error` is `None` for a gap of the chain.
    Lost {
        offsets: Range<i64>,
        error: Option<ArchiveError>,
    },
}

/// A block, and the offsets to take from it.
struct Wanted {
    index: Arc<SegmentIndex>,
    nth: usize,
    offsets: Range<i64>,
    key: String,
}

pub(crate) struct Pieces<'a> {
    store: &'a dyn ObjectStore,
    /// The runs whose index is not read yet.
    runs: &'a [Run],
    end_offset: i64,
    /// The blocks that are not requested yet.
    wanted: VecDeque<Wanted>,
    requested: VecDeque<(Wanted, Read<'a>)>,
    /// The current block, with its unread batches.
    current: Option<(Wanted, Bytes)>,
    offset: i64,
}

impl<'a> Pieces<'a> {
    /// Begins at the batch that holds `offset`.
    pub fn new(store: &'a dyn ObjectStore, chain: &'a Chain, offset: i64) -> Self {
        let runs = &chain.runs[chain.runs.partition_point(|run| run.offsets.end <= offset)..];
        let (wanted, requested, current) = Default::default();
        Pieces { store, runs, end_offset: chain.end_offset, wanted, requested, current, offset }
    }

    /// The offset after the last piece.
    pub fn offset(&self) -> i64 {
        self.offset
    }

    /// `None` at the end of the chain.
    pub fn next_piece(&mut self) -> Result<Option<Piece>, ArchiveError> {
        loop {
            if let Some(batch) = self.next_in_block()? {
                return Ok(Some(Piece::Batch(batch)));
            }
            self.request_ahead()?;
            let next = self.requested.front().map_or(self.end_offset, |it| it.0.offsets.start);
            if next > self.offset {
                return Ok(Some(self.lose_until(next, None)));
            }
            let Some((wanted, read)) = self.requested.pop_front() else { return Ok(None) };
            let block = wanted.index.blocks[wanted.nth];
            match read.decode(|bytes| block.verify(&bytes).map(|()| bytes)) {
                Ok(bytes) => self.current = Some((wanted, bytes)),
                Err(error) if error.is_data_loss() => {
                    return Ok(Some(self.lose_until(wanted.offsets.end, Some(error))));
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn lose_until(&mut self, end: i64, error: Option<ArchiveError>) -> Piece {
        Piece::Lost { offsets: std::mem::replace(&mut self.offset, end)..end, error }
    }

    fn next_in_block(&mut self) -> Result<Option<Batch>, ArchiveError> {
        while let Some((wanted, rest)) = self.current.as_mut().filter(|it| !it.1.is_empty()) {
            let Ok(header) = BatchHeader::parse(rest) else {
                let (key, source) = (wanted.key.clone(), CorruptObject::Malformed);
                return Err(ArchiveError::Corrupt { key, source });
            };
            let bytes = rest.split_to(header.size);
            if header.next_offset() > self.offset {
                self.offset = header.next_offset();
                return Ok(Some(Batch { header, bytes, index: wanted.index.clone() }));
            }
        }
        Ok(None)
    }

    fn request_ahead(&mut self) -> Result<(), ArchiveError> {
        while self.requested.len() < BLOCKS_AHEAD_MAX {
            if let Some(wanted) = self.wanted.pop_front() {
                let range = wanted.index.blocks[wanted.nth].range();
                let read = Read::request(self.store, &wanted.key, Some(range));
                self.requested.push_back((wanted, read));
                continue;
            }
            let Some(run) = self.runs.split_off_first() else { break };
            let (index, start) = (index_of(self.store, run)?, run.offsets.start.max(self.offset));
            for nth in index.block_of(start)..index.block_of(run.offsets.end) {
                let (offsets, part) = (index.offsets_of(nth), index.blocks[nth].part);
                let (offsets, key) =
                    (offsets.start.max(start)..offsets.end, run.name.part_key(&run.dir, part));
                self.wanted.push_back(Wanted { index: index.clone(), nth, offsets, key });
            }
        }
        Ok(())
    }
}

pub(crate) fn index_of(
    store: &dyn ObjectStore,
    run: &Run,
) -> Result<Arc<SegmentIndex>, ArchiveError> {
    if let Some(index) = &run.rebuilt {
        return Ok(index.clone());
    }
    let key = run.name.index_key(&run.dir);
    let parse = |bytes: Bytes| SegmentIndex::decode(&bytes, run.name).map(Arc::new);
    decode(store, &key, parse)
}
