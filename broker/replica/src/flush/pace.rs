//! Paces the writes and syncs of segments.
//!
//! Requests compete with each write for the CPU and the disk. So while the backlog is small, writes
//! are small and each is followed by a pause. When ingest exceeds that rate, they are large and run
//! back to back.

/// How fast batches are flushed to segments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Pace {
    /// Like [`Pace::Throttled`], but slower while ingest is low and no task awaits the maintenance
    /// lock.
    Background,
    /// With pauses as long as the writes, unless more than half of the budget is pinned.
    Throttled,
    /// Without pauses, because a caller waits for completion.
    Urgent,
}
