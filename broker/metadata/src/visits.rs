//! Counts the topics and partitions that the current thread visits, in debug builds.
//!
//! Tests use the count to show that a metadata change costs what it changes, without measuring
//! time. Release builds count nothing.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

/// Records that this many topics or partitions were read, compared or copied.
#[inline]
pub fn record(count: usize) {
    if cfg!(debug_assertions) {
        VISITS.set(VISITS.get().wrapping_add(count));
    }
}

/// Returns the visits of this thread since the last call.
pub fn take() -> usize {
    VISITS.take()
}
