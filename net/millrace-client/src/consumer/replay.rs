//! Decides where an abort leads if the application has not ended a possible replay.
//!
//! Records that are taken after a seek and before a transaction are its input, unless
//! [`Consumer::end_replay`](crate::Consumer::end_replay) follows them. A program that omits that
//! call would process its replay again. The group's offset shows whether there can have been a
//! replay. It cannot show where that ended, so the partition then stops with an error.

use super::cursor::Position;
use crate::Error;

const UNKNOWN_INPUT: Error = Error::WrongState {
    problem: "the records before the aborted transaction may be a replay or its input; \
              call end_replay (C: millrace_end_replay, Java: endReplay) if they were a replay, \
              or seek to the first record to process",
};

/// The records that an abort has returned, until the group's offset is known.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReplayCheck {
    /// The position before all of them.
    pub from: Position,
    /// The position before those that were taken inside the transaction.
    pub input_from: Option<Position>,
    /// The offset after them, if neither a seek nor the transaction's start divides them.
    pub undivided_until: Option<i64>,
    /// The offset of a commit whose outcome is unknown.
    pub committing: Option<i64>,
    /// Set once the check has failed: where reading continues if the application ends the replay.
    pub after_replay: Option<Position>,
}

impl ReplayCheck {
    /// Returns the position at which reading continues, given the group's offset.
    pub fn resolve(&mut self, committed: Position) -> Result<Position, Error> {
        if self.committing == Some(committed.offset) {
            return Ok(committed);
        }

        let are_all_new = committed.offset <= self.from.offset;
        // A transaction that stops short of the group's offset processes old records on purpose.
        let is_reprocessing = self.undivided_until.is_some_and(|end| end < committed.offset);
        if are_all_new || is_reprocessing {
            return Ok(self.from);
        }

        let earlier_input = self.input_from.filter(|it| it.offset < committed.offset);
        self.after_replay = Some(earlier_input.unwrap_or(committed));
        Err(UNKNOWN_INPUT)
    }
}
