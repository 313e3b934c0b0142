//! The offsets and caches of one partition, updated as batches are proposed, committed, flushed to
//! segments and deleted.
//!
//! Source: Kafka's `UnifiedLog` for the meaning of the offsets. Pure state; the shard performs the
//! effects.
//!
//! Invariants:
//! - `log_start_offset <= high_watermark <= log_end_offset` and `flushed_end <= high_watermark`,
//!   asserted in release builds after each event that moves an offset.
//! - `log_start_offset <= last_stable_offset`, by its definition. Its upper bound, the high
//!   watermark, is not asserted: open transactions are also restored from checkpoints and from other
//!   replicas, and bad bytes from there must not cause a panic.
//! - The tail cache ends at the high watermark.
//! - Neither the leader epoch nor the purge offset ever decreases.

mod queries;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use config::{ConditionalAppend, TopicConfig};
use local_store::log::{AbortedTransaction, LeaderEpochs, LostRange, LostRanges};
use metadata::{PartitionId, RaftGroupId};
use record::{BatchHeader, EndTxnMarker};
use runtime::Mutant;

use crate::admission::{self, BatchSource};
use crate::claim::Claim;
use crate::cold_log::ColdLog;
use crate::lifecycle::{IllegalTransition, Lifecycle};
use crate::producer::{BatchSequence, SequenceCheck, SequenceError};
use crate::producer_state::{Eviction, MissingBatch, ProducerStates};
use crate::purge::Purge;
use crate::stored_log::StoredLog;
use crate::tail_cache::{TailBatch, TailCache};
use crate::transactions::Transactions;
use crate::wake::Wake;

/// The result of proposing a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOutcome {
    /// The batch was assigned these offsets.
    Appended {
        /// Offset of the first record.
        base_offset: i64,
        /// Offset of the last record.
        last_offset: i64,
    },
    /// The batch is already in the log.
    Duplicate(BatchSequence),
}

/// Where a read of a partition finds its bytes.
#[derive(Debug, PartialEq, Eq)]
pub enum ReadStart {
    /// Served from the tail cache; the number of bytes pushed.
    Cache(usize),
    /// The offset lies in segments.
    Segments,
    /// Nothing is committed at or after the offset.
    AtEnd,
    /// Outside `[log_start_offset, log_end_offset]`.
    OutOfRange,
}

/// The in-memory state of one replica of a partition.
#[derive(Debug)]
pub struct PartitionState {
    id: PartitionId,
    group: RaftGroupId,
    config: Arc<TopicConfig>,
    lifecycle: Lifecycle,
    leader_epoch: i32,
    producers: ProducerStates,
    transactions: Transactions,
    tail: TailCache,
    epochs: LeaderEpochs,
    handovers: u64,
    purge: Purge,
    lost_ranges: LostRanges,
    cold_log: Option<Box<dyn ColdLog>>,
    /// The leader epoch in the metadata image, even if another node leads.
    known_epoch: i32,
    /// How often leadership was lost, and the high watermark at the last loss.
    lost: (u64, i64),
    log_start_offset: i64,
    /// Highest log start offset applied from the Raft log since the partition was opened.
    replicated_log_start: i64,
    /// The segments may still hold deleted records before this offset, which must be erased.
    unerased_end: Option<i64>,
    high_watermark: i64,
    log_end_offset: i64,
    flushed_end: i64,
    /// The end offset and the checksum of the last batch with records since the partition was opened.
    last_batch: Option<(i64, u32)>,
}

impl PartitionState {
    /// Creates the state of a partition of `group` from its stored log.
    pub fn new(
        id: PartitionId,
        group: RaftGroupId,
        config: Arc<TopicConfig>,
        stored: StoredLog,
    ) -> PartitionState {
        let StoredLog { leader_epoch, log_start_offset, end, epochs, producers, .. } = stored;
        assert!(
            log_start_offset <= end,
            "log start offset {log_start_offset} exceeds log end offset {end}"
        );
        PartitionState {
            id,
            group,
            config,
            leader_epoch,
            transactions: Transactions::new(&producers, end),
            producers,
            tail: TailCache::default(),
            epochs,
            lifecycle: Lifecycle::Follower,
            handovers: stored.handovers,
            purge: stored.purge,
            lost_ranges: stored.lost_ranges,
            cold_log: stored.cold_log,
            known_epoch: 0,
            lost: (0, 0),
            log_start_offset,
            replicated_log_start: 0,
            unerased_end: stored.unerased_end.map(|end| end.min(log_start_offset)),
            high_watermark: end,
            log_end_offset: end,
            flushed_end: end,
            last_batch: None,
        }
    }

    /// The state of an empty log at `start` that replaces this one. It does not lead.
    pub fn reset_to(&self, start: i64) -> PartitionState {
        let stored = StoredLog {
            leader_epoch: self.leader_epoch,
            log_start_offset: start,
            end: start,
            epochs: self.cold_end().map(|_| self.epochs.clone()).unwrap_or_default(),
            producers: self.producers.without_batches(),
            cold_log: self.cold_log().map(ColdLog::duplicate),
            handovers: self.handovers,
            purge: Purge::default(),
            lost_ranges: LostRanges::default(),
            unerased_end: None,
        };
        PartitionState {
            // Images update a partition only when they change it.
            lifecycle: self.lifecycle.follow(),
            known_epoch: self.known_epoch().max(0),
            ..PartitionState::new(self.id, self.group, self.config.clone(), stored)
        }
    }

    /// Checks a batch against the state of its producer and, if the batch is new, assigns it the
    /// next offsets.
    ///
    /// # Errors
    /// [`SequenceError`]. The state is unchanged in that case.
    pub fn propose(
        &mut self,
        batch: &BatchHeader,
        source: BatchSource,
        now_ms: i64,
    ) -> Result<AppendOutcome, SequenceError> {
        if batch.has_producer_id()
            && let SequenceCheck::Duplicate(original) =
                admission::check(&self.producers, batch, source, self.leader_epoch)?
        {
            let is_lost = self.lost_ranges.at(original.last_offset).is_some();
            if is_lost && !Mutant::LostDuplicateAcknowledged.is_on() {
                return Err(SequenceError::OriginalLost);
            }
            return Ok(AppendOutcome::Duplicate(original));
        }

        let batch = BatchHeader { base_offset: self.log_end_offset, ..*batch };
        self.remember(&batch, source, now_ms);
        self.log_end_offset = batch.next_offset();
        self.assert_offsets_in_order();

        Ok(AppendOutcome::Appended {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset(),
        })
    }

    /// Ends a transaction without a marker if the topic requires expected offsets or the partition is
    /// claimed, and the transaction has no batch here. Returns false if the marker must be appended.
    /// The marker would move the end of the log, which fences the partition's writer.
    pub fn omit_marker(&mut self, producer_id: i64) -> bool {
        let producer = self.producers.get(producer_id);
        let has_sole_writer = match self.config.conditional_append {
            ConditionalAppend::Off => false,
            ConditionalAppend::Allowed => self.claim().latest().holder.is_some(),
            ConditionalAppend::Required => true,
        };
        let is_omitted = has_sole_writer
            && self.accepts_batches()
            && producer.is_none_or(|it| it.open_transaction().is_none());
        if is_omitted {
            self.producers.count_omitted_marker();
        }
        is_omitted
    }

    /// Applies a committed batch, in log order, and makes it readable. Returns false if the batch
    /// is already in the segments (a replay after a restart).
    pub fn commit(&mut self, batch: &BatchHeader, bytes: Bytes, now_ms: i64) -> bool {
        let is_new = self.advance(batch, &bytes, now_ms);
        if !is_new {
            return false;
        }

        let last_offset = batch.last_offset();
        self.tail.push(TailBatch { base_offset: batch.base_offset, last_offset, bytes });
        if batch.records_count == 0 {
            self.tail.mark_empty_until(last_offset + 1);
        }
        true
    }

    /// Applies committed batches up to `end` that are already in the segments, and makes them
    /// readable. The tail cache is cleared, so that it restarts after them, unless it holds
    /// unflushed batches. Returns the bytes freed.
    pub fn commit_stored<'a>(
        &mut self,
        batches: impl IntoIterator<Item = (&'a BatchHeader, &'a [u8])>,
        aborted: &[AbortedTransaction],
        end: i64,
        now_ms: i64,
    ) -> usize {
        let start = self.high_watermark;
        for (batch, bytes) in batches {
            self.advance(batch, bytes, now_ms);
        }
        if self.high_watermark > start {
            self.transactions.copied(start..self.high_watermark, aborted);
        }
        self.mark_flushed(end);
        match self.tail.is_dirty() {
            true => 0,
            false => self.tail.clear(),
        }
    }

    fn advance(&mut self, batch: &BatchHeader, bytes: &[u8], now_ms: i64) -> bool {
        let last_offset = batch.last_offset();
        if last_offset < self.high_watermark {
            return false;
        }

        // An empty batch covers offsets that compaction removed. Some of those may have arrived as
        // Raft entries in the meantime.
        let base_offset = match batch.records_count {
            0 => batch.base_offset.max(self.high_watermark),
            _ => batch.base_offset,
        };
        assert_eq!(
            base_offset, self.high_watermark,
            "{:?}: committed batch at {base_offset} does not follow the high watermark",
            self.id
        );

        // A batch that this replica proposed as leader is in the log already.
        if last_offset >= self.log_end_offset {
            self.extend(batch, bytes, now_ms);
        }

        self.transactions.apply(batch, bytes);
        self.epochs.assign(batch.partition_leader_epoch, base_offset);
        self.high_watermark = last_offset + 1;
        if batch.records_count > 0 {
            self.last_batch = Some((self.high_watermark, batch.crc));
        }

        self.assert_offsets_in_order();
        true
    }

    /// Moves the log end offset past a batch that has its offsets, without checking its producer.
    pub fn extend(&mut self, batch: &BatchHeader, bytes: &[u8], now_ms: i64) {
        let marker = if batch.is_control() { EndTxnMarker::of(bytes) } else { None };
        let source = match marker {
            // Guards exist only on a leader, so `bumps_epoch` has no effect here.
            Some(EndTxnMarker { coordinator_epoch, .. }) => {
                BatchSource::Marker { coordinator_epoch, bumps_epoch: true }
            }
            None => BatchSource::Client,
        };

        self.remember(batch, source, now_ms);
        self.log_end_offset = batch.next_offset();
        self.assert_offsets_in_order();
    }

    /// The effect of the batches that were committed. Taken once per commit window, not per batch.
    pub fn announce(&self) -> Wake {
        Wake::Committed(self.high_watermark)
    }

    /// Applies a log start offset from the Raft log.
    pub fn commit_log_start(&mut self, to: i64) -> Wake {
        if let Some(cold_log) = &mut self.cold_log {
            cold_log.advance_start(to);
            self.epochs.truncate_from_start(self.earliest_offset());
        }
        self.advance_log_start(to);
        self.require_erasure();
        self.replicated_log_start = self.replicated_log_start.max(to);
        Wake::LogStart(to)
    }

    /// Like [`PartitionState::commit_log_start`], for retention. A follower whose segments end at other
    /// offsets than the leader's would otherwise rewrite each of them.
    pub fn commit_expiry(&mut self, to: i64) -> Wake {
        let unerased_end = self.unerased_end;
        let wake = self.commit_log_start(to);
        self.unerased_end = unerased_end;
        wake
    }

    /// Records that the segments may hold deleted records.
    pub fn require_erasure(&mut self) {
        let end = self.earliest_offset().min(self.log_start_offset);
        self.unerased_end = (end > 0).then_some(end);
    }

    /// Records that the deleted records before `offset` are erased.
    pub fn erased_before(&mut self, offset: i64) {
        self.unerased_end.take_if(|end| *end <= offset);
    }

    /// Records that the leader has proposed a claim. Later batches are checked against it.
    pub fn claim_proposed(&mut self, claim: Claim) {
        self.producers.claim.propose(claim);
    }

    /// Applies a claim from the Raft log.
    pub fn commit_claim(&mut self, claim: Claim) -> Wake {
        if self.leads() || !Mutant::ClaimNotReplicated.is_on() {
            self.producers.claim.commit(claim);
        }
        if self.claim().is_changing() { Wake::None } else { Wake::Claim }
    }

    /// Records that the leader has proposed `to` as the log start offset.
    pub fn log_start_proposed(&mut self, to: i64) {
        if let Lifecycle::Leader { proposed_log_start }
        | Lifecycle::SealedLeader { proposed_log_start } = &mut self.lifecycle
        {
            *proposed_log_start = to.max(*proposed_log_start);
        }
    }

    /// Advances the log start offset, which deletes the offsets below it. Returns whether it moved.
    pub fn advance_log_start(&mut self, to: i64) -> bool {
        let beyond = i64::from(Mutant::LogStartTooFar.is_on());
        let to = (to + beyond).min(self.high_watermark);
        let moved = to > self.log_start_offset;
        if moved {
            self.log_start_offset = to;
            self.require_erasure();
            self.epochs.truncate_from_start(self.earliest_offset());
        }
        self.assert_offsets_in_order();
        moved
    }

    /// Gives up leadership. Uncommitted batches may be replaced, so they are forgotten; any that
    /// survive arrive through [`PartitionState::commit`], as on any follower. Returns each
    /// producer's first uncommitted batch.
    pub fn become_follower(&mut self) -> (Wake, Vec<MissingBatch>) {
        self.lifecycle = self.lifecycle.follow();
        self.lost = (self.lost.0 + 1, self.high_watermark);
        if !Mutant::LostLeadKeepsItsTail.is_on() {
            self.log_end_offset = self.high_watermark;
        }
        self.epochs.truncate_from_end(self.high_watermark);
        self.producers.claim.forget_proposed();
        self.assert_offsets_in_order();
        (Wake::All, self.producers.forget_from(self.high_watermark))
    }

    /// Adopts another replica's producer state at `end`, if this log also ends there, and in any case
    /// the later of both claims. A leader keeps its own state, which also covers batches in flight.
    pub fn adopt_producers(&mut self, end: i64, mut producers: ProducerStates) {
        if self.leads() {
            return;
        }

        if let Some(claim) = producers.claim.committed() {
            self.producers.claim.commit(claim);
        }
        if self.high_watermark == end && self.log_end_offset == end {
            producers.claim = std::mem::take(&mut self.producers.claim);
            self.transactions.adopt(&producers);
            self.producers = producers;
        }
    }

    /// Moves a follower forward to `end` without the batches in between. Returns the bytes that
    /// the tail cache held, or `None` if this replica leads or has reached `end` already.
    pub fn skip_to(&mut self, end: i64) -> Option<usize> {
        if self.leads() || self.log_end_offset >= end {
            return None;
        }
        self.transactions.copied(self.high_watermark..end, &[]);
        (self.high_watermark, self.log_end_offset, self.flushed_end) = (end, end, end);
        self.assert_offsets_in_order();
        Some(self.tail.clear())
    }

    /// Adds the leader epochs of batches that were skipped ([`PartitionState::skip_to`]).
    pub fn merge_epochs(&mut self, stored: &LeaderEpochs) {
        let mut starts = [self.epochs.entries(), stored.entries()].concat();
        starts.sort_by_key(|start| (start.epoch, start.start_offset));
        self.epochs = LeaderEpochs::default();
        for start in starts {
            self.epochs.assign(start.epoch, start.start_offset);
        }
        self.epochs.truncate_from_start(self.earliest_offset());
    }

    /// Makes a newly opened replica an adding one. `reassignment` is the id that checkpoints record.
    pub fn begin_adding(&mut self, reassignment: Option<u64>) {
        self.enter(self.lifecycle.add(reassignment));
    }

    /// Follows the metadata, which seals a partition before it changes its Raft group, and unseals
    /// it if the reassignment is cancelled. Only for a node that is a replica.
    pub fn set_sealed(&mut self, is_sealed: bool) {
        self.enter(if is_sealed { self.lifecycle.seal() } else { self.lifecycle.unseal() });
    }

    /// Switches to another Raft group at the log end offset. No batch may be uncommitted.
    pub fn change_group(&mut self, group: RaftGroupId) -> Wake {
        let wake = if self.leads() { self.become_follower().0 } else { Wake::None };
        (self.group, self.lifecycle) = (group, Lifecycle::Follower);
        wake
    }

    /// Adopts the topic's changed configs.
    pub fn reconfigure(&mut self, config: Arc<TopicConfig>) {
        self.config = config;
    }

    /// Records that another shard of this node has taken the replica over.
    pub fn count_shard_move(&mut self) {
        self.handovers += 1;
    }

    /// Records the leader epoch from the metadata image, whichever node leads. Wakes waiting
    /// fetches, which may have to go to another node.
    pub fn observe_epoch(&mut self, leader_epoch: i32) -> Wake {
        if leader_epoch <= self.known_epoch {
            return Wake::None;
        }
        self.known_epoch = leader_epoch;
        Wake::Fetches
    }

    /// Starts leading in `leader_epoch`, which begins at the log end offset.
    pub fn lead(&mut self, leader_epoch: i32) {
        if leader_epoch > self.leader_epoch || self.epochs.latest().is_none() {
            if Mutant::NewLeaderForgetsProducers.is_on() {
                self.producers = self.producers.without_batches();
            }
            self.leader_epoch = self.leader_epoch.max(leader_epoch);
            self.epochs.assign(self.leader_epoch, self.log_end_offset);
        }
        self.enter(self.lifecycle.lead());
    }

    /// Records that the segments hold everything below `end`. After an interrupted catch-up, `end`
    /// may exceed the high watermark.
    pub fn mark_flushed(&mut self, end: i64) {
        let end = end.min(self.high_watermark);
        self.flushed_end = self.flushed_end.max(end);
        self.tail.mark_flushed(end);
        self.producers.release_undo(end);
        self.assert_offsets_in_order();
    }

    /// Forgets the aborts before `durable_end`, except those in the tail cache.
    pub fn release_aborted(&mut self, durable_end: i64) {
        let cached_from = self.tail.start().unwrap_or(self.high_watermark);
        self.transactions.release(durable_end.min(cached_from));
    }

    /// Drops the oldest flushed batches until `bytes` are freed. Returns the bytes freed.
    pub fn evict_cache(&mut self, bytes: usize) -> usize {
        self.tail.evict(bytes)
    }

    /// Drops the cached batches that lie wholly below `offset`. Returns the bytes freed.
    pub fn trim_cache(&mut self, offset: i64) -> usize {
        self.tail.trim(offset)
    }

    /// Drops all cached batches, flushed or not. Returns the bytes freed.
    pub fn clear_cache(&mut self) -> usize {
        self.tail.clear()
    }

    /// Forgets producers or their fences; returns how many.
    pub fn evict_producers(&mut self, eviction: Eviction) -> usize {
        self.producers.apply_eviction(eviction)
    }

    /// Adds a lost range, before its blank batches are committed or its offsets are skipped.
    pub fn add_lost(&mut self, range: LostRange) {
        self.lost_ranges.add(range);
    }

    /// Ends the loss of flushed offsets, and evicts their blank batches. Returns the bytes freed.
    pub fn remove_lost(&mut self, offsets: std::ops::Range<i64>) -> usize {
        let end = offsets.end.min(self.flushed_end);
        self.lost_ranges.remove(offsets.start..end);
        self.tail.trim(end)
    }

    /// Adopts the purge state after one of its events.
    pub fn advance_purge(&mut self, purge: Purge) {
        let (id, from, to) = (self.id, self.purge.offset(), purge.offset());
        assert!(from <= to, "{id:?}: the purge offset would decrease from {from} to {to}");
        self.purge = purge;
    }

    /// Applies an event of the feature that owns the cold log, which begins empty.
    pub fn change_cold_log<C: ColdLog + Default, T>(
        &mut self,
        event: impl FnOnce(&mut C) -> T,
    ) -> T {
        let cold: &mut dyn Any = &mut **self.cold_log.get_or_insert_with(|| Box::new(C::default()));
        event(cold.downcast_mut().expect("one feature makes all cold logs"))
    }

    fn enter(&mut self, next: Result<Lifecycle, IllegalTransition>) {
        self.lifecycle = next.unwrap_or_else(|illegal| panic!("{:?}: {illegal}", self.id));
    }

    fn assert_offsets_in_order(&self) {
        let PartitionState {
            id,
            log_start_offset,
            flushed_end,
            high_watermark,
            log_end_offset,
            ..
        } = self;
        assert!(
            log_start_offset <= high_watermark
                && flushed_end <= high_watermark
                && high_watermark <= log_end_offset,
            "{id:?}: offsets are out of order: log start offset {log_start_offset}, flushed end \
             {flushed_end}, high watermark {high_watermark}, log end offset {log_end_offset}"
        );
    }

    /// Records a batch, which has its offsets, in the state of its producer.
    fn remember(&mut self, batch: &BatchHeader, source: BatchSource, now_ms: i64) {
        match source {
            BatchSource::Marker { coordinator_epoch, bumps_epoch } => {
                self.producers.end_transaction(batch, coordinator_epoch, !bumps_epoch, now_ms);
            }
            _ if batch.has_producer_id() && !batch.is_control() => {
                self.producers.append(batch, self.high_watermark, now_ms);
            }
            _ => {}
        }
    }
}
