//! What the shard can read of a partition's state. Nothing here changes it.

use std::sync::Arc;

use bytes::Bytes;
use config::TopicConfig;
use local_store::log::{LeaderEpochs, LostRanges};
use metadata::{PartitionId, RaftGroupId};
use record::BatchHeader;
use runtime::Mutant;

use super::{PartitionState, ReadStart};
use crate::claim::ClaimState;
use crate::cold_log::ColdLog;
use crate::lifecycle::Lifecycle::{Adding, Follower, Leader, SealedFollower, SealedLeader};
use crate::producer::{SequenceCheck, SequenceError};
use crate::producer_state::ProducerStates;
use crate::purge::Purge;
use crate::tail_cache::TailCache;
use crate::transactions::Transactions;

impl PartitionState {
    /// The partition's id.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The Raft group that replicates the partition.
    pub fn group(&self) -> RaftGroupId {
        self.group
    }

    /// Resolved configs, replaced when they change.
    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// Kafka's leader epoch, stamped into every batch.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Idempotent producer state, including batches that are proposed but not committed.
    pub fn producers(&self) -> &ProducerStates {
        &self.producers
    }

    /// Open and recently aborted transactions, as of the high watermark.
    pub fn transactions(&self) -> &Transactions {
        &self.transactions
    }

    /// Committed batches that have not been evicted. Unlike [`PartitionState::read`], it returns
    /// blank batches too.
    pub fn tail(&self) -> &TailCache {
        &self.tail
    }

    /// The start offset of each leader epoch.
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// The checksum of the batch that ends at the high watermark, if it has records and was applied
    /// since the partition was opened.
    pub fn last_checksum(&self) -> Option<u32> {
        self.last_batch.filter(|(end, _)| *end == self.high_watermark).map(|(_, crc)| crc)
    }

    /// How often the replica has moved between shards of this node.
    pub fn handovers(&self) -> u64 {
        self.handovers
    }

    /// How far tombstones and markers may have been removed.
    pub fn purge(&self) -> Purge {
        self.purge
    }

    /// The committed batches whose records this replica lacks.
    pub fn lost_ranges(&self) -> &LostRanges {
        &self.lost_ranges
    }

    /// Whether a blank batch may be only in the tail cache, where no checksum exposes it.
    pub fn has_unflushed_loss(&self) -> bool {
        self.lost_ranges.within(self.flushed_end..self.high_watermark).next().is_some()
    }

    /// Whether this replica serves as leader.
    #[inline]
    pub fn leads(&self) -> bool {
        matches!(self.lifecycle, Leader { .. } | SealedLeader { .. })
    }

    /// Whether the partition is about to change its Raft group.
    pub fn is_sealed(&self) -> bool {
        matches!(self.lifecycle, SealedFollower | SealedLeader { .. })
    }

    /// Whether a reassignment is copying the partition to this node, which is not yet a replica.
    pub fn is_adding(&self) -> bool {
        matches!(self.lifecycle, Adding { .. })
    }

    /// The id of that reassignment, if the format version lets a checkpoint record it.
    pub fn added_by(&self) -> Option<u64> {
        match self.lifecycle {
            Adding { reassignment } => reassignment,
            Follower | SealedFollower | Leader { .. } | SealedLeader { .. } => None,
        }
    }

    /// The highest log start offset that this node has proposed since it became leader.
    pub fn proposed_log_start(&self) -> i64 {
        match self.lifecycle {
            Leader { proposed_log_start } | SealedLeader { proposed_log_start } => {
                proposed_log_start
            }
            Adding { .. } | Follower | SealedFollower => 0,
        }
    }

    /// Whether this replica currently accepts batches.
    #[inline]
    pub fn accepts_batches(&self) -> bool {
        match self.lifecycle {
            Leader { .. } => true,
            SealedLeader { .. } => Mutant::SealedTakesBatches.is_on(),
            Adding { .. } | Follower | SealedFollower => false,
        }
    }

    /// True if the log has never held records, so a checkpoint can omit it.
    pub fn is_untouched(&self) -> bool {
        self.log_end_offset == 0 && self.log_start_offset == 0
    }

    /// The producer that may write, on a topic with conditional appends.
    pub fn claim(&self) -> &ClaimState {
        &self.producers.claim
    }

    /// First offset of the local log. Clients see [`PartitionState::earliest_offset`].
    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset
    }

    /// The log start offset that every replica is known to get from the Raft log.
    pub fn replicated_log_start(&self) -> i64 {
        self.replicated_log_start
    }

    /// The offset before which deleted records wait to be erased from the segments.
    pub fn unerased_end(&self) -> Option<i64> {
        self.unerased_end
    }

    /// First offset that is not committed.
    pub fn high_watermark(&self) -> i64 {
        self.high_watermark
    }

    /// The last stable offset, which equals the high watermark while no transaction is open.
    #[inline]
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

    /// The leadership generation, which grows with each loss of leadership. A batch belongs to the
    /// generation in which it was proposed.
    pub fn leadership_generation(&self) -> u64 {
        self.lost.0
    }

    /// Whether a batch proposed in this generation and ending at `last_offset` is known to be
    /// committed.
    #[inline]
    pub fn has_committed(&self, leadership_generation: u64, last_offset: i64) -> bool {
        let (current_generation, lost_at) = self.lost;
        match current_generation - leadership_generation {
            0 => last_offset < self.high_watermark,
            1 => last_offset < lost_at || Mutant::LostLeadAcknowledges.is_on(),
            _ => false,
        }
    }

    /// The newest epoch that this shard knows of.
    #[inline]
    pub fn known_epoch(&self) -> i32 {
        self.known_epoch.max(self.leader_epoch)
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
        let lost = self.lost_ranges.within(offset..limit).next();
        let limit = match lost.filter(|_| !Mutant::BlankBatchServed.is_on()) {
            Some(lost) if lost.base_offset == offset => return ReadStart::Segments,
            Some(lost) => lost.base_offset,
            None => limit,
        };
        match self.tail.read(offset, limit, bytes_max, at_least_one, out) {
            Some(n) => ReadStart::Cache(n),
            None => ReadStart::Segments,
        }
    }

    /// When the oldest open transaction began, on the broker's wall clock in ms.
    pub fn oldest_transaction_since_ms(&self) -> Option<i64> {
        let producer = self.producers.get(self.transactions.open().oldest_producer()?)?;
        Some(producer.open_transaction()?.since_ms)
    }

    /// The offset before which the segments alone show the outcome of every transaction.
    pub fn flushed_stable_offset(&self) -> i64 {
        let unflushed = self.transactions.aborted_from(self.flushed_end());
        unflushed.map(|aborted| aborted.first_offset).fold(self.last_stable_offset(), i64::min)
    }

    /// The records before the local log; `None` unless a feature has ever kept some.
    #[inline]
    pub fn cold_log(&self) -> Option<&dyn ColdLog> {
        self.cold_log.as_deref()
    }

    /// The log start offset that clients see: the first offset of the cold or the local log.
    #[inline]
    pub fn earliest_offset(&self) -> i64 {
        let cold = self.cold_log().and_then(ColdLog::offsets);
        // A replica that is catching up may know a start beyond its own end.
        cold.map_or(self.log_start_offset(), |it| it.start.min(self.high_watermark()))
    }

    /// The offset after the last record of the cold log, if it has any.
    #[inline]
    pub fn cold_end(&self) -> Option<i64> {
        Some(self.cold_log()?.offsets()?.end)
    }

    /// Whether the cold log has records or may get some. The log start offset then moves only
    /// through the Raft log, even on a sole replica.
    #[inline]
    pub fn may_have_cold_log(&self) -> bool {
        self.config.wants_cold_log() || self.cold_end().is_some()
    }
}
