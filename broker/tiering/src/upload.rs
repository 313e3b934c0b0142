//! Uploads one segment: its parts, then its index, then the entry that commits it.
//!
//! An upload is a range of offsets, not a file, because replicas roll their segments at different
//! offsets. A new leader first uploads the rest of the segment in which its predecessor stopped.
//!
//! Records that no replica can read (`salvage.rs`) become lost blocks of the index, so that they do
//! not keep all later segments on the drive. The local copy may be deleted afterwards, so they must
//! be unreadable when they are found, after a delay, and again before the index is written.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::{Images, LogRateLimiter, MemoryShare, ShardContext};
use local_store::log::AbortedTransaction;
use metadata::FormatVersion;
use remote_log::{
    Aborted, BackupNote, Block, GenerationName, Layout, Outcomes, RemoteChange, RemoteSegment,
    SegmentIndex, SegmentName, StoreError, encode_object,
};
use replica::{AbortLookup, AbortQuery, Partition, ReadError};
use runtime::Mutant;
use runtime::fs::IoClass;
use runtime::sync::Semaphore;
use runtime::task::{self, Class, Task};
use runtime::time::sleep;

use crate::backup::Job;
use crate::changes::Changes;
use crate::limits::{BLOCK_BYTES, PARTS_MAX, STEADY_PARTS, Throttle};
use crate::object_writer::ObjectWriter;
use crate::omissions::Omission;
use crate::purge::without_records_before;
use crate::salvage::{Salvage, Salvaged};
use crate::schedule::Schedule;
use crate::store::Store;
use crate::window::Window;

/// How long an upload waits for the first corruption that it meets to go away.
const LOSS_DELAY: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum UploadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// What an upload has read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Uploaded {
    pub bytes: u64,
    /// Some offsets have no record.
    pub has_gaps: bool,
    /// See [`BackupNote::last_batch`].
    pub last_batch: Option<(i32, u32)>,
}

/// One attempt.
struct Upload<'a> {
    uploader: &'a Uploader,
    partition: &'a Rc<Partition>,
    writer: Rc<ObjectWriter>,
    dir: String,
    index: SegmentIndex,
    /// The next offset to read.
    offset: i64,
    /// The number of the next part.
    part: u32,
    has_transactions: bool,
    /// The transactions of the batches that were read.
    outcomes: Outcomes,
    /// The log's count of rewrites before the first read.
    rewrites: u64,
    uploaded: Uploaded,
    /// [`LOSS_DELAY`] has passed.
    accepts_loss: bool,
    /// The parts on their way to the store, oldest first.
    writes: VecDeque<Task<Result<(), StoreError>>>,
    writes_max: usize,
}

/// Uploads the segments of a shard.
pub(crate) struct Uploader {
    pub shard: ShardContext,
    pub images: Images,
    pub aborts: Rc<AbortLookup>,
    pub store: Rc<Store>,
    pub changes: Rc<Changes>,
    pub salvage: Rc<Salvage>,
    pub schedule: Rc<Schedule>,
    pub window: Rc<Window>,
    pub throttle: Throttle,
    /// One permit per part in memory.
    pub parts: Semaphore,
    pub part_bytes: usize,
    pub failure_log: LogRateLimiter,
}

impl Uploader {
    /// Uploads `offsets`, which are stable and end at a batch boundary. Returns whether the
    /// segment was committed.
    pub async fn upload(
        &self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        offsets: Range<i64>,
        is_lagging: bool,
    ) -> bool {
        let Some((bucket, dir)) = self.store.locate(partition.id) else { return false };
        let (base_offset, end_offset, id) = (offsets.start, offsets.end, runtime::random::u64());
        let name = SegmentName { base_offset, end_offset, leader_epoch, id };
        let uploaded = partition.clone();
        let is_wanted = move || {
            let state = uploaded.state();
            let tiering = state.config().tiering;
            uploaded.leads_in(leader_epoch)
                && tiering.is_enabled
                && !tiering.is_copy_disabled
                && state.earliest_offset() < end_offset
        };
        let writer = ObjectWriter::new(bucket, self.window.clone(), is_wanted);
        let mut upload = self.begin(partition, writer, dir, name);
        // Uploads that lag keep the disk from being freed, so they get a larger share of it, and
        // all parts that the shard has memory for.
        upload.writes_max = if is_lagging { PARTS_MAX } else { STEADY_PARTS };
        let class = if is_lagging { IoClass::Recovery } else { IoClass::Upkeep };
        let written = class.run(upload.write_objects()).await;
        let written = upload.end(written).await;
        self.changes.note_uploaded(partition, end_offset);
        let Some(segment) = written else { return false };
        let add = |version, log_start| RemoteChange::Add { version, log_start, segment };
        let is_committed = self.changes.commit(partition, leader_epoch, add).await;
        if is_committed {
            upload.report();
        }
        is_committed
    }

    /// Uploads a segment of a backup, which no entry commits. `finish` runs between the parts and the
    /// index. It gets the lost offsets too, and gives the index its note or cancels the upload.
    pub async fn back_up(
        &self,
        job: Job<'_>,
        generation: GenerationName,
        name: SegmentName,
        finish: impl AsyncFnOnce(Uploaded, Vec<Range<i64>>) -> Option<BackupNote>,
    ) -> Option<BackupNote> {
        let partition = job.partition.clone();
        let is_wanted = move || partition.leads_in(name.leader_epoch);
        let writer = ObjectWriter::new(job.bucket.clone(), self.window.clone(), is_wanted);
        let mut upload = self.begin(job.partition, writer, generation.dir(job.dir), name);
        let write = async {
            upload.write_parts().await?;
            let lost = Vec::from_iter(upload.index.lost());
            let Some(note) = finish(upload.uploaded, lost).await else { return Ok(None) };
            let index = encode_object(&(&upload.index, note));
            upload.write_index(index, Some(generation)).await?;
            upload.report();
            Ok(Some(note))
        };
        let written = write.await;
        upload.end(written).await?
    }

    /// Waits until the limit on the rate permits a part. Returns false if the leadership ends first.
    pub async fn wait_for_rate(&self, bytes: usize, partition: &Partition, epoch: i32) -> bool {
        let rate = || self.images.settings().remote.copy_bytes_per_second / self.shard.count as u64;
        self.schedule.throttled.update(|count| count + 1);
        self.throttle.admit_while(bytes, rate, || partition.leads_in(epoch)).await;
        self.schedule.throttled.update(|count| count - 1);
        partition.leads_in(epoch)
    }

    fn begin<'a>(
        &'a self,
        partition: &'a Rc<Partition>,
        writer: Rc<ObjectWriter>,
        dir: String,
        name: SegmentName,
    ) -> Upload<'a> {
        Upload {
            uploader: self,
            partition,
            writer,
            dir,
            index: SegmentIndex::new(name),
            offset: name.base_offset,
            part: 0,
            has_transactions: false,
            outcomes: Outcomes::until(name.end_offset),
            rewrites: partition.log_summary().rewrites,
            uploaded: Uploaded::default(),
            accepts_loss: false,
            writes: VecDeque::new(),
            writes_max: STEADY_PARTS,
        }
    }
}

impl Upload<'_> {
    /// Waits for the writes in progress, and logs a failure.
    async fn end<T>(&mut self, written: Result<T, UploadError>) -> Option<T> {
        self.writer.abandon();
        // The collection that follows a failure must see these parts.
        while let Some(write) = self.writes.pop_front() {
            let _ = write.await;
        }
        // The bucket has reported any other error, or the records or the leadership are gone.
        if let Err(UploadError::Read(error @ (ReadError::Corrupt | ReadError::Storage))) = &written
            && self.uploader.failure_log.is_due(LOG_INTERVAL)
        {
            let (partition, name) = (self.partition.name(), self.index.name);
            let offsets = name.base_offset..name.end_offset;
            tracing::warn!(partition, ?offsets, %error, "failed to upload a segment; will retry");
        }
        written.ok()
    }

    /// Writes all parts, and completes the index in memory.
    async fn write_parts(&mut self) -> Result<(), UploadError> {
        let name = self.index.name;
        while self.offset < name.end_offset {
            if let Some(lost_until) = self.start_part().await?
                && self.may_accept_loss().await?
            {
                self.index.push_lost(lost_until);
                self.outcomes.lose(self.offset);
                self.offset = lost_until;
            }
        }
        while let Some(write) = self.writes.pop_front() {
            write.await?;
        }
        if self.has_transactions && !Mutant::AbortsNotUploaded.is_on() {
            self.index.aborted = self.aborted().await?;
        }
        for lost in self.index.lost() {
            if let Salvaged::Batches(_) = self.read(lost.start).await? {
                return Err(ReadError::Storage.into());
            }
        }
        Ok(())
    }

    /// Writes the encoded index, and before it the objects that show its lost offsets in a listing.
    async fn write_index(
        &self,
        encoded: Bytes,
        generation: Option<GenerationName>,
    ) -> Result<(), StoreError> {
        let (Uploader { images, store, schedule, .. }, id) = (self.uploader, self.partition.id);
        let (segment, lost) = (self.index.name, Vec::from_iter(self.index.lost()));
        if !lost.is_empty()
            && images.current().format_version() >= FormatVersion::V14
            && let Some((_, dir)) = store.locate(id)
        {
            self.writer.put_empty(&Layout::placeholder(&Layout::lossy(&dir))).await?;
            for offsets in &lost {
                self.writer.put_empty(&segment.loss_key(&self.dir, offsets)).await?;
            }
        }
        self.writer.put_index(&self.dir, &self.index, encoded).await?;
        let omission = |offsets| Omission { generation, segment, offsets, is_repaired: false };
        let omissions = lost.into_iter().map(omission);
        schedule.backup(id, segment.leader_epoch, |it| it.omissions.all.extend(omissions));
        Ok(())
    }

    async fn write_objects(&mut self) -> Result<RemoteSegment, UploadError> {
        self.write_parts().await?;
        let (name, index) = (self.index.name, encode_object(&self.index));
        let index_bytes = u32::try_from(index.len()).unwrap_or(u32::MAX);
        self.write_index(index, None).await?;
        let blocks = self.index.blocks.iter();
        let bytes = blocks.clone().fold(0, |sum: u32, block| sum.saturating_add(block.bytes));
        let max_timestamp = blocks.map(|block| block.max_timestamp).fold(-1, i64::max);
        let now_ms = runtime::time::wall_clock_ms();
        let largest_ms = match max_timestamp {
            ..0 => now_ms,
            // Older nodes count overall retention from it too.
            _ if !self.has_format_7() || Mutant::FutureTimestampPinsDisk.is_on() => max_timestamp,
            _ => max_timestamp.min(now_ms),
        };
        Ok(RemoteSegment { name, bytes, index_bytes, max_timestamp, largest_ms })
    }

    fn has_format_7(&self) -> bool {
        self.uploader.images.current().format_version() >= FormatVersion::V7
    }

    /// False the first time, after the delay: the caller reads again.
    async fn may_accept_loss(&mut self) -> Result<bool, ReadError> {
        if !self.has_format_7() || Mutant::CorruptBatchStopsUploads.is_on() {
            return Err(ReadError::Corrupt);
        }
        if !self.accepts_loss {
            sleep(LOSS_DELAY).await;
        }
        Ok(std::mem::replace(&mut self.accepts_loss, true))
    }

    /// Reads the next part and starts writing it. If lost records end the part, or there is none
    /// before them, returns the offset after them.
    async fn start_part(&mut self) -> Result<Option<i64>, UploadError> {
        if self.writes.len() >= self.writes_max
            && let Some(oldest) = self.writes.pop_front()
        {
            oldest.await?;
        }
        let (uploader, shard) = (self.uploader, &self.uploader.shard);
        let permit = uploader.parts.acquire(1).await;
        let bytes_min = uploader.window.wait_for_room().await.min(uploader.part_bytes);
        let planned = uploader.window.begin(bytes_min);
        let memory = shard.node.memory.reserve(MemoryShare::Remote, uploader.part_bytes);
        let (mut chunks, mut bytes, mut lost_until) = (Vec::new(), 0, None);
        while bytes < bytes_min && self.offset < self.index.name.end_offset && lost_until.is_none()
        {
            let mut block = Block::at(self.part, bytes as u32);
            lost_until = self.fill_block(&mut block, &mut chunks).await?;
            bytes += block.bytes as usize;
            self.index.blocks.extend(Some(block).filter(|block| block.bytes > 0));
        }
        if bytes == 0 {
            return Ok(lost_until);
        }
        drop(planned);
        let transfer = uploader.window.begin(bytes);
        if !uploader.wait_for_rate(bytes, self.partition, self.index.name.leader_epoch).await {
            return Err(ReadError::NotLeader.into());
        }
        let (writer, key) = (self.writer.clone(), self.index.name.part_key(&self.dir, self.part));
        let (schedule, id) = (uploader.schedule.clone(), self.partition.id);
        let (leader_epoch, end) = (self.index.name.leader_epoch, self.offset);
        self.part += 1;
        self.writes.push_back(task::spawn(Class::Background, async move {
            let _held = (permit, memory);
            writer.put_part(&key, chunks, transfer).await?;
            schedule.note_part(id, leader_epoch, end);
            Ok(())
        }));
        Ok(lost_until)
    }

    /// Adds the next batches to `block` and `chunks`. If it stops at lost records, returns the
    /// offset after them.
    async fn fill_block(
        &mut self,
        block: &mut Block,
        chunks: &mut Vec<Bytes>,
    ) -> Result<Option<i64>, ReadError> {
        let end = self.index.name.end_offset;
        while (block.bytes as usize) < BLOCK_BYTES && self.offset < end {
            let mut read = match self.read(self.offset).await? {
                Salvaged::Batches(read) => read,
                Salvaged::LostUntil(lost_until) => return Ok(Some(lost_until)),
            };
            // The log start offset may lie within the first batch.
            if self.offset == self.index.name.base_offset && !read.bytes.is_empty() {
                let trimmed = without_records_before(read.bytes.clone(), self.offset).await;
                // A batch that cannot be rewritten must not stop the uploads.
                read.bytes = trimmed.map_or(read.bytes, |it| it.batches);
            }
            let mut expected = self.offset;
            for batch in record::batches(&read.bytes).map_while(Result::ok) {
                let header = batch.header;
                let first = header.base_offset.min(expected);
                expected = header.next_offset();
                self.uploaded.has_gaps |= i64::from(header.records_count) < expected - first;
                self.uploaded.last_batch = (expected == end && header.records_count > 0)
                    .then_some((header.partition_leader_epoch, header.crc));
                block.max_timestamp = block.max_timestamp.max(header.max_timestamp);
                self.has_transactions |= header.is_transactional();
                self.outcomes.apply(&header, batch.bytes());
                self.index.note_epoch(&header, self.offset);
            }
            block.crc = record::crc32c_append(block.crc, &read.bytes);
            block.bytes += read.bytes.len() as u32;
            self.uploaded.bytes += read.bytes.len() as u64;
            self.offset = read.next_offset.min(end);
            block.end_offset = self.offset;
            chunks.push(read.bytes);
            task::yield_now().await;
        }
        Ok(None)
    }

    fn check_leads(&self) -> Result<(), ReadError> {
        let leads = self.partition.leads_in(self.index.name.leader_epoch);
        leads.then_some(()).ok_or(ReadError::NotLeader)
    }

    async fn read(&self, offset: i64) -> Result<Salvaged, ReadError> {
        self.check_leads()?;
        self.uploader.salvage.read(self.partition, offset..self.index.name.end_offset).await
    }

    /// The transactions that were not committed: from the transaction indexes, or from the batches
    /// if no replica has valid ones or compaction may have removed a batch that was read. Starting
    /// again instead would never end on a busy partition.
    async fn aborted(&mut self) -> Result<Vec<Aborted>, ReadError> {
        let indexed = loop {
            match self.indexed_aborts().await {
                Ok(found) if self.partition.log_summary().rewrites != self.rewrites => {
                    break Some(found);
                }
                Err(ReadError::Corrupt) if self.may_accept_loss().await? => break None,
                Err(ReadError::Corrupt) => {}
                found => return found,
            }
        };
        self.uploader.salvage.scan(self.partition, self.offset, &mut self.outcomes).await?;
        let mut aborted = std::mem::take(&mut self.outcomes).finish();
        // Only the indexes know the outcomes beyond lost records.
        if let Some(indexed) = indexed.filter(|_| aborted.iter().any(Aborted::is_undecided)) {
            for transaction in aborted {
                self.check_not_removed(transaction.first_offset).await?;
            }
            return Ok(indexed);
        }
        aborted.retain(|it| !(it.is_undecided() && Mutant::UndecidedCountsAsCommitted.is_on()));
        Ok(aborted)
    }

    /// Fails if compaction has removed the records of the batch at `offset`.
    async fn check_not_removed(&self, offset: i64) -> Result<(), ReadError> {
        let Salvaged::Batches(read) = self.read(offset).await? else {
            return Err(ReadError::Storage);
        };
        let first = record::BatchHeader::parse_prefix(&read.bytes);
        let is_kept = first.is_ok_and(|it| it.base_offset == offset && it.records_count > 0);
        is_kept.then_some(()).ok_or(ReadError::Storage)
    }

    async fn indexed_aborts(&self) -> Result<Vec<Aborted>, ReadError> {
        let name = self.index.name;
        let query = AbortQuery { offsets: name.base_offset..name.end_offset, must_be_stable: true };
        self.check_leads()?;
        let found = self.uploader.aborts.on_any_replica(self.partition, query).await?;
        let convert = |it: AbortedTransaction| Aborted {
            producer_id: it.producer_id,
            first_offset: it.first_offset,
            last_offset: it.last_offset,
            last_stable_offset: it.last_stable_offset,
        };
        Ok(found.into_iter().map(convert).collect())
    }

    fn report(&self) {
        let (metrics, name) = (&self.uploader.shard.metrics, self.index.name);
        metrics.remote_uploaded_segments.add(1);
        metrics.remote_uploaded_bytes.add(self.uploaded.bytes);
        tracing::debug!(partition = self.partition.name(), %name, "uploaded a segment");
        for lost in self.index.lost() {
            metrics.remote_lost_offsets.add((lost.end - lost.start) as u64);
            tracing::error!(
                partition = self.partition.name(),
                first_offset = lost.start,
                last_offset = lost.end - 1,
                "uploaded a segment without records that no replica can read; consumers get an \
                 error for them and must seek past them"
            );
        }
        for undecided in self.index.aborted.iter().filter(|it| it.is_undecided()) {
            tracing::error!(
                partition = self.partition.name(),
                producer_id = undecided.producer_id,
                first_offset = undecided.first_offset,
                "the marker of a transaction may be lost; read_committed consumers get an error \
                 for its records and must seek past them"
            );
        }
    }
}

#[cfg(test)]
mod tests;
