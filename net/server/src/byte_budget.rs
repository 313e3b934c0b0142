//! A shard's memory budget for requests, under the admission rule of `limiter`.
//!
//! A large frame reserves its length, and keeps that until its request starts. One frame at a time
//! may overdraw the budget, so that a frame of any length gets its turn. The overdraft does not
//! count against other frames while it arrives. Small frames need no reservation, so heartbeats
//! always get through.
//!
//! Invariants: no waiting frame could be admitted. Frames are admitted up to `1.5 * bytes_max`,
//! counting running requests, plus at most two overdrafts. Reads are small once other input takes
//! `0.5 * bytes_max`. Owned by one shard. Source: Kafka's `queued.max.request.bytes` and its
//! `MemoryPool`.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    net::IpAddr,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use limiter::{ADMISSION_WAIT_MAX, Ticket, WaitQueue, room_to_admit};

use crate::{
    close_reason::CloseReason, connection_info::ConnectionId, counters::Counters,
    deadlines::ConnectionDeadlines,
};

/// A frame up to this size needs no reservation. Also the size of a read while memory is short.
pub const SMALL_BYTES_MAX: usize = 8 << 10;
/// The default `request.timeout.ms` of Kafka's clients.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Shorter waits are the ordinary back pressure on fast producers.
const REPORTED_WAIT_MIN: Duration = Duration::from_secs(1);

/// A large frame that has a reservation or waits for one.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    pub connection: ConnectionId,
    pub sender: IpAddr,
    pub bytes: usize,
}

/// A connection that waits for a reservation.
#[derive(Debug)]
pub struct Waiter {
    pub claim: Claim,
    pub is_admitted: Cell<bool>,
    pub deadlines: Rc<ConnectionDeadlines>,
}

/// Bytes of requests in the memory of one shard.
#[derive(Debug, Default)]
pub struct ByteBudget {
    bytes_max: usize,
    /// Its `request_bytes` gauge holds the bytes in use.
    pub counters: Arc<Counters>,
    /// The bytes held by running requests.
    in_requests: Cell<usize>,
    /// The sum of all reservations, with the overdraft.
    reserved: Cell<usize>,
    by_sender: RefCell<BTreeMap<IpAddr, usize>>,
    overdraft: Cell<Option<Claim>>,
    waiting: RefCell<WaitQueue<Rc<Waiter>>>,
    /// No waiter fits into less room. It saves a search whenever a small request ends.
    awaited_room_min: Cell<usize>,
}

impl ByteBudget {
    pub fn new(bytes_max: usize, counters: Arc<Counters>) -> ByteBudget {
        ByteBudget { bytes_max, counters, ..ByteBudget::default() }
    }

    /// True while each connection runs only one request at a time.
    pub fn is_used_up(&self) -> bool {
        self.in_requests.get() >= self.bytes_max || self.room() == 0
    }

    /// Whether a read that begins a frame is to be a small one.
    pub fn limits_read_size(&self) -> bool {
        let admitted = self.reserved.get() + self.in_requests.get();
        self.is_used_up()
            || self.counters.request_bytes.get() as usize >= admitted + self.bytes_max / 2
    }

    /// True while connections wait for memory.
    pub fn is_exhausted(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    pub fn add_request_bytes(&self, bytes: usize) {
        self.in_requests.set(self.in_requests.get() + bytes);
    }

    pub fn remove_request_bytes(&self, bytes: usize) {
        self.in_requests.set(self.in_requests.get() - bytes);
        self.admit_waiters();
    }

    /// Reserves the memory of `claim`, if that needs no wait.
    pub fn try_reserve(&self, claim: Claim) -> bool {
        if self.room_needed(claim) > self.room() {
            if !self.may_overdraw() {
                return false;
            }
            self.overdraft.set(Some(claim));
        }
        self.reserved.set(self.reserved.get() + claim.bytes);
        *self.by_sender.borrow_mut().entry(claim.sender).or_default() += claim.bytes;
        true
    }

    /// The connection's frame has arrived, so another one may overdraw. Not so if the other frames
    /// fill the budget, or frames that cannot start would pile up without a bound.
    pub fn offer_overdraft(&self, connection: ConnectionId) {
        if self.room() > 0 && self.overdraft.get().is_some_and(|it| it.connection == connection) {
            self.overdraft.set(None);
            self.admit_waiters();
        }
    }

    pub fn end_reservation(&self, claim: Claim) {
        self.reserved.set(self.reserved.get() - claim.bytes);
        match self.reserved_by(claim.sender) - claim.bytes {
            0 => self.by_sender.borrow_mut().remove(&claim.sender),
            left => self.by_sender.borrow_mut().insert(claim.sender, left),
        };
        self.awaited_room_min.set(0);
        self.overdraft.set(self.overdraft.get().filter(|it| it.connection != claim.connection));
        self.admit_waiters();
    }

    /// Queues a claim for which [`ByteBudget::try_reserve`] has just failed.
    pub fn begin_wait(&self, waiter: Rc<Waiter>, now: Duration) -> Ticket {
        self.awaited_room_min.set(self.awaited_room_min.get().min(self.room_needed(waiter.claim)));
        self.waiting.borrow_mut().push(now, waiter.claim.connection.0, waiter)
    }

    pub fn cancel_wait(&self, ticket: Ticket) {
        self.waiting.borrow_mut().remove(ticket);
    }

    /// Ages the waiting frames, and closes the connections whose clients must have given up.
    pub fn sweep(&self, now: Duration, frame_timeout: Duration) {
        let mut waiting = self.waiting.borrow_mut();
        waiting.age(now, frame_timeout.max(CLIENT_TIMEOUT));
        for (ticket, waiter) in waiting.oldest_first() {
            let waited = now.saturating_sub(ticket.since);
            self.counters.request_memory_shortages.add(usize::from(waited >= REPORTED_WAIT_MIN));
            if waited < frame_timeout.max(ADMISSION_WAIT_MAX) {
                break;
            }
            waiter.deadlines.close(CloseReason::PartialFrame { waited });
        }
    }

    fn room(&self) -> usize {
        let counted = self.reserved.get() - self.overdraft.get().map_or(0, |it| it.bytes);
        (self.bytes_max + self.bytes_max / 2).saturating_sub(counted + self.in_requests.get())
    }

    fn reserved_by(&self, sender: IpAddr) -> usize {
        self.by_sender.borrow().get(&sender).copied().unwrap_or(0)
    }

    fn room_needed(&self, claim: Claim) -> usize {
        let overdraft = self.overdraft.get().filter(|it| it.sender == claim.sender);
        let counted = self.reserved_by(claim.sender) - overdraft.map_or(0, |it| it.bytes);
        room_to_admit(claim.bytes, counted)
    }

    fn may_overdraw(&self) -> bool {
        self.overdraft.get().is_none() && self.in_requests.get() < self.bytes_max
    }

    /// Reserves on the waiters' behalf, so that no newcomer takes the memory before they run.
    fn admit_waiters(&self) {
        while self.is_exhausted()
            && let Some(ticket) = self.next_that_fits().or_else(|| self.next_to_overdraw())
        {
            let waiter = self.waiting.borrow_mut().remove(ticket).expect("it was just found");
            assert!(self.try_reserve(waiter.claim), "no room for the chosen {:?}", waiter.claim);
            waiter.is_admitted.set(true);
            waiter.deadlines.wake();
        }
    }

    fn next_that_fits(&self) -> Option<Ticket> {
        let (room, mut needed_min) = (self.room(), usize::MAX);
        if room < self.awaited_room_min.get() {
            return None;
        }
        for (ticket, waiter) in self.waiting.borrow().in_serving_order() {
            needed_min = needed_min.min(self.room_needed(waiter.claim));
            if needed_min <= room {
                return Some(*ticket);
            }
        }
        self.awaited_room_min.set(needed_min);
        None
    }

    /// The oldest frame of the senders that hold least.
    fn next_to_overdraw(&self) -> Option<Ticket> {
        let waiting = self.may_overdraw().then(|| self.waiting.borrow())?;
        let next = waiting.oldest_first().min_by_key(|(_, it)| self.reserved_by(it.claim.sender));
        next.map(|(ticket, _)| *ticket)
    }
}
