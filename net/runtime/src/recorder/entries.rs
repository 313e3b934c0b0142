//! The entries of the flight recorder. None holds the contents of a record.

use std::time::Duration;

use super::causes::Times;
use crate::time::Instant;

/// An interval on the node's monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// Its beginning.
    pub start: Instant,
    /// Its end.
    pub end: Instant,
}

impl Span {
    /// The span between two readings of [`Instant::as_nanos`].
    pub const fn from_nanos(start: u64, end: u64) -> Span {
        Span { start: Instant::from_nanos(start), end: Instant::from_nanos(end) }
    }

    /// Its length.
    pub fn duration(self) -> Duration {
        self.end - self.start
    }

    /// The length of the part that it shares with `other`.
    pub fn overlap(self, other: Span) -> Duration {
        self.end.min(other.end) - self.start.max(other.start)
    }
}

/// How an event affects requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The shard could not turn to another task.
    Pause,
    /// Some produces waited for a drive.
    Drive,
    /// Work that no request waits for, but which may keep a drive or a CPU busy.
    Background,
}

/// Something that took long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// How it affects requests.
    pub kind: EventKind,
    /// The work or the task; see [`Event::name`].
    pub activity: &'static str,
    /// When it happened.
    pub span: Span,
    /// The bytes that it wrote, or 0.
    pub bytes: u64,
    /// The causes of a pause.
    pub times: Times,
}

impl Event {
    /// An event that is no pause, and so has no causes.
    pub fn new(kind: EventKind, activity: &'static str, span: Span, bytes: u64) -> Event {
        Event { kind, activity, span, bytes, times: Times::default() }
    }

    /// The activity as it is shown.
    pub fn name(&self) -> String {
        short_name(self.activity)
    }
}

/// What completed a produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// Only the work of its shard.
    Nothing,
    /// A write on this node.
    Drive,
    /// The response of the node with this id.
    Follower(i32),
    /// The end of this node's leadership.
    LeaderChange,
    /// The shard that owns the partition, whose own entry says more.
    OtherShard,
}

/// A slow produce, named after its first batch on the shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Produce {
    /// The topic's id.
    pub topic: [u8; 16],
    /// The partition's index.
    pub partition: i32,
    /// The batch's base offset; `None` if it was not acknowledged.
    pub offset: Option<i64>,
    /// When the request was read. An earlier start of `span` is a pause that kept it in its socket.
    pub received: Instant,
    /// From the earliest time at which it may have arrived to its result.
    pub span: Span,
    /// What completed it.
    pub awaited: Awaited,
}

/// The type name of a future without its type arguments and closure markers.
fn short_name(name: &str) -> String {
    let mut depth = 0usize;
    let is_kept = |c: &char| {
        let was_outside = depth == 0;
        depth = (depth + usize::from(*c == '<')).saturating_sub(usize::from(*c == '>'));
        was_outside && depth == 0
    };
    let short: String = name.chars().filter(is_kept).collect();
    let short = short.replace("::{{closure}}", "").replace("::::", "::");
    // The name of a trait method begins with its type, in angle brackets.
    if short.starts_with("::") { name.replace("::{{closure}}", "") } else { short }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_named_after_its_function() {
        let name = "server::Connection<api::Service, a::B<c::D>>::serve::{{closure}}";
        assert_eq!(short_name(name), "server::Connection::serve");
        assert_eq!(short_name("Metadata"), "Metadata");
    }
}
