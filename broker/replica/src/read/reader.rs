//! Reads the partitions of this shard.
//!
//! Runs on the shard that owns the partitions. Tail reads share the bytes of the tail cache, without
//! a copy. Older offsets come from segments, through the read cache, or from another
//! replica if the local segments are unreadable. Offsets before the local log come from the cold reader.
//! Reads from segments run after the shard's short work, so backlog readers do not delay producers.
//!
//! A follower serves reads up to the high watermark that it knows (KIP-392). A consumer redirected
//! by the leader may briefly be ahead of the follower, and waits for it. If it is still ahead at
//! the deadline, it gets OFFSET_NOT_AVAILABLE and returns to the leader, which alone knows where
//! the log ends. A follower that may be cut off rejects the read instead.
//!
//! Limits (KIP-74): the first partition with data returns at least one whole batch regardless of
//! the limits; every other batch fits both its partition's limit and the rest of the request's.
//! Once the response is full (`budget.rs`), no more files are read.

use std::ops::Range;
use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use context::{Images, ShardContext};
use futures_util::future::LocalBoxFuture;
use local_store::log::{LogError, LogStore, ReadBatches, ReadRequest};
use metadata::{LeaderEpoch, Offset, PartitionId};
use partition::{PartitionState, ReadStart};
use record::BatchHeader;
use runtime::Mutant;
use runtime::task::{deferred, yield_if_slice_used};

use crate::handles::raft::{Raft, is_leaderless};
use crate::hooks::hook::Hook;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::read::aborted::{AbortLookup, check_outcomes_known, has_transactions};
use crate::read::budget::ReadBudget;
use crate::read::cold_reader::ColdReader;
use crate::read::fallback::OtherSources;
use crate::read::lookups::current_epoch;
use crate::read::part::{Read, ReadError, ReadLimits, ReadOutcome, ReadPart, ReadResult};
use crate::read::prefetch::{PrefetchWindow, has_segments, reads_segments};
use crate::read::segment_errors::SegmentErrors;
use crate::read::stored_read::StoredRead;
use crate::read::strays::{first_in_former_logs, first_in_strays, select};
use crate::spill::access::rejects_as_offline;

/// Reads committed batches.
pub struct PartitionReader {
    pub(crate) shard: ShardContext,
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) log_store: Rc<LogStore>,
    pub(crate) raft: Rc<Raft>,
    pub(crate) aborts: Rc<AbortLookup>,
    pub(crate) segment_errors: Rc<SegmentErrors>,
    pub(crate) read_fallback: OtherSources,
    pub(crate) cold_reader: Hook<dyn ColdReader>,
}

impl PartitionReader {
    /// Reads `parts` in order within the limits.
    pub async fn read_parts(&self, parts: &[ReadPart], limits: &ReadLimits) -> Vec<ReadResult> {
        self.read_within(parts, limits, ReadBudget::new(limits.bytes_max)).await
    }

    /// Like [`PartitionReader::read_parts`], with `budget` in place of the limit on bytes.
    pub async fn read_within(
        &self,
        parts: &[ReadPart],
        limits: &ReadLimits,
        mut budget: ReadBudget,
    ) -> Vec<ReadResult> {
        self.shard.metrics.partition_reads.add(parts.len() as u64);
        let mut results = Vec::with_capacity(parts.len());
        let mut window = PrefetchWindow::default();

        for (at, part) in parts.iter().enumerate() {
            if !results.is_empty() {
                yield_if_slice_used().await;
            }

            let mut partition = self.partitions.get(part.partition);
            let loads_ahead = at + 1 < parts.len()
                && budget.reads_files()
                && partition.as_ref().is_some_and(|it| reads_segments(it, part, limits));
            if loads_ahead {
                let room = budget.bytes_left().min(self.log_store.read_cache.ahead_bytes_max());
                window.fill(&self.partitions, &parts[at..], limits, room).await;
                // Filling the window may yield, and the partition may leave this shard meanwhile.
                partition = self.partitions.get(part.partition);
            }

            let has_cold_log =
                partition.as_ref().is_some_and(|it| it.state.borrow().cold_end().is_some());
            let cold = if has_cold_log { self.cold_reader.get() } else { None };
            let part = &cold.and_then(|cold| cold.skip_hole(part)).unwrap_or(*part);

            let is_out_of_sync =
                partition.as_ref().is_some_and(|it| self.is_out_of_sync(&it.state.borrow()));
            let mut result = match self.read_part(partition, part, budget, limits).await {
                Err(failed @ (ReadError::OutOfRange | ReadError::Corrupt)) => {
                    match self.cold_reader.get() {
                        Some(cold) => cold.read(part, budget, limits, failed),
                        None => Err(failed),
                    }
                }
                result => result,
            };

            if let Ok(read) = &mut result {
                read.is_out_of_sync = is_out_of_sync;
                budget.spend(part.bytes_max.unwrap_or(0), read);
            }
            window.advance();
            results.push((part.slot, result));
        }
        results
    }

    async fn read_part(
        &self,
        partition: Option<Rc<Partition>>,
        part: &ReadPart,
        budget: ReadBudget,
        limits: &ReadLimits,
    ) -> Result<Read, ReadError> {
        let partition = partition.ok_or_else(|| {
            let is_elsewhere = self.partitions.is_elsewhere(part.partition);
            if is_elsewhere { ReadError::NotLeader } else { ReadError::UnknownPartition }
        })?;

        loop {
            let rewrites = limits.read_committed.then(|| partition.log.rewrites());
            let mut read = self.read_batches(&partition, part, budget, limits).await?;

            let may_have_aborts = limits.read_committed
                && partition.state.borrow().transactions().may_have_aborts_from(part.offset.0)
                && read.records.iter().any(has_transactions);
            if may_have_aborts {
                // Boxed to keep the future of every fetch small.
                Box::pin(self.aborts.for_fetch(&partition, part.offset.0, &mut read)).await?;
                if rewrites != Some(partition.log.rewrites()) {
                    continue;
                }
            }

            partition.load.count_out(read.bytes);
            return Ok(read);
        }
    }

    /// Reads without looking up aborted transactions.
    async fn read_batches(
        &self,
        partition: &Rc<Partition>,
        part: &ReadPart,
        budget: ReadBudget,
        limits: &ReadLimits,
    ) -> Result<Read, ReadError> {
        if rejects_as_offline(&self.images, partition) {
            return Err(ReadError::Storage);
        }

        let bytes_max = part.bytes_max.unwrap_or(0).min(budget.bytes_left());
        let first = budget.is_empty();
        let (mut read, limit, start) = {
            let state = partition.state.borrow();
            if !state.leads() && (state.is_adding() || !limits.from_any_replica) {
                return Err(ReadError::NotLeader);
            }
            check_epochs(&state, part)?;
            if !state.leads() {
                if self.would_hold_consumer(&state, part.offset) {
                    return Err(ReadError::NotLeader);
                }
                self.raft.note_reader(state.group());
            }

            let mut read = empty_read(&state);
            let is_within = part.offset <= read.high_watermark;
            // A follower that lags cannot tell a divergence from epochs that it has yet to get.
            if !state.leads() && !is_within {
                return Ok(Read { outcome: ReadOutcome::Ahead, ..read });
            }
            if let Some((epoch, end_offset)) = diverging(&state, part)? {
                return Ok(Read { outcome: ReadOutcome::Diverging { epoch, end_offset }, ..read });
            }
            if state.leads()
                && is_within
                && part.offset >= read.log_start_offset
                && let Some(preferred) = part.preferred
            {
                return Ok(Read { outcome: ReadOutcome::Preferred(preferred), ..read });
            }

            let limit = match limits.read_committed {
                true => read.last_stable_offset.0,
                false => read.high_watermark.0,
            };
            let mut start = state.read(part.offset.0, limit, bytes_max, first, &mut read.records);
            if part.offset.0 < state.tail().empty_end() && matches!(start, ReadStart::Cache(_)) {
                // `read_stored` leaves out the batches without records.
                read.records.clear();
                start = ReadStart::Segments;
            }

            let has_data = matches!(start, ReadStart::Cache(_) | ReadStart::Segments);
            if has_data && part.bytes_max.is_none() {
                return Err(ReadError::NegativeLimit);
            }

            match start {
                ReadStart::OutOfRange => return Err(ReadError::OutOfRange),
                ReadStart::AtEnd => return Ok(read),
                ReadStart::Cache(bytes) => {
                    debug_assert!(first || bytes <= bytes_max, "{bytes} bytes exceed {bytes_max}");
                    self.shard.metrics.tail_cache_hits.add(1);
                    read.bytes = bytes;
                    let has_more = end_offset(&read.records).is_none_or(|end| end < limit);
                    read.outcome = ReadOutcome::after_records(has_more);
                }
                ReadStart::Segments => read.outcome = ReadOutcome::HasMore,
            }
            (read, limit, start)
        };

        if start == ReadStart::Segments && !budget.reads_files() {
            return Ok(Read { outcome: ReadOutcome::Deferred, ..read });
        }

        if start == ReadStart::Segments && (bytes_max > 0 || first) {
            let request = ReadRequest {
                offset: part.offset.0,
                bytes_max,
                min_one_batch: first,
                offset_end: limit,
            };
            // Boxed to keep the future of every fetch small.
            let stored = Box::pin(self.read_stored(partition, request, limits)).await?;

            read.outcome = ReadOutcome::after_records(stored.has_more());
            read.records = stored.finish();
            read.bytes = read.records.iter().map(Bytes::len).sum();

            if partition.state().tail().has_evicted(part.offset.0) {
                partition.tail.capacity.count_miss(read.bytes, partition.tail.get());
            }
            if read.bytes > bytes_max {
                self.shard.node.memory.note_batch(read.bytes);
            }
        }
        Ok(read)
    }

    /// Whether the replica is a follower outside the ISR.
    fn is_out_of_sync(&self, state: &PartitionState) -> bool {
        if state.leads() {
            return false;
        }

        let image = self.images.borrow();
        image.groups.get(&state.group()).is_some_and(|it| !it.in_sync().contains(&image.node))
    }

    /// Whether a follower must send a consumer at `offset` elsewhere: it has no leader, or it has
    /// nothing more for the consumer and its leader does not count it as in sync.
    fn would_hold_consumer(&self, state: &PartitionState, offset: Offset) -> bool {
        // Beyond the high watermark, the fetch ends with an error of its own.
        let is_at_end = (state.last_stable_offset()..=state.high_watermark()).contains(&offset.0);

        if is_leaderless(&self.raft, state.group()) {
            return true;
        }

        let is_stalled = is_at_end && self.is_out_of_sync(state);
        if is_stalled && Mutant::LeaderlessReplicaServes.is_on() {
            return false;
        }
        is_stalled
    }

    /// Reads from the segments through the read cache. `None` in the place of any error.
    async fn read_cached(
        &self,
        partition: &Partition,
        request: ReadRequest,
    ) -> Option<Vec<ReadBatches>> {
        if !has_segments(partition) {
            return None;
        }

        let found = deferred(pin!(partition.log.read_cached(request))).await;
        let metrics = &self.shard.metrics;
        metrics.read_cache_bytes.set(self.log_store.read_cache.bytes() as u64);
        let found = found?;

        // The partition may have left this shard, or gone offline, during the read.
        if !has_segments(partition) {
            return None;
        }

        metrics.segment_reads.add(1);
        metrics.segment_reads_in_place.add(found.is_hit.into());
        Some(found.pieces)
    }

    /// Reads for a consumer, starting in the segments and continuing until it finds records.
    async fn read_stored(
        &self,
        partition: &Rc<Partition>,
        request: ReadRequest,
        limits: &ReadLimits,
    ) -> Result<StoredRead, ReadError> {
        let mut stored = StoredRead::new(request);
        while let Some(next) = stored.next_request() {
            let cached = match read_tail(partition, &next) {
                Some(read) => Some(vec![read]),
                None => self.read_cached(partition, next).await,
            };
            if let Some(pieces) = cached {
                stored.accept_all(&pieces);
                continue;
            }

            let read = match self.read_segments(partition, next).await {
                Err(failed @ (ReadError::Corrupt | ReadError::Storage)) => {
                    if Mutant::OtherReplicasNotRead.is_on() {
                        return Err(failed);
                    }

                    let read = self.read_fallback.read(partition.id, next, failed).await?;
                    if limits.read_committed {
                        check_outcomes_known(partition, &read.bytes)?;
                    }
                    read
                }
                read => read?,
            };
            stored.accept(&read);
        }
        Ok(stored)
    }

    /// Reads this replica's committed batches from `offset` on, whether or not this node leads.
    pub async fn read_committed_batches(
        &self,
        id: PartitionId,
        offset: i64,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, ReadError> {
        let partition = self.partitions.get(id).ok_or(ReadError::UnknownPartition)?;
        let mut records = Vec::new();
        let (start, limit) = {
            let state = partition.state.borrow();
            let limit = state.high_watermark();
            (state.read(offset, limit, bytes_max, true, &mut records), limit)
        };
        match start {
            ReadStart::OutOfRange => return Err(ReadError::OutOfRange),
            ReadStart::AtEnd | ReadStart::Cache(_) => {}
            ReadStart::Segments => {
                let request =
                    ReadRequest { offset, bytes_max, min_one_batch: true, offset_end: limit };
                records.push(self.read_segments(&partition, request).await?.bytes);
            }
        }
        Ok(records)
    }

    /// Reads from this replica's segments, or from its spill log while it is offline. The node's
    /// strays make up for a lost range.
    pub async fn read_segments(
        &self,
        partition: &Rc<Partition>,
        request: ReadRequest,
    ) -> Result<ReadBatches, ReadError> {
        let is_unflushed = {
            let state = partition.state();
            request.offset >= state.flushed_end()
                && state.lost_ranges().at(request.offset).is_some()
        };
        if is_unflushed {
            return Err(ReadError::Storage);
        }

        match self.read_files(partition, request).await {
            // Other offsets must fail, or a stray would pass for the proof that it is redundant.
            Err(failed @ (ReadError::Corrupt | ReadError::Storage))
                if partition.state().lost_ranges().at(request.offset).is_some() =>
            {
                self.read_strays(partition, request).await?.ok_or(failed)
            }
            read => read,
        }
    }

    /// Reads committed batches from the node's strays; `None` if they lack the requested offset.
    pub fn read_strays<'a>(
        &'a self,
        partition: &'a Partition,
        request: ReadRequest,
    ) -> LocalBoxFuture<'a, Result<Option<ReadBatches>, ReadError>> {
        Box::pin(async move {
            let (node, offsets) = (&self.shard.node, request.offset..request.offset_end);
            let lost = partition.state().lost_ranges().at(request.offset);
            let found = match lost {
                Some(lost) => first_in_strays(node, partition, lost.offsets()).await?,
                None => first_in_former_logs(node, partition, offsets).await?,
            };
            Ok(select(&found, request))
        })
    }

    /// How far these unreadable offsets may be skipped: up to the first one that a stray supplies.
    pub async fn skippable_until(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<i64, ReadError> {
        let found = first_in_strays(&self.shard.node, partition, offsets.clone()).await?;
        let first = found.first().filter(|_| !Mutant::SkipIgnoresStray.is_on());
        Ok(first.map_or(offsets.end, |(first, _)| first.base_offset.max(offsets.start)))
    }

    async fn read_files(
        &self,
        partition: &Rc<Partition>,
        request: ReadRequest,
    ) -> Result<ReadBatches, ReadError> {
        self.shard.metrics.segment_reads.add(1);
        if partition.is_offline() {
            // Boxed to keep the future of every fetch small.
            return Box::pin(read_offline(partition, request)).await;
        }

        match deferred(partition.log.read(request)).await {
            // Another shard may have changed the files since.
            _ if !partition.is_owned.get() => Err(ReadError::NotLeader),
            // It went offline during the read, and may have been truncated.
            _ if partition.is_offline() => Err(ReadError::Storage),
            Ok(read) => Ok(read),
            Err(LogError::OutOfRange { .. }) => {
                partition.follow_log_start();
                Err(ReadError::OutOfRange)
            }
            Err(error) => Err(self.segment_errors.report(partition, &error)),
        }
    }
}

/// Reads from the tail cache for a consumer that skips empty batches. It copies, which is rare.
fn read_tail(partition: &Partition, request: &ReadRequest) -> Option<ReadBatches> {
    let ReadRequest { offset, bytes_max, min_one_batch, offset_end } = *request;
    let mut batches = Vec::new();
    let state = partition.state.borrow();
    let start = state.read(offset, offset_end, bytes_max, min_one_batch, &mut batches);
    if !matches!(start, ReadStart::Cache(_)) {
        return None;
    }

    let next_offset = end_offset(&batches).unwrap_or(offset);
    Some(ReadBatches { bytes: batches.concat().into(), next_offset })
}

/// The offset after the last of these batches.
fn end_offset(batches: &[Bytes]) -> Option<i64> {
    let last = BatchHeader::parse_prefix(batches.last()?).ok()?;
    Some(last.next_offset())
}

/// A read without records, with the offsets of `state`.
pub fn empty_read(state: &PartitionState) -> Read {
    Read {
        high_watermark: Offset(state.high_watermark()),
        last_stable_offset: Offset(state.last_stable_offset()),
        log_start_offset: Offset(state.earliest_offset()),
        records: Vec::new(),
        aborted: Vec::new(),
        bytes: 0,
        outcome: ReadOutcome::AtEnd,
        is_out_of_sync: false,
    }
}

fn check_epochs(state: &PartitionState, part: &ReadPart) -> Result<(), ReadError> {
    let epoch = current_epoch(state);
    match part.current_leader_epoch.0 {
        // Unlike its offset lookups, Kafka's fetch treats any negative epoch as unset.
        e if e < 0 => Ok(()),
        _ if Mutant::OldLeaderEpochServed.is_on() => Ok(()),
        e if e < epoch => Err(ReadError::FencedEpoch),
        e if e > epoch => Err(ReadError::UnknownEpoch),
        _ => Ok(()),
    }
}

/// KIP-595's truncation check, as in Kafka's `Partition.readRecords`: an unknown epoch is out of
/// range; only a known epoch that ends before the fetch offset diverges.
///
/// # Errors
/// [`ReadError::OutOfRange`].
pub fn diverging(
    state: &PartitionState,
    part: &ReadPart,
) -> Result<Option<(LeaderEpoch, Offset)>, ReadError> {
    if part.last_fetched_epoch.0 < 0 {
        return Ok(None);
    }

    let log_end_offset = state.log_end_offset();
    let (epoch, end) = state.epochs().end_offset_for(part.last_fetched_epoch.0, log_end_offset);
    if epoch < 0 || end < 0 {
        return Err(ReadError::OutOfRange);
    }

    let diverges = epoch < part.last_fetched_epoch.0 || end < part.offset.0;
    Ok(diverges.then_some((LeaderEpoch(epoch), Offset(end))))
}

/// Reads from the spill log of an offline replica, or from its segments during a rebuild.
async fn read_offline(
    partition: &Partition,
    request: ReadRequest,
) -> Result<ReadBatches, ReadError> {
    for log in [partition.flush_log(), partition.log.clone()] {
        let has_offset = || {
            let offsets = log.log_start_offset()..log.end_offset();
            !log.is_offline() && offsets.contains(&request.offset)
        };
        if has_offset() {
            // Checked again because a rebuild may truncate the segments during the read.
            let read = log.read(request).await;
            return read.ok().filter(|_| has_offset()).ok_or(ReadError::Storage);
        }
    }
    Err(ReadError::Storage)
}
