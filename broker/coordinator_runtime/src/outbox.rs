//! The queue of a coordinator's appends, which are written to the log in batches.
//!
//! Each append has only a few records, so a batch takes as many appends as the topic allows. An
//! append that fits in no batch is never queued, because it would fail all later ones. Pure state
//! of one coordinator shard, in ticket order. The queue is bounded, since a full disk can stall the
//! log: while the queue is full, the coordinator shard rejects requests that could add to it.

use std::collections::VecDeque;

use bytes::Bytes;
use coordinator_core::{Append, AppendKind, Record, Ticket};
use record::{BatchBuilder, ProducerFields};

/// Size limit of a batch, unless the topic's is lower. A larger append gets its own batch.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// The queue is full at this size.
const QUEUED_BYTES_MAX: usize = 8 << 20;

/// Appends that wait to be written.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: VecDeque<Append>,
    bytes: usize,
}

/// Consecutive appends, encoded as one record batch.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) first: Ticket,
    pub(crate) last: Ticket,
    pub(crate) kind: AppendKind,
    /// Empty for a marker.
    pub(crate) bytes: Bytes,
}

impl Outbox {
    /// Queues appends up to the first one that exceeds the topic's limit, and returns its ticket.
    pub(crate) fn push(&mut self, appends: Vec<Append>, topic_bytes_max: usize) -> Option<Ticket> {
        for append in appends {
            if !fits(&append, topic_bytes_max) {
                return Some(append.ticket);
            }
            self.bytes += bytes_at_most(&append);
            self.queue.push_back(append);
        }
        None
    }

    /// Whether nothing more may be queued for new requests.
    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= QUEUED_BYTES_MAX
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.queue.clear();
        self.bytes = 0;
    }

    /// Removes as many of the oldest appends as fit in one batch. Only plain appends share one.
    pub(crate) fn next_batch(&mut self, topic_bytes_max: usize, now_ms: i64) -> Option<Batch> {
        let bytes_max = BATCH_BYTES_MAX.min(topic_bytes_max);
        let Append { ticket: first, kind, .. } = *self.queue.front()?;
        let mut last = first;
        let mut batch = BatchBuilder::new();
        if let AppendKind::Transactional(producer) = kind {
            let fields = ProducerFields {
                producer_id: producer.id,
                producer_epoch: producer.epoch,
                base_sequence: 0,
            };
            batch = batch.producer(fields).transactional(true);
        }
        let has_room = |batch: &BatchBuilder, append: &Append| {
            let is_plain = kind == AppendKind::Plain && append.kind == AppendKind::Plain;
            append.ticket == first
                || (is_plain && batch.size() + bytes_at_most(append) <= bytes_max)
        };
        while let Some(append) = self.queue.pop_front_if(|append| has_room(&batch, append)) {
            last = append.ticket;
            self.bytes -= bytes_at_most(&append);
            add(&mut batch, &append, now_ms);
        }
        let bytes = batch.finish().map(Bytes::copy_from_slice).unwrap_or_default();
        Some(Batch { first, last, kind, bytes })
    }
}

fn add(batch: &mut BatchBuilder, append: &Append, now_ms: i64) {
    for record in &append.records {
        // Fails only beyond 2 GiB, which no request can cause. The empty batch would be rejected.
        let _ = batch.push(now_ms, Some(&record.key), record.value.as_deref(), &[]);
    }
}

/// An upper bound on the bytes that an append adds to a batch.
fn bytes_at_most(append: &Append) -> usize {
    const OVERHEAD: usize = 24;
    let bytes_of =
        |record: &Record| OVERHEAD + record.key.len() + record.value.as_ref().map_or(0, Bytes::len);
    append.records.iter().map(bytes_of).sum()
}

/// Whether an append fits in a batch. Exact, since a client may use the topic's whole limit.
fn fits(append: &Append, topic_bytes_max: usize) -> bool {
    let mut batch = BatchBuilder::new();
    if batch.size() + bytes_at_most(append) <= topic_bytes_max {
        return true;
    }
    add(&mut batch, append, 0);
    batch.size() <= topic_bytes_max
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(ticket: u64, value_bytes: usize) -> Append {
        let value = Some(Bytes::from(vec![b'v'; value_bytes]));
        let record = Record { key: Bytes::from_static(b"key"), value };
        Append { ticket: Ticket(ticket), records: vec![record], kind: AppendKind::Plain }
    }

    fn tickets(batch: &Batch) -> (u64, u64) {
        (batch.first.0, batch.last.0)
    }

    #[test]
    fn appends_are_batched_up_to_the_topic_limit() {
        for (topic_bytes_max, batches) in [(1_000, 10), (1 << 20, 1)] {
            let mut outbox = Outbox::default();
            let appends = (1..=20).map(|ticket| append(ticket, 300)).collect();
            assert_eq!(outbox.push(appends, topic_bytes_max), None);
            let mut next = 1;
            for _ in 0..batches {
                let batch = outbox.next_batch(topic_bytes_max, 5).expect("more");
                assert!(batch.bytes.len() <= topic_bytes_max, "{} bytes", batch.bytes.len());
                assert_eq!(batch.first.0, next);
                next = batch.last.0 + 1;
            }
            assert_eq!((next, outbox.is_empty()), (21, true));
            assert!(outbox.next_batch(topic_bytes_max, 5).is_none());
        }
    }

    #[test]
    fn an_append_of_a_transaction_gets_its_own_batch() {
        let kind = AppendKind::Transactional(coordinator_core::Producer { id: 7, epoch: 1 });
        let mut appends: Vec<_> = (1..=6).map(|ticket| append(ticket, 10)).collect();
        (appends[2].kind, appends[3].kind) = (kind, kind);
        let mut outbox = Outbox::default();
        outbox.push(appends, usize::MAX);
        let batches = [(); 4].map(|()| outbox.next_batch(usize::MAX, 5).expect("more"));
        assert_eq!(batches.each_ref().map(tickets), [(1, 2), (3, 3), (4, 4), (5, 6)]);
        let header = record::BatchHeader::parse_prefix(&batches[1].bytes).expect("a batch");
        assert_eq!((header.is_transactional(), header.producer_id), (true, 7));
    }

    #[test]
    fn an_oversized_append_is_not_queued_and_one_at_the_limit_gets_its_own_batch() {
        let mut outbox = Outbox::default();
        let exact = 2_000;
        outbox.push(vec![append(1, exact)], usize::MAX);
        let bytes = outbox.next_batch(usize::MAX, 5).expect("it is queued").bytes.len();
        let appends = vec![append(2, 10), append(3, exact), append(4, exact + 1), append(5, 10)];
        assert_eq!(outbox.push(appends, bytes), Some(Ticket(4)));
        assert_eq!(outbox.push(vec![append(6, 10)], bytes), None);
        let left = [(); 3].map(|()| tickets(&outbox.next_batch(bytes, 5).expect("more")));
        assert_eq!(left, [(2, 2), (3, 3), (6, 6)]);
        assert!(outbox.is_empty());
    }
}
