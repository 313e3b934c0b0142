//! Serves a fetch from remote segments.
//!
//! A read never waits for the store. It returns what is cached and starts loading the rest, so a
//! slow store cannot delay the other partitions of a fetch. A store that fails is treated like a
//! slow one: the consumer gets no records and no error.
//!
//! A read stops before lost records and, with `read_committed`, before the batches of a transaction
//! whose marker is lost. Only a read that begins at them fails.

use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::ShardContext;
use futures_util::future::LocalBoxFuture;
use local_store::log::{AbortedTransaction, ReadBatches, ReadRequest};
use metadata::{LeaderEpoch, Offset, PartitionId};
use remote_log::{Aborted, RemoteLog};
use replica::{
    ColdReader, FoundOffset, LookupError, Partition, Partitions, Read, ReadBudget, ReadError,
    ReadLimits, ReadOutcome, ReadPart, StoredRead, diverging, empty_read,
};
use runtime::time::timeout;

use crate::cache::{Miss, Need};
use crate::loader::{LoadedIndex, Loader};
use crate::lookup::TimestampSearch;
use crate::state::RemoteState;

/// How long retention waits for an index before it continues with other segments.
const INDEX_WAIT_MAX: Duration = Duration::from_secs(5);

/// The [`ColdReader`] of a shard.
pub(crate) struct RemoteReader {
    pub shard: ShardContext,
    pub partitions: Partitions,
    pub loader: Rc<Loader>,
    pub search: TimestampSearch,
}

impl ColdReader for RemoteReader {
    /// Records that were lost before their upload leave a hole after a remote segment. The leader
    /// continues a read from within it at the next record, as in a compacted log.
    fn skip_hole(self: Rc<Self>, part: &ReadPart) -> Option<ReadPart> {
        let partition = self.partitions.get(part.partition)?;
        let (state, offset) = (partition.state(), part.offset.0);
        let local_start = state.log_start_offset();
        let is_cold = |remote: &&RemoteLog| (remote.start()..local_start).contains(&offset);
        let remote = state.remote_segments().filter(|it| state.leads() && is_cold(it))?;
        let next = remote.segments_from(offset).next().map(|it| it.name.base_offset);
        let next = next.map_or(local_start, |next| next.min(local_start));
        (next > offset).then_some(ReadPart {
            offset: Offset(next),
            last_fetched_epoch: LeaderEpoch(-1),
            preferred: None,
            ..*part
        })
    }

    fn read(
        self: Rc<Self>,
        part: &ReadPart,
        budget: ReadBudget,
        limits: &ReadLimits,
        failed: ReadError,
    ) -> Result<Read, ReadError> {
        let partition = self.partitions.get(part.partition).ok_or(failed)?;
        let (state, offset) = (partition.state(), part.offset.0);
        let remote = state.remote_segments().filter(|it| offset >= it.start()).ok_or(failed)?;
        diverging(&state, part)?;
        let (Some(_), Some(remote_end)) = (remote.find(offset), remote.end()) else {
            // A follower that is short of space learns the local start before the upload.
            let is_retained = offset < state.log_start_offset();
            return Err(if is_retained { ReadError::NotAvailable } else { failed });
        };
        let bytes_max = part.bytes_max.ok_or(ReadError::NegativeLimit)?.min(budget.bytes_left());
        let mut read = Read { outcome: ReadOutcome::HasMore, ..empty_read(&state) };
        if !budget.reads_files() {
            return Ok(Read { outcome: ReadOutcome::Deferred, ..read });
        }
        let offset_end = remote_end.min(read.high_watermark.0);
        let mut cold = ColdRead {
            loader: &self.loader,
            id: part.partition,
            remote,
            // Uploaded records that are still local are not loaded ahead.
            ahead_end: state.log_start_offset(),
            aborted: limits.read_committed.then(Vec::new),
            need: Need::Awaited,
        };
        let min_one_batch = budget.is_empty();
        let mut request = ReadRequest { offset, bytes_max, min_one_batch, offset_end };
        while request.offset < offset_end && (request.bytes_max > 0 || request.min_one_batch) {
            let records = match cold.read_records(request) {
                Ok(records) => records,
                Err(_) if read.bytes > 0 => break,
                Err(Miss::Corrupt) => return Err(ReadError::Corrupt),
                Err(Miss::Missing) => return Err(ReadError::Storage),
                Err(Miss::Pending | Miss::Failed) => {
                    return Ok(Read { outcome: ReadOutcome::Loading, ..read });
                }
            };
            let last = records.last().and_then(|bytes| record::batches(bytes).last()?.ok());
            let Some(offset) = last.map(|batch| batch.header.next_offset()) else { break };
            read.bytes += records.iter().map(Bytes::len).sum::<usize>();
            read.records.extend(records);
            cold.need = Need::Ahead;
            let bytes_max = bytes_max.saturating_sub(read.bytes);
            request = ReadRequest { offset, bytes_max, min_one_batch: false, offset_end };
        }
        let mut aborted = cold.aborted.unwrap_or_default();
        aborted.retain(|it| it.first_offset < request.offset && it.last_offset >= offset);
        // A rebuilt index may know a later first offset, and librdkafka expects one entry per marker.
        aborted.sort_unstable_by_key(|it| (it.last_offset, it.first_offset));
        aborted.dedup_by_key(|it| it.last_offset);
        read.aborted = aborted.into_iter().map(to_local).collect();
        if read.bytes > bytes_max {
            self.shard.node.memory.note_batch(read.bytes);
        }
        partition.load.count_out(read.bytes);
        Ok(read)
    }

    fn has_all(
        self: Rc<Self>,
        partition: &Partition,
        mut offsets: Range<i64>,
    ) -> LocalBoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            while !offsets.is_empty() {
                let found =
                    partition.state().remote().and_then(|it| it.find(offsets.start)).copied();
                let Some(segment) = found else { return Some(false) };
                let load = || self.loader.index(partition.id, &segment, Need::Awaited);
                let overlaps = |it: Range<i64>| it.start < offsets.end && offsets.start < it.end;
                match timeout(INDEX_WAIT_MAX, self.search.wait_for(load)).await.ok()? {
                    Ok(index) if !index.lost().any(overlaps) => {}
                    Ok(_) | Err(Miss::Corrupt | Miss::Missing) => return Some(false),
                    Err(Miss::Pending | Miss::Failed) => return None,
                }
                offsets.start = segment.name.end_offset;
            }
            Some(true)
        })
    }

    fn find_timestamp(
        self: Rc<Self>,
        partition: &Partition,
        wanted: i64,
        local: Option<FoundOffset>,
    ) -> LocalBoxFuture<'_, Result<Option<FoundOffset>, LookupError>> {
        Box::pin(async move { self.search.find_timestamp(partition, wanted, local).await })
    }
}

fn to_local(aborted: Aborted) -> AbortedTransaction {
    let Aborted { producer_id, first_offset, last_offset, last_stable_offset } = aborted;
    AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset }
}

struct ColdRead<'a> {
    loader: &'a Rc<Loader>,
    id: PartitionId,
    remote: &'a RemoteLog,
    ahead_end: i64,
    /// With `read_committed`, the aborted transactions that overlap what was read.
    aborted: Option<Vec<Aborted>>,
    /// A read that has records waits for no more. Its reader may continue elsewhere, as a share
    /// group does to deliver records again, and an awaited block would keep it out of a full cache.
    need: Need,
}

impl ColdRead<'_> {
    /// The next batches that have records.
    fn read_records(&mut self, request: ReadRequest) -> Result<Vec<Bytes>, Miss> {
        let mut stored = StoredRead::new(request);
        while let Some(next) = stored.next_request() {
            stored.accept(&self.read_block(next)?);
        }
        Ok(stored.finish())
    }

    /// The batches of one block that `request` selects.
    fn read_block(&mut self, request: ReadRequest) -> Result<ReadBatches, Miss> {
        let (loader, id) = (self.loader, self.id);
        let segment = self.remote.find(request.offset).ok_or(Miss::Missing)?;
        let index = loader.index(id, segment, self.need)?;
        let read = self.read_indexed(&index, request);
        if matches!(read, Err(Miss::Corrupt | Miss::Missing)) {
            loader.doubt(id, &index);
        }
        read
    }

    fn read_indexed(
        &mut self,
        index: &LoadedIndex,
        mut request: ReadRequest,
    ) -> Result<ReadBatches, Miss> {
        let (loader, id, nth) = (self.loader, self.id, index.block_of(request.offset));
        let (found, end) =
            (loader.block(id, index, nth, self.need, 1), index.blocks[nth].end_offset);
        loader.read_ahead(id, self.remote, end..self.ahead_end, found.depth);
        let block = found.value?;
        if let Some(aborted) = &mut self.aborted {
            let (undecided, known): (Vec<_>, Vec<_>) =
                index.aborted_in(request.offset..end).into_iter().partition(Aborted::is_undecided);
            aborted.extend(known);
            match first_batch_of(&undecided, &block, request.offset) {
                Some(offset) if offset <= request.offset => return Err(index.loss()),
                Some(offset) => request.offset_end = request.offset_end.min(offset),
                None => {}
            }
        }
        let read = select(&block, request);
        if read.next_offset >= end {
            loader.mark_consumed(id, index, nth);
        }
        Ok(read)
    }
}

/// The base offset of the first batch from `offset` on that belongs to one of `transactions`.
fn first_batch_of(transactions: &[Aborted], block: &[u8], offset: i64) -> Option<i64> {
    transactions.first()?;
    let headers = record::batches(block).map_while(Result::ok).map(|batch| batch.header);
    let mut headers = headers.filter(|header| header.last_offset() >= offset);
    headers.find(|header| transactions.iter().any(|it| it.has(header))).map(|it| it.base_offset)
}

fn select(block: &Bytes, request: ReadRequest) -> ReadBatches {
    let (mut range, mut next_offset) = (0..0, request.offset);
    for header in record::batches(block).map_while(Result::ok).map(|batch| batch.header) {
        if range.is_empty() && header.last_offset() < request.offset {
            range = range.end + header.size..range.end + header.size;
            continue;
        }
        let fits = range.len() + header.size <= request.bytes_max;
        if !(fits || range.is_empty() && request.min_one_batch)
            || header.base_offset >= request.offset_end
        {
            break;
        }
        (range.end, next_offset) = (range.end + header.size, header.next_offset());
    }
    let bytes = runtime::buffer_pool::slice(block, range);
    ReadBatches { bytes, next_offset }
}
