//! The rule by which the Kafka port and the HTTP gateway admit large requests.
//!
//! - A request reserves its whole length before it is read, so it never waits halfway.
//! - It leaves room for smaller requests and for other senders: [`room_to_admit`].
//! - Until there is room, it waits unread in a [`WaitQueue`].
//! - It loses its memory only if it stops making [`Progress`].

use std::collections::BTreeMap;
use std::time::Duration;

/// Clients have given up a request after this long. The node cannot see that without reading it.
pub const ADMISSION_WAIT_MAX: Duration = Duration::from_secs(60);

/// A sender leaves this fraction of its reservations free for other senders.
const SENDER_DIVISOR: usize = 8;
/// Steps grow with a request, so that holding more memory takes more traffic.
const STEPS_MAX: usize = 64;
const STEP_BYTES_MIN: usize = 1 << 10;

/// The free memory that admits a request of `length`, if its sender's unfinished requests have
/// reserved `sender_bytes`.
pub fn room_to_admit(length: usize, sender_bytes: usize) -> usize {
    2 * length + sender_bytes / SENDER_DIVISOR
}

/// When a request last advanced by a step. A burst earns no credit, and a trickle does not count.
#[derive(Clone, Copy, Debug)]
pub struct Progress<Instant> {
    /// The time of the last step, or of the start.
    pub at: Instant,
    received: usize,
}

impl<Instant> Progress<Instant> {
    pub fn new(now: Instant, received: usize) -> Self {
        Progress { at: now, received }
    }

    /// Notes that `received` of the `reserved` bytes have arrived.
    pub fn advance(&mut self, now: Instant, received: usize, reserved: usize) {
        if received >= self.received + (reserved / STEPS_MAX).max(STEP_BYTES_MIN) {
            *self = Progress::new(now, received);
        }
    }
}

/// A place in a [`WaitQueue`]. Earlier places are smaller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    /// When the wait began.
    pub since: Duration,
    id: u64,
}

/// Requests that wait for memory. They are served in order, except that late ones go last. In a
/// long queue, strict order would admit only requests whose clients are about to time out.
#[derive(Debug)]
pub struct WaitQueue<T> {
    waiters: BTreeMap<Ticket, T>,
    timely_from: Ticket,
}

impl<T> Default for WaitQueue<T> {
    fn default() -> Self {
        WaitQueue { waiters: BTreeMap::new(), timely_from: Ticket::default() }
    }
}

impl<T> WaitQueue<T> {
    /// `id` is unique among the waiters.
    pub fn push(&mut self, now: Duration, id: u64, waiter: T) -> Ticket {
        let ticket = Ticket { since: now, id };
        self.waiters.insert(ticket, waiter);
        ticket
    }

    pub fn remove(&mut self, ticket: Ticket) -> Option<T> {
        self.waiters.remove(&ticket)
    }

    /// Makes the requests late that have waited for half of their clients' usual timeout.
    pub fn age(&mut self, now: Duration, client_timeout: Duration) {
        self.timely_from.since = now.saturating_sub(client_timeout / 2);
    }

    pub fn oldest_first(&self) -> impl ExactSizeIterator<Item = (&Ticket, &T)> {
        self.waiters.iter()
    }

    pub fn in_serving_order(&self) -> impl Iterator<Item = (&Ticket, &T)> {
        self.waiters.range(self.timely_from..).chain(self.waiters.range(..self.timely_from).rev())
    }

    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_after_a_burst_is_no_progress_until_it_adds_up_to_a_step() {
        let mut progress = Progress::new(0, 0);
        let steps = [(1, 500_000), (2, 500_001), (3, 509_999), (4, 510_000)].map(|(now, bytes)| {
            progress.advance(now, bytes, 640_000);
            progress.at
        });
        assert_eq!(steps, [1, 1, 1, 4]);
    }

    #[test]
    fn requests_are_served_in_order_and_late_ones_last() {
        let mut queue = WaitQueue::default();
        for second in [0, 1, 10, 11] {
            queue.push(Duration::from_secs(second), 0, second);
        }
        for (now, expected) in [(15, [0, 1, 10, 11]), (20, [10, 11, 1, 0])] {
            queue.age(Duration::from_secs(now), Duration::from_secs(30));
            assert!(queue.in_serving_order().map(|it| *it.1).eq(expected));
        }
    }
}
