//! The offsets and caches of one partition, updated as batches are proposed, committed, flushed to
//! segments and deleted.
//!
//! Source: Kafka's `UnifiedLog` for the meaning of the offsets. Pure state; the shard performs the
//! effects.
//!
//! Invariants (checked in release builds):
//! - `log_start_offset <= last_stable_offset <= high_watermark <= log_end_offset`
//! - `destaged_end <= high_watermark`
//! - The tail cache ends at the high watermark.
//! - The leader epoch never decreases.

use std::sync::Arc;

use bytes::Bytes;
use config::TopicConfig;
use local_store::log::{AbortedTransaction, LeaderEpochs};
use metadata::{PartitionId, RaftGroupId};
use record::{BatchHeader, EndTxnMarker};
use runtime::Mutant;

use super::admission::{self, BatchSource};
use super::producer::{BatchSequence, SequenceCheck, SequenceError};
use super::producer_state::{MissingBatch, ProducerStates};
use super::tail_cache::{TailBatch, TailCache};
use super::transactions::Transactions;
use super::waiters::Waiters;
use crate::purge::Purge;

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

/// The state of a partition as stored in its segments.
#[derive(Debug, Default)]
pub struct StoredLog {
    /// Leader epoch of the newest batch.
    pub leader_epoch: i32,
    /// First offset that may be read.
    pub log_start_offset: i64,
    /// Offset of the next batch.
    pub end: i64,
    /// The start offset of each leader epoch.
    pub epochs: LeaderEpochs,
    /// Idempotent producers at `end`.
    pub producers: ProducerStates,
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
    /// The partition's id.
    pub id: PartitionId,
    /// The Raft group that replicates the partition.
    pub group: RaftGroupId,
    /// Resolved configs, replaced when they change.
    pub config: Arc<TopicConfig>,
    /// Kafka's leader epoch, stamped into every batch.
    pub leader_epoch: i32,
    /// Idempotent producer state, including batches that are proposed but not committed.
    pub producers: ProducerStates,
    /// Open and recently aborted transactions, as of the high watermark.
    pub transactions: Transactions,
    /// Committed batches that have not been evicted.
    pub tail: TailCache,
    /// The start offset of each leader epoch.
    pub epochs: LeaderEpochs,
    /// Produce and fetch requests that wait on this partition.
    pub waiters: Waiters,
    /// This node leads the group and has published that to every shard, so it serves as leader.
    pub leads: bool,
    /// The partition is about to change its Raft group and accepts no batches.
    pub sealed: bool,
    /// A reassignment is copying the partition to this node, which is not yet a replica.
    pub is_adding: bool,
    /// The id of that reassignment, if the format version lets a checkpoint record it.
    pub added_by: Option<u64>,
    /// How often the replica has moved between shards of this node.
    pub shard_moves: u64,
    /// How far tombstones and markers may have been removed.
    pub purge: Purge,
    /// The uploaded segments; `None` unless the partition has ever had one.
    pub remote: Option<Box<remote_log::RemoteLog>>,
    /// The highest log start offset that this node has proposed since it became leader.
    pub(crate) proposed_log_start: i64,
    /// The leader epoch in the metadata image, even if another node leads.
    known_epoch: i32,
    /// How often leadership was lost, and the high watermark at the last loss.
    lost: (u64, i64),
    log_start_offset: i64,
    /// Highest log start offset applied from the Raft log since the partition was opened.
    replicated_log_start: i64,
    high_watermark: i64,
    log_end_offset: i64,
    flushed_end: i64,
}

impl PartitionState {
    /// Creates the state of a partition of `group` from its stored log.
    pub fn new(
        id: PartitionId,
        group: RaftGroupId,
        config: Arc<TopicConfig>,
        stored: StoredLog,
    ) -> PartitionState {
        let StoredLog { leader_epoch, log_start_offset, end, epochs, producers } = stored;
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
            waiters: Waiters::default(),
            leads: false,
            sealed: false,
            is_adding: false,
            added_by: None,
            shard_moves: 0,
            purge: Purge::default(),
            remote: None,
            proposed_log_start: 0,
            known_epoch: 0,
            lost: (0, 0),
            log_start_offset,
            replicated_log_start: 0,
            high_watermark: end,
            log_end_offset: end,
            flushed_end: end,
        }
    }

    /// True if the log has never held records, so a checkpoint can omit it.
    pub fn is_untouched(&self) -> bool {
        self.log_end_offset == 0 && self.log_start_offset == 0
    }

    /// First offset of the local log. Clients see [`PartitionState::earliest_offset`].
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset
    }

    /// The log start offset that every replica is known to get from the Raft log.
    pub fn replicated_log_start(&self) -> i64 {
        self.replicated_log_start
    }

    /// First offset that is not committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The last stable offset, which equals the high watermark while no transaction is open.
    pub fn last_stable_offset(&self) -> i64 {
        let unstable = self.transactions.open().first_unstable_offset();
        let unstable = unstable.filter(|_| !Mutant::OpenTransactionIsStable.is_on());
        unstable.map_or(self.high_watermark, |offset| offset.max(self.log_start_offset))
    }

    /// The offset the next batch gets.
    pub fn log_end_offset(&self) -> i64 {
        self.log_end_offset
    }

    /// First offset that has not been flushed to a segment.
    pub fn flushed_end(&self) -> i64 {
        self.flushed_end
    }

    /// Whether the batch's outcome is independent of earlier rejected batches: it is the next batch
    /// of a known producer, a duplicate, or from a fenced epoch.
    pub fn continues(&self, batch: &BatchHeader) -> bool {
        match self.producers.check(batch) {
            Ok(SequenceCheck::Append) => self.producers.knows(batch.producer_id),
            Err(SequenceError::OutOfOrder { .. }) => false,
            Ok(SequenceCheck::Duplicate(_)) | Err(_) => true,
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
            return Ok(AppendOutcome::Duplicate(original));
        }
        let batch = BatchHeader { base_offset: self.log_end_offset, ..*batch };
        self.remember(&batch, source, now_ms);
        self.log_end_offset = batch.next_offset();
        Ok(AppendOutcome::Appended {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset(),
        })
    }

    /// Applies a committed batch, in log order, and makes it readable. Returns false if the batch
    /// is already in the segments (a replay after a restart).
    pub fn commit(&mut self, batch: &BatchHeader, bytes: Bytes, now_ms: i64) -> bool {
        let is_new = self.advance(batch, &bytes, now_ms);
        if is_new {
            let (base_offset, last_offset) = (batch.base_offset, batch.last_offset());
            self.tail.push(TailBatch { base_offset, last_offset, bytes });
            if batch.records_count == 0 {
                self.tail.empty_end = last_offset + 1;
            }
        }
        is_new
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
        let (base_offset, last_offset) = (batch.base_offset, batch.last_offset());
        if last_offset < self.high_watermark {
            return false;
        }
        // An empty batch covers offsets that compaction removed. Some of those may have arrived as
        // Raft entries in the meantime.
        let base_offset = match batch.records_count {
            0 => base_offset.max(self.high_watermark),
            _ => base_offset,
        };
        assert_eq!(
            base_offset, self.high_watermark,
            "{:?}: committed batch at {base_offset} does not follow the high watermark",
            self.id
        );
        if last_offset >= self.log_end_offset {
            self.extend(batch, bytes, now_ms);
        }
        self.transactions.apply(batch, bytes);
        self.epochs.assign(batch.partition_leader_epoch, base_offset);
        self.high_watermark = last_offset + 1;
        true
    }

    /// Moves the log end offset past a batch that has its offsets, without checking its producer.
    pub fn extend(&mut self, batch: &BatchHeader, bytes: &[u8], now_ms: i64) {
        let source = match batch.is_control().then(|| EndTxnMarker::of(bytes)).flatten() {
            // Guards exist only on a leader, so `bumps_epoch` has no effect here.
            Some(EndTxnMarker { coordinator_epoch, .. }) => {
                BatchSource::Marker { coordinator_epoch, bumps_epoch: true }
            }
            None => BatchSource::Client,
        };
        self.remember(batch, source, now_ms);
        self.log_end_offset = batch.next_offset();
    }

    /// Notifies waiters of the high watermark. Called once per commit window.
    pub fn announce(&mut self) {
        self.waiters.advanced(self.high_watermark);
    }

    /// Applies a log start offset from the Raft log and completes the requests that wait for it.
    pub fn commit_log_start(&mut self, to: i64) {
        if let Some(remote) = &mut self.remote {
            remote.advance_start(to);
            self.epochs.truncate_from_start(self.earliest_offset());
        }
        self.advance_log_start(to);
        self.replicated_log_start = self.replicated_log_start.max(to);
        self.waiters.log_start_moved(to);
    }

    /// Advances the log start offset, which deletes the offsets below it. Returns whether it moved.
    pub fn advance_log_start(&mut self, to: i64) -> bool {
        let beyond = i64::from(Mutant::LogStartTooFar.is_on());
        let to = (to + beyond).min(self.high_watermark);
        let moved = to > self.log_start_offset;
        if moved {
            self.log_start_offset = to;
            self.epochs.truncate_from_start(self.earliest_offset());
        }
        moved
    }

    /// Gives up leadership. Uncommitted batches may be replaced, so they are forgotten; any that
    /// survive arrive through [`PartitionState::commit`], as on any follower. Returns each
    /// producer's first uncommitted batch.
    pub fn become_follower(&mut self) -> Vec<MissingBatch> {
        self.leads = false;
        self.proposed_log_start = 0;
        self.lost = (self.lost.0 + 1, self.high_watermark);
        if !Mutant::LostLeadKeepsItsTail.is_on() {
            self.log_end_offset = self.high_watermark;
        }
        self.epochs.truncate_from_end(self.high_watermark);
        self.waiters.close();
        self.producers.forget_from(self.high_watermark)
    }

    /// Adopts another replica's producer state at `end`, if this log also ends there. A leader
    /// keeps its own state, which also covers batches in flight.
    pub fn adopt_producers(&mut self, end: i64, producers: ProducerStates) {
        if !self.leads && self.high_watermark == end && self.log_end_offset == end {
            self.transactions.adopt(&producers);
            self.producers = producers;
        }
    }

    /// Moves a follower forward to `end` without the batches in between. Returns the bytes that
    /// the tail cache held, or `None` if this replica leads or has reached `end` already.
    pub fn skip_to(&mut self, end: i64) -> Option<usize> {
        if self.leads || self.log_end_offset >= end {
            return None;
        }
        self.transactions.copied(self.high_watermark..end, &[]);
        (self.high_watermark, self.log_end_offset, self.flushed_end) = (end, end, end);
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

    /// Whether this replica currently accepts batches.
    pub fn accepts_batches(&self) -> bool {
        self.leads && (!self.sealed || Mutant::SealedTakesBatches.is_on())
    }

    /// Switches to another Raft group at the log end offset. No batch may be uncommitted.
    pub fn change_group(&mut self, group: RaftGroupId) {
        if self.leads {
            let _ = self.become_follower();
        }
        self.group = group;
        self.sealed = false;
        (self.is_adding, self.added_by) = (false, None);
    }

    /// The leadership generation, which grows with each loss of leadership. A batch belongs to the
    /// generation in which it was proposed.
    pub fn leadership_generation(&self) -> u64 {
        self.lost.0
    }

    /// Whether a batch proposed in this generation and ending at `last_offset` is known to be
    /// committed.
    pub fn has_committed(&self, leadership_generation: u64, last_offset: i64) -> bool {
        let (current_generation, lost_at) = self.lost;
        match current_generation - leadership_generation {
            0 => last_offset < self.high_watermark,
            1 => last_offset < lost_at || Mutant::LostLeadAcknowledges.is_on(),
            _ => false,
        }
    }

    /// Records the leader epoch from the metadata image, whichever node leads. Wakes waiting
    /// fetches, which may have to go to another node.
    pub fn observe_epoch(&mut self, leader_epoch: i32) {
        if leader_epoch > self.known_epoch {
            self.known_epoch = leader_epoch;
            self.waiters.wake_fetches();
        }
    }

    /// The newest epoch that this shard knows of.
    pub fn known_epoch(&self) -> i32 {
        self.known_epoch.max(self.leader_epoch)
    }

    /// Starts leading in `leader_epoch`, which begins at the log end offset.
    pub fn lead(&mut self, leader_epoch: i32) {
        if leader_epoch > self.leader_epoch || self.epochs.latest().is_none() {
            if Mutant::NewLeaderForgetsProducers.is_on() {
                self.producers = ProducerStates::default();
            }
            self.leader_epoch = self.leader_epoch.max(leader_epoch);
            self.epochs.assign(self.leader_epoch, self.log_end_offset);
        }
    }

    /// Records that the segments hold everything below `end`. After an interrupted catch-up, `end`
    /// may exceed the high watermark.
    pub fn mark_flushed(&mut self, end: i64) {
        let end = end.min(self.high_watermark);
        self.flushed_end = self.flushed_end.max(end);
        self.tail.mark_flushed(end);
        self.producers.release_undo(end);
    }

    /// Finds where `offset` is read from; cache hits are pushed to `out`. `limit` is exclusive.
    pub fn read(
        &self,
        offset: i64,
        limit: i64,
        bytes_max: usize,
        at_least_one: bool,
        out: &mut Vec<Bytes>,
    ) -> ReadStart {
        if offset < self.log_start_offset || offset > self.log_end_offset {
            return ReadStart::OutOfRange;
        }
        if offset >= limit {
            return ReadStart::AtEnd;
        }
        match self.tail.read(offset, limit, bytes_max, at_least_one, out) {
            Some(n) => ReadStart::Cache(n),
            None => ReadStart::Segments,
        }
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
