//! The reasons for rejecting a connection between nodes. Their wire codes are never reused.

/// The reason for a rejection. In the messages, "it" is the rejected side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Rejection {
    #[error("it does not speak the peer protocol (possibly a Kafka client on the peer port)")]
    WrongMagic,
    #[error("its hello is corrupt")]
    BadHello,
    #[error("it has no protocol version in common with this node")]
    NoCommonVersion,
    #[error("its hello was made for another connection (a replay)")]
    Replayed,
    #[error("it belongs to another cluster")]
    ForeignCluster,
    #[error("it expects a different node at this address")]
    WrongNode,
    #[error("it has the same node id as the node that it connects to")]
    OwnNodeId,
    #[error("its node id is used by another data directory")]
    UsedNodeId,
    /// Detected by the initiator, so it is never sent. The message is about the acceptor.
    #[error("the node at that address has a different data directory than expected for its id")]
    OtherDirectory,
    #[error("it requests a shard that this node does not have")]
    NoSuchShard,
    #[error("too many connections")]
    TooManyConnections,
    #[error("it did not send its hello in time")]
    HelloTimeout,
    #[error(
        "only one side uses TLS or SCRAM; configure the same on all nodes, or set \
         millrace.peer.security.optional=true during a rolling change"
    )]
    Unsecured,
    #[error("its principal may not act as a node; add it to super.users")]
    NotAuthorized,
    #[error("its data directory was expelled by a recovery")]
    Expelled,
    /// A code that only a newer version knows.
    #[error("the peer sent unknown rejection code {0}")]
    Other(u16),
}

const CODES: [(u16, Rejection); 15] = [
    (1, Rejection::WrongMagic),
    (2, Rejection::BadHello),
    (3, Rejection::NoCommonVersion),
    (4, Rejection::Replayed),
    (5, Rejection::ForeignCluster),
    (6, Rejection::WrongNode),
    (7, Rejection::OwnNodeId),
    (8, Rejection::UsedNodeId),
    (9, Rejection::NoSuchShard),
    (10, Rejection::TooManyConnections),
    (11, Rejection::HelloTimeout),
    (12, Rejection::OtherDirectory),
    (13, Rejection::Unsecured),
    (14, Rejection::NotAuthorized),
    (15, Rejection::Expelled),
];

impl Rejection {
    /// The wire code; never 0.
    pub(crate) fn to_code(self) -> u16 {
        match (CODES.iter().find(|(_, rejection)| *rejection == self), self) {
            (Some((code, _)), _) => *code,
            (None, Rejection::Other(code)) => code,
            (None, _) => unreachable!("every rejection has a code"),
        }
    }

    pub(crate) fn from_code(code: u16) -> Rejection {
        let known = CODES.iter().find(|(known, _)| *known == code);
        known.map_or(Rejection::Other(code), |(_, rejection)| *rejection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rejection_survives_its_code() {
        for code in 1..=u16::MAX {
            assert_eq!(Rejection::from_code(code).to_code(), code);
        }
    }
}
