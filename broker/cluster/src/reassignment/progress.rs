//! The copy progress of a replica that a reassignment is adding to this shard.

use runtime::time::Instant;

/// The result of the last copy round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CopyProgress {
    /// The id of the reassignment.
    pub(crate) id: u64,
    /// The last round of copying reached the end of the leader's log quickly.
    pub(crate) near: bool,
    /// When the next round is due.
    pub(crate) due: Instant,
}
