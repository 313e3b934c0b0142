//! The idempotent and transactional producers of one partition.
//!
//! Source: Kafka's `ProducerStateManager`. The state advances when a batch is proposed, but a loss
//! of leadership needs it as of the high watermark, and a checkpoint as of the end of the segments.
//! A batch that only continues its producer's sequence is undone by dropping it. Any other batch (a
//! new epoch, the start of a transaction, a marker) saves the producer's state in an undo log,
//! until the batch is flushed to a segment.
//!
//! The number of producers is bounded per shard (`producer_budget.rs`). Replicas evict at different
//! times, so eviction drops only sequences: an open transaction is never evicted, and the epochs of
//! a transactional producer remain as a fence (`fences.rs`).

use std::collections::{BTreeMap, VecDeque};

use record::BatchHeader;
use runtime::Mutant;
use runtime::collections::HashMap;

use crate::claim::{Claim, ClaimState};
use crate::fences::{Dropped, Fences, shrink};
use crate::producer::{
    ActiveProducer, BATCHES_MAX, Producer, SequenceCheck, SequenceError, TxnState,
};

/// Stands for "none" in a snapshot whose claim follows the time of the latest dropped fence.
const NO_DROPPED_FENCE: i64 = i64::MIN;

/// A producer's batch that the partition rejected or discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingBatch {
    /// The producer's id.
    pub producer_id: i64,
    /// The producer epoch of the batch.
    pub epoch: i16,
    /// Sequence of its first record.
    pub first_sequence: i32,
}

impl MissingBatch {
    /// Describes the rejected `batch`. Returns `None` if it has no sequence.
    pub fn of(batch: &BatchHeader) -> Option<MissingBatch> {
        (batch.has_producer_id() && !batch.is_control()).then_some(MissingBatch {
            producer_id: batch.producer_id,
            epoch: batch.producer_epoch,
            first_sequence: batch.base_sequence,
        })
    }
}

/// The state of a producer before the batch at `offset`.
#[derive(Clone, Debug)]
struct Undo {
    offset: i64,
    producer_id: i64,
    before: Option<Producer>,
}

/// The numbers of a partition's producers, by the bound that applies to them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerCounts {
    /// Producers with sequences or an open transaction.
    pub states: usize,
    /// Producers of which only the epochs are kept.
    pub fences: usize,
}

/// The state of all producers of one partition.
#[derive(Clone, Debug, Default)]
pub struct ProducerStates {
    by_id: HashMap<i64, Producer>,
    fences: Fences,
    /// Ascending by offset.
    undo: VecDeque<Undo>,
    /// When the states were decoded from a snapshot, whose times come from another clock.
    restored_ms: Option<i64>,
    /// How many markers the leader has left out of the log. Not stored.
    omitted_markers: u64,
    /// The producer that may write.
    pub(crate) claim: ClaimState,
}

/// Which of a partition's producers are forgotten. One with an open transaction always stays.
#[derive(Clone, Copy, Debug)]
pub enum Eviction {
    /// The producers and fences that were last written before this time in ms.
    ExpiredBefore(i64),
    /// The producers whose last append was before this time in ms.
    IdleSince(i64),
    /// The transactional producers, however recent.
    Transactional,
    /// All but this many, whose batches are latest in the log.
    AllButLatest(usize),
    /// No producers, but the fences that were written before this time in ms.
    FencesBefore(i64),
}

impl ProducerStates {
    /// The state of a log that has lost its batches: only the committed claim.
    pub(crate) fn without_batches(&self) -> ProducerStates {
        let mut claim = self.claim.clone();
        claim.forget_proposed();
        ProducerStates { claim, ..ProducerStates::default() }
    }

    pub(super) fn get(&self, producer_id: i64) -> Option<&Producer> {
        self.by_id.get(&producer_id).or_else(|| self.fences.by_id.get(&producer_id))
    }

    /// Checks the epoch and sequence of an idempotent producer's batch. Changes no state.
    ///
    /// # Errors
    /// [`SequenceError`]. An unknown producer may start at any sequence, as in Kafka since 2.5.
    pub(crate) fn check(&self, batch: &BatchHeader) -> Result<SequenceCheck, SequenceError> {
        let producer = self.get(batch.producer_id);
        producer.map_or(Ok(SequenceCheck::Append), |producer| producer.check_sequence(batch))
    }

    /// Whether the batch is neither a retry nor out of its producer's sequence.
    pub fn is_next(&self, batch: &BatchHeader) -> bool {
        matches!(self.check(batch), Ok(SequenceCheck::Append))
    }

    /// Whether the partition has state for this producer that counts towards the bound.
    pub fn knows(&self, producer_id: i64) -> bool {
        self.by_id.contains_key(&producer_id)
    }

    /// Records a data batch that has its offsets. `committed_end` is the first uncommitted offset,
    /// and `now_ms` is the broker's wall clock.
    pub(crate) fn append(&mut self, batch: &BatchHeader, committed_end: i64, now_ms: i64) {
        let continues = |producer: &Producer| {
            producer.epoch == batch.producer_epoch
                && match producer.txn {
                    Some(_) => producer.open_transaction().is_some(),
                    None => !batch.is_transactional(),
                }
        };
        match self.by_id.get_mut(&batch.producer_id) {
            Some(producer) if continues(producer) => producer.append(batch, committed_end, now_ms),
            _ => self.change(batch).append(batch, committed_end, now_ms),
        }
    }

    /// Records a marker that has its offset. With `ends_guards`, verifications that began before it
    /// become invalid.
    pub(crate) fn end_transaction(
        &mut self,
        batch: &BatchHeader,
        coordinator_epoch: i32,
        ends_guards: bool,
        now_ms: i64,
    ) {
        let had_state = self.knows(batch.producer_id);
        let producer = self.change(batch);
        producer.end_transaction(batch, coordinator_epoch, now_ms);
        if let Some(txn) = producer.txn.as_mut().filter(|_| ends_guards) {
            txn.unbumped_marker_end = batch.next_offset();
        }
        // No producer was admitted for this marker, so it must not take the room of one.
        if !had_state && let Some(producer) = self.by_id.remove(&batch.producer_id) {
            self.fences.insert(batch.producer_id, producer);
        }
    }

    /// Records that a marker was left out of the log, which invalidates all verifications so far.
    pub(crate) fn count_omitted_marker(&mut self) {
        self.omitted_markers += 1;
    }

    pub(crate) fn omitted_markers(&self) -> u64 {
        self.omitted_markers
    }

    /// Returns the producer of `batch`, after saving its state in the undo log.
    fn change(&mut self, batch: &BatchHeader) -> &mut Producer {
        let producer_id = batch.producer_id;
        let before = self.get(producer_id).cloned();
        if before.is_some() || batch.is_transactional() {
            self.undo.push_back(Undo { offset: batch.base_offset, producer_id, before });
        }
        let fence = self.fences.by_id.remove(&producer_id);
        self.by_id.entry(producer_id).or_insert_with(|| fence.unwrap_or_else(Producer::new))
    }

    /// Gives up the states before offset `end`; nothing will go back further.
    pub(crate) fn release_undo(&mut self, end: i64) {
        self.undo.drain(..self.undo.partition_point(|undo| undo.offset < end));
        if self.undo.is_empty() {
            self.undo = VecDeque::new();
        }
    }

    /// Every producer, by id.
    pub fn active(&self) -> Vec<ActiveProducer> {
        let all = self.by_id.iter().chain(&self.fences.by_id);
        let mut active: Vec<_> = all.map(|(id, producer)| producer.describe(*id)).collect();
        active.sort_by_key(|p| p.producer_id);
        active
    }

    /// The producer id and first offset of each open transaction.
    pub(super) fn open_transactions(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.by_id.iter().filter_map(|(id, p)| Some((*id, p.open_transaction()?.first_offset)))
    }

    /// Undoes the batches at and after `end`, which were proposed and may never be committed.
    /// Returns each producer's first such batch, in no particular order.
    pub(crate) fn forget_from(&mut self, end: i64) -> Vec<MissingBatch> {
        let first_lost = |(id, p): (&i64, &Producer)| {
            let first_sequence = p.batches.iter().find(|b| b.last_offset >= end)?.first_sequence;
            Some(MissingBatch { producer_id: *id, epoch: p.epoch, first_sequence })
        };
        let forgotten = self.by_id.iter().filter_map(first_lost).collect();
        while let Some(undo) = self.undo.pop_back_if(|undo| undo.offset >= end) {
            self.fences.by_id.remove(&undo.producer_id);
            match undo.before {
                _ if Mutant::UncommittedMarkerKept.is_on() => {}
                Some(before) => drop(self.by_id.insert(undo.producer_id, before)),
                None => drop(self.by_id.remove(&undo.producer_id)),
            }
        }
        self.by_id.retain(|_, producer| producer.truncate(end));
        self.fences.truncate(end);
        forgotten
    }

    /// Returns how many producers or fences were removed.
    pub(crate) fn apply_eviction(&mut self, eviction: Eviction) -> usize {
        match eviction {
            Eviction::ExpiredBefore(ms) => self.expire(ms),
            Eviction::IdleSince(ms) => self.evict(ms),
            Eviction::Transactional => self.evict_transactional(),
            Eviction::AllButLatest(count) => self.keep_latest(count),
            Eviction::FencesBefore(ms) => self.drop_fences(ms),
        }
    }

    /// Removes the producers without an open transaction whose last append was before `before_ms`.
    pub fn expire(&mut self, before_ms: i64) -> usize {
        let evicted = self.evict(before_ms);
        self.fences.expire(before_ms);
        evicted
    }

    /// Evicts the producers whose last append was before `before_ms`; returns how many.
    pub fn evict(&mut self, before_ms: i64) -> usize {
        self.evict_unless(|p| p.seen_ms >= before_ms)
    }

    /// Evicts the transactional producers, however recent.
    pub fn evict_transactional(&mut self) -> usize {
        self.evict_unless(|p| p.txn.is_none())
    }

    /// Drops the fences that were written before `before_ms`; returns how many.
    pub fn drop_fences(&mut self, before_ms: i64) -> usize {
        self.fences.drop_before(before_ms)
    }

    /// The time at which each fence was written in ms, in no particular order.
    pub fn fences_seen_ms(&self) -> impl Iterator<Item = i64> + '_ {
        self.fences.by_id.values().map(|fence| fence.seen_ms)
    }

    /// The offset after the last marker whose fence was dropped. `None` if no fence is missing.
    pub fn dropped_marker_end(&self) -> Option<i64> {
        self.fences.dropped.map(|dropped| dropped.marker_end)
    }

    /// Keeps the `count` producers whose last batches are latest in the log; returns how many were
    /// evicted.
    pub fn keep_latest(&mut self, count: usize) -> usize {
        let last_offset = |p: &Producer| p.batches.back().map_or(-1, |last| last.last_offset);
        let mut offsets: Vec<i64> = self.by_id.values().map(last_offset).collect();
        let Some(last_removed) = offsets.len().checked_sub(count + 1) else { return 0 };
        let cutoff = *offsets.select_nth_unstable(last_removed).1;
        self.evict_unless(|p| last_offset(p) > cutoff)
    }

    fn evict_unless(&mut self, keep: impl Fn(&Producer) -> bool) -> usize {
        let before = self.by_id.len();
        let evicted = self.by_id.extract_if(|_, p| !keep(p) && p.open_transaction().is_none());
        for (id, producer) in evicted.filter(|(_, producer)| producer.txn.is_some()) {
            self.fences.insert(id, producer);
        }
        shrink(&mut self.by_id);
        before - self.by_id.len()
    }

    /// The time of each evictable producer's last append in ms, in no particular order.
    pub fn seen_ms(&self) -> impl Iterator<Item = i64> + '_ {
        self.by_id.values().filter(|p| p.open_transaction().is_none()).map(|p| p.seen_ms)
    }

    /// Whether the states were restored after `time_ms`. If not, a producer that seems to be idle
    /// since then really is, whatever clock wrote its snapshot.
    pub fn is_restored_after(&self, time_ms: i64) -> bool {
        self.restored_ms.is_some_and(|at| at > time_ms) && !Mutant::RestoredAgesTrusted.is_on()
    }

    /// The number of producers, without fences.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// The numbers of producers and of fences.
    pub fn counts(&self) -> ProducerCounts {
        ProducerCounts { states: self.by_id.len(), fences: self.fences.by_id.len() }
    }

    /// True when no producer is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty() && self.fences.by_id.is_empty()
    }

    /// The state as of `end` (exclusive), which is at or after the end of the segments. Empty when
    /// there is none. The list of producers is followed by the transaction state of those that have
    /// one, by the time of the latest dropped fence, and by the latest committed claim. It ends
    /// after the last of these parts that exists.
    pub fn snapshot(&self, end: i64) -> Vec<u8> {
        let current = self.by_id.iter().chain(&self.fences.by_id);
        let mut at_end: BTreeMap<i64, _> = current.map(|(id, p)| (*id, Some(p))).collect();
        for undo in self.undo.iter().rev().take_while(|undo| undo.offset >= end) {
            at_end.insert(undo.producer_id, undo.before.as_ref());
        }
        let (mut all, mut transactional) = (Vec::new(), Vec::new());
        for (id, mut producer) in at_end.into_iter().filter_map(|(id, p)| Some((id, p?.clone()))) {
            if producer.truncate(end) {
                producer.batches.drain(..producer.batches.len().saturating_sub(BATCHES_MAX));
                transactional.extend(producer.txn.take().map(|txn| (id, *txn)));
                all.push((id, producer));
            }
        }
        let dropped_ms = self.fences.dropped.map(|dropped| dropped.seen_ms);
        let encoded = match (dropped_ms, self.claim.committed()) {
            (_, Some(claim)) if !Mutant::ClaimNotStored.is_on() => {
                let dropped_ms = dropped_ms.unwrap_or(NO_DROPPED_FENCE);
                postcard::to_vec(&(all, transactional, dropped_ms, claim))
            }
            (Some(dropped_ms), _) => postcard::to_vec(&(all, transactional, dropped_ms)),
            (None, _) if all.is_empty() => Ok(Vec::new()),
            (None, _) if transactional.is_empty() => postcard::to_vec(&all),
            (None, _) => postcard::to_vec(&(all, transactional)),
        };
        encoded.expect("producer state has no unserialisable types")
    }

    /// Decodes a [`ProducerStates::snapshot`]. Producers keep their age: if all counted as
    /// active, a shard near its bound would reject new producers after every restart.
    ///
    /// # Errors
    /// A message that describes why the bytes cannot be decoded.
    pub fn restore(bytes: &[u8], now_ms: i64) -> Result<ProducerStates, String> {
        let mut states = ProducerStates::default();
        if bytes.is_empty() {
            return Ok(states);
        }
        states.restored_ms = Some(now_ms);
        let invalid = |error| format!("producer state cannot be decoded: {error}");
        let (all, rest): (Vec<(i64, Producer)>, _) =
            postcard::take_from_bytes(bytes).map_err(invalid)?;
        let (mut transactional, rest): (BTreeMap<i64, TxnState>, _) = match rest {
            [] => (BTreeMap::new(), rest),
            rest => postcard::take_from_bytes(rest).map_err(invalid)?,
        };
        if Mutant::OpenTransactionsForgotten.is_on() {
            transactional.clear();
        }
        let (seen_ms, rest): (i64, _) = match rest {
            [] => (NO_DROPPED_FENCE, rest),
            rest => postcard::take_from_bytes(rest).map_err(invalid)?,
        };
        if seen_ms != NO_DROPPED_FENCE {
            states.fences.dropped = Some(Dropped { seen_ms: seen_ms.min(now_ms), marker_end: 0 });
        }
        if !rest.is_empty() {
            states.claim.commit(postcard::from_bytes::<Claim>(rest).map_err(invalid)?);
        }
        for (id, mut producer) in all {
            producer.seen_ms = producer.seen_ms.min(now_ms);
            producer.txn = transactional.remove(&id).map(Box::new);
            match producer.batches.is_empty() && producer.open_transaction().is_none() {
                true => states.fences.by_id.insert(id, producer),
                false => states.by_id.insert(id, producer),
            };
        }
        Ok(states)
    }
}

#[cfg(test)]
mod tests;
