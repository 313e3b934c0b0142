//! A membership change and its encoding in the log.
//!
//! The `raft` crate parses the payload of such an entry as a protobuf `ConfChangeV2` when it is
//! proposed, so the encoding is that message. It is encoded and decoded here (three fields,
//! bounded), so protobuf's parser never sees bytes from the network or disk.

use encoding::varint;
use raft::eraftpb;

use crate::byte_reader::ByteReader;
use crate::group_state::MEMBERS_READ_MAX;
use crate::{ReplicaId, StateError};

/// A change to one replica's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    AddVoter(ReplicaId),
    AddLearner(ReplicaId),
    Remove(ReplicaId),
}

/// A set of changes that takes effect atomically. Several changes go through a joint configuration,
/// which the group leaves automatically. An empty set leaves a joint configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfChange {
    pub changes: Vec<MemberChange>,
}

const FIELD_CHANGES: u8 = 2 << 3 | WIRE_BYTES;
const FIELD_CHANGE_TYPE: u8 = 1 << 3;
const FIELD_NODE_ID: u8 = 2 << 3;
const WIRE_BYTES: u8 = 2;

impl ConfChange {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.changes.len() * 16);
        let mut one = Vec::with_capacity(16);
        for change in &self.changes {
            one.clear();
            let (kind, replica) = change.parts();
            if kind != eraftpb::ConfChangeType::AddNode {
                one.extend_from_slice(&[FIELD_CHANGE_TYPE, kind as u8]);
            }
            one.push(FIELD_NODE_ID);
            varint::write_u64(replica.0, |byte| one.push(byte));
            out.push(FIELD_CHANGES);
            varint::write_u64(one.len() as u64, |byte| out.push(byte));
            out.extend_from_slice(&one);
        }
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<ConfChange, StateError> {
        let mut from = ByteReader::new(bytes);
        let mut changes = Vec::new();
        while !from.is_empty() {
            if from.u8()? != FIELD_CHANGES {
                return Err(StateError::Number);
            }
            let len = usize::try_from(from.varint()?).map_err(|_| StateError::Number)?;
            changes.push(MemberChange::decode(from.take(len)?)?);
            if changes.len() > MEMBERS_READ_MAX {
                return Err(StateError::TooManyMembers {
                    count: changes.len(),
                    count_max: MEMBERS_READ_MAX,
                });
            }
        }
        Ok(ConfChange { changes })
    }

    pub(crate) fn to_raft(&self) -> eraftpb::ConfChangeV2 {
        let mut out = eraftpb::ConfChangeV2::default();
        for change in &self.changes {
            let (kind, replica) = change.parts();
            let mut single = eraftpb::ConfChangeSingle { node_id: replica.0, ..Default::default() };
            single.set_change_type(kind);
            out.changes.push(single);
        }
        out
    }
}

impl MemberChange {
    fn parts(self) -> (eraftpb::ConfChangeType, ReplicaId) {
        match self {
            MemberChange::AddVoter(replica) => (eraftpb::ConfChangeType::AddNode, replica),
            MemberChange::AddLearner(replica) => (eraftpb::ConfChangeType::AddLearnerNode, replica),
            MemberChange::Remove(replica) => (eraftpb::ConfChangeType::RemoveNode, replica),
        }
    }

    fn decode(bytes: &[u8]) -> Result<MemberChange, StateError> {
        let mut from = ByteReader::new(bytes);
        let (mut kind, mut replica) = (0, 0);
        while !from.is_empty() {
            match from.u8()? {
                FIELD_CHANGE_TYPE => kind = from.varint()?,
                FIELD_NODE_ID => replica = from.varint()?,
                _ => return Err(StateError::Number),
            }
        }
        let replica = ReplicaId(replica);
        match kind {
            _ if replica.0 == 0 => Err(StateError::Number),
            0 => Ok(MemberChange::AddVoter(replica)),
            1 => Ok(MemberChange::Remove(replica)),
            2 => Ok(MemberChange::AddLearner(replica)),
            _ => Err(StateError::Number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change() -> ConfChange {
        ConfChange {
            changes: vec![
                MemberChange::AddVoter(ReplicaId(3)),
                MemberChange::Remove(ReplicaId(300)),
                MemberChange::AddLearner(ReplicaId(u64::MAX)),
            ],
        }
    }

    #[test]
    fn a_change_reads_back_as_written() {
        assert_eq!(ConfChange::decode(&change().encode()), Ok(change()));
        assert_eq!(ConfChange::decode(&[]), Ok(ConfChange::default()));
    }

    #[test]
    fn the_encoding_matches_protobuf() {
        assert_eq!(
            change().encode(),
            [
                0x12, 2, 0x10, 3, // AddNode 3
                0x12, 5, 0x08, 1, 0x10, 0xac, 0x02, // RemoveNode 300
                0x12, 13, 0x08, 2, 0x10, 255, 255, 255, 255, 255, 255, 255, 255, 255, 1,
            ]
        );
    }

    #[test]
    fn corrupt_changes_never_panic() {
        let bytes = change().encode();
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut corrupt = bytes.clone();
                corrupt[at] ^= 1 << bit;
                let _ = ConfChange::decode(&corrupt);
                let _ = ConfChange::decode(&corrupt[..at]);
            }
        }
        assert_eq!(ConfChange::decode(&[0x12, 2, 0x10, 0]), Err(StateError::Number));
        assert_eq!(ConfChange::decode(&[0x12, 0xff, 0xff]), Err(StateError::Short));
    }
}
