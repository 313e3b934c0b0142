//! The order in which waiting jobs get a worker: in rounds, with one job per user in each.
//!
//! However many jobs a user sends, another user waits for at most one of them beyond those that are
//! running. The HTTP workers bound the length of the queue.

use std::collections::BTreeMap;

/// A round, and the number of arrival.
pub(crate) type Ticket = (u64, u64);

#[derive(Default)]
pub(crate) struct Queue {
    /// The user of each waiting job.
    waiting: BTreeMap<Ticket, String>,
    /// The round of the job that started last.
    round: u64,
    arrivals: u64,
}

impl Queue {
    pub(crate) fn join(&mut self, user: &str) -> Ticket {
        let own = self.waiting.iter().rfind(|(_, it)| *it == user).map(|((round, _), _)| *round);
        self.arrivals += 1;
        let ticket = (own.unwrap_or(self.round) + 1, self.arrivals);
        self.waiting.insert(ticket, user.to_owned());
        ticket
    }

    pub(crate) fn is_next(&self, ticket: Ticket) -> bool {
        self.waiting.keys().next() == Some(&ticket)
    }

    pub(crate) fn start(&mut self, ticket: Ticket) {
        self.round = ticket.0;
        self.leave(ticket);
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
            assert!(queue.is_next(ticket), "{ticket:?}");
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
}
