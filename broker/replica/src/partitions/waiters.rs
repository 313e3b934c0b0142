//! Requests that wait on a partition: produce requests for their commit, and fetches for new data.
//!
//! A produce request joins all its partitions in one [`ProduceJoin`]. Each partition holds a ticket
//! until its high watermark passes the ticket's last offset. A fetch's subscription holds one
//! [`FetchSignal`] per shard, which any of its partitions may fire, once per commit window.
//!
//! Ownership: a ticket completes when it is dropped. A signal is removed when it fires or when its
//! subscription ends (`read/subscriptions.rs`), whichever comes first.
//! So an idle partition holds only the signals of current ones, however many have waited before.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::task::{Poll, Waker};

use metadata::PartitionId;
use runtime::time::Instant;

use super::fetch_signal::FetchSignal;

/// Queue capacity that is kept while no fetch waits.
const FETCH_SIGNALS_KEPT: usize = 16;
/// Queue capacity that is kept while no produce waits.
const PRODUCE_TICKETS_KEPT: usize = 256;

/// Completion of one produce request on this shard.
#[derive(Debug, Default)]
pub struct ProduceJoin {
    open: Cell<usize>,
    expired: Cell<bool>,
    proposed: Cell<Option<Instant>>,
    waker: RefCell<Option<Waker>>,
}

impl ProduceJoin {
    /// Creates a join without tickets.
    pub fn new() -> Rc<ProduceJoin> {
        Rc::new(ProduceJoin::default())
    }

    /// Resolves with true when every ticket taken so far has been completed, with false after
    /// [`ProduceJoin::expire`].
    pub async fn done(&self) -> bool {
        std::future::poll_fn(|cx| {
            if self.open.get() == 0 {
                return Poll::Ready(true);
            }
            if self.expired.get() {
                return Poll::Ready(false);
            }

            self.waker.replace(Some(cx.waker().clone()));
            Poll::Pending
        })
        .await
    }

    /// True while a ticket is open.
    pub fn is_open(&self) -> bool {
        self.open.get() > 0
    }

    /// When the last of its batches that were queued for an extent entered the Raft log.
    pub(crate) fn proposed(&self) -> Option<Instant> {
        self.proposed.get()
    }

    /// Marks the request as timed out and wakes it.
    pub fn expire(&self) {
        self.expired.set(true);
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

/// One partition's part of a [`ProduceJoin`]; completes when dropped.
#[derive(Debug)]
pub struct ProduceTicket(Rc<ProduceJoin>);

impl ProduceTicket {
    /// Adds one more part for `join` to wait for.
    pub fn take(join: &Rc<ProduceJoin>) -> ProduceTicket {
        join.open.set(join.open.get() + 1);
        ProduceTicket(join.clone())
    }

    /// Whether the request has timed out and no longer waits for this ticket.
    pub fn is_expired(&self) -> bool {
        self.0.expired.get()
    }
}

impl Drop for ProduceTicket {
    fn drop(&mut self) {
        let open = self.0.open.get() - 1;
        self.0.open.set(open);
        if open > 0 {
            return;
        }

        if let Some(waker) = self.0.waker.take() {
            waker.wake();
        }
    }
}

/// The waiters of one partition.
#[derive(Debug)]
pub struct Waiters {
    partition: PartitionId,
    produce: VecDeque<(i64, ProduceTicket)>,
    log_start: Vec<(i64, ProduceTicket)>,
    claim: Vec<ProduceTicket>,
    /// Sorted by number, oldest first. Bounded by the node's connections and fetch sessions. A
    /// lower limit would not help: an evicted fetch registers again at once, in a busy loop.
    fetch: VecDeque<Rc<FetchSignal>>,
}

impl Waiters {
    /// No waiters.
    pub fn new(partition: PartitionId) -> Waiters {
        Waiters {
            partition,
            produce: VecDeque::new(),
            log_start: Vec::new(),
            claim: Vec::new(),
            fetch: VecDeque::new(),
        }
    }

    /// Completes `ticket` once everything up to `last_offset` is committed.
    pub fn wait_commit(&mut self, last_offset: i64, ticket: ProduceTicket) {
        let at = self.produce.partition_point(|(offset, _)| *offset <= last_offset);
        self.produce.insert(at, (last_offset, ticket));
    }

    /// Notes that the queued batches with these offsets have entered the Raft log.
    pub(crate) fn note_proposed(&self, offsets: Range<i64>, now: Instant) {
        let first = self.produce.partition_point(|(offset, _)| *offset < offsets.start);
        for (_, ticket) in self.produce.range(first..).take_while(|it| it.0 < offsets.end) {
            ticket.0.proposed.set(Some(now));
        }
    }

    /// Completes `ticket` once the log starts at `offset` or later.
    pub fn wait_log_start(&mut self, offset: i64, ticket: ProduceTicket) {
        self.log_start.push((offset, ticket));
    }

    /// Completes the tickets that wait for a log start offset up to `offset`, and wakes fetches.
    pub(super) fn log_start_advanced(&mut self, offset: i64) {
        self.wake_fetches();
        self.log_start.retain(|(to, _)| *to > offset);
    }

    /// Completes `ticket` once the proposed claim is committed.
    pub(crate) fn wait_claim(&mut self, ticket: ProduceTicket) {
        if self.claim.len() == self.claim.capacity() {
            self.claim.retain(|earlier| !earlier.is_expired());
        }
        self.claim.push(ticket);
    }

    /// Completes the tickets that wait for a claim.
    pub(super) fn claim_committed(&mut self) {
        self.claim = Vec::new();
    }

    /// Fires `signal` at the next change, unless [`Waiters::forget`] is called first.
    pub fn wait_for_change(&mut self, signal: &Rc<FetchSignal>) {
        if let Err(at) = self.fetch.binary_search_by_key(&signal.number, |other| other.number) {
            self.fetch.insert(at, signal.clone());
        }
    }

    /// Removes a signal whose subscription has ended. Cheap for the oldest and the newest.
    pub fn forget(&mut self, signal: &FetchSignal) {
        if let Ok(at) = self.fetch.binary_search_by_key(&signal.number, |other| other.number) {
            self.fetch.remove(at);
        }
        self.shrink_if_empty();
    }

    /// The number of waiting long polls.
    pub fn polls(&self) -> usize {
        self.fetch.len()
    }

    fn shrink_if_empty(&mut self) {
        if self.fetch.is_empty() {
            self.fetch.shrink_to(FETCH_SIGNALS_KEPT);
        }
    }

    /// The high watermark moved to `high_watermark`: wakes fetches and completes commits below it.
    /// In this order, sessions on other shards are notified before the producer gets its response.
    pub(super) fn advanced(&mut self, high_watermark: i64) {
        self.wake_fetches();

        while self.produce.front().is_some_and(|(last, _)| *last < high_watermark) {
            self.produce.pop_front();
        }
        if self.produce.is_empty() {
            self.produce.shrink_to(PRODUCE_TICKETS_KEPT);
        }
    }

    /// Wakes all waiting fetches, because state that they report has changed.
    pub fn wake_fetches(&mut self) {
        for signal in self.fetch.drain(..) {
            signal.note_change(self.partition);
        }
        self.shrink_if_empty();
    }

    /// Wakes all waiters, which then find that the partition or its leadership is gone.
    pub fn close(&mut self) {
        self.produce.clear();
        self.log_start.clear();
        self.claim.clear();
        self.wake_fetches();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionId = PartitionId { topic: crate::fixture::TOPIC, index: 0 };

    #[test]
    fn a_join_is_done_when_the_last_of_its_partitions_commits() {
        runtime::block_on(async {
            let join = ProduceJoin::new();
            let (mut a, mut b) = (Waiters::new(PARTITION), Waiters::new(PARTITION));
            a.wait_commit(4, ProduceTicket::take(&join));
            b.wait_commit(9, ProduceTicket::take(&join));
            a.advanced(5);
            assert_eq!(join.open.get(), 1);
            b.advanced(9);
            assert_eq!(join.open.get(), 1, "offset 9 is not below the watermark 9");
            b.advanced(10);
            assert!(join.done().await);
        });
    }

    #[test]
    fn an_expired_join_ends_without_its_tickets() {
        runtime::block_on(async {
            let join = ProduceJoin::new();
            let mut w = Waiters::new(PARTITION);
            w.wait_commit(4, ProduceTicket::take(&join));
            join.expire();
            assert!(!join.done().await);
            assert!(join.is_open());
            w.close();
            assert!(join.done().await, "a late completion still counts");
        });
    }

    #[test]
    fn a_signal_registered_twice_is_remembered_once_and_until_it_fires() {
        let mut w = Waiters::new(PARTITION);
        let s = FetchSignal::new(0);
        w.wait_for_change(&s);
        w.wait_for_change(&s);
        assert_eq!(w.polls(), 1);
        w.wake_fetches();
        assert!(s.has_fired());
        assert_eq!(w.polls(), 0);
    }

    #[test]
    fn an_older_signal_registers_again_and_collects_one_change_each_time() {
        let mut w = Waiters::new(PARTITION);
        let (older, newer) = (FetchSignal::new(0), FetchSignal::new(1));
        for _ in 0..2 {
            [&newer, &older, &older].into_iter().for_each(|s| w.wait_for_change(s));
            w.forget(&newer);
            w.wake_fetches();
            w.wake_fetches();
            assert_eq!(older.take_changes()[..], [PARTITION]);
            assert!(!older.has_fired() && !newer.has_fired());
        }
    }

    #[test]
    fn a_forgotten_signal_is_removed_without_firing_and_its_memory_is_released() {
        let mut w = Waiters::new(PARTITION);
        let signals: Vec<_> = (0..20_000).map(FetchSignal::new).collect();
        signals.iter().for_each(|s| w.wait_for_change(s));
        w.forget(&signals[500]);
        w.forget(&signals[500]);
        assert_eq!(w.polls(), 19_999);
        signals.iter().for_each(|s| w.forget(s));
        assert_eq!(w.polls(), 0);
        assert!(w.fetch.capacity() <= FETCH_SIGNALS_KEPT);
        assert!(signals.iter().all(|s| !s.has_fired() && Rc::strong_count(s) == 1));
    }
}
