//! Why a share group operation failed for a partition.

use replica::ReadError;
use share_coordinator::AcknowledgeError;

/// The error of one partition in a share group request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareGroupError {
    /// The partition cannot be read here.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The acknowledgements are invalid; none was applied.
    #[error(transparent)]
    Acknowledge(#[from] AcknowledgeError),
    /// Nothing was acquired from the partition since this node became its leader.
    #[error("the share partition is not loaded")]
    NotLoaded,
    /// The state that the records were acquired from is obsolete.
    #[error("the share partition has a newer leader, or its offsets were reset")]
    Fenced,
    /// The change may still be stored later.
    #[error("the share coordinator is not available")]
    CoordinatorNotAvailable,
    /// State is created only for a share group that has members.
    #[error("the share group does not exist or has no members")]
    InactiveGroup,
    /// The shard is at its limit.
    #[error("the node hosts too many share partitions")]
    TooManyPartitions,
}
