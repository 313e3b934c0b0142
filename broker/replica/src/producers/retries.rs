//! Tracks rejected batches that idempotent producers will retry, so later batches wait for them.
//!
//! A client has several batches of a partition in flight. If the first is rejected because another
//! node leads, and the second arrives once this node leads, the sequences have a gap. On
//! OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka bumps its producer epoch and resends all unacknowledged
//! batches with new sequences, which duplicates records whose response was lost. And an unknown
//! producer may start at any sequence, so its second batch would be accepted before its first.
//! Kafka has both problems. Here the second batch is rejected like the first, with a retriable
//! error, until the first has been retried.
//!
//! Lives on: every shard. Written when a batch is rejected or leadership is lost; it takes effect
//! when a batch does not continue its producer's sequence. In the normal case a batch costs one
//! check that the table is empty, which it is [`ENTRY_TTL`] after the last rejection. A batch
//! rejected because this node does not know the topic yet is recorded on the connection's shard,
//! and passed to the partition's shard with that producer's next batch. When a partition moves to
//! another shard, its entries move with it.
//!
//! Bound: one entry per producer and partition, [`ENTRIES_MAX`] per table, each kept for
//! [`ENTRY_TTL`]. A client that abandons a batch and continues after it gets the sequence error
//! after that time.

use std::cell::RefCell;
use std::hash::{BuildHasher, Hash};
use std::rc::Rc;
use std::time::Duration;

use context::{Images, Router, ShardContext, Sharded};
use metadata::{ImageDelta, PartitionId};
use partition::MissingBatch;
use record::BatchHeader;
use runtime::Mutant;
use runtime::collections::HashMap;
use runtime::time::Instant;

use crate::acks::append_part::AppendPart;

/// How long a rejected batch holds back later ones. This is the `request.timeout.ms` of Kafka's
/// clients, so it exceeds the time that two batches can be in flight together.
const ENTRY_TTL: Duration = Duration::from_secs(30);

/// The most entries per table, 56 bytes each.
const ENTRIES_MAX: usize = 16_384;

/// The earliest rejected batch of each partition and producer that has not been retried yet.
struct RejectedBatches<K> {
    entries: HashMap<(K, i64), (MissingBatch, Instant)>,
    /// When the last entry was written.
    newest: Instant,
}

/// An unknown partition, as a request names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Unplaced {
    /// A hash of the topic's name or id, computed with the table's hasher.
    topic: u64,
    index: i32,
}

impl<K> Default for RejectedBatches<K> {
    fn default() -> RejectedBatches<K> {
        RejectedBatches { entries: HashMap::default(), newest: Instant::from_nanos(0) }
    }
}

impl<K: Copy + Eq + Hash> RejectedBatches<K> {
    /// Records a batch that is not in the log and will be retried.
    fn note(&mut self, partition: K, missing: MissingBatch, now: Instant) {
        let key = (partition, missing.producer_id);
        if let Some((known, since)) = self.entries.get(&key)
            && known.epoch == missing.epoch
            && is_after(missing.first_sequence, known.first_sequence)
            && now - *since < ENTRY_TTL
        {
            return;
        }
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&key) {
            self.forget_older_half();
        }
        self.entries.insert(key, (missing, now));
        self.newest = now;
    }

    fn hold_back(&mut self, partition: K, batch: &BatchHeader) -> bool {
        !self.entries.is_empty()
            && !batch.is_control()
            && !Mutant::GapBehindARefusal.is_on()
            && self.hold_back_at(partition, batch, Instant::now())
    }

    fn hold_back_at(&mut self, partition: K, batch: &BatchHeader, now: Instant) -> bool {
        self.expire(now);
        let Some((missing, since)) = self.entries.get(&(partition, batch.producer_id)) else {
            return false;
        };
        missing.epoch == batch.producer_epoch
            && is_after(batch.base_sequence, missing.first_sequence)
            && now - *since < ENTRY_TTL
    }

    fn record_appended(&mut self, partition: K, batch: &BatchHeader) {
        if self.entries.is_empty() || batch.is_control() {
            return;
        }
        let key = (partition, batch.producer_id);
        if let Some((missing, _)) = self.entries.get(&key)
            && (missing.epoch < batch.producer_epoch
                || !is_after(missing.first_sequence, batch.last_sequence()))
        {
            self.entries.remove(&key);
        }
    }

    /// Removes and returns the rejected batch of this producer.
    fn take(&mut self, partition: K, batch: &BatchHeader, now: Instant) -> Option<MissingBatch> {
        self.expire(now);
        let (missing, since) = self.entries.remove(&(partition, batch.producer_id))?;
        (now - since < ENTRY_TTL).then_some(missing)
    }

    /// Removes and returns the entries for which `elsewhere` names a new owner.
    fn leave<T>(&mut self, elsewhere: impl Fn(&K) -> Option<T>) -> Vec<(T, K, MissingBatch)> {
        let mut left = Vec::new();
        self.entries.retain(|(partition, _), (missing, _)| match elsewhere(partition) {
            Some(owner) => {
                left.push((owner, *partition, *missing));
                false
            }
            None => true,
        });
        left
    }

    fn expire(&mut self, now: Instant) {
        if now - self.newest >= ENTRY_TTL {
            self.entries.clear();
        }
    }

    fn forget_older_half(&mut self) {
        let mut times: Vec<Instant> = self.entries.values().map(|(_, since)| *since).collect();
        let middle = times.len() / 2;
        let (_, cutoff, _) = times.select_nth_unstable(middle);
        let cutoff = *cutoff;
        self.entries.retain(|_, (_, since)| *since > cutoff);
    }
}

/// Tracks rejected batches that producers will retry.
pub struct RetryTracker {
    shard: ShardContext,
    images: Images,
    /// Rejected batches that clients will retry; later batches must wait for them.
    rejected: RefCell<RejectedBatches<PartitionId>>,
    /// The same, for partitions that this node did not know.
    unplaced: RefCell<RejectedBatches<Unplaced>>,
}

impl RetryTracker {
    pub(crate) fn new(shard: &ShardContext, images: &Images) -> Rc<RetryTracker> {
        shard.router.register(RetryTracker {
            shard: shard.clone(),
            images: images.clone(),
            rejected: RefCell::default(),
            unplaced: RefCell::default(),
        })
    }

    /// The key for a partition of `topic`, which is a topic name or id.
    pub fn unplaced(&self, topic: impl Hash, index: i32) -> Unplaced {
        Unplaced { topic: self.unplaced.borrow().entries.hasher().hash_one(topic), index }
    }

    /// Records a batch that was rejected because this node does not know its partition.
    pub fn record_unplaced(&self, at: Unplaced, records: &[u8]) {
        if let Some(missing) = sequence_of(records).as_ref().and_then(MissingBatch::of) {
            self.unplaced.borrow_mut().note(at, missing, Instant::now());
        }
    }

    /// Takes the entry that `RetryTracker::record_unplaced` recorded for this batch's producer. It
    /// is passed once, to the partition's shard.
    pub fn take_unplaced(
        &self,
        at: impl FnOnce() -> Unplaced,
        records: &[u8],
    ) -> Option<MissingBatch> {
        if self.unplaced.borrow().entries.is_empty() {
            return None;
        }
        let (at, batch) = (at(), sequence_of(records)?);
        self.unplaced.borrow_mut().take(at, &batch, Instant::now())
    }

    /// Sends the entries of partitions that the new image assigns to other shards to those shards.
    pub(crate) fn forward_rejected(self: &Rc<Self>, delta: &ImageDelta<'_>) {
        if delta.topics.is_empty() || self.rejected.borrow().entries.is_empty() {
            return;
        }
        self.rejected.borrow_mut().expire(Instant::now());
        let other_shard =
            |id: &PartitionId| delta.image.shard_of(*id).filter(|shard| *shard != self.shard.id);
        for (to, partition, missing) in self.rejected.borrow_mut().leave(other_shard) {
            self.send_to(to, move |there| there.note(partition, missing));
        }
    }

    /// Records a rejected batch that will be retried, on the shard that now owns its partition.
    pub(crate) fn record_rejected(self: &Rc<Self>, part: &AppendPart) {
        if let Some(missing) = sequence_of(&part.records).as_ref().and_then(MissingBatch::of) {
            let owner = self.images.current().shard_of(part.partition).unwrap_or(self.shard.id);
            let partition = part.partition;
            self.send_to(owner, move |there| there.note(partition, missing));
        }
    }

    /// Records a batch for one of this shard's partitions that is not in the log.
    pub(crate) fn note(&self, partition: PartitionId, missing: MissingBatch) {
        self.rejected.borrow_mut().note(partition, missing, Instant::now());
    }

    /// Whether an earlier batch of this producer was rejected and has not been retried.
    pub(crate) fn hold_back(&self, partition: PartitionId, batch: &BatchHeader) -> bool {
        self.rejected.borrow_mut().hold_back(partition, batch)
    }

    /// Clears the producer's entry if `batch`, which is now in the log, supersedes it.
    pub(crate) fn record_appended(&self, partition: PartitionId, batch: &BatchHeader) {
        self.rejected.borrow_mut().record_appended(partition, batch);
    }
}

impl Sharded for RetryTracker {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

fn sequence_of(records: &[u8]) -> Option<BatchHeader> {
    BatchHeader::parse_prefix(records).ok()
}

/// Whether `sequence` comes after `other`. Sequences wrap, and no client has half of them in
/// flight.
fn is_after(sequence: i32, other: i32) -> bool {
    let distance = sequence.wrapping_sub(other) & i32::MAX;
    (1..i32::MAX / 2).contains(&distance)
}

#[cfg(test)]
mod tests {
    use metadata::TopicId;
    use record::increment_sequence;

    use super::*;

    const AT: PartitionId = PartitionId { topic: TopicId([1; 16]), index: 0 };

    fn batch(producer_id: i64, epoch: i16, first: i32, records: i32) -> BatchHeader {
        let mut builder = record::BatchBuilder::new();
        for _ in 0..records {
            builder.push(1, None, Some(b"v"), &[]).unwrap();
        }
        let header = BatchHeader::parse_prefix(builder.finish().unwrap()).unwrap();
        BatchHeader { producer_id, producer_epoch: epoch, base_sequence: first, ..header }
    }

    fn missing(producer_id: i64, epoch: i16, first: i32) -> MissingBatch {
        MissingBatch::of(&batch(producer_id, epoch, first, 1)).unwrap()
    }

    #[test]
    fn batches_after_a_rejected_one_are_held_back_until_it_is_appended() {
        let now = Instant::now();
        let mut rejected = RejectedBatches::default();
        rejected.note(AT, missing(7, 0, 10), now);
        rejected.note(AT, missing(7, 0, 12), now);
        assert!(rejected.hold_back_at(AT, &batch(7, 0, 12, 1), now));
        assert!(!rejected.hold_back_at(AT, &batch(7, 0, 10, 2), now));
        assert!(!rejected.hold_back_at(AT, &batch(7, 0, 8, 2), now));
        assert!(!rejected.hold_back_at(AT, &batch(8, 0, 12, 1), now));
        assert!(!rejected.hold_back_at(PartitionId { index: 1, ..AT }, &batch(7, 0, 12, 1), now));
        rejected.record_appended(AT, &batch(7, 0, 8, 2));
        assert!(rejected.hold_back_at(AT, &batch(7, 0, 12, 1), now));
        rejected.record_appended(AT, &batch(7, 0, 10, 2));
        assert!(!rejected.hold_back_at(AT, &batch(7, 0, 12, 1), now));
    }

    #[test]
    fn an_earlier_rejected_batch_replaces_a_later_one() {
        let now = Instant::now();
        let mut rejected = RejectedBatches::default();
        rejected.note(AT, missing(7, 0, i32::MAX), now);
        rejected.note(AT, missing(7, 0, i32::MAX - 5), now);
        assert!(rejected.hold_back_at(AT, &batch(7, 0, i32::MAX, 3), now));
        rejected.record_appended(AT, &batch(7, 0, i32::MAX - 5, 5));
        assert!(!rejected.hold_back_at(AT, &batch(7, 0, 2, 1), now));
    }

    #[test]
    fn each_producer_epoch_has_its_own_sequence() {
        let now = Instant::now();
        let mut rejected = RejectedBatches::default();
        rejected.note(AT, missing(7, 0, 10), now);
        assert!(!rejected.hold_back_at(AT, &batch(7, 1, 12, 1), now));
        rejected.note(AT, missing(7, 1, 0), now);
        assert!(rejected.hold_back_at(AT, &batch(7, 1, 12, 1), now));
        rejected.record_appended(AT, &batch(7, 2, 0, 1));
        assert!(!rejected.hold_back_at(AT, &batch(7, 1, 12, 1), now));
    }

    #[test]
    fn a_batch_that_is_never_retried_expires() {
        let now = Instant::now();
        let mut rejected = RejectedBatches::default();
        rejected.note(AT, missing(7, 0, 10), now);
        // Rejecting a later batch does not renew the entry.
        rejected.note(AT, missing(7, 0, 11), now + ENTRY_TTL / 2);
        assert!(rejected.hold_back_at(AT, &batch(7, 0, 12, 1), now + ENTRY_TTL / 2));
        assert!(!rejected.hold_back_at(AT, &batch(7, 0, 12, 1), now + ENTRY_TTL));
        assert!(rejected.entries.is_empty(), "nothing is looked up any more");
    }

    #[test]
    fn rejected_batches_follow_their_partition_to_another_shard() {
        let now = Instant::now();
        let mut rejected = RejectedBatches::default();
        let other = PartitionId { index: 1, ..AT };
        rejected.note(AT, missing(7, 0, 10), now);
        rejected.note(other, missing(7, 0, 20), now);
        let left = rejected.leave(|id| (*id == other).then_some("there"));
        assert_eq!(left, [("there", other, missing(7, 0, 20))]);
        assert!(rejected.hold_back_at(AT, &batch(7, 0, 12, 1), now));
        assert!(!rejected.hold_back_at(other, &batch(7, 0, 22, 1), now));
    }

    #[test]
    fn a_flood_of_producers_evicts_the_oldest_entries() {
        let begin = Instant::now();
        let mut rejected = RejectedBatches::default();
        let at = |i: i64| begin + Duration::from_micros(u64::try_from(i).unwrap());
        let count = 3 * i64::try_from(ENTRIES_MAX).unwrap();
        for i in 0..count {
            rejected.note(AT, missing(i, 0, 0), at(i));
            assert!(rejected.entries.len() <= ENTRIES_MAX);
        }
        assert!(!rejected.hold_back_at(AT, &batch(0, 0, 1, 1), at(count)));
        assert!(rejected.hold_back_at(AT, &batch(count - 1, 0, 1, 1), at(count)));
    }

    #[test]
    fn a_batch_without_a_sequence_is_not_recorded() {
        assert_eq!(MissingBatch::of(&batch(-1, -1, -1, 1)), None);
    }

    #[test]
    fn sequences_wrap() {
        assert!(is_after(increment_sequence(i32::MAX, 1), i32::MAX));
        assert!(!is_after(i32::MAX, 0));
        assert!(!is_after(5, 5));
    }
}
