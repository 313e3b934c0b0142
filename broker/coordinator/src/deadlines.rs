//! All deadlines of one coordinator in one ordered set, so that the runtime needs a single timer.
//!
//! Every heartbeat extends a session, and moving its entry each time would cost two tree
//! traversals. Instead the entry stays at or before the real deadline and is re-queued if it fires
//! early. Invariant: `queued <= at`, and `(queued, timer)` is in the set unless `queued` is
//! `NEVER`.

use std::collections::BTreeSet;
use std::sync::Arc;

/// Marks a deadline that is not set.
pub(crate) const NEVER: i64 = i64::MAX;

/// Identifies a timer. Ordered, so that timers with the same deadline fire deterministically.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A group's join phase has timed out.
    Join(Arc<str>),
    /// A group's sync phase has timed out.
    Sync(Arc<str>),
    /// The session of a member or pending member may have expired.
    Session { group: Arc<str>, member: Arc<str> },
    /// The periodic check for expired offsets is due.
    Retention,
}

/// The deadline of one member's session.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Session {
    at: i64,
    queued: i64,
}

impl Default for Session {
    fn default() -> Self {
        Session { at: NEVER, queued: NEVER }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    queue: BTreeSet<(i64, Timer)>,
}

impl Deadlines {
    pub(crate) fn next(&self) -> Option<i64> {
        self.queue.first().map(|(at, _)| *at)
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn pop_due(&mut self, now: i64) -> Option<Timer> {
        if self.next()? > now {
            return None;
        }
        self.queue.pop_first().map(|(_, timer)| timer)
    }

    pub(crate) fn arm(&mut self, at: i64, timer: Timer) {
        self.queue.insert((at, timer));
    }

    pub(crate) fn disarm(&mut self, at: i64, timer: Timer) {
        let removed = self.queue.remove(&(at, timer));
        debug_assert!(removed, "cancelled a timer that was not set");
    }

    /// Sets a session's deadline, usually without modifying the set.
    pub(crate) fn arm_session(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        session: &mut Session,
        at: i64,
    ) {
        session.at = at;
        if session.queued <= at {
            return;
        }
        self.unqueue(group, member, session);
        session.queued = at;
        self.arm(at, Timer::Session { group: group.clone(), member: member.clone() });
    }

    pub(crate) fn disarm_session(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        session: &mut Session,
    ) {
        self.unqueue(group, member, session);
        session.at = NEVER;
    }

    /// Called when a session's timer fires. Returns true if the session has expired; otherwise
    /// re-queues the timer.
    pub(crate) fn expire_or_requeue(
        &mut self,
        group: &Arc<str>,
        member: &Arc<str>,
        session: &mut Session,
        now: i64,
    ) -> bool {
        session.queued = NEVER;
        if session.at <= now {
            session.at = NEVER;
            return true;
        }
        if session.at != NEVER {
            self.arm_session(group, member, session, session.at);
        }
        false
    }

    fn unqueue(&mut self, group: &Arc<str>, member: &Arc<str>, session: &mut Session) {
        if session.queued != NEVER {
            let timer = Timer::Session { group: group.clone(), member: member.clone() };
            self.disarm(session.queued, timer);
            session.queued = NEVER;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extended_session_fires_early_and_is_requeued() {
        let (group, member): (Arc<str>, Arc<str>) = ("g".into(), "m".into());
        let mut deadlines = Deadlines::default();
        let mut session = Session::default();
        deadlines.arm_session(&group, &member, &mut session, 10);
        deadlines.arm_session(&group, &member, &mut session, 25);
        assert_eq!(deadlines.next(), Some(10));
        assert!(deadlines.pop_due(9).is_none());
        assert!(deadlines.pop_due(10).is_some());
        assert!(!deadlines.expire_or_requeue(&group, &member, &mut session, 10));
        assert_eq!(deadlines.next(), Some(25));
        assert!(deadlines.pop_due(25).is_some());
        assert!(deadlines.expire_or_requeue(&group, &member, &mut session, 25));
        assert_eq!(deadlines.next(), None);
    }

    #[test]
    fn a_session_that_is_shortened_moves_in_the_set() {
        let (group, member): (Arc<str>, Arc<str>) = ("g".into(), "m".into());
        let mut deadlines = Deadlines::default();
        let mut session = Session::default();
        deadlines.arm_session(&group, &member, &mut session, 300);
        deadlines.arm_session(&group, &member, &mut session, 20);
        assert_eq!((deadlines.next(), deadlines.len()), (Some(20), 1));
        deadlines.disarm_session(&group, &member, &mut session);
        assert_eq!(deadlines.next(), None);
    }
}
