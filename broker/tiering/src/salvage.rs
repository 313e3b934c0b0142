//! Reads a partition's local records from whichever replica can supply them, and determines which
//! of them none can.
//!
//! Offsets count as lost only if every replica has responded that it cannot read them, and this
//! node can read other batches of the log. A replica that is down may have them, and a drive that
//! fails every read may come back.

use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use local_store::log::{ReadBatches, ReadRequest};
use remote_log::Outcomes;
use replica::{
    OnlineLog, OtherSources, Partition, PartitionReader, ReadError, check_outcomes_known,
};
use runtime::task;

use crate::limits::BLOCK_BYTES;

/// The size of one read of the log; a synced write may queue behind it.
const READ_BYTES: usize = BLOCK_BYTES / 4;

/// What a log has at an offset.
pub(crate) enum Salvaged {
    /// At least one verified batch.
    Batches(ReadBatches),
    /// The records up to this offset are lost.
    LostUntil(i64),
}

/// Reads local records, here or on other replicas.
pub(crate) struct Salvage {
    pub reader: Rc<PartitionReader>,
    pub read_fallback: OtherSources,
}

impl Salvage {
    /// Reads the beginning of `offsets`, which are in the segments.
    pub async fn read(
        &self,
        partition: &Rc<Partition>,
        offsets: Range<i64>,
    ) -> Result<Salvaged, ReadError> {
        let (offset, offset_end) = (offsets.start, offsets.end);
        let request =
            ReadRequest { offset, bytes_max: READ_BYTES, min_one_batch: true, offset_end };
        match self.read_anywhere(partition, request).await {
            Err(ReadError::Corrupt) if reads_other_batches(partition, offset).await => {}
            read => return read.map(Salvaged::Batches),
        }
        let log = OnlineLog::of(partition).or(Err(ReadError::Storage))?;
        let own = log.resume_point_of(&self.reader, offset).await?;
        let others = self.read_fallback.resume_points(partition.id, offset).await?;
        let first = others.into_iter().fold(own, |a, b| if b.offset < a.offset { b } else { a });
        log.check().or(Err(ReadError::Storage))?;
        if first.offset > offset {
            return Ok(Salvaged::LostUntil(first.offset.min(offset_end)));
        }
        // The batch is valid, and only the way to it or the bytes after it are not.
        let request = ReadRequest { offset: first.read_offset, bytes_max: 1, ..request };
        self.read_anywhere(partition, request).await.map(Salvaged::Batches)
    }

    async fn read_anywhere(
        &self,
        partition: &Rc<Partition>,
        request: ReadRequest,
    ) -> Result<ReadBatches, ReadError> {
        let read = match self.reader.read_segments(partition, request).await {
            Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => {
                let read = self.read_fallback.read(partition.id, request, failed).await?;
                check_outcomes_known(partition, &read.bytes).map(|()| read)?
            }
            read => read?,
        };
        // An empty read is never a gap here: skipping it would drop records from both tiers.
        if read.next_offset > request.offset { Ok(read) } else { Err(ReadError::Storage) }
    }

    /// Passes the local batches from `offset` on to `outcomes` until that is settled. Its transactions
    /// must be below the last stable offset.
    pub async fn scan(
        &self,
        partition: &Rc<Partition>,
        mut offset: i64,
        outcomes: &mut Outcomes,
    ) -> Result<(), ReadError> {
        while !outcomes.is_settled_at(offset) && offset < partition.state().high_watermark() {
            let (start, flushed_end) = (offset, partition.log_summary().end_offset);
            let chunks: Vec<Bytes> = match offset < flushed_end {
                true => match self.read(partition, offset..flushed_end).await? {
                    Salvaged::Batches(read) => vec![read.bytes],
                    Salvaged::LostUntil(end) => {
                        outcomes.lose(std::mem::replace(&mut offset, end));
                        Vec::new()
                    }
                },
                false => {
                    self.reader.read_committed_batches(partition.id, offset, READ_BYTES).await?
                }
            };
            for batch in chunks.iter().flat_map(|it| record::batches(it).map_while(Result::ok)) {
                outcomes.apply(&batch.header, batch.bytes());
                offset = batch.header.next_offset();
            }
            if offset <= start {
                return Err(ReadError::Storage);
            }
            task::yield_now().await;
        }
        Ok(())
    }
}

async fn reads_other_batches(partition: &Rc<Partition>, corrupt: i64) -> bool {
    let (Ok(log), summary) = (OnlineLog::of(partition), partition.log_summary()) else {
        return false;
    };
    let reads = async |offset| {
        let request =
            ReadRequest { offset, bytes_max: 1, min_one_batch: true, offset_end: i64::MAX };
        log.read(request).await.is_ok_and(|read| !read.bytes.is_empty())
    };
    for offset in [corrupt - 1, summary.end_offset - 1, summary.start_offset] {
        if reads(offset).await {
            return true;
        }
    }
    // Both ends of the log may be corrupt.
    let mut offset = corrupt;
    while let Ok(next) = log.resume_point(offset).await {
        if reads(next.read_offset).await {
            return true;
        }
        if !(offset + 1..summary.end_offset).contains(&next.offset) {
            break;
        }
        offset = next.offset;
    }
    false
}
