//! What one connection holds of its shard's `byte_budget`.
//!
//! Every byte read from a socket is charged until its request completes or releases it, and so is
//! the unfilled part of a frame's buffer. A connection has at most one reservation.

use std::{cell::Cell, net::IpAddr, rc::Rc, time::Duration};

use limiter::Ticket;

use crate::{
    byte_budget::{ByteBudget, Claim, Waiter},
    connection_info::ConnectionId,
    deadlines::ConnectionDeadlines,
};

/// One connection's share of its shard's budget; released on drop.
#[derive(Debug)]
pub struct Account {
    budget: Rc<ByteBudget>,
    id: ConnectionId,
    sender: IpAddr,
    held: Cell<usize>,
    /// The bytes held by its requests in progress.
    in_requests: Cell<usize>,
    /// The reservation of the frame whose request starts next.
    reserved: Cell<usize>,
}

impl Account {
    pub fn new(budget: &Rc<ByteBudget>, id: ConnectionId, sender: IpAddr) -> Rc<Account> {
        let (held, in_requests, reserved) = Default::default();
        Rc::new(Account { budget: Rc::clone(budget), id, sender, held, in_requests, reserved })
    }

    /// Charges bytes that are already in memory.
    pub fn charge(&self, bytes: usize) {
        self.held.set(self.held.get() + bytes);
        self.budget.counters.request_bytes.add(bytes);
    }

    pub fn release(&self, bytes: usize) {
        self.held.set(self.held.get() - bytes);
        self.budget.counters.request_bytes.subtract(bytes);
    }

    /// Bytes charged and not released.
    pub fn held(&self) -> usize {
        self.held.get()
    }

    /// Whether the next read from the socket is to be a small one.
    pub fn limits_read_size(&self) -> bool {
        self.budget.limits_read_size()
    }

    /// Reserves the memory of a large frame, if that needs no wait.
    pub fn try_reserve(&self, bytes: usize) -> bool {
        assert_eq!(self.reserved.get(), 0, "the previous frame still has its reservation");
        let is_admitted = self.budget.try_reserve(self.claim(bytes));
        self.reserved.set(if is_admitted { bytes } else { 0 });
        is_admitted
    }

    /// Queues for `bytes` after [`Account::try_reserve`] has failed. The admission wakes the task
    /// of `deadlines`.
    pub fn wait(
        &self,
        bytes: usize,
        deadlines: &Rc<ConnectionDeadlines>,
        now: Duration,
    ) -> Wait<'_> {
        let (claim, deadlines) = (self.claim(bytes), Rc::clone(deadlines));
        let waiter = Rc::new(Waiter { claim, is_admitted: Cell::new(false), deadlines });
        Wait { account: self, ticket: self.budget.begin_wait(Rc::clone(&waiter), now), waiter }
    }

    pub fn has_reservation(&self) -> bool {
        self.reserved.get() > 0
    }

    /// The frame has arrived, but its request cannot start yet.
    pub fn offer_overdraft(&self) {
        self.budget.offer_overdraft(self.id);
    }

    /// Transfers the already charged bytes of a complete request to a permit for its handler.
    pub fn issue_permit(self: &Rc<Self>, bytes: usize) -> MemoryPermit {
        self.add_request_bytes(bytes);
        self.end_reservation();
        MemoryPermit { account: Rc::clone(self), bytes }
    }

    /// Releases everything except the bytes of requests in progress.
    pub fn stop_reading(&self) {
        self.release(self.held.get() - self.in_requests.get());
        self.end_reservation();
    }

    fn add_request_bytes(&self, bytes: usize) {
        self.in_requests.set(self.in_requests.get() + bytes);
        self.budget.add_request_bytes(bytes);
    }

    fn end_reservation(&self) {
        if let bytes @ 1.. = self.reserved.take() {
            self.budget.end_reservation(self.claim(bytes));
        }
    }

    fn claim(&self, bytes: usize) -> Claim {
        Claim { connection: self.id, sender: self.sender, bytes }
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.stop_reading();
    }
}

/// A place in the queue for memory. Dropping it passes its reservation, if any, to the account.
pub struct Wait<'a> {
    account: &'a Account,
    ticket: Ticket,
    waiter: Rc<Waiter>,
}

impl Wait<'_> {
    pub fn is_admitted(&self) -> bool {
        self.waiter.is_admitted.get()
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        match self.is_admitted() {
            true => self.account.reserved.set(self.waiter.claim.bytes),
            false => self.account.budget.cancel_wait(self.ticket),
        }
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
        self.account.charge(bytes);
        self.account.add_request_bytes(bytes);
        self.bytes += bytes;
    }

    /// Releases all but `bytes`, for a request that continues without its body.
    pub fn shrink(&mut self, bytes: usize) {
        let MemoryPermit { account, bytes: held } = self;
        let returned = held.saturating_sub(bytes);
        *held -= returned;
        account.in_requests.set(account.in_requests.get() - returned);
        account.release(returned);
        account.budget.remove_request_bytes(returned);
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use runtime::time::Instant;

    use super::*;

    /// Returns a function that opens a connection from a host, to a shard with room for 3,000 bytes.
    fn shard() -> impl Fn(u8) -> Rc<Account> {
        let (budget, ids) = (Rc::new(ByteBudget::new(2_000, Arc::default())), Cell::new(0));
        move |host| {
            Account::new(&budget, ConnectionId(ids.replace(ids.get() + 1)), [10, 0, 0, host].into())
        }
    }

    fn fill(connect: &impl Fn(u8) -> Rc<Account>, bytes: usize) -> Vec<Rc<Account>> {
        std::iter::repeat_with(|| connect(1)).take_while(|it| it.try_reserve(bytes)).collect()
    }

    fn wait(account: &Account, bytes: usize, second: u64) -> Wait<'_> {
        assert!(!account.try_reserve(bytes));
        let deadlines = Rc::new(ConnectionDeadlines::new(Instant::from_nanos(0)));
        account.wait(bytes, &deadlines, Duration::from_secs(second))
    }

    #[test]
    fn a_sender_that_fills_the_budget_leaves_room_for_smaller_frames_and_other_senders() {
        let connect = shard();
        let held = fill(&connect, 100);
        assert_eq!(held.len(), 26);
        assert!(connect(1).try_reserve(40) && connect(2).try_reserve(100));
        assert!(!held[0].limits_read_size());
        drop(held);
        assert_eq!(fill(&connect, 100).len(), 26);
    }

    #[test]
    fn freed_memory_goes_to_the_first_waiter_and_on_to_the_next_if_that_one_closes() {
        let connect = shard();
        let mut held = fill(&connect, 100);
        let [gone, first, second] = [1; 3].map(&connect);
        drop(wait(&gone, 100, 0));
        let (of_first, of_second) = (wait(&first, 100, 1), wait(&second, 100, 2));
        held.remove(0);
        assert!(of_first.is_admitted() && !of_second.is_admitted());
        assert!(!connect(1).try_reserve(100));
        drop(of_first);
        first.stop_reading();
        assert!(of_second.is_admitted() && !first.budget.is_exhausted());
    }

    #[test]
    fn oversized_frames_take_turns_and_stop_no_other_frame_while_they_arrive() {
        let connect = shard();
        let [first, second, of_other_host] = [1, 1, 2].map(&connect);
        assert!(first.try_reserve(50_000));
        let waits = [wait(&second, 50_000, 0), wait(&of_other_host, 50_000, 1)];
        let held = fill(&connect, 100);
        assert_eq!(held.len(), 25);
        first.charge(50_000);
        let mut request = first.issue_permit(50_000);
        first.stop_reading();
        assert!(first.held() == 50_000 && first.limits_read_size());
        assert_eq!(waits.each_ref().map(Wait::is_admitted), [false, false]);
        request.shrink(1_999);
        assert_eq!(waits.each_ref().map(Wait::is_admitted), [false, true]);
    }

    #[test]
    fn oversized_frames_whose_requests_cannot_start_do_not_pile_up() {
        let connect = shard();
        let [first, second, third] = [1, 2, 3].map(&connect);
        for blocked in [&first, &second] {
            assert!(blocked.try_reserve(50_000));
            blocked.offer_overdraft();
        }
        let waiting = wait(&third, 50_000, 0);
        second.stop_reading();
        assert!(waiting.is_admitted());
    }

    #[test]
    fn a_late_frame_gives_way_and_is_closed_once_its_client_must_have_given_up() {
        let connect = shard();
        let mut held = fill(&connect, 100);
        let accounts = [1; 2].map(&connect);
        let (late, timely) = (wait(&accounts[0], 100, 0), wait(&accounts[1], 100, 50));
        let is_closed_at = |second| {
            accounts[0].budget.sweep(Duration::from_secs(second), Duration::from_secs(30));
            late.waiter.deadlines.take_close_reason().is_some()
        };
        assert!(!is_closed_at(59));
        held.remove(0);
        assert!(timely.is_admitted() && is_closed_at(60));
    }
}
