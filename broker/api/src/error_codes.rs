//! The one map from the broker's errors to Kafka's error codes.
//!
//! Exhaustive matches only: a new variant does not compile until it has a code here.

use cluster::{ChangeError, UnregisterError, VoterChangeError};
use group_coordinator::GroupError;
use protocol::ErrorCode;
use record::RejectionKind;
use replica::{AppendError, LookupError, ReadError, SequenceError, VerifyError};
use security::ResourceType;
use share::ShareGroupError;
use share_coordinator::AcknowledgeError;
use telemetry::TelemetryError;
use transaction_coordinator::TransactionError;
use transactions::MarkerError;

use crate::fetch::SessionError;
use crate::request_context::{CommitError, Denied, TopicError};

/// An error that maps to a Kafka error code.
pub trait KafkaCode {
    /// The error code to send on the wire.
    fn code(&self) -> ErrorCode;
}

impl KafkaCode for Denied {
    fn code(&self) -> ErrorCode {
        match self.0 {
            ResourceType::Topic => ErrorCode::TopicAuthorizationFailed,
            ResourceType::Group => ErrorCode::GroupAuthorizationFailed,
            ResourceType::Cluster => ErrorCode::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => {
                ErrorCode::DelegationTokenAuthorizationFailed
            }
        }
    }
}

impl KafkaCode for CommitError {
    fn code(&self) -> ErrorCode {
        match self {
            CommitError::Controller(error) => error.code(),
            CommitError::Throttled => ErrorCode::ThrottlingQuotaExceeded,
            CommitError::FormatVersion(_) => ErrorCode::UnsupportedVersion,
            CommitError::TooLarge | CommitError::AccessStateFull => ErrorCode::PolicyViolation,
        }
    }
}

impl KafkaCode for cluster_link::LinkError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::FormatVersion | Self::FormatVersion9 => ErrorCode::UnsupportedVersion,
            Self::UnknownLink(_) => ErrorCode::ResourceNotFound,
            Self::Invalid(_) => ErrorCode::InvalidRequest,
            Self::Source(_) => ErrorCode::InvalidConfig,
            // Not retriable, so that a client decides how long to wait.
            Self::NotDrained(_) => ErrorCode::InvalidTxnState,
        }
    }
}

impl KafkaCode for TopicError {
    fn code(&self) -> ErrorCode {
        match self {
            TopicError::Denied => ErrorCode::TopicAuthorizationFailed,
            TopicError::UnknownName => ErrorCode::UnknownTopicOrPartition,
            TopicError::UnknownId => ErrorCode::UnknownTopicId,
        }
    }
}

impl KafkaCode for AppendError {
    fn code(&self) -> ErrorCode {
        match self {
            AppendError::UnknownPartition | AppendError::Deleting => {
                ErrorCode::UnknownTopicOrPartition
            }
            AppendError::NotLeader | AppendError::TooEarly | AppendError::Stopping => {
                ErrorCode::NotLeaderOrFollower
            }
            AppendError::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
            AppendError::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
            // Kafka has no code for this. Every client retries this one and knows that nothing was
            // stored.
            AppendError::TooManyProducers | AppendError::CheckUnavailable(_) => {
                ErrorCode::NotEnoughReplicas
            }
            AppendError::ReadOnly => ErrorCode::PolicyViolation,
            AppendError::InvalidRecord { .. } => ErrorCode::InvalidRecord,
            AppendError::ConditionFailed { .. } => ErrorCode::OffsetOutOfRange,
            AppendError::Claimed => ErrorCode::ProducerFenced,
            AppendError::DiskFull | AppendError::Offline => ErrorCode::KafkaStorageError,
            AppendError::Batch(rejection) => rejection.kind().code(),
            AppendError::Sequence(e) => e.code(),
            AppendError::Unverified(e) => e.code(),
            AppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            AppendError::TimedOut => ErrorCode::RequestTimedOut,
        }
    }
}

impl KafkaCode for replica::ClaimError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotConditional => ErrorCode::InvalidConfig,
            Self::Append(error) => error.code(),
        }
    }
}

impl KafkaCode for replica::MirroredAppendError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Append(error) => error.code(),
            Self::Writable => ErrorCode::PolicyViolation,
            Self::Batch(_) | Self::GapTooLarge { .. } => ErrorCode::InvalidRecord,
        }
    }
}

impl KafkaCode for GroupError {
    fn code(&self) -> ErrorCode {
        match self {
            GroupError::UnknownServerError => ErrorCode::UnknownServerError,
            GroupError::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
            GroupError::CoordinatorLoadInProgress => ErrorCode::CoordinatorLoadInProgress,
            GroupError::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
            GroupError::InvalidProducerEpoch => ErrorCode::InvalidProducerEpoch,
            GroupError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
            GroupError::TransactionAbortable => ErrorCode::TransactionAbortable,
            GroupError::TransactionCoordinatorFenced => ErrorCode::TransactionCoordinatorFenced,
            GroupError::NotCoordinator => ErrorCode::NotCoordinator,
            GroupError::IllegalGeneration => ErrorCode::IllegalGeneration,
            GroupError::InconsistentGroupProtocol => ErrorCode::InconsistentGroupProtocol,
            GroupError::InvalidGroupId => ErrorCode::InvalidGroupId,
            GroupError::UnknownMemberId => ErrorCode::UnknownMemberId,
            GroupError::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
            GroupError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
            GroupError::NonEmptyGroup => ErrorCode::NonEmptyGroup,
            GroupError::GroupIdNotFound => ErrorCode::GroupIdNotFound,
            GroupError::MemberIdRequired => ErrorCode::MemberIdRequired,
            GroupError::GroupMaxSizeReached => ErrorCode::GroupMaxSizeReached,
            GroupError::InvalidCommitOffsetSize => ErrorCode::InvalidCommitOffsetSize,
            GroupError::FencedInstanceId => ErrorCode::FencedInstanceId,
            GroupError::GroupSubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
            GroupError::InvalidRequest => ErrorCode::InvalidRequest,
            GroupError::UnsupportedVersion => ErrorCode::UnsupportedVersion,
            GroupError::FencedMemberEpoch => ErrorCode::FencedMemberEpoch,
            GroupError::StaleMemberEpoch => ErrorCode::StaleMemberEpoch,
            GroupError::UnreleasedInstanceId => ErrorCode::UnreleasedInstanceId,
            GroupError::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
            GroupError::InvalidRegularExpression => ErrorCode::InvalidRegularExpression,
            GroupError::StreamsInvalidTopology => ErrorCode::StreamsInvalidTopology,
            GroupError::StreamsInvalidTopologyEpoch => ErrorCode::StreamsInvalidTopologyEpoch,
        }
    }
}

impl KafkaCode for RejectionKind {
    fn code(&self) -> ErrorCode {
        match self {
            RejectionKind::CorruptMessage => ErrorCode::CorruptMessage,
            RejectionKind::InvalidRecord => ErrorCode::InvalidRecord,
            RejectionKind::InvalidTimestamp => ErrorCode::InvalidTimestamp,
            RejectionKind::MessageTooLarge => ErrorCode::MessageTooLarge,
            RejectionKind::UnsupportedCompressionType => ErrorCode::UnsupportedCompressionType,
            RejectionKind::Unknown => ErrorCode::UnknownServerError,
        }
    }
}

impl KafkaCode for SequenceError {
    fn code(&self) -> ErrorCode {
        match self {
            SequenceError::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
            SequenceError::StaleCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
            SequenceError::OriginalLost => ErrorCode::KafkaStorageError,
            SequenceError::TransactionOpen => ErrorCode::InvalidTxnState,
            SequenceError::NotVerified => VerifyError::Unavailable.code(),
        }
    }
}

impl KafkaCode for VerifyError {
    fn code(&self) -> ErrorCode {
        match self {
            VerifyError::Fenced => ErrorCode::InvalidProducerEpoch,
            VerifyError::ForeignProducer => ErrorCode::InvalidProducerIdMapping,
            VerifyError::NotInTransaction { is_abortable: true } => ErrorCode::TransactionAbortable,
            VerifyError::NotInTransaction { is_abortable: false } => ErrorCode::InvalidTxnState,
            // As in Kafka: every client retries this one, without refreshing its metadata.
            VerifyError::Unavailable => ErrorCode::NotEnoughReplicas,
        }
    }
}

impl KafkaCode for ShareGroupError {
    fn code(&self) -> ErrorCode {
        match self {
            ShareGroupError::Read(error) => error.code(),
            ShareGroupError::Acknowledge(error) => error.code(),
            ShareGroupError::NotLoaded => ErrorCode::UnknownTopicOrPartition,
            ShareGroupError::Fenced => ErrorCode::NotLeaderOrFollower,
            ShareGroupError::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
            // Java's consumer fails on any more specific code in a fetch.
            ShareGroupError::InactiveGroup | ShareGroupError::TooManyPartitions => {
                ErrorCode::UnknownServerError
            }
        }
    }
}

impl KafkaCode for AcknowledgeError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Malformed | Self::PastAcquired { .. } => ErrorCode::InvalidRequest,
            Self::NotHeld { .. } | Self::RenewDisabled => ErrorCode::InvalidRecordState,
        }
    }
}

impl KafkaCode for share_coordinator::SessionError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::NotFound => ErrorCode::ShareSessionNotFound,
            Self::InvalidEpoch => ErrorCode::InvalidShareSessionEpoch,
            Self::LimitReached => ErrorCode::ShareSessionLimitReached,
        }
    }
}

impl KafkaCode for TelemetryError {
    fn code(&self) -> ErrorCode {
        match self {
            Self::Throttled | Self::TooManyInstances => ErrorCode::ThrottlingQuotaExceeded,
            Self::UnknownSubscription => ErrorCode::UnknownSubscriptionId,
            Self::UnsupportedCompression => ErrorCode::UnsupportedCompressionType,
            Self::TooLarge => ErrorCode::TelemetryTooLarge,
            Self::InvalidPayload => ErrorCode::InvalidRecord,
            Self::Terminated => ErrorCode::InvalidRequest,
        }
    }
}

impl KafkaCode for ReadError {
    fn code(&self) -> ErrorCode {
        match self {
            ReadError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            ReadError::NotLeader => ErrorCode::NotLeaderOrFollower,
            ReadError::OutOfRange => ErrorCode::OffsetOutOfRange,
            ReadError::FencedEpoch => ErrorCode::FencedLeaderEpoch,
            ReadError::UnknownEpoch => ErrorCode::UnknownLeaderEpoch,
            ReadError::NotAvailable => ErrorCode::OffsetNotAvailable,
            ReadError::Storage => ErrorCode::KafkaStorageError,
            ReadError::Corrupt => ErrorCode::CorruptMessage,
            ReadError::NegativeLimit => ErrorCode::UnknownServerError,
        }
    }
}

impl KafkaCode for TransactionError {
    fn code(&self) -> ErrorCode {
        match self {
            TransactionError::InvalidTransactionalId | TransactionError::TooManyPartitions => {
                ErrorCode::InvalidRequest
            }
            TransactionError::InvalidTransactionTimeout => ErrorCode::InvalidTransactionTimeout,
            TransactionError::InvalidProducerIdMapping => ErrorCode::InvalidProducerIdMapping,
            TransactionError::ProducerFenced => ErrorCode::ProducerFenced,
            TransactionError::InvalidTxnState => ErrorCode::InvalidTxnState,
            TransactionError::ConcurrentTransactions => ErrorCode::ConcurrentTransactions,
            TransactionError::TransactionalIdNotFound => ErrorCode::TransactionalIdNotFound,
            TransactionError::CoordinatorLoadInProgress => ErrorCode::CoordinatorLoadInProgress,
            TransactionError::NotCoordinator => ErrorCode::NotCoordinator,
            TransactionError::MemoryLimitReached | TransactionError::CoordinatorNotAvailable => {
                ErrorCode::CoordinatorNotAvailable
            }
        }
    }
}

/// Clients from before KIP-588 get INVALID_PRODUCER_EPOCH instead of PRODUCER_FENCED.
pub fn transaction_code(error: TransactionError, knows_producer_fenced: bool) -> ErrorCode {
    match error {
        TransactionError::ProducerFenced if !knows_producer_fenced => {
            ErrorCode::InvalidProducerEpoch
        }
        error => error.code(),
    }
}

impl KafkaCode for MarkerError {
    fn code(&self) -> ErrorCode {
        match self {
            MarkerError::NotLeader => ErrorCode::NotLeaderOrFollower,
            MarkerError::Unavailable => ErrorCode::RequestTimedOut,
            MarkerError::ProducerFenced => ErrorCode::InvalidProducerEpoch,
            MarkerError::CoordinatorFenced => ErrorCode::TransactionCoordinatorFenced,
        }
    }
}

impl KafkaCode for SessionError {
    fn code(&self) -> ErrorCode {
        match self {
            SessionError::NotFound => ErrorCode::FetchSessionIdNotFound,
            SessionError::InvalidEpoch => ErrorCode::InvalidFetchSessionEpoch,
            SessionError::TopicIds => ErrorCode::FetchSessionTopicIdError,
        }
    }
}

impl KafkaCode for ChangeError {
    fn code(&self) -> ErrorCode {
        match self {
            ChangeError::NotController | ChangeError::Stopping => ErrorCode::NotController,
        }
    }
}

impl KafkaCode for VoterChangeError {
    fn code(&self) -> ErrorCode {
        match self {
            VoterChangeError::NotLeader => ErrorCode::NotController,
            VoterChangeError::Alone => ErrorCode::UnsupportedVersion,
            VoterChangeError::Duplicate { .. } => ErrorCode::DuplicateVoter,
            VoterChangeError::NotFound { .. } => ErrorCode::VoterNotFound,
            VoterChangeError::OtherDirectory { .. } | VoterChangeError::NoMajority { .. } => {
                ErrorCode::InvalidRequest
            }
            VoterChangeError::TimedOut(_) => ErrorCode::RequestTimedOut,
            VoterChangeError::Maintenance(_) => ErrorCode::PolicyViolation,
        }
    }
}

impl KafkaCode for UnregisterError {
    fn code(&self) -> ErrorCode {
        match self {
            UnregisterError::Unknown { .. } => ErrorCode::BrokerIdNotRegistered,
            UnregisterError::Alive { .. } | UnregisterError::Votes { .. } => {
                ErrorCode::InvalidRequest
            }
        }
    }
}

impl KafkaCode for LookupError {
    fn code(&self) -> ErrorCode {
        match self {
            LookupError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            LookupError::FencedEpoch => ErrorCode::FencedLeaderEpoch,
            LookupError::UnknownEpoch => ErrorCode::UnknownLeaderEpoch,
            LookupError::OutOfRange => ErrorCode::OffsetOutOfRange,
            LookupError::PolicyViolation => ErrorCode::PolicyViolation,
            LookupError::NotLeader => ErrorCode::NotLeaderOrFollower,
            LookupError::Storage => ErrorCode::KafkaStorageError,
            LookupError::TimedOut => ErrorCode::RequestTimedOut,
        }
    }
}
