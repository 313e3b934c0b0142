//! Idempotent producers of one partition: the last five batches of each, for deduplication.
//!
//! Source: Kafka's `ProducerStateManager`, `ProducerAppendInfo`, KIP-98, KIP-360. The state
//! advances when a batch is proposed. A checkpoint includes only batches below a committed offset,
//! so after a crash the state never refers to a batch that did not become durable.
//!
//! Invariants: at most [`BATCHES_MAX`] committed batches per producer, oldest first, with ascending
//! offsets and sequences.
//! The number of producers is bounded per shard (`producer_budget.rs`), not per partition.

use std::collections::VecDeque;

use record::{BatchHeader, increment_sequence};
use runtime::Mutant;
use runtime::collections::HashMap;
use serde::{Deserialize, Serialize};

/// Batches kept per producer: as many as a client may have in flight (`max.in.flight.requests`).
pub const BATCHES_MAX: usize = 5;

/// The sequences and offsets of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchSequence {
    /// Sequence of its first record.
    pub first_sequence: i32,
    /// Sequence of its last record (wraps from `i32::MAX` to 0).
    pub last_sequence: i32,
    /// Offset of its first record.
    pub base_offset: i64,
    /// Offset of its last record.
    pub last_offset: i64,
    /// The batch's max timestamp in ms, which is returned in the response to a duplicate.
    pub timestamp: i64,
}

/// One producer of a partition, as DescribeProducers reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    /// The producer's id.
    pub producer_id: i64,
    /// Newest epoch seen.
    pub epoch: i16,
    /// Sequence of the last record of its last batch.
    pub last_sequence: i32,
    /// Max timestamp of that batch, ms.
    pub last_timestamp: i64,
}

/// The result of a successful sequence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch is new and must be appended.
    Append,
    /// The batch is already in the log; respond with these offsets.
    Duplicate(BatchSequence),
}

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
    /// Describes the rejected `batch`. Returns `None` if it has no producer id.
    pub fn of(batch: &BatchHeader) -> Option<MissingBatch> {
        batch.has_producer_id().then_some(MissingBatch {
            producer_id: batch.producer_id,
            epoch: batch.producer_epoch,
            first_sequence: batch.base_sequence,
        })
    }
}

/// Why a batch is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    /// The producer was fenced by a newer epoch.
    #[error("producer {producer_id} has epoch {known}, the batch has {found}")]
    StaleEpoch {
        /// The producer's id.
        producer_id: i64,
        /// Newest epoch seen.
        known: i16,
        /// Epoch of the batch.
        found: i16,
    },
    /// A sequence gap, or a duplicate of a batch that is too old to be recognised.
    #[error("producer {producer_id}: expected sequence {expected}, the batch starts at {found}")]
    OutOfOrder {
        /// The producer's id.
        producer_id: i64,
        /// The only acceptable first sequence.
        expected: i32,
        /// The batch's first sequence.
        found: i32,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Producer {
    epoch: i16,
    /// Broker wall clock at the last append, ms; expiry counts from it.
    seen_ms: i64,
    /// At most `BATCHES_MAX` committed ones plus those in flight.
    batches: VecDeque<BatchSequence>,
}

/// The state of all idempotent producers of one partition.
#[derive(Clone, Debug, Default)]
pub struct ProducerStates {
    by_id: HashMap<i64, Producer>,
}

impl ProducerStates {
    /// Checks the epoch and sequence of an idempotent producer's batch. Changes no state.
    ///
    /// # Errors
    /// [`SequenceError`]. An unknown producer may start at any sequence, as in Kafka since 2.5.
    pub fn check(
        &self,
        producer_id: i64,
        epoch: i16,
        first_sequence: i32,
        last_sequence: i32,
    ) -> Result<SequenceCheck, SequenceError> {
        let Some(p) = self.by_id.get(&producer_id) else {
            return Ok(SequenceCheck::Append);
        };
        if epoch < p.epoch && !Mutant::OldProducerEpochTaken.is_on() {
            return Err(SequenceError::StaleEpoch { producer_id, known: p.epoch, found: epoch });
        }
        let out_of_order =
            |expected| SequenceError::OutOfOrder { producer_id, expected, found: first_sequence };
        if epoch > p.epoch {
            return if first_sequence == 0 {
                Ok(SequenceCheck::Append)
            } else {
                Err(out_of_order(0))
            };
        }
        let same = |b: &&BatchSequence| {
            b.first_sequence == first_sequence && b.last_sequence == last_sequence
        };
        if let Some(b) = p.batches.iter().rev().take(BATCHES_MAX).find(same) {
            return Ok(SequenceCheck::Duplicate(*b));
        }
        match p.batches.back() {
            Some(last) if increment_sequence(last.last_sequence, 1) != first_sequence => {
                Err(out_of_order(increment_sequence(last.last_sequence, 1)))
            }
            _ => Ok(SequenceCheck::Append),
        }
    }

    /// Whether the partition has state for this producer.
    pub fn knows(&self, producer_id: i64) -> bool {
        self.by_id.contains_key(&producer_id)
    }

    /// Records a batch that has been assigned offsets. `committed_end` is the first uncommitted
    /// offset, and `now_ms` is the broker's wall clock.
    pub fn append(
        &mut self,
        producer_id: i64,
        epoch: i16,
        batch: BatchSequence,
        committed_end: i64,
        now_ms: i64,
    ) {
        let p = self.by_id.entry(producer_id).or_insert_with(|| Producer {
            epoch,
            seen_ms: now_ms,
            // Most producers of a flood write only once.
            batches: VecDeque::with_capacity(1),
        });
        if epoch != p.epoch {
            p.epoch = epoch;
            p.batches.clear();
        }
        p.seen_ms = now_ms;
        if p.batches.back().is_some_and(|last| last.last_offset >= batch.base_offset) {
            return;
        }
        p.batches.push_back(batch);
        while p.batches.len() > BATCHES_MAX
            && p.batches[BATCHES_MAX - 1].last_offset < committed_end
            || p.batches.len() > 4 * BATCHES_MAX
        {
            p.batches.pop_front();
        }
    }

    /// Every producer with its last batch, by id.
    pub fn active(&self) -> Vec<ActiveProducer> {
        let producer = |(id, p): (&i64, &Producer)| {
            let last = p.batches.back()?;
            Some(ActiveProducer {
                producer_id: *id,
                epoch: p.epoch,
                last_sequence: last.last_sequence,
                last_timestamp: last.timestamp,
            })
        };
        let mut active: Vec<ActiveProducer> = self.by_id.iter().filter_map(producer).collect();
        active.sort_by_key(|p| p.producer_id);
        active
    }

    /// Forgets the batches at and after `end`, which were proposed and may never be committed.
    /// Returns each producer's first such batch, in no particular order.
    pub fn forget_from(&mut self, end: i64) -> Vec<MissingBatch> {
        let mut forgotten = Vec::new();
        self.by_id.retain(|id, p| {
            if let Some(first) = p.batches.iter().find(|b| b.last_offset >= end) {
                let first_sequence = first.first_sequence;
                forgotten.push(MissingBatch { producer_id: *id, epoch: p.epoch, first_sequence });
            }
            p.batches.retain(|b| b.last_offset < end);
            !p.batches.is_empty()
        });
        forgotten
    }

    /// Removes the producers whose last append was before `before_ms`; returns how many.
    pub fn expire(&mut self, before_ms: i64) -> usize {
        self.retain(|p| p.seen_ms >= before_ms)
    }

    /// Keeps the `count` producers whose last batches are latest in the log; returns how many were
    /// removed.
    pub fn keep_latest(&mut self, count: usize) -> usize {
        let last_offset = |p: &Producer| p.batches.back().map_or(-1, |last| last.last_offset);
        let mut offsets: Vec<i64> = self.by_id.values().map(last_offset).collect();
        let Some(last_removed) = offsets.len().checked_sub(count + 1) else { return 0 };
        let cutoff = *offsets.select_nth_unstable(last_removed).1;
        self.retain(|p| last_offset(p) > cutoff)
    }

    fn retain(&mut self, keep: impl Fn(&Producer) -> bool) -> usize {
        let before = self.by_id.len();
        self.by_id.retain(|_, p| keep(p));
        if self.by_id.len() < self.by_id.capacity() / 4 {
            // Otherwise each partition would keep the table of its largest flood.
            self.by_id.shrink_to_fit();
        }
        before - self.by_id.len()
    }

    /// The time of each producer's last append in ms, in no particular order.
    pub fn seen_ms(&self) -> impl Iterator<Item = i64> + '_ {
        self.by_id.values().map(|p| p.seen_ms)
    }

    /// The number of producers.
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// True when no producer is known.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The state as of `end` (exclusive), for a checkpoint. Empty when there is none.
    pub fn snapshot(&self, end: i64) -> Vec<u8> {
        let mut all: Vec<(i64, Producer)> = Vec::new();
        for (id, p) in &self.by_id {
            let mut p = p.clone();
            p.batches.retain(|b| b.last_offset < end);
            while p.batches.len() > BATCHES_MAX {
                p.batches.pop_front();
            }
            if !p.batches.is_empty() {
                all.push((*id, p));
            }
        }
        if all.is_empty() {
            return Vec::new();
        }
        all.sort_by_key(|(id, _)| *id);
        postcard::to_allocvec(&all).expect("producer state has no unserialisable types")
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
        let all: Vec<(i64, Producer)> = postcard::from_bytes(bytes)
            .map_err(|e| format!("producer state cannot be decoded: {e}"))?;
        for (id, mut p) in all {
            p.seen_ms = p.seen_ms.min(now_ms);
            states.by_id.insert(id, p);
        }
        Ok(states)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first: i32, n: i32, offset: i64) -> BatchSequence {
        BatchSequence {
            first_sequence: first,
            last_sequence: first + (n - 1),
            base_offset: offset,
            last_offset: offset + i64::from(n) - 1,
            timestamp: 1_000,
        }
    }

    #[test]
    fn the_last_five_batches_are_recognised_and_an_older_one_is_out_of_order() {
        let mut s = ProducerStates::default();
        for i in 0..6 {
            assert_eq!(s.check(1, 0, i, i), Ok(SequenceCheck::Append));
            s.append(1, 0, batch(i, 1, i64::from(i)), i64::from(i), 0);
        }
        for i in 1..6 {
            let found = s.check(1, 0, i, i);
            assert_eq!(found, Ok(SequenceCheck::Duplicate(batch(i, 1, i64::from(i)))));
        }
        assert!(matches!(s.check(1, 0, 0, 0), Err(SequenceError::OutOfOrder { expected: 6, .. })));
        assert!(matches!(s.check(1, 0, 7, 7), Err(SequenceError::OutOfOrder { expected: 6, .. })));
    }

    #[test]
    fn a_new_epoch_starts_at_zero_and_fences_the_old_one() {
        let mut s = ProducerStates::default();
        s.append(1, 3, batch(10, 2, 0), 2, 0);
        assert!(matches!(s.check(1, 4, 5, 5), Err(SequenceError::OutOfOrder { expected: 0, .. })));
        assert_eq!(s.check(1, 4, 0, 0), Ok(SequenceCheck::Append));
        s.append(1, 4, batch(0, 1, 2), 2, 0);
        assert!(matches!(s.check(1, 3, 12, 12), Err(SequenceError::StaleEpoch { known: 4, .. })));
    }

    #[test]
    fn an_unknown_producer_may_start_anywhere_and_sequences_wrap() {
        let mut s = ProducerStates::default();
        assert_eq!(s.check(9, 0, i32::MAX, i32::MAX), Ok(SequenceCheck::Append));
        s.append(9, 0, batch(i32::MAX, 1, 0), 0, 0);
        assert_eq!(s.check(9, 0, 0, 3), Ok(SequenceCheck::Append));
    }

    #[test]
    fn a_snapshot_omits_uncommitted_batches() {
        let mut s = ProducerStates::default();
        s.append(1, 0, batch(0, 1, 0), 0, 0);
        s.append(1, 0, batch(1, 1, 1), 1, 0);
        s.append(2, 0, batch(0, 1, 2), 1, 0);
        let back = ProducerStates::restore(&s.snapshot(1), 7).unwrap();
        assert_eq!(back.len(), 1);
        assert_eq!(back.check(1, 0, 1, 1), Ok(SequenceCheck::Append));
        assert_eq!(back.check(1, 0, 0, 0), Ok(SequenceCheck::Duplicate(batch(0, 1, 0))));
    }

    #[test]
    fn every_producer_is_described_by_its_newest_epoch_and_last_batch() {
        let mut s = ProducerStates::default();
        s.append(7, 0, batch(0, 3, 0), 0, 0);
        s.append(5, 0, batch(0, 1, 3), 0, 0);
        s.append(5, 1, BatchSequence { timestamp: 44, ..batch(0, 2, 4) }, 0, 0);
        let active = |producer_id, epoch, last_sequence, last_timestamp| ActiveProducer {
            producer_id,
            epoch,
            last_sequence,
            last_timestamp,
        };
        assert_eq!(s.active(), [active(5, 1, 1, 44), active(7, 0, 2, 1_000)]);
    }

    #[test]
    fn a_partition_recognises_a_retry_however_many_producers_followed() {
        let mut s = ProducerStates::default();
        for id in 0..60_000 {
            s.append(id, 0, batch(0, 1, id), id, id);
        }
        assert_eq!(s.check(0, 0, 0, 0), Ok(SequenceCheck::Duplicate(batch(0, 1, 0))));
    }

    #[test]
    fn the_producers_latest_in_the_log_are_kept() {
        let mut s = ProducerStates::default();
        for (offset, id) in (0..).zip([7, 3, 9]) {
            s.append(id, 0, batch(0, 1, offset), offset, 0);
        }
        s.append(7, 0, batch(1, 1, 3), 3, 0);
        assert_eq!((s.keep_latest(3), s.keep_latest(2)), (0, 1));
        assert!(s.knows(7) && s.knows(9));
    }

    #[test]
    fn restored_producers_keep_their_age_and_are_never_from_the_future() {
        let mut s = ProducerStates::default();
        s.append(1, 0, batch(0, 1, 0), 0, 100);
        s.append(2, 0, batch(0, 1, 1), 0, 900);
        let restored = ProducerStates::restore(&s.snapshot(2), 500).unwrap();
        let mut seen_ms: Vec<i64> = restored.seen_ms().collect();
        seen_ms.sort_unstable();
        assert_eq!(seen_ms, [100, 500]);
    }

    #[test]
    fn idle_producers_expire() {
        let mut s = ProducerStates::default();
        s.append(1, 0, batch(0, 1, 0), 0, 100);
        s.append(2, 0, batch(0, 1, 1), 0, 200);
        s.expire(150);
        assert_eq!(s.len(), 1);
        assert!(!s.is_empty());
    }
}
