//! A shard's memory budget for requests.
//!
//! Every byte read from a socket is charged until its request completes or releases it, and so is
//! the spare capacity of a buffer that grows towards a large frame. While the budget is used up,
//! connections stop reading: the kernel's socket buffers fill and clients wait.
//!
//! Three rules keep the shard from blocking:
//! - Partial frames may use three quarters of the budget, so complete requests always find room.
//! - One connection at a time may overdraw to complete its partial frame, so frames cannot
//!   deadlock. If that connection stalls, the sweeper soon closes it (`deadlines`).
//! - A connection that holds almost nothing can always make small reads, so heartbeats and metadata
//!   requests get through, and a disconnect is noticed.
//!
//! Invariants: at most one connection overdraws, and none starts to while complete requests hold
//! `bytes_max`; so `used <= 2 * bytes_max + one frame + 2 * SMALL_BYTES_MAX per connection`. Owned
//! by one shard. Source: Kafka's `queued.max.request.bytes` and its `MemoryPool`.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use crate::{connection_info::ConnectionId, counters::Counters};

/// While the budget is used up, a connection that holds less than this may read this much at a
/// time.
pub const SMALL_BYTES_MAX: usize = 8 << 10;

/// Bytes of requests in the memory of one shard.
#[derive(Debug)]
pub struct ByteBudget {
    bytes_max: usize,
    /// The bytes held by complete requests.
    in_requests: Cell<usize>,
    /// Its `request_bytes` gauge holds the bytes in use.
    counters: Arc<Counters>,
    overdrawing: Cell<Option<ConnectionId>>,
    /// Waiting connections by id. Ids increase, so the oldest connection is first.
    waiting: RefCell<BTreeMap<ConnectionId, Waiter>>,
}

#[derive(Debug)]
struct Waiter {
    waker: Waker,
    want: Want,
}

/// The purpose for which a connection needs memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Want {
    /// To read the start of a new frame.
    Fresh,
    /// To reserve this many more bytes for a partial frame.
    Growth(usize),
}

impl ByteBudget {
    pub fn new(bytes_max: usize, counters: Arc<Counters>) -> ByteBudget {
        ByteBudget {
            bytes_max,
            in_requests: Cell::new(0),
            counters,
            overdrawing: Cell::new(None),
            waiting: RefCell::default(),
        }
    }

    /// Bytes charged now.
    pub fn used(&self) -> usize {
        self.counters.request_bytes.get() as usize
    }

    fn charge(&self, bytes: usize) {
        self.counters.request_bytes.add(bytes);
    }

    /// Releases bytes and wakes a connection that can now read.
    fn release(&self, bytes: usize) {
        self.counters.request_bytes.subtract(bytes);
        self.wake_admitted();
    }

    /// True while connections read in small pieces only.
    pub fn is_used_up(&self) -> bool {
        !self.has_room(Want::Fresh)
    }

    fn poll_admit(&self, id: ConnectionId, want: Want, cx: &Context<'_>) -> Poll<()> {
        let grows = want != Want::Fresh;
        if !self.has_room(want) && self.may_overdraw(want) {
            self.overdrawing.set(Some(id));
        }
        if self.has_room(want) || (grows && self.overdrawing.get() == Some(id)) {
            self.stop_waiting(id);
            return Poll::Ready(());
        }
        let waiter = Waiter { waker: cx.waker().clone(), want };
        self.waiting.borrow_mut().insert(id, waiter);
        Poll::Pending
    }

    fn end_overdraft(&self, id: ConnectionId) {
        if self.overdrawing.get() == Some(id) {
            self.overdrawing.set(None);
            self.wake_first(|want| self.may_overdraw(want));
        }
    }

    /// True while connections wait for memory.
    pub fn is_exhausted(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }

    fn has_room(&self, want: Want) -> bool {
        match want {
            Want::Fresh => self.used() < self.bytes_max,
            Want::Growth(bytes) => self.used() + bytes <= self.bytes_max / 4 * 3,
        }
    }

    /// Only partial frames may overdraw: unlike complete requests, they never free memory by
    /// themselves.
    fn may_overdraw(&self, want: Want) -> bool {
        want != Want::Fresh
            && self.overdrawing.get().is_none()
            && self.in_requests.get() < self.bytes_max
    }

    /// Waiters are woken one at a time, and each wakes the next once admitted. This avoids waking
    /// all connections for memory that the first one takes.
    fn stop_waiting(&self, id: ConnectionId) {
        if self.waiting.borrow_mut().remove(&id).is_some() {
            self.wake_admitted();
        }
    }

    fn wake_admitted(&self) {
        self.wake_first(|want| self.has_room(want) || self.may_overdraw(want));
    }

    fn wake_first(&self, which: impl Fn(Want) -> bool) {
        let waiting = self.waiting.borrow();
        if let Some(waiter) = waiting.values().find(|waiter| which(waiter.want)) {
            waiter.waker.wake_by_ref();
        }
    }
}

/// One connection's share of its shard's budget; released on drop.
#[derive(Debug)]
pub struct Account {
    budget: Rc<ByteBudget>,
    id: ConnectionId,
    held: Cell<usize>,
    /// The bytes held by its requests in progress.
    in_requests: Cell<usize>,
}

impl Account {
    pub fn new(budget: &Rc<ByteBudget>, id: ConnectionId) -> Rc<Account> {
        let budget = Rc::clone(budget);
        Rc::new(Account { budget, id, held: Cell::new(0), in_requests: Cell::new(0) })
    }

    /// Charges bytes that are already in memory. Never fails, because `poll_admit` came first.
    pub fn charge(&self, bytes: usize) {
        self.held.set(self.held.get() + bytes);
        self.budget.charge(bytes);
    }

    /// Releases bytes and wakes a connection that waits for them.
    pub fn release(&self, bytes: usize) {
        if bytes > 0 {
            self.held.set(self.held.get() - bytes);
            self.budget.release(bytes);
        }
    }

    /// Transfers the already charged bytes of a complete request to a permit for its handler.
    pub fn issue_permit(self: &Rc<Self>, bytes: usize) -> MemoryPermit {
        self.in_requests.set(self.in_requests.get() + bytes);
        self.budget.in_requests.set(self.budget.in_requests.get() + bytes);
        MemoryPermit { account: Rc::clone(self), bytes }
    }

    /// Bytes charged and not released.
    pub fn held(&self) -> usize {
        self.held.get()
    }

    /// Ready when the connection may take memory for `want`.
    pub fn poll_admit(&self, want: Want, cx: &Context<'_>) -> Poll<()> {
        if want == Want::Fresh && self.held.get() < SMALL_BYTES_MAX {
            self.budget.stop_waiting(self.id);
            return Poll::Ready(());
        }
        self.budget.poll_admit(self.id, want, cx)
    }

    /// Whether the next read from the socket is to be a small one.
    pub fn limits_read_size(&self) -> bool {
        self.budget.is_used_up()
    }

    /// The partial frame is complete, so another connection may overdraw.
    pub fn end_overdraft(&self) {
        self.budget.end_overdraft(self.id);
    }

    /// Called when reading ends. Releases the overdraft and all bytes except those of requests in
    /// progress, and leaves the wait queue, where it would swallow wake-ups meant for later
    /// waiters.
    pub fn stop_reading(&self) {
        self.budget.stop_waiting(self.id);
        self.release(self.held.get() - self.in_requests.get());
        self.budget.end_overdraft(self.id);
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.stop_reading();
    }
}

/// The memory of a request in progress; returned to the shard's budget on drop.
#[derive(Debug)]
pub struct MemoryPermit {
    account: Rc<Account>,
    bytes: usize,
}

impl MemoryPermit {
    /// Charges `bytes` that the request takes beyond its frame. Other requests then wait for them,
    /// so this is only for a request that completes without their help.
    pub fn grow(&mut self, bytes: usize) {
        let (account, budget) = (&self.account, &self.account.budget);
        account.charge(bytes);
        account.in_requests.set(account.in_requests.get() + bytes);
        budget.in_requests.set(budget.in_requests.get() + bytes);
        self.bytes += bytes;
    }

    /// Releases all but `bytes`, for a request that continues without its body.
    pub fn shrink(&mut self, bytes: usize) {
        let MemoryPermit { account, bytes: held } = self;
        let returned = held.saturating_sub(bytes);
        *held -= returned;
        account.in_requests.set(account.in_requests.get() - returned);
        let budget = &account.budget;
        budget.in_requests.set(budget.in_requests.get() - returned);
        account.release(returned);
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        task::Wake,
    };

    use super::*;

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// A connection that holds this much is not exempt from the budget.
    const K: usize = SMALL_BYTES_MAX;

    fn accounts(bytes_max: usize) -> [Rc<Account>; 3] {
        let budget = Rc::new(ByteBudget::new(bytes_max, Arc::default()));
        [1, 2, 3].map(|id| Account::new(&budget, ConnectionId(id)))
    }

    fn admits(account: &Account, want: Want, woken: &Arc<Woken>) -> bool {
        let waker = Waker::from(Arc::clone(woken));
        account.poll_admit(want, &Context::from_waker(&waker)).is_ready()
    }

    #[test]
    fn reads_wait_while_the_budget_is_used_up_and_a_release_wakes_waiters_one_by_one() {
        let [holder, first, second] = accounts(100 * K);
        let [first_woken, second_woken]: [Arc<Woken>; 2] = Default::default();
        let wakes = |woken: &Woken| woken.0.load(Ordering::Relaxed);
        first.charge(K);
        second.charge(K);
        assert!(admits(&first, Want::Fresh, &Arc::default()));
        holder.charge(98 * K);
        assert!(!admits(&first, Want::Fresh, &first_woken));
        assert!(!admits(&second, Want::Fresh, &second_woken));
        holder.release(1);
        assert_eq!((wakes(&first_woken), wakes(&second_woken)), (1, 0));
        assert!(admits(&first, Want::Fresh, &first_woken));
        assert_eq!(wakes(&second_woken), 1);
    }

    #[test]
    fn partial_frames_leave_a_quarter_for_complete_requests() {
        let [first, second, third] = accounts(100 * K);
        third.charge(K);
        assert!(admits(&first, Want::Growth(74 * K), &Arc::default()));
        first.charge(74 * K);
        assert!(admits(&second, Want::Growth(1), &Arc::default()), "overdraws");
        assert!(!admits(&third, Want::Growth(1), &Arc::default()));
        assert!(admits(&third, Want::Fresh, &Arc::default()));
    }

    #[test]
    fn connections_with_partial_frames_overdraw_one_at_a_time() {
        let [holder, first, second] = accounts(100);
        let woken = Arc::<Woken>::default();
        holder.charge(100);
        assert!(admits(&first, Want::Growth(50), &Arc::default()));
        first.charge(50);
        assert!(admits(&first, Want::Growth(50), &Arc::default()), "as often as its frame needs");
        assert!(!admits(&second, Want::Growth(50), &woken));
        first.end_overdraft();
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert!(admits(&second, Want::Growth(50), &woken));
    }

    #[test]
    fn a_connection_that_holds_almost_nothing_can_always_read() {
        let [holder, small, _] = accounts(100);
        assert!(!small.limits_read_size());
        holder.charge(200 * K);
        assert!(small.limits_read_size());
        assert!(admits(&small, Want::Fresh, &Arc::default()));
        small.charge(K);
        assert!(!admits(&small, Want::Fresh, &Arc::default()));
        let mut request = small.issue_permit(K);
        request.shrink(K - 1);
        assert!(admits(&small, Want::Fresh, &Arc::default()));
    }

    #[test]
    fn a_connection_exempt_from_the_budget_does_not_swallow_wakeups() {
        let [holder, first, second] = accounts(100 * K);
        let woken = Arc::<Woken>::default();
        first.charge(K);
        holder.charge(99 * K);
        assert!(admits(&holder, Want::Growth(1), &Arc::default()), "overdraws");
        assert!(!admits(&first, Want::Fresh, &Arc::default()));
        assert!(!admits(&second, Want::Growth(1), &woken));
        first.release(K);
        assert!(admits(&first, Want::Fresh, &Arc::default()));
        holder.release(99 * K);
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn no_connection_overdraws_while_complete_requests_fill_the_budget() {
        let [holder, waiting, _] = accounts(100);
        let woken = Arc::<Woken>::default();
        holder.charge(200);
        let [first, mut second] = [holder.issue_permit(100), holder.issue_permit(100)];
        assert!(!admits(&waiting, Want::Growth(1), &woken));
        drop(first);
        assert!(!admits(&waiting, Want::Growth(1), &woken));
        assert_eq!(woken.0.load(Ordering::Relaxed), 0);
        second.shrink(99);
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert!(admits(&waiting, Want::Growth(1), &woken));
        drop(second);
        assert_eq!(holder.held(), 0);
    }

    #[test]
    fn a_connection_that_stops_reading_keeps_its_request_memory_and_swallows_no_wakeups() {
        let [first, second, third] = accounts(100 * K);
        let woken = Arc::<Woken>::default();
        first.charge(150 * K);
        second.charge(K);
        third.charge(K);
        assert!(admits(&first, Want::Growth(1), &Arc::default()), "overdraws");
        assert!(!admits(&second, Want::Fresh, &Arc::default()));
        assert!(!admits(&third, Want::Fresh, &woken));
        let _request = first.issue_permit(60 * K);
        second.stop_reading();
        first.stop_reading();
        assert_eq!(first.held(), 60 * K);
        assert_eq!(woken.0.load(Ordering::Relaxed), 1);
        assert!(admits(&third, Want::Growth(50 * K), &Arc::default()), "overdraws next");
    }

    #[test]
    fn a_closed_connection_releases_its_bytes_its_queue_position_and_its_overdraft() {
        let [first, second, third] = accounts(100);
        first.charge(150);
        assert!(admits(&first, Want::Growth(1), &Arc::default()));
        assert!(!admits(&second, Want::Growth(1), &Arc::default()));
        let budget = Rc::clone(&first.budget);
        assert!(budget.is_exhausted());
        drop(second);
        third.charge(100);
        drop(first);
        assert!(!budget.is_exhausted());
        assert_eq!(budget.used(), 100);
        assert!(admits(&third, Want::Growth(1), &Arc::default()));
    }
}
