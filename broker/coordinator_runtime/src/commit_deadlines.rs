//! Deadlines of requests that wait only for a log commit.
//!
//! All requests have the same timeout, so they expire in arrival order and a queue suffices.
//! Completed requests are removed when they reach the front. Pure state of one coordinator shard,
//! with one entry per pending request and per completed request newer than the oldest pending one.

use std::collections::VecDeque;

use coordinator_core::RequestToken;

/// A queue of request deadlines, earliest first.
#[derive(Debug, Default)]
pub(crate) struct CommitDeadlines {
    /// Each request's deadline on the monotonic clock, and its token.
    queue: VecDeque<(i64, RequestToken)>,
}

impl CommitDeadlines {
    /// Adds the deadline `at` for `token`. Deadlines must be added in ascending order.
    pub(crate) fn push(&mut self, at: i64, token: RequestToken) {
        self.queue.push_back((at, token));
    }

    /// Drops completed requests from the front.
    pub(crate) fn forget(&mut self, is_waiting: impl Fn(&RequestToken) -> bool) {
        while self.queue.front().is_some_and(|(_, token)| !is_waiting(token)) {
            self.queue.pop_front();
        }
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<i64> {
        self.queue.front().map(|(at, _)| *at)
    }

    /// Removes and returns the oldest request if its deadline has passed.
    pub(crate) fn pop_due(&mut self, now: i64) -> Option<RequestToken> {
        self.queue.pop_front_if(|(at, _)| *at <= now).map(|(_, token)| token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_requests_expire_oldest_first() {
        let mut deadlines = CommitDeadlines::default();
        for n in 1..=3 {
            deadlines.push(10 * n, RequestToken(n as u64));
        }
        assert_eq!((deadlines.next(), deadlines.pop_due(9)), (Some(10), None));
        assert_eq!(deadlines.pop_due(20), Some(RequestToken(1)));
        assert_eq!(deadlines.pop_due(20), Some(RequestToken(2)));
        assert_eq!((deadlines.pop_due(20), deadlines.next()), (None, Some(30)));
    }

    #[test]
    fn completed_requests_leave_no_deadline() {
        let mut deadlines = CommitDeadlines::default();
        for n in 1..=3 {
            deadlines.push(10 * n, RequestToken(n as u64));
        }
        deadlines.forget(|token| token.0 == 2);
        assert_eq!(deadlines.next(), Some(20));
        deadlines.forget(|_| false);
        assert_eq!(deadlines.next(), None);
    }
}
