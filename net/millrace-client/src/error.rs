//! The errors of this crate. They are cheap to clone, because one error can end many records.

use std::fmt;
use std::sync::Arc;

use protocol::ErrorCode as Code;

use crate::TopicPartition;

/// Why a call, a connection, a record or a transaction failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option or an argument cannot be used.
    #[error("invalid {name}: {problem}")]
    #[non_exhaustive]
    Invalid {
        /// The option or the argument.
        name: &'static str,
        /// What is wrong with it.
        problem: Arc<str>,
    },
    /// The call is not allowed at this time, such as a commit without a transaction.
    #[error("{problem}")]
    #[non_exhaustive]
    WrongState {
        /// What has to happen first.
        problem: &'static str,
    },
    /// The topic's partitions are not known yet. Poll, and try again.
    #[error("the topic's metadata has not arrived yet; poll and try again")]
    MetadataPending,
    /// A queue is at its limit. Poll, take the deliveries and the events, and try again.
    #[error("a buffer is full; poll, take the deliveries and events, and try again")]
    BufferFull,
    /// The record exceeds [`Options::record_bytes_max`](crate::Options::record_bytes_max).
    #[error("a record of {bytes} bytes exceeds the limit of {bytes_max}")]
    #[non_exhaustive]
    RecordTooLarge {
        /// The record's size.
        bytes: usize,
        /// The limit.
        bytes_max: usize,
    },
    /// The time for a delivery, a request or a wait has passed.
    #[error("timed out")]
    TimedOut,
    /// A connection could not be opened, or it broke.
    #[error("{problem}")]
    #[non_exhaustive]
    Io {
        /// The kind of the operating system's error.
        kind: std::io::ErrorKind,
        /// Its message.
        problem: Arc<str>,
    },
    /// The TLS handshake or the SASL login failed.
    #[error("authentication failed: {problem}")]
    #[non_exhaustive]
    Authentication {
        /// The reason, which may be the broker's text.
        problem: Arc<str>,
    },
    /// A broker sent a malformed or oversized response, lacks an API, or belongs to another
    /// cluster.
    #[error("unusable broker: {problem}")]
    #[non_exhaustive]
    Protocol {
        /// What is wrong.
        problem: Arc<str>,
    },
    /// A broker rejected the request.
    #[error("the broker responded with {code}{}", suffix(.message))]
    #[non_exhaustive]
    Broker {
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's explanation, if it gave one.
        message: Option<Arc<str>>,
    },
    /// The record was still queued when its transaction was aborted.
    #[error("the transaction was aborted")]
    Aborted,
    /// The partition has stopped, by [`stop_on_failure`](crate::Options::stop_on_failure) or after
    /// [`expect_offset`](crate::Producer::expect_offset).
    #[error(
        "an earlier record of the partition has failed; await its deliveries, then call \
         wait_for_claim again under a claim, call expect_offset again if appends are conditional, or \
         else resume sending"
    )]
    EarlierRecordFailed,
    /// The log did not end at the [expected offset](crate::Producer::expect_offset).
    #[error("the log ends at offset {end_offset}, not at the expected offset")]
    #[non_exhaustive]
    ConditionFailed {
        /// The end at the leader, including records that are not replicated yet.
        end_offset: i64,
    },
    /// The producer does not hold the partition's [claim](crate::Producer::wait_for_claim): it still
    /// waits for it, has released it, or has lost it to another writer.
    #[error("this producer does not hold the partition's claim")]
    ClaimNotHeld,
    /// The transaction's offsets do not cover what was read for it: one of those partitions has
    /// left the consumer or was deleted, or an earlier abort has made the offsets obsolete.
    #[error("the offsets do not match the transaction's input; read again after its abort")]
    StaleOffsets,
    /// A fetched batch has a wrong checksum, does not parse, or decompresses beyond the limit.
    #[error("corrupt batch: {problem}")]
    #[non_exhaustive]
    Corrupt {
        /// What is wrong.
        problem: Arc<str>,
    },
    /// The new leader lacks records that this consumer has read.
    #[error("the log was truncated to offset {end_offset}")]
    #[non_exhaustive]
    Truncated {
        /// The first offset at which the leader's log may differ from what was read.
        end_offset: i64,
    },
    /// The group has no committed offset, and the options allow no reset.
    #[error("the group has no committed offset; seek to a position")]
    NoCommittedOffset,
    /// A partition cannot be read. It is paused until a seek or a resume; the others continue.
    #[error("stopped reading partition {}: {cause}", .partition.partition)]
    #[non_exhaustive]
    Stopped {
        /// The partition.
        partition: TopicPartition,
        /// The reason.
        cause: Arc<Error>,
    },
}

/// What a program can do about an [`Error`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorClass {
    /// The same work can succeed later. A transaction is repeated as a whole, after its abort.
    Repeat,
    /// It fails again until the record, the program or the cluster's settings change.
    Hopeless,
    /// Another writer has taken over, and this one must stop.
    Fenced,
}

fn suffix(message: &Option<Arc<str>>) -> String {
    message.as_ref().map(|message| format!(": {message}")).unwrap_or_default()
}

impl Error {
    /// Whether to repeat the work. A record's [`Outcome`](crate::Outcome) says whether that could
    /// duplicate it.
    pub fn class(&self) -> ErrorClass {
        match self {
            Error::Broker { code, .. } => code.class(),
            Error::ConditionFailed { .. } | Error::ClaimNotHeld => ErrorClass::Fenced,
            Error::Stopped { cause, .. } => cause.class(),
            // The delivery of the earlier record says whether to resume the partition.
            Error::EarlierRecordFailed => ErrorClass::Repeat,
            Error::MetadataPending
            | Error::BufferFull
            | Error::TimedOut
            | Error::Io { .. }
            | Error::Aborted
            | Error::StaleOffsets => ErrorClass::Repeat,
            Error::Invalid { .. }
            | Error::WrongState { .. }
            | Error::RecordTooLarge { .. }
            | Error::Authentication { .. }
            | Error::Protocol { .. }
            | Error::Corrupt { .. }
            | Error::Truncated { .. }
            | Error::NoCommittedOffset => ErrorClass::Hopeless,
        }
    }

    /// Kafka's error code, if a broker's response caused this error.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Broker { code, .. } => Some(*code),
            Error::Stopped { cause, .. } => cause.code(),
            _ => None,
        }
    }

    pub(crate) fn invalid(name: &'static str, problem: impl fmt::Display) -> Error {
        Error::Invalid { name, problem: problem.to_string().into() }
    }

    pub(crate) fn io(error: &std::io::Error) -> Error {
        Error::Io { kind: error.kind(), problem: error.to_string().into() }
    }

    pub(crate) fn authentication(problem: impl fmt::Display) -> Error {
        Error::Authentication { problem: problem.to_string().into() }
    }

    pub(crate) fn protocol(problem: impl fmt::Display) -> Error {
        Error::Protocol { problem: problem.to_string().into() }
    }

    pub(crate) fn corrupt(problem: impl fmt::Display) -> Error {
        Error::Corrupt { problem: problem.to_string().into() }
    }

    pub(crate) fn broker(code: Code) -> Error {
        ErrorCode(code.code()).error()
    }
}

/// An error code of the Kafka protocol.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ErrorCode(pub(crate) i16);

impl ErrorCode {
    /// The number on the wire.
    pub fn number(self) -> i16 {
        self.0
    }

    /// Kafka's name, such as `TOPIC_AUTHORIZATION_FAILED`; `None` for a code of a later Kafka.
    pub fn name(self) -> Option<&'static str> {
        Code::name_of(self.0)
    }

    /// As in Kafka's client, a code that is not known counts as UNKNOWN_SERVER_ERROR.
    pub(crate) fn known(self) -> Code {
        Code::from_code(self.0).unwrap_or(Code::UnknownServerError)
    }

    pub(crate) fn class(self) -> ErrorClass {
        match self.known() {
            Code::ProducerFenced | Code::InvalidProducerIdMapping => ErrorClass::Fenced,
            // Retriable to Kafka, but also its response to a null key for a compacted topic.
            Code::CorruptMessage => ErrorClass::Hopeless,
            // A new epoch helps. Only the coordinator can tell a timeout from a successor.
            Code::InvalidProducerEpoch
            | Code::InvalidTxnState
            | Code::TransactionAbortable
            | Code::OutOfOrderSequenceNumber
            | Code::UnknownProducerId => ErrorClass::Repeat,
            // The member gets its new epoch, or joins again.
            Code::IllegalGeneration
            | Code::UnknownMemberId
            | Code::StaleMemberEpoch
            | Code::FencedMemberEpoch
            | Code::FencedInstanceId
            | Code::RebalanceInProgress => ErrorClass::Repeat,
            Code::UnknownServerError | Code::BrokerNotAvailable => ErrorClass::Repeat,
            code if code.is_retriable() => ErrorClass::Repeat,
            _ => ErrorClass::Hopeless,
        }
    }

    pub(crate) fn error(self) -> Error {
        Error::Broker { code: self, message: None }
    }

    pub(crate) fn with_message(self, message: Option<&[u8]>) -> Error {
        Error::Broker { code: self, message: message.map(crate::wire::excerpt) }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "error code {}", self.0),
        }
    }
}

impl fmt::Debug for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
