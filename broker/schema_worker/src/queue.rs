//! The order in which waiting jobs get a worker: in rounds, with one job per user in each.
//!
//! However many jobs a user sends, another user waits for at most one of them beyond those that are
//! running. The HTTP workers bound the length of the queue.
//!
//! A request has several jobs, one after the other, and would wait for a slow job before each. So
//! after a slow job its user yields for as long as that took: to the waiting jobs of others, and to
//! those that they are about to send.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const SLOW_JOB_MIN: Duration = Duration::from_millis(250);
/// How long after a job the next one of its request is expected.
const JOB_GAP_MAX: Duration = Duration::from_millis(100);

/// A round, and the number of arrival.
pub(crate) type Ticket = (u64, u64);

#[derive(Default)]
pub(crate) struct Queue {
    /// The user of each waiting job.
    waiting: BTreeMap<Ticket, String>,
    /// The highest round that has started.
    round: u64,
    arrivals: u64,
    /// The users that yield, and until when.
    yielding: BTreeMap<String, Instant>,
    /// Until then, a further job is expected from a user that does not yield.
    expected_until: Option<Instant>,
}

impl Queue {
    pub(crate) fn join(&mut self, user: &str) -> Ticket {
        let own = self.waiting.iter().rfind(|(_, it)| *it == user).map(|((round, _), _)| *round);
        self.arrivals += 1;
        let ticket = (own.unwrap_or(self.round) + 1, self.arrivals);
        self.waiting.insert(ticket, user.to_owned());
        ticket
    }

    pub(crate) fn is_next(&self, ticket: Ticket, now: Instant) -> bool {
        let yields = |user: &str| self.yielding.get(user).is_some_and(|until| now < *until);
        let is_expecting = self.expected_until.is_some_and(|until| now < until);
        let preferred = self.waiting.iter().find(|(_, user)| !yields(user));
        let next = preferred.or(self.waiting.first_key_value().filter(|_| !is_expecting));
        next.is_some_and(|(next, _)| *next == ticket)
    }

    pub(crate) fn start(&mut self, ticket: Ticket) {
        self.round = self.round.max(ticket.0);
        self.leave(ticket);
    }

    pub(crate) fn finish(&mut self, user: &str, started: Instant, now: Instant) {
        let duration = now - started;
        self.yielding.retain(|_, until| now < *until);
        if duration >= SLOW_JOB_MIN {
            self.yielding.insert(user.to_owned(), now + duration);
        } else if !self.yielding.contains_key(user) {
            self.expected_until = Some(now + JOB_GAP_MAX);
        }
    }

    pub(crate) fn leave(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_with_many_jobs_delays_another_by_one_and_is_not_starved() {
        let mut queue = Queue::default();
        let many = ["a"; 4].map(|user| queue.join(user));
        queue.leave(many[2]);
        let mut start = |ticket, next_user| {
            assert!(queue.is_next(ticket, Instant::now()), "{ticket:?}");
            queue.start(ticket);
            queue.join(next_user)
        };
        let first = start(many[0], "b");
        start(many[1], "a");
        let second = start(first, "b");
        let third = start(second, "b");
        start(many[3], "a");
        start(third, "b");
    }

    #[test]
    fn after_a_slow_job_its_user_yields_to_whole_requests_for_as_long() {
        let (mut queue, zero) = (Queue::default(), Instant::now());
        let at = |ms: u64| zero + Duration::from_millis(ms);
        let slow = queue.join("a");
        queue.finish("a", at(0), at(1_000));
        assert!(queue.is_next(slow, at(1_000)), "nobody else needs the worker");
        for ms in (1_000..2_000).step_by(50) {
            let quick = queue.join("b");
            assert!(queue.is_next(quick, at(ms)));
            queue.start(quick);
            queue.finish("b", at(ms), at(ms + 1));
            assert!(!queue.is_next(slow, at(ms + 49)));
        }
        queue.join("b");
        assert!(queue.is_next(slow, at(2_000)));
    }

    #[test]
    fn a_user_stops_yielding_when_the_others_pause() {
        let (mut queue, zero) = (Queue::default(), Instant::now());
        let now = zero + Duration::from_secs(10);
        let slow = queue.join("a");
        queue.finish("a", zero, now);
        queue.finish("b", now, now);
        assert_eq!([now, now + JOB_GAP_MAX].map(|at| queue.is_next(slow, at)), [false, true]);
    }
}
