//! Client errors, with messages written for the user.

use crate::advertised;
use protocol::{ApiKey, DecodeError, EncodeError, ErrorCode};
use record::{BatchError, BuildError};

/// Released programs match on this exhaustively, so it gains no variants.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    #[error(
        "`{address}` is not an address; write host:port, for example localhost:9092, or \
         unix:/path for a Unix socket"
    )]
    Address { address: String },
    #[error("cannot connect to {address} ({cause}); {}", advertised::remedy(cause))]
    Connect { address: String, cause: std::io::Error },
    #[error("the connection to {address} broke ({cause}); try again, and check the broker's log")]
    Broken { address: String, cause: std::io::Error },
    #[error(
        "{address} accepted the connection but does not respond; it may be waiting for other \
         nodes or for its disk: check its log"
    )]
    Silent { address: String },
    #[error(
        "{address} closed the connection; check the broker's log, whether the listener requires a \
         SASL login, and whether the node has reached max.connections"
    )]
    Closed { address: String },
    #[error(
        "{address} closed the connection at once; unless the node has reached max.connections or \
         max.connections.per.ip, this port probably uses TLS"
    )]
    NoBroker { address: String },
    #[error(
        "{address} sent {bytes} bytes as the size of a response; it does not speak the Kafka protocol"
    )]
    AnswerSize { address: String, bytes: i32 },
    #[error("{address} responded to request {got} instead of {expected}")]
    AnswerOrder { address: String, expected: i32, got: i32 },
    #[error("{address} does not serve {api} in a version that this client knows")]
    NotServed { address: String, api: String },
    #[error("{what}: {reason} ({})", code.name())]
    Refused { what: String, code: ErrorCode, reason: String },
    #[error("{what}: the broker returned error {code}, which this client does not know")]
    UnknownCode { what: String, code: i16 },
    #[error("topic {topic} does not exist; create it with: millrace topic create {topic}")]
    NoTopic { topic: String },
    #[error("topic {topic} has no partition {partition}; it has {partitions}")]
    NoPartition { topic: String, partition: i32, partitions: usize },
    #[error("group {group} does not exist; `millrace group list` shows those that do")]
    NoGroup { group: String },
    #[error("partition {partition} of topic {topic} has no leader now; try again")]
    NoLeader { topic: String, partition: i32 },
    #[error("partition {partition} of {topic} contains invalid records: {cause}")]
    Records { topic: String, partition: i32, cause: BatchError },
    #[error("the records cannot be written as a batch: {0}")]
    Build(#[from] BuildError),
    #[error("the response cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
    #[error("the request cannot be encoded: {0}")]
    Encode(#[from] EncodeError),
}

impl ClientError {
    /// `Ok` for code 0, otherwise the broker's error, with the broker's message if it sent one.
    pub fn check(
        what: impl FnOnce() -> String,
        code: i16,
        message: Option<&str>,
    ) -> Result<(), Self> {
        if code == ErrorCode::None.code() {
            Ok(())
        } else {
            Err(Self::rejected(what(), code, message))
        }
    }

    pub(crate) fn rejected(what: String, code: i16, message: Option<&str>) -> Self {
        let Some(code) = ErrorCode::from_code(code) else {
            return Self::UnknownCode { what, code };
        };
        let own = message.map(str::trim).filter(|message| !message.is_empty());
        Self::Refused { what, code, reason: own.unwrap_or_else(|| explain(code)).to_owned() }
    }

    pub(crate) fn not_served(address: &str, api: ApiKey) -> Self {
        Self::NotServed { address: address.to_owned(), api: format!("{api:?}") }
    }

    /// Whether the same call may succeed later, as after a restart or an election.
    pub fn is_transient(&self) -> bool {
        crate::client::is_transient(self)
    }

    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}

/// Explains error codes that users encounter and that come without a message.
fn explain(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::UnknownTopicOrPartition => "there is no such topic or partition",
        ErrorCode::TopicAlreadyExists => "a topic of that name already exists",
        ErrorCode::InvalidTopicException => "that is not a valid topic name",
        ErrorCode::MessageTooLarge => "a record is larger than max.message.bytes of the topic",
        ErrorCode::OffsetOutOfRange => "that offset is not in the log; read from beginning or end",
        ErrorCode::GroupIdNotFound => "there is no such group",
        ErrorCode::NonEmptyGroup => "the group still has members; stop its consumers first",
        ErrorCode::GroupSubscribedToTopic => "members of the group still read the topic",
        ErrorCode::PolicyViolation => {
            "a policy forbids it; records can be deleted only if cleanup.policy includes delete \
             and millrace.protected.topics does not list the topic"
        }
        ErrorCode::InconsistentGroupProtocol => {
            "the group's members use another protocol or no common assignor"
        }
        ErrorCode::RequestTimedOut => "the request timed out on the broker; try again",
        ErrorCode::KafkaStorageError => {
            "the broker's disk is full or has failed, or its object store has failed or lost records; \
             see `millrace cluster health` and the broker's log"
        }
        ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend => {
            "fewer replicas are in sync than min.insync.replicas of the topic; start the offline nodes"
        }
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => {
            "no leader is available: a majority of the replicas may be offline; `millrace cluster nodes` shows them"
        }
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "this user is not allowed to; an administrator can grant it with `millrace acl add`"
        }
        ErrorCode::NotController => {
            "no majority of the metadata voters responds; start those that are down"
        }
        _ => "the broker rejected the request",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_uses_the_brokers_message_or_a_default() {
        let what = || "create topic t".to_owned();
        assert!(ClientError::check(what, 0, None).is_ok());
        let own = ClientError::check(what, 36, Some("Topic 't' already exists.")).unwrap_err();
        assert_eq!(
            own.to_string(),
            "create topic t: Topic 't' already exists. (TOPIC_ALREADY_EXISTS)"
        );
        let ours = ClientError::check(what, 36, Some("")).unwrap_err();
        assert!(ours.to_string().contains("a topic of that name already exists"));
        assert!(ClientError::check(what, 9999, None).unwrap_err().to_string().contains("9999"));
    }
}
