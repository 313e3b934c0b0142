//! Errors returned to clients.

use coordinator_core::AppendFailure;
use thiserror::Error;

/// The errors that a coordinator responds with; the broker maps each to its Kafka error code.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Error)]
pub enum GroupError {
    #[error("the append failed with a non-retriable error")]
    UnknownServerError,
    #[error("committed metadata is too long")]
    OffsetMetadataTooLarge,
    #[error("the producer epoch is not the current one")]
    InvalidProducerEpoch,
    #[error("the producer id is not assigned to the transactional id")]
    InvalidProducerIdMapping,
    #[error("the group's partition does not belong to the open transaction")]
    TransactionAbortable,
    #[error("the marker comes from a deposed transaction coordinator")]
    TransactionCoordinatorFenced,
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
    #[error("the request is malformed")]
    InvalidRequest,
    #[error("the request version cannot carry a member epoch")]
    UnsupportedVersion,
    #[error("the member epoch is not the current one; abandon the assignment and rejoin")]
    FencedMemberEpoch,
    #[error("the member epoch is not the current one; retry after the next heartbeat")]
    StaleMemberEpoch,
    #[error("another member still uses the instance id")]
    UnreleasedInstanceId,
    #[error("the assignor is not enabled")]
    UnsupportedAssignor,
    #[error("the regular expression is invalid")]
    InvalidRegularExpression,
    #[error("the topology is invalid")]
    StreamsInvalidTopology,
    #[error("the topology epoch is invalid")]
    StreamsInvalidTopologyEpoch,
}

impl From<AppendFailure> for GroupError {
    fn from(failure: AppendFailure) -> Self {
        match failure {
            AppendFailure::NotAvailable => GroupError::CoordinatorNotAvailable,
            AppendFailure::NotLeader => GroupError::NotCoordinator,
            AppendFailure::TooLarge => GroupError::UnknownServerError,
            AppendFailure::ProducerFenced => GroupError::InvalidProducerEpoch,
            AppendFailure::CoordinatorFenced => GroupError::TransactionCoordinatorFenced,
        }
    }
}
