//! Decides where an abort leads if that depends on the group's offset.
//!
//! Records that are taken after a seek and before a transaction are its input, unless
//! [`Consumer::end_replay`](crate::Consumer::end_replay) follows them. A program that omits that
//! call would process its replay again. The group's offset shows whether there can have been a
//! replay. It cannot show where that ended, so the partition then stops with an error.
//!
//! The group's offset also shows the outcome of a commit that the producer never learned, but only
//! if the group cannot have had that offset before. Otherwise the partition stops as well.

use super::cursor::Position;
use crate::Error;

const UNKNOWN_INPUT: Error = Error::WrongState {
    problem: "the records before the aborted transaction may be a replay or its input; \
              call end_replay (C: millrace_end_replay, Java: endReplay) if they were a replay, \
              or seek to the first record to process",
};

const UNKNOWN_OUTCOME: Error = Error::WrongState {
    problem: "the producer ended during a commit, and the group's offset does not show whether \
              it committed; check the transaction's output, and call seek (C: millrace_seek) \
              with the first record to process",
};

/// The records that an abort returns to.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rewind {
    /// The position before all of them.
    pub from: Position,
    pub replay: Option<Replay>,
}

/// The first records of a rewind, which followed a seek and preceded the transaction.
#[derive(Debug, Clone, Copy)]
pub(super) struct Replay {
    /// The position after them. Unknown during a seek.
    pub end: Option<Position>,
    /// Whether the application took their offset for a transaction, and neither a seek nor the
    /// transaction's start divides the records.
    pub is_whole_input: bool,
}

/// A commit whose outcome is unknown.
#[derive(Debug, Clone, Copy)]
pub(super) struct Doubt {
    pub offset: i64,
    /// The highest offset that the group can have had before.
    pub group_offset_max: i64,
    pub if_committed: Rewind,
}

/// A rewind that waits for the group's offset.
#[derive(Debug, Clone, Copy)]
pub(super) struct RewindCheck {
    pub rewind: Rewind,
    doubt: Option<Doubt>,
    /// Whether the application has called `end_replay` since the abort.
    pub is_replay_ended: bool,
}

impl RewindCheck {
    /// Returns `None` if the group's offset makes no difference.
    pub fn new(rewind: Rewind, doubt: Option<Doubt>) -> Option<RewindCheck> {
        let is_needed = rewind.replay.is_some() || doubt.is_some();
        is_needed.then_some(RewindCheck { rewind, doubt, is_replay_ended: false })
    }

    /// Returns the position at which reading continues, given the group's offset (-1 for none).
    pub fn resolve(&mut self, group: Position) -> Result<Position, Error> {
        if let Some(doubt) = self.doubt {
            self.rewind = self.resolve_doubt(doubt, group)?;
            self.doubt = None;
        }

        let Rewind { from, replay } = self.rewind;
        let Some(replay) = replay.filter(|_| from.offset < group.offset) else { return Ok(from) };
        match replay.end.filter(|end| end.offset < group.offset) {
            // A transaction that moves the group back processes old records on purpose.
            Some(_) if replay.is_whole_input => Ok(from),
            end if self.is_replay_ended => Ok(end.unwrap_or(group)),
            _ => Err(UNKNOWN_INPUT),
        }
    }

    fn resolve_doubt(&self, doubt: Doubt, group: Position) -> Result<Rewind, Error> {
        let from = self.rewind.from.offset;
        if group.offset == doubt.offset {
            let has_committed = doubt.group_offset_max < doubt.offset;
            if has_committed || doubt.if_committed.from.offset == from {
                return Ok(doubt.if_committed);
            }
        } else if group.offset <= from {
            return Ok(self.rewind);
        } else if doubt.group_offset_max <= from {
            // Another client has processed the records since.
            return Ok(Rewind { from: group, replay: None });
        }
        Err(UNKNOWN_OUTCOME)
    }
}
