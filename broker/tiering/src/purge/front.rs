//! Copies the upload in which the log start offset lies, without the records before that offset.
//!
//! The copy is made from the store, because a tiered partition may have no local records. It gets a
//! new name, so an interruption leaves only an orphan.

use std::rc::Rc;

use bytes::Bytes;
use context::MemoryShare;
use local_store::cleaner::trimmed_batch;
use local_store::log::WholeBatch;
use metadata::FormatVersion;
use record::{BatchError, BatchHeader};
use remote_log::{
    BackupNote, Block, Originals, RemoteChange, RemoteSegment, SegmentIndex, SegmentName,
    StoreError, encode_object,
};
use runtime::task::compress;

use crate::backup::Job;
use crate::bucket::Bucket;
use crate::changes::Changes;
use crate::object_writer::ObjectWriter;
use crate::release::is_intact;
use crate::upload::Uploader;

#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the upload {0} is corrupt or incomplete")]
    Corrupt(SegmentName),
}

/// The result of [`without_records_before`].
pub(crate) struct Trimmed {
    pub batches: Bytes,
    /// The first batch, if it still has its deleted records.
    kept_whole: Option<WholeBatch>,
}

/// The deleted records of an upload.
pub(super) enum Deleted {
    None,
    /// A copy would lack some or all of them.
    Erasable,
    /// They are all in a batch that cannot be rewritten.
    Inseparable(WholeBatch),
}

/// These batches without their records before `offset`. The last batch stays, if only as a header.
///
/// # Errors
/// A batch has no valid header.
pub(crate) async fn without_records_before(
    batches: Bytes,
    offset: i64,
) -> Result<Trimmed, BatchError> {
    let mut rest = batches;
    let mut first = BatchHeader::parse(&rest)?;
    while first.next_offset() <= offset && first.size < rest.len() {
        rest = rest.slice(first.size..);
        first = BatchHeader::parse(&rest)?;
    }
    if first.base_offset >= offset {
        return Ok(Trimmed { batches: rest, kept_whole: None });
    }

    let trim = move || match trimmed_batch(&rest[..first.size], offset) {
        Ok(Some(mut trimmed)) => {
            trimmed.extend_from_slice(&rest[first.size..]);
            Trimmed { batches: trimmed.into(), kept_whole: None }
        }
        Ok(None) => Trimmed { batches: rest, kept_whole: None },
        Err(cause) => {
            let whole = WholeBatch { next_offset: first.next_offset(), cause };
            Trimmed { batches: rest, kept_whole: Some(whole) }
        }
    };
    Ok(compress(trim).await)
}

/// Whether an upload can be read back. A listing also shows one that is half deleted.
pub(super) async fn is_stored(
    bucket: &Bucket,
    dir: &str,
    name: SegmentName,
) -> Result<bool, StoreError> {
    match bucket.read_index(dir, name).await? {
        Some(index) => is_intact(bucket, dir, &index).await,
        None => Ok(false),
    }
}

/// Lists a copy in place of the remote segment `original`. Returns whether that was committed.
pub(super) async fn commit_copy(
    changes: &Changes,
    job: Job<'_>,
    original: RemoteSegment,
    copy: &SegmentIndex,
    index_bytes: usize,
) -> bool {
    let segment = RemoteSegment {
        name: copy.name,
        bytes: copy.blocks.iter().fold(0, |sum: u32, it| sum.saturating_add(it.bytes)),
        index_bytes: u32::try_from(index_bytes).unwrap_or(u32::MAX),
        ..original
    };
    let replace = |version, _| RemoteChange::ReplaceFirst { version, segment };
    changes.commit(job.partition, job.leader_epoch, replace).await
}

/// A copy that lacks only its index.
pub(super) struct Parts {
    writer: Rc<ObjectWriter>,
    copy: SegmentIndex,
}

/// An upload that holds the log start offset `start`.
pub(super) struct Front<'a> {
    job: Job<'a>,
    /// The directory of the partition, or of a generation.
    dir: &'a str,
    start: i64,
    index: SegmentIndex,
    note: Option<BackupNote>,
    /// Those of its copy, so the upload itself is the last.
    originals: Originals,
}

impl<'a> Front<'a> {
    pub async fn open(
        job: Job<'a>,
        dir: &'a str,
        name: SegmentName,
        start: i64,
    ) -> Result<Front<'a>, CopyError> {
        let decode = |bytes: Bytes| Some((SegmentIndex::decode(&bytes, name).ok()?, bytes));
        let found = job.bucket.read_valid(&name.index_key(dir), None, decode).await?;
        let (index, bytes) = found.ok_or(CopyError::Corrupt(name))?;

        let note = BackupNote::decode(&bytes, name).ok();
        let mut originals = Originals::decode(&bytes);
        originals.0.push(name);
        Ok(Front { job, dir, start, index, note, originals })
    }

    /// Releases before 0.6 uploaded the whole batch in which the log start offset lay.
    pub async fn deleted_records(&self) -> Result<Deleted, CopyError> {
        if self.index.name.base_offset < self.start {
            return Ok(Deleted::Erasable);
        }
        if self.index.blocks[0].is_lost() {
            return Ok(Deleted::None);
        }

        let (bytes, trimmed) = self.read_first(self.index.blocks[0]).await?;
        if bytes != trimmed.batches {
            return Ok(Deleted::Erasable);
        }
        Ok(trimmed.kept_whole.map_or(Deleted::None, Deleted::Inseparable))
    }

    /// A name for the next attempt to copy it.
    pub fn new_name(&self) -> SegmentName {
        SegmentName {
            base_offset: self.start,
            end_offset: self.index.name.end_offset,
            leader_epoch: self.job.leader_epoch,
            id: runtime::random::u64(),
        }
    }

    /// Writes the parts of the copy under a [`Front::new_name`].
    pub async fn copy_parts(
        &self,
        uploader: &Uploader,
        name: SegmentName,
    ) -> Result<Parts, CopyError> {
        let Job { partition, leader_epoch, bucket, .. } = self.job;
        let partition = partition.clone();
        let is_wanted = move || partition.leads_in(leader_epoch);
        let writer = ObjectWriter::new(bucket.clone(), uploader.window.clone(), is_wanted);

        let mut copy = self.empty_index(name);
        let blocks = &self.index.blocks[self.index.block_of(self.start)..];
        let mut number = 0;
        for part in blocks.chunk_by(|a, b| !a.is_lost() && !b.is_lost() && a.part == b.part) {
            if part[0].is_lost() {
                copy.push_lost(part[0].end_offset);
            } else {
                self.copy_part(uploader, &writer, part, number, &mut copy).await?;
                number += 1;
            }
        }

        Ok(Parts { writer, copy })
    }

    /// Writes the index of the copy, and reads the copy back. Returns the index, and the size of that
    /// object.
    pub async fn complete(
        &self,
        uploader: &Uploader,
        parts: Parts,
    ) -> Result<(SegmentIndex, usize), CopyError> {
        let Parts { writer, copy } = parts;
        if uploader.images.current().format_version() >= FormatVersion::V14 {
            for offsets in copy.lost() {
                writer.put_empty(&copy.name.loss_key(self.dir, &offsets)).await?;
            }
        }
        let encoded = match self.note {
            // Its count of bytes stays, so the first segment seems to follow a longer one.
            Some(note) => encode_object(&(&copy, note)),
            None => self.originals.encode_after(&copy),
        };
        writer.put_index(self.dir, &copy, encoded.clone()).await?;

        if !is_stored(self.job.bucket, self.dir, copy.name).await? {
            return Err(StoreError::Failed(format!("{} cannot be read back", copy.name)).into());
        }
        Ok((copy, encoded.len()))
    }

    /// The index of the copy, before its first block.
    fn empty_index(&self, name: SegmentName) -> SegmentIndex {
        let first_epoch = self.index.epoch_of(self.start).map(|epoch| (epoch, self.start));
        let later_epochs = self.index.epochs.iter().filter(|(_, offset)| *offset > self.start);
        let aborted = self.index.aborted.iter().filter(|it| it.last_offset >= self.start);
        SegmentIndex {
            name,
            blocks: Vec::new(),
            aborted: aborted.copied().collect(),
            epochs: first_epoch.into_iter().chain(later_epochs.copied()).collect(),
        }
    }

    async fn copy_part(
        &self,
        uploader: &Uploader,
        writer: &ObjectWriter,
        blocks: &[Block],
        part: u32,
        copy: &mut SegmentIndex,
    ) -> Result<(), CopyError> {
        let size = blocks.iter().map(|it| it.bytes as usize).sum();
        let _permit = uploader.parts.acquire(1).await;
        let _memory = uploader.shard.node.memory.reserve(MemoryShare::Remote, size);

        let mut chunks = Vec::new();
        let mut position = 0;
        for &block in blocks {
            let bytes = match copy.blocks.is_empty() {
                true => self.read_first(block).await?.1.batches,
                false => self.read(block).await?,
            };
            let crc = record::crc32c(&bytes);
            copy.blocks.push(Block { part, position, bytes: bytes.len() as u32, crc, ..block });
            position += bytes.len() as u32;
            chunks.push(bytes);
        }

        let Job { partition, leader_epoch, .. } = self.job;
        if !uploader.wait_for_rate(position as usize, partition, leader_epoch).await {
            return Err(StoreError::Failed("the leadership has ended".to_owned()).into());
        }
        uploader.window.wait_for_room().await;
        let transfer = uploader.window.begin(position as usize);
        Ok(writer.put_part(&copy.name.part_key(self.dir, part), chunks, transfer).await?)
    }

    /// The block with the log start offset: as it is, and without the deleted records.
    async fn read_first(&self, block: Block) -> Result<(Bytes, Trimmed), CopyError> {
        let bytes = self.read(block).await?;
        let trimmed = without_records_before(bytes.clone(), self.start).await;
        Ok((bytes, trimmed.map_err(|_| self.corrupt())?))
    }

    async fn read(&self, block: Block) -> Result<Bytes, CopyError> {
        let bytes = self.job.bucket.read_block(self.dir, self.index.name, block).await?;
        bytes.ok_or_else(|| self.corrupt())
    }

    fn corrupt(&self) -> CopyError {
        CopyError::Corrupt(self.index.name)
    }
}
