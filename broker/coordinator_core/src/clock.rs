//! The time of an event, as supplied by the runtime.

/// Monotonic and wall-clock readings of one instant. Deadlines use the monotonic clock, so a
/// wall-clock jump evicts no member; stored timestamps use the wall clock.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// Milliseconds since an arbitrary point before the coordinator was created; never decreases.
    pub monotonic_ms: i64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: i64,
    /// The wall time by which stored state expires; zero while the node's clock is not trusted.
    pub expiry_ms: i64,
}

impl Clock {
    /// The monotonic time `ms` from now; a negative duration counts as zero.
    pub fn after(&self, ms: i32) -> i64 {
        self.monotonic_ms + i64::from(ms.max(0))
    }
}
