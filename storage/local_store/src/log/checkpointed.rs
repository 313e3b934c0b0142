//! What the last durable checkpoint recorded of a log, and what that allows.
//!
//! Pure. Recovery may return to that state, so its active segment and all later ones are neither
//! deleted nor rewritten. It never restores a lower log start offset.

use super::state::LogState;

/// The part of a [`LogState`] that limits changes to the files.
#[derive(Clone, Copy)]
pub(super) struct Checkpointed {
    active_base: i64,
    log_start_offset: i64,
    end_offset: i64,
    last_indexed_position: u32,
}

impl Checkpointed {
    pub fn of(state: &LogState) -> Checkpointed {
        Checkpointed {
            active_base: state.active.base_offset,
            log_start_offset: state.log_start_offset,
            end_offset: state.end_offset,
            last_indexed_position: state.active.last_indexed_position(),
        }
    }

    pub fn active_base(&self) -> i64 {
        self.active_base
    }

    pub fn log_start_offset(&self) -> i64 {
        self.log_start_offset
    }

    pub fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// Whether segment `base` stays closed after a crash, so that it may be rewritten.
    pub fn has_closed(&self, base: i64) -> bool {
        base < self.active_base
    }

    /// Whether the segment from `base` to `end_offset` may be deleted.
    pub fn has_released(&self, base: i64, end_offset: i64) -> bool {
        self.has_closed(base) && end_offset <= self.log_start_offset
    }

    /// The active segment and how many of its first bytes recovery never reads, if it has no record
    /// left. The WAL may refer to the bytes after them.
    pub fn unused_front(&self) -> Option<(i64, u32)> {
        let front = (self.active_base, self.last_indexed_position);
        (self.log_start_offset >= self.end_offset).then_some(front)
    }
}
