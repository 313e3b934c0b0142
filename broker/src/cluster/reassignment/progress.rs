//! The copy progress of a replica that a reassignment is adding to this shard.

/// The result of the last copy round.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct CopyProgress {
    /// The id of the reassignment.
    pub(in crate::cluster) id: u64,
    /// The last round of copying reached the end of the leader's log quickly.
    pub(in crate::cluster) near: bool,
}
