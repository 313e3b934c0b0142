//! All deadlines of one coordinator in one ordered set, so that the runtime needs a single timer.
//!
//! Every heartbeat extends a session, and moving its entry each time would cost two tree
//! traversals. Instead the entry stays at or before the real deadline and is re-queued if it fires
//! early. Invariant: `queued <= at`, and `(queued, timer)` is in the set unless `queued` is
//! `NEVER`.

use std::collections::BTreeSet;

/// Marks a deadline that is not set.
const NEVER: i64 = i64::MAX;

/// A deadline that is extended often, such as that of a member's session.
#[derive(Copy, Clone, Debug)]
pub struct Session {
    at: i64,
    queued: i64,
}

impl Default for Session {
    fn default() -> Self {
        Session { at: NEVER, queued: NEVER }
    }
}

/// Timers of type `T` by deadline. Timers with the same deadline fire in the order of `T`.
///
/// The session methods take the timer as a closure, because they rarely need it.
#[derive(Debug)]
pub struct Deadlines<T> {
    queue: BTreeSet<(i64, T)>,
}

impl<T> Default for Deadlines<T> {
    fn default() -> Self {
        Deadlines { queue: BTreeSet::new() }
    }
}

impl<T: Ord> Deadlines<T> {
    /// The earliest deadline.
    pub fn next(&self) -> Option<i64> {
        self.queue.first().map(|(at, _)| *at)
    }

    /// The number of timers that are set.
    pub fn count(&self) -> usize {
        self.queue.len()
    }

    /// Removes the earliest timer if it is due.
    pub fn pop_due(&mut self, now: i64) -> Option<T> {
        if self.next()? > now {
            return None;
        }
        self.queue.pop_first().map(|(_, timer)| timer)
    }

    pub fn arm(&mut self, at: i64, timer: T) {
        self.queue.insert((at, timer));
    }

    pub fn disarm(&mut self, at: i64, timer: T) {
        let removed = self.queue.remove(&(at, timer));
        debug_assert!(removed, "cancelled a timer that was not set");
    }

    /// Sets a session's deadline, usually without modifying the set.
    pub fn arm_session(&mut self, timer: impl Fn() -> T, session: &mut Session, at: i64) {
        session.at = at;
        if session.queued <= at {
            return;
        }
        self.unqueue(&timer, session);
        session.queued = at;
        self.arm(at, timer());
    }

    pub fn disarm_session(&mut self, timer: impl Fn() -> T, session: &mut Session) {
        self.unqueue(timer, session);
        session.at = NEVER;
    }

    /// Called when a session's timer fires. Returns true if the session has expired; otherwise
    /// re-queues the timer.
    pub fn expire_or_requeue(
        &mut self,
        timer: impl Fn() -> T,
        session: &mut Session,
        now: i64,
    ) -> bool {
        session.queued = NEVER;
        if session.at <= now {
            session.at = NEVER;
            return true;
        }
        if session.at != NEVER {
            self.arm_session(timer, session, session.at);
        }
        false
    }

    fn unqueue(&mut self, timer: impl Fn() -> T, session: &mut Session) {
        if session.queued != NEVER {
            self.disarm(session.queued, timer());
            session.queued = NEVER;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extended_session_fires_early_and_is_requeued() {
        let mut deadlines = Deadlines::default();
        let mut session = Session::default();
        deadlines.arm_session(|| "m", &mut session, 10);
        deadlines.arm_session(|| "m", &mut session, 25);
        assert_eq!(deadlines.next(), Some(10));
        assert!(deadlines.pop_due(9).is_none());
        assert!(deadlines.pop_due(10).is_some());
        assert!(!deadlines.expire_or_requeue(|| "m", &mut session, 10));
        assert_eq!(deadlines.next(), Some(25));
        assert!(deadlines.pop_due(25).is_some());
        assert!(deadlines.expire_or_requeue(|| "m", &mut session, 25));
        assert_eq!(deadlines.next(), None);
    }

    #[test]
    fn a_session_that_is_shortened_moves_in_the_set() {
        let mut deadlines = Deadlines::default();
        let mut session = Session::default();
        deadlines.arm_session(|| "m", &mut session, 300);
        deadlines.arm_session(|| "m", &mut session, 20);
        assert_eq!((deadlines.next(), deadlines.count()), (Some(20), 1));
        deadlines.disarm_session(|| "m", &mut session);
        assert_eq!(deadlines.next(), None);
    }
}
