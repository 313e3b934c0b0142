//! Uploads one segment: its parts, then its index, then the entry that commits it.
//!
//! An upload is a range of offsets, not a file, because replicas roll their segments at different
//! offsets. A new leader first uploads the rest of the segment in which its predecessor stopped.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::MemoryShare;
use remote_log::{
    Aborted, Block, RemoteChange, RemoteSegment, SegmentIndex, SegmentName, StoreError,
    encode_object,
};
use runtime::Mutant;
use runtime::task::{self, Class, Task};
use runtime::time::{Instant, sleep};
use storage::log::{AbortedTransaction, ReadBatches, ReadRequest};

use super::bucket::Bucket;
use super::tiering::{BLOCK_BYTES, Tiering};
use crate::aborted::AbortQuery;
use crate::read::ReadError;
use crate::shard::Partition;

/// The size of one read of the log; a synced write may queue behind it.
const READ_BYTES: usize = BLOCK_BYTES / 4;
/// Unless uploads lag, each read is followed by a pause of this many times its duration.
const PAUSE_FACTOR: u32 = 2;
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum UploadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// One attempt.
struct Upload<'a> {
    tiering: Tiering<'a>,
    partition: &'a Rc<Partition>,
    bucket: Bucket,
    dir: String,
    is_lagging: bool,
    index: SegmentIndex,
    /// The next offset to read.
    offset: i64,
    has_transactions: bool,
    /// The parts on their way to the store, oldest first.
    writes: VecDeque<Task<Result<(), StoreError>>>,
}

impl Tiering<'_> {
    /// Uploads `offsets`, which are stable and end at a batch boundary. Returns whether the
    /// segment was committed.
    pub(super) async fn upload(
        self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        offsets: Range<i64>,
        is_lagging: bool,
    ) -> bool {
        let Some((bucket, dir)) = self.locate(partition.id) else { return false };
        let (base_offset, end_offset, id) = (offsets.start, offsets.end, runtime::random::u64());
        let name = SegmentName { base_offset, end_offset, leader_epoch, id };
        let (blocks, aborted, epochs) = Default::default();
        let mut upload = Upload {
            tiering: self,
            partition,
            bucket,
            dir,
            is_lagging,
            index: SegmentIndex { name, blocks, aborted, epochs },
            offset: base_offset,
            has_transactions: false,
            writes: VecDeque::new(),
        };
        let written = upload.write_objects().await;
        // The collection that follows a failure must see these parts.
        for write in upload.writes {
            let _ = write.await;
        }
        if Mutant::DeleteBeforeUploadCommits.is_on() {
            self.release_local(partition, end_offset);
        }
        let segment = match written {
            Ok(segment) => segment,
            Err(UploadError::Read(error @ (ReadError::Corrupt | ReadError::Storage))) => {
                if self.shard.unreadable_segment_log.is_due(LOG_INTERVAL) {
                    let partition = partition.name();
                    tracing::warn!(partition, ?offsets, %error, "failed to upload a segment; will retry");
                }
                return false;
            }
            // The bucket has reported it, or the records or the leadership are gone.
            Err(_) => return false,
        };
        let add = |version, log_start| RemoteChange::Add { version, log_start, segment };
        let is_committed = self.commit(partition, leader_epoch, add).await;
        if is_committed {
            self.shard.metrics.remote_uploaded_segments.add(1);
            self.shard.metrics.remote_uploaded_bytes.add(segment.bytes.into());
            tracing::debug!(partition = partition.name(), %name, "uploaded a segment");
        }
        is_committed
    }
}

impl Upload<'_> {
    async fn write_objects(&mut self) -> Result<RemoteSegment, UploadError> {
        let name = self.index.name;
        let mut part = 0;
        while self.offset < name.end_offset {
            self.start_part(part).await?;
            part += 1;
        }
        while let Some(write) = self.writes.pop_front() {
            write.await?;
        }
        if self.has_transactions && !Mutant::AbortsNotUploaded.is_on() {
            self.index.aborted = self.aborted().await?;
        }
        let index = encode_object(&self.index);
        let index_bytes = u32::try_from(index.len()).unwrap_or(u32::MAX);
        self.bucket.put(&name.index_key(&self.dir), vec![index]).await?;
        self.bucket.verify_identity().await?;
        let blocks = self.index.blocks.iter();
        let bytes = blocks.clone().fold(0, |sum: u32, block| sum.saturating_add(block.bytes));
        let max_timestamp = blocks.map(|block| block.max_timestamp).fold(-1, i64::max);
        let now_ms = self.tiering.shard.clock_ms();
        let largest_ms = if max_timestamp >= 0 { max_timestamp } else { now_ms };
        Ok(RemoteSegment { name, bytes, index_bytes, max_timestamp, largest_ms })
    }

    /// Reads the next part and starts writing it.
    async fn start_part(&mut self, part: u32) -> Result<(), UploadError> {
        const WRITES_MAX: usize = 4;
        if self.writes.len() >= WRITES_MAX
            && let Some(oldest) = self.writes.pop_front()
        {
            oldest.await?;
        }
        let shard = self.tiering.shard;
        let permit = shard.tiering.parts.acquire(1).await;
        let memory = shard.node.memory.reserve(MemoryShare::Remote, shard.tiering.part_bytes);
        let (mut chunks, mut bytes) = (Vec::new(), 0);
        while bytes < shard.tiering.part_bytes && self.offset < self.index.name.end_offset {
            let block = self.read_block(part, bytes as u32, &mut chunks).await?;
            bytes += block.bytes as usize;
            self.index.blocks.push(block);
        }
        let rate = || shard.settings().remote.copy_bytes_per_second / shard.count as u64;
        shard.tiering.upload_throttle.admit(bytes, rate).await;
        let (bucket, key) = (self.bucket.clone(), self.index.name.part_key(&self.dir, part));
        self.writes.push_back(task::spawn(Class::Background, async move {
            let _held = (permit, memory);
            bucket.put(&key, chunks).await
        }));
        Ok(())
    }

    /// Adds the batches of the next block to `chunks`.
    async fn read_block(
        &mut self,
        part: u32,
        position: u32,
        chunks: &mut Vec<Bytes>,
    ) -> Result<Block, ReadError> {
        let end = self.index.name.end_offset;
        let mut block =
            Block { end_offset: end, max_timestamp: -1, part, position, bytes: 0, crc: 0 };
        while (block.bytes as usize) < BLOCK_BYTES && self.offset < end {
            let began = Instant::now();
            let read = self.read().await?;
            for header in record::batches(&read.bytes).map_while(Result::ok).map(|it| it.header) {
                block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
                self.has_transactions |= header.is_transactional();
                let (epoch, epochs) = (header.partition_leader_epoch, &mut self.index.epochs);
                if epochs.last().is_none_or(|(last, _)| *last < epoch) {
                    epochs.push((epoch, header.base_offset.max(self.offset)));
                }
            }
            block.crc = record::crc32c_append(block.crc, &read.bytes);
            block.bytes += read.bytes.len() as u32;
            self.offset = read.next_offset.min(end);
            chunks.push(read.bytes);
            match self.is_lagging {
                true => task::yield_now().await,
                false => sleep(began.elapsed() * PAUSE_FACTOR).await,
            }
        }
        Ok(Block { end_offset: self.offset, ..block })
    }

    /// The next verified batches, from another replica if the local ones are corrupt.
    async fn read(&self) -> Result<ReadBatches, ReadError> {
        let (shard, partition, name) = (self.tiering.shard, self.partition, self.index.name);
        if !self.tiering.leads_in(partition, name.leader_epoch) {
            return Err(ReadError::NotLeader);
        }
        let (offset, offset_end) = (self.offset, name.end_offset);
        let request =
            ReadRequest { offset, bytes_max: READ_BYTES, min_one_batch: true, offset_end };
        let read = match shard.reader().read_segments(partition, request).await {
            Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => {
                shard.events().read_elsewhere(partition.id, request, failed).await?
            }
            read => read?,
        };
        // An empty read is never a gap here: skipping it would drop records from both tiers.
        if read.next_offset > offset { Ok(read) } else { Err(ReadError::Storage) }
    }

    async fn aborted(&self) -> Result<Vec<Aborted>, ReadError> {
        let (shard, id, name) = (self.tiering.shard, self.partition.id, self.index.name);
        let query = AbortQuery { offsets: name.base_offset..name.end_offset, must_be_stable: true };
        let found = match shard.aborts().for_peer(id, &query).await {
            Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => {
                shard.events().aborted_elsewhere(id, query, failed).await?
            }
            found => found?,
        };
        let convert = |it: AbortedTransaction| Aborted {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            last_stable_offset: it.last_stable_offset,
        };
        Ok(found.into_iter().map(convert).collect())
    }
}
