//! Errors returned to clients, and errors from decoding records.

use thiserror::Error;

/// The errors that a coordinator responds with; the broker maps each to its Kafka error code.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Error)]
pub enum GroupError {
    #[error("the append failed with a non-retriable error")]
    UnknownServerError,
    #[error("committed metadata is too long")]
    OffsetMetadataTooLarge,
    #[error("the coordinator is loading its partition")]
    CoordinatorLoadInProgress,
    #[error("the coordinator is temporarily unable to write")]
    CoordinatorNotAvailable,
    #[error("another shard or node is the coordinator")]
    NotCoordinator,
    #[error("the generation is not the group's current one")]
    IllegalGeneration,
    #[error("the protocol type or protocols are incompatible with the group's")]
    InconsistentGroupProtocol,
    #[error("the group id is empty")]
    InvalidGroupId,
    #[error("the member is not in the group")]
    UnknownMemberId,
    #[error("the session timeout is out of bounds")]
    InvalidSessionTimeout,
    #[error("the group is rebalancing; rejoin")]
    RebalanceInProgress,
    #[error("the group still has members")]
    NonEmptyGroup,
    #[error("the group does not exist")]
    GroupIdNotFound,
    #[error("rejoin with the assigned member id")]
    MemberIdRequired,
    #[error("the group has reached its maximum size")]
    GroupMaxSizeReached,
    #[error("another member took over the instance id")]
    FencedInstanceId,
    #[error("the coordinator has reached its limit on groups or offsets")]
    InvalidCommitOffsetSize,
    #[error("a member subscribes to the topic")]
    GroupSubscribedToTopic,
}

/// A `__consumer_offsets` record that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("{what} is truncated: a field needs {needed} bytes, {present} remain")]
    Truncated { what: &'static str, needed: usize, present: usize },
    #[error("{what} has version {version}, the highest known is {highest}")]
    UnknownVersion { what: &'static str, version: i16, highest: i16 },
    #[error("{what} has invalid length {length}")]
    BadLength { what: &'static str, length: i64 },
    #[error("{what} is not UTF-8")]
    NotUtf8 { what: &'static str },
}
