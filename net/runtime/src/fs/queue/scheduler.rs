//! Chooses the next operation for a drive: weighted fair queueing over the classes, and arrival
//! order within a class. It has no clock and does no I/O.
//!
//! Invariants: `cost_in_flight` is the sum of the costs in `granted`. It exceeds the budget only if
//! one operation does, or if the budget has shrunk. No operation overtakes the one that is next, so
//! none starves.

use std::collections::BTreeMap;
use std::task::Waker;
use std::time::Duration;

use super::class::IoClass;
use crate::fs::ALIGNMENT;

/// The cost of an operation apart from its bytes.
const OPERATION_COST: u64 = 16 << 10;
/// Larger pieces would gain no throughput, and keep the other classes waiting.
const PIECE_BYTES_MAX: u64 = 4 << 20;

/// One piece of an operation, from its submission to its release.
#[derive(Copy, Clone, Debug)]
pub(super) struct Ticket {
    class: IoClass,
    number: u64,
}

/// What one class has done on a drive since the process started.
#[derive(Copy, Clone, Debug, Default)]
pub struct ClassStats {
    /// Pieces, syncs and truncations that were passed to the drive.
    pub operations: u64,
    /// The bytes that they were charged for.
    pub bytes: u64,
    /// The time that they waited in the queue.
    pub waited: Duration,
}

struct Waiting {
    bytes: u64,
    waker: Option<Waker>,
}

struct Granted {
    bytes: u64,
    cost: u64,
}

#[derive(Default)]
struct ClassQueue {
    waiting: BTreeMap<u64, Waiting>,
    /// The cost that the class has been granted, divided by its weight.
    virtual_time: u64,
    stats: ClassStats,
}

#[derive(Default)]
pub(super) struct Scheduler {
    classes: [ClassQueue; IoClass::ALL.len()],
    /// The virtual time at which the latest grant began.
    virtual_time: u64,
    granted: BTreeMap<u64, Granted>,
    cost_in_flight: u64,
    next_number: u64,
    grants: u64,
    /// How often the budget has delayed or split an operation.
    saturations: u64,
}

impl Scheduler {
    /// The largest piece that `budget` allows, in whole blocks.
    pub fn piece_bytes_max(budget: u64) -> u64 {
        budget.min(PIECE_BYTES_MAX).next_multiple_of(ALIGNMENT as u64)
    }

    /// Queues the next piece of an operation that has `bytes` left.
    pub fn submit(&mut self, class: IoClass, bytes: u64) -> Ticket {
        let queue = &mut self.classes[class as usize];
        // A class saves no credit while it is idle.
        queue.virtual_time = queue.virtual_time.max(self.virtual_time);
        self.next_number += 1;
        queue.waiting.insert(self.next_number, Waiting { bytes, waker: None });
        Ticket { class, number: self.next_number }
    }

    /// The size of the piece, once it is granted. Until then the next grant returns `waker`.
    pub fn poll(&mut self, ticket: Ticket, waker: &Waker) -> Option<u64> {
        match self.classes[ticket.class as usize].waiting.get_mut(&ticket.number) {
            Some(waiting) => waiting.waker = Some(waker.clone()),
            None => return Some(self.granted[&ticket.number].bytes),
        }
        None
    }

    /// Ends a piece, or withdraws one that still waits. Returns its size if it had been granted.
    pub fn release(&mut self, ticket: Ticket) -> Option<u64> {
        let granted = self.granted.remove(&ticket.number);
        match &granted {
            Some(granted) => self.cost_in_flight -= granted.cost,
            None => _ = self.classes[ticket.class as usize].waiting.remove(&ticket.number),
        }
        granted.map(|granted| granted.bytes)
    }

    /// Grants what fits into `budget`, and returns the tasks to wake.
    pub fn dispatch(&mut self, budget: u64) -> Vec<Waker> {
        let mut wakers = Vec::new();
        while let Some(class) = self.next_class() {
            let queue = &mut self.classes[class as usize];
            let first = queue.waiting.first_entry().expect("the class has a waiting operation");
            let bytes = first_piece(first.get().bytes, Scheduler::piece_bytes_max(budget));
            let cost = bytes + OPERATION_COST;
            let fits = self.cost_in_flight == 0 || self.cost_in_flight + cost <= budget;
            self.saturations += u64::from(!fits || bytes < first.get().bytes);
            if !fits {
                break;
            }
            let (number, waiting) = first.remove_entry();
            wakers.extend(waiting.waker);
            self.virtual_time = queue.virtual_time;
            queue.virtual_time += cost / class.weight();
            queue.stats.operations += 1;
            queue.stats.bytes += bytes;
            self.granted.insert(number, Granted { bytes, cost });
            self.cost_in_flight += cost;
            self.grants += 1;
        }
        wakers
    }

    fn next_class(&self) -> Option<IoClass> {
        let queues = IoClass::ALL.into_iter().zip(&self.classes);
        let waiting = queues.filter(|(_, queue)| !queue.waiting.is_empty());
        waiting.min_by_key(|(_, queue)| queue.virtual_time).map(|(class, _)| class)
    }

    /// Stops charging for the pieces in flight.
    pub fn forget_costs(&mut self) {
        self.granted.values_mut().for_each(|granted| granted.cost = 0);
        self.cost_in_flight = 0;
    }

    pub fn is_idle(&self) -> bool {
        self.granted.is_empty()
    }

    pub fn grants(&self) -> u64 {
        self.grants
    }

    pub fn saturations(&self) -> u64 {
        self.saturations
    }

    pub fn count_wait(&mut self, ticket: Ticket, waited: Duration) {
        self.classes[ticket.class as usize].stats.waited += waited;
    }

    pub fn stats(&self, class: IoClass) -> ClassStats {
        self.classes[class as usize].stats
    }
}

/// Splits `bytes` evenly, so that no operation ends with a tiny piece.
fn first_piece(bytes: u64, piece_bytes_max: u64) -> u64 {
    let pieces = bytes.div_ceil(piece_bytes_max).max(1);
    bytes.div_ceil(pieces).next_multiple_of(ALIGNMENT as u64).min(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: u64 = 256 << 10;

    fn granted(scheduler: &mut Scheduler, ticket: Ticket) -> Option<u64> {
        scheduler.dispatch(BUDGET);
        scheduler.poll(ticket, Waker::noop())
    }

    #[test]
    fn busy_classes_share_the_drive_by_their_weights() {
        let mut scheduler = Scheduler::default();
        let mut tickets = IoClass::ALL.map(|class| scheduler.submit(class, 1 << 30));
        for _ in 0..170 {
            let at = (0..4).find(|at| granted(&mut scheduler, tickets[*at]).is_some()).unwrap();
            scheduler.release(tickets[at]);
            tickets[at] = scheduler.submit(IoClass::ALL[at], 1 << 30);
        }
        assert_eq!(IoClass::ALL.map(|class| scheduler.stats(class).operations), [80, 40, 40, 10]);
    }

    #[test]
    fn an_idle_class_saves_no_credit() {
        let mut scheduler = Scheduler::default();
        for _ in 0..100 {
            let ticket = scheduler.submit(IoClass::Ingest, BUDGET);
            assert_eq!(granted(&mut scheduler, ticket), Some(BUDGET));
            scheduler.release(ticket);
        }
        let upkeep = [(); 2].map(|()| scheduler.submit(IoClass::Upkeep, BUDGET));
        let ingest = scheduler.submit(IoClass::Ingest, BUDGET);
        assert!(granted(&mut scheduler, upkeep[0]).is_some());
        scheduler.release(upkeep[0]);
        assert!(granted(&mut scheduler, ingest).is_some());
    }

    #[test]
    fn small_operations_do_not_overtake_a_large_one_and_a_withdrawn_one_makes_way() {
        let mut scheduler = Scheduler::default();
        let [first, large, small] =
            [100, BUDGET, 100].map(|bytes| scheduler.submit(IoClass::Read, bytes));
        assert_eq!(granted(&mut scheduler, first), Some(100));
        assert_eq!(granted(&mut scheduler, small), None);
        scheduler.release(large);
        assert_eq!(granted(&mut scheduler, small), Some(100));
    }

    #[test]
    fn pieces_are_even_and_whole_blocks() {
        assert_eq!(first_piece(0, BUDGET), 0);
        assert_eq!(first_piece(BUDGET - 1, BUDGET), BUDGET - 1);
        assert_eq!(first_piece(BUDGET + 1, BUDGET), BUDGET / 2 + ALIGNMENT as u64);
        assert_eq!(first_piece(4 * BUDGET, BUDGET), BUDGET);
    }
}
