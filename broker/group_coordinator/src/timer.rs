//! The timers of a group coordinator.

use std::sync::Arc;

pub(crate) type Deadlines = coordinator_core::Deadlines<Timer>;

/// Identifies a timer. Ordered, so that timers with the same deadline fire deterministically.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// A group's join phase has timed out.
    Join(Arc<str>),
    /// A group's sync phase has timed out.
    Sync(Arc<str>),
    /// The session of a member or pending member may have expired.
    Session { group: Arc<str>, member: Arc<str> },
    /// The session or rebalance timeout of a member of a modern group may have expired.
    Member { group: Arc<str>, member: Arc<str> },
    /// The periodic check for expired offsets is due.
    Retention,
}

impl Timer {
    /// Builds the timer of a member's session on demand.
    pub(crate) fn session(group: &Arc<str>, member: &Arc<str>) -> impl Fn() -> Timer {
        || Timer::Session { group: group.clone(), member: member.clone() }
    }

    /// Builds the timer of a modern group's member on demand.
    pub(crate) fn member(group: &Arc<str>, member: &Arc<str>) -> impl Fn() -> Timer {
        || Timer::Member { group: group.clone(), member: member.clone() }
    }
}
