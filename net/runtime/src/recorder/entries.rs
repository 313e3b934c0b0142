//! The entries of the flight recorder. None holds the contents of a record.

use std::time::Duration;

use super::causes::Times;
use super::stages::Stages;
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

/// What ended the wait of a produce for its commit.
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
    /// Its way to the commit.
    pub stages: Stages,
    /// What completed it.
    pub awaited: Awaited,
}

impl Produce {
    /// The time by which slow produces are ranked. A produce that queued behind slow produces must
    /// not displace them, because only they have the cause.
    pub(super) fn rank(&self) -> Duration {
        let waits = self.stages.connection;
        let inherited_ns = if waits.follows_produces { waits.earlier_requests_ns } else { 0 };
        self.span.duration().saturating_sub(Duration::from_nanos(inherited_ns))
    }
}

/// The measured causes of a slow produce. They may add up to less than its span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The time by cause.
    pub times: Times,
    /// The activity whose work on the shard delayed the produce most.
    pub activity: Option<&'static str>,
}

impl Explanation {
    /// The activity as it is shown.
    pub fn activity_name(&self) -> Option<String> {
        self.activity.map(short_name)
    }
}

/// A time in which partitions of one Raft group had no leader, until this shard led them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Election {
    /// The topic of the first partition.
    pub topic: [u8; 16],
    /// The index of the first partition.
    pub partition: i32,
    /// The number of partitions.
    pub partitions: u32,
    /// The node id of the previous leader.
    pub previous_leader: i32,
    /// From the last sign of the previous leader until the partitions were served.
    pub span: Span,
}

/// A response that told a producer to wait, named after the request's first batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Throttle {
    /// The topic's id.
    pub topic: [u8; 16],
    /// The partition's index.
    pub partition: i32,
    /// The wait. It begins when it is recorded.
    pub span: Span,
}

/// Futures that only wrap the future in their first type argument.
const WRAPPERS: [&str; 3] = ["core::pin::Pin", "alloc::boxed::Box", "IoClass::run"];

/// The type name of a future without its wrappers, type arguments and closure markers.
fn short_name(mut name: &str) -> String {
    while let Some((outer, inner)) = name.split_once('<')
        && WRAPPERS.iter().any(|wrapper| outer.ends_with(wrapper))
    {
        name = inner;
    }

    // The name of a trait method begins with its type, in angle brackets.
    let is_method = name.starts_with('<');
    let mut depth = 0usize;
    let mut short = String::new();
    for c in name.chars() {
        match c {
            // The end of a wrapper's first type argument.
            '>' | ',' if depth == 0 => break,
            '<' => depth += 1,
            '>' => depth -= 1,
            _ if depth > 0 => {}
            _ => short.push(c),
        }
    }

    let short = if is_method { name.to_owned() } else { short.replace("::::", "::") };
    short.replace("::{{closure}}", "")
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

    #[test]
    fn a_boxed_task_is_named_after_the_function_in_the_box() {
        let name =
            "core::pin::Pin<alloc::boxed::Box<server::Connection<a::B>::serve::{{closure}}>>";
        assert_eq!(short_name(name), "server::Connection::serve");
    }
}
