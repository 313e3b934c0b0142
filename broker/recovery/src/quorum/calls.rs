//! The peer calls of a rebuild. No format version gates them, because a cluster without a quorum
//! cannot finalize one. Instead a rebuild needs a response from every survivor.

use std::collections::BTreeSet;

use cluster::lost_quorum::MetadataSurvey;
use cluster::{Directories, Method, PeerCall};
use metadata::{METADATA_SHARD, NodeId};
use rpc::PeerId;
use serde::{Deserialize, Serialize};

/// The shard of a node that serves these calls.
pub(super) fn peer(node: NodeId) -> PeerId {
    PeerId { node: node.0, shard: METADATA_SHARD }
}

/// Asks a node for the state of its metadata log, and what it knows of these lost nodes.
#[derive(Serialize, Deserialize)]
pub(super) struct SurveyMetadata(pub Directories);

impl PeerCall for SurveyMetadata {
    const METHOD: Method = Method::SurveyMetadata;
    /// With the data directory; `None` until the node has started the metadata group.
    type Response = Option<(MetadataSurvey, String)>;
}

/// Asks for the metadata at the end of a node's log, committed or not.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct SalvageMetadata;

impl PeerCall for SalvageMetadata {
    const METHOD: Method = Method::SalvageMetadata;
    /// The index and the encoded records.
    type Response = (u64, Vec<u8>);
}

/// Makes a node reject these directories for good.
#[derive(Serialize, Deserialize)]
pub(super) struct GiveUp(pub Directories);

impl PeerCall for GiveUp {
    const METHOD: Method = Method::GiveUp;
    type Response = Result<(), String>;
}

/// Asks the future voter to rebuild the quorum without these nodes.
#[derive(Serialize, Deserialize)]
pub(super) struct RebuildQuorum(pub BTreeSet<NodeId>);

impl PeerCall for RebuildQuorum {
    const METHOD: Method = Method::RebuildQuorum;
    type Response = Result<(), String>;
}

#[cfg(test)]
mod tests {
    use cluster::messages::encode;
    use metadata::TopicId;

    use super::*;

    #[test]
    fn the_calls_and_the_list_of_directories_have_the_bytes_of_version_12() {
        let lost = Directories::from([(NodeId(2), TopicId([b'D'; 16]))]);
        for bytes in [encode(&lost), encode(&GiveUp(lost.clone())), encode(&SurveyMetadata(lost))] {
            assert_eq!(bytes, b"\x01\x04DDDDDDDDDDDDDDDD"[..]);
        }
        assert_eq!(encode(&RebuildQuorum([NodeId(2)].into())), [1, 4][..]);
        let survey = MetadataSurvey {
            applied: 9,
            terms: vec![7],
            voters: vec![NodeId(1)],
            leader: None,
            is_controller: true,
            reached: vec![NodeId(2)],
            given_up: vec![NodeId(3)],
        };
        assert_eq!(encode(&survey), [9, 1, 7, 1, 2, 0, 1, 1, 4, 1, 6][..]);
    }
}
