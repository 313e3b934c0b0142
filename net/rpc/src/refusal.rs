//! The reasons for rejecting a connection between nodes. Their wire codes are never reused.

/// The reason for a rejection. In the messages, "it" is the rejected side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Refusal {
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
    /// A code that only a newer version knows.
    #[error("the peer sent unknown rejection code {0}")]
    Other(u16),
}

const CODES: [(u16, Refusal); 12] = [
    (1, Refusal::WrongMagic),
    (2, Refusal::BadHello),
    (3, Refusal::NoCommonVersion),
    (4, Refusal::Replayed),
    (5, Refusal::ForeignCluster),
    (6, Refusal::WrongNode),
    (7, Refusal::OwnNodeId),
    (8, Refusal::UsedNodeId),
    (9, Refusal::NoSuchShard),
    (10, Refusal::TooManyConnections),
    (11, Refusal::HelloTimeout),
    (12, Refusal::OtherDirectory),
];

impl Refusal {
    /// The wire code; never 0.
    pub(crate) fn to_code(self) -> u16 {
        match (CODES.iter().find(|(_, refusal)| *refusal == self), self) {
            (Some((code, _)), _) => *code,
            (None, Refusal::Other(code)) => code,
            (None, _) => unreachable!("every rejection has a code"),
        }
    }

    pub(crate) fn from_code(code: u16) -> Refusal {
        let known = CODES.iter().find(|(known, _)| *known == code);
        known.map_or(Refusal::Other(code), |(_, refusal)| *refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rejection_survives_its_code() {
        for code in 1..=u16::MAX {
            assert_eq!(Refusal::from_code(code).to_code(), code);
        }
    }
}
