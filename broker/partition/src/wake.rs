//! The effect of an event on the requests that wait on a partition. The shard keeps their wakers.

/// The waiting requests that an event concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "requests wait until they time out unless they are woken"]
pub enum Wake {
    /// None of them.
    None,
    /// Fetches, because state that they report has changed.
    Fetches,
    /// Fetches, and the appends that end below this high watermark.
    Committed(i64),
    /// Fetches, and the deletions up to this log start offset.
    LogStart(i64),
    /// The requests that wait for the commit of a claim.
    Claim,
    /// All, which then find that the partition or its leadership is gone.
    All,
}
