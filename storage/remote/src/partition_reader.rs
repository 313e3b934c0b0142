//! Reads the uploaded batches of one partition in order, with read-ahead.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use record::BatchHeader;
use remote_log::{Block, CorruptObject, ObjectStore, Response, SegmentIndex, SegmentName};

use crate::archive::{Archive, ArchiveError, ArchivedPartition, decode};
use crate::side_store::SideStore;

/// Blocks that are requested ahead of the reader.
const BLOCKS_AHEAD_MAX: usize = 8;

/// The verified batches of an [`ArchivedPartition`].
pub struct PartitionReader<'a> {
    archive: &'a Archive,
    store: &'a SideStore,
    name: &'a str,
    dir: &'a str,
    /// The uploads whose index is not read yet.
    segments: &'a [(SegmentName, Range<i64>)],
    /// The blocks that are not requested yet, with the keys of their parts.
    blocks: VecDeque<(String, Block)>,
    requested: VecDeque<(String, Block, Response<Bytes>)>,
    /// The unread batches of the current block, and the key of its part.
    current: (String, Bytes),
    /// Batches that end before this offset are skipped.
    offset: i64,
}

impl<'a> PartitionReader<'a> {
    pub(crate) fn new(archive: &'a Archive, partition: &'a ArchivedPartition, offset: i64) -> Self {
        let skipped = partition.segments.partition_point(|(_, offsets)| offsets.end <= offset);
        PartitionReader {
            archive,
            store: &archive.store,
            name: &partition.name,
            dir: &partition.dir,
            segments: &partition.segments[skipped..],
            blocks: VecDeque::new(),
            requested: VecDeque::new(),
            current: Default::default(),
            offset: offset.max(partition.start_offset),
        }
    }

    /// The next batch, or `None` after the last.
    pub fn next_batch(&mut self) -> Result<Option<Bytes>, ArchiveError> {
        loop {
            let (key, rest) = &mut self.current;
            if !rest.is_empty() {
                let header = BatchHeader::parse(rest).ok().filter(|it| it.size <= rest.len());
                let source = CorruptObject::Malformed;
                let header =
                    header.ok_or_else(|| ArchiveError::Corrupt { key: key.clone(), source })?;
                let batch = rest.split_to(header.size);
                if header.next_offset() > self.offset {
                    self.offset = header.next_offset();
                    return Ok(Some(batch));
                }
                continue;
            }
            self.request_ahead()?;
            let Some((key, block, response)) = self.requested.pop_front() else { return Ok(None) };
            let response = self.store.wait(response);
            if let Err(error) = decode(&key, response.clone(), |bytes| block.verify(bytes)) {
                if block.end_offset > self.offset {
                    let (first, last) = (self.offset, block.end_offset - 1);
                    self.archive
                        .skip(&format!("offsets {first} to {last} of {}", self.name), error)?;
                    self.offset = block.end_offset;
                }
                continue;
            }
            self.current = (key, response.unwrap_or_default());
        }
    }

    fn request_ahead(&mut self) -> Result<(), ArchiveError> {
        while self.requested.len() < BLOCKS_AHEAD_MAX {
            if let Some((key, block)) = self.blocks.pop_front() {
                let response = self.store.get(&key, Some(block.range()));
                self.requested.push_back((key, block, response));
                continue;
            }
            let Some((name, offsets)) = self.segments.split_off_first() else { break };
            let key = name.index_key(self.dir);
            let response = self.store.wait(self.store.get(&key, None));
            let index = decode(&key, response, |bytes| SegmentIndex::decode(bytes, *name))?;
            let blocks = &index.blocks[index.block_of(offsets.start.max(self.offset))..];
            self.blocks.extend(blocks.iter().map(|it| (name.part_key(self.dir, it.part), *it)));
        }
        Ok(())
    }
}
