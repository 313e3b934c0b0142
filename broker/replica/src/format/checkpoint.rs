//! What a checkpoint holds of each Raft group, and how it names partitions.

use local_store::checkpoint::OwnerCheckpoint;
use local_store::log::topic_id_from_text;
use metadata::{Extensions, FormatError, METADATA_GROUP, PartitionId, TopicId};
use raft_group::GroupCheckpoint;
use runtime::Mutant;
use serde::{Deserialize, Serialize};

/// The broker's state of a Raft group in a checkpoint.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct OwnerState {
    /// [`GroupCheckpoint`].
    pub raft: Vec<u8>,
    /// The metadata image as records, for raft group 0, unless the checkpoint's journal has it.
    pub snapshot: Option<Vec<u8>>,
    /// Last entry in the snapshot.
    pub snapshot_index: u64,
}

impl OwnerState {
    pub(crate) fn encode(&self) -> Vec<u8> {
        Extensions::default().encode_after(self)
    }

    pub(crate) fn decode(blob: &[u8]) -> Result<OwnerState, FormatError> {
        let (state, extensions) = Extensions::decode_after(blob)?;
        extensions.finish().map(|()| state)
    }
}

/// A partition's name in a checkpoint. It uses the topic id, so a recreated topic is another log.
pub(crate) fn log_name(id: PartitionId) -> String {
    format!("{}-{}", id.topic, id.index)
}

/// Inverse of [`log_name`].
pub(crate) fn parse_log_name(name: &str) -> Option<PartitionId> {
    let (topic, index) = name.rsplit_once('-')?;
    Some(PartitionId { topic: TopicId(topic_id_from_text(topic)?), index: index.parse().ok()? })
}

pub(crate) fn owner(
    group: &GroupCheckpoint,
    snapshot: &Option<(u64, Option<Vec<u8>>)>,
) -> (u64, OwnerCheckpoint) {
    let mut state = OwnerState { raft: group.encode(), ..OwnerState::default() };
    if group.raft_group == METADATA_GROUP
        && let Some((index, records)) = snapshot
    {
        state.snapshot = records.clone();
        state.snapshot_index = *index + u64::from(Mutant::SnapshotClaimsTooMuch.is_on());
    }
    let blob = state.encode();
    let owner = OwnerCheckpoint {
        truncated_major: group.start.term.0,
        truncated_minor: group.start.index.0,
        blob: blob.into(),
    };
    (group.raft_group.0, owner)
}
