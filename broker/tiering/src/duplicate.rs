//! Proves that an unlisted upload holds only records that the partition has elsewhere.
//!
//! The offsets and the leader epoch of an upload prove nothing: a fork of the cluster uses the same
//! ones for other records. So the checksums in its index are compared with the partition's own
//! batches. The upload's parts are read only if it has no valid index.

use std::ops::Range;
use std::rc::Rc;

use local_store::log::{ReadBatches, ReadRequest};
use remote_log::{SegmentIndex, SegmentName, StoreError};
use replica::{Partition, PartitionReader};

use crate::bucket::Bucket;
use crate::limits::BLOCK_BYTES;
use crate::reindex::Reindexer;
use crate::state::RemoteState;

/// Reads a partition's batches from either tier, past the caches.
pub(crate) struct OwnRecords<'a> {
    reader: &'a PartitionReader,
    reindexer: &'a Reindexer,
    partition: &'a Rc<Partition>,
    bucket: &'a Bucket,
    dir: &'a str,
    /// The index of the remote segment that was read last.
    index: Option<SegmentIndex>,
}

impl<'a> OwnRecords<'a> {
    pub fn new(
        reader: &'a PartitionReader,
        reindexer: &'a Reindexer,
        partition: &'a Rc<Partition>,
        bucket: &'a Bucket,
        dir: &'a str,
    ) -> OwnRecords<'a> {
        OwnRecords { reader, reindexer, partition, bucket, dir, index: None }
    }

    /// Whether the partition has the batches of an upload that ends at or before its high watermark.
    /// Blocks that begin before the log start offset cannot be compared, and count as expired.
    pub async fn include(&mut self, upload: &SegmentIndex) -> Result<bool, StoreError> {
        let mut base_offset = upload.name.base_offset;
        for block in &upload.blocks {
            let offsets = std::mem::replace(&mut base_offset, block.end_offset)..block.end_offset;
            let is_expired = offsets.start < self.partition.state().earliest_offset();
            if block.bytes > 0 && !is_expired && !self.has_block(offsets, block.crc).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// [`OwnRecords::include`] for an upload without a valid index. It may have been interrupted,
    /// or may have lost its index and hold the last valid copy of a batch.
    pub async fn include_parts(&mut self, name: SegmentName) -> Result<bool, StoreError> {
        let index = self.reindexer.index_of_parts(self.bucket, self.dir, name).await?;
        self.include(&index).await
    }

    /// Whether the batches at `offsets` have this CRC-32C. A batch in which the log start offset lies may
    /// have lost its front in either copy, so its block counts as expired.
    async fn has_block(
        &mut self,
        mut offsets: Range<i64>,
        expected: u32,
    ) -> Result<bool, StoreError> {
        let mut crc = 0;
        while !offsets.is_empty() {
            let is_local = offsets.start >= self.partition.state().log_start_offset();
            let read = match is_local {
                true => Some(self.read_local(offsets.clone()).await?),
                false => self.read_remote(offsets.start).await?,
            };
            let Some(ReadBatches { bytes, next_offset }) = read else { return Ok(false) };
            let mut position = 0;
            for header in record::batches(&bytes).map_while(Result::ok).map(|it| it.header) {
                if header.next_offset() > offsets.start && header.base_offset < offsets.end {
                    if header.base_offset < self.partition.state().earliest_offset() {
                        return Ok(true);
                    }
                    crc = record::crc32c_append(crc, &bytes[position..position + header.size]);
                }
                position += header.size;
            }
            offsets.start = next_offset;
        }
        Ok(crc == expected)
    }

    async fn read_local(&self, offsets: Range<i64>) -> Result<ReadBatches, StoreError> {
        let (offset, offset_end) = (offsets.start, offsets.end);
        let request =
            ReadRequest { offset, bytes_max: BLOCK_BYTES / 4, min_one_batch: true, offset_end };
        match self.reader.read_segments(self.partition, request).await {
            Ok(read) if read.next_offset > offset => Ok(read),
            // They may be flushed or repaired soon.
            _ => Err(StoreError::Failed(format!("offset {offset} is not in a readable segment"))),
        }
    }

    /// The block that holds `offset`.
    async fn read_remote(&mut self, offset: i64) -> Result<Option<ReadBatches>, StoreError> {
        let listed = {
            let state = self.partition.state();
            state.remote().and_then(|remote| remote.find(offset)).map(|it| it.name)
        };
        let Some(name) = listed else { return Ok(None) };
        if self.index.as_ref().is_none_or(|index| index.name != name) {
            self.index = self.bucket.read_index(self.dir, name).await?;
        }
        let Some(index) = &self.index else { return Ok(None) };
        let block = index.blocks[index.block_of(offset)];
        if block.bytes == 0 {
            return Ok(None);
        }
        let bytes = self.bucket.read_block(self.dir, name, block).await?;
        Ok(bytes.map(|bytes| ReadBatches { bytes, next_offset: block.end_offset }))
    }
}
