//! What a checkpoint holds of each Raft group and partition, and which of two entries is newer.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use local_store::checkpoint::{LogCheckpoint, OwnerCheckpoint};
use local_store::log::{LogState, topic_id_from_text};
use metadata::{Extensions, FormatError, METADATA_GROUP, PartitionId, TopicId};
use raft_group::GroupCheckpoint;
use runtime::Mutant;
use serde::{Deserialize, Serialize};

use crate::partition_extra::PartitionExtra;
use crate::recovered_logs::RecoveredLog;
use crate::shard::Partition;
use crate::spill::OfflineCheckpoint;

/// The broker's state of a Raft group in a checkpoint.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct OwnerState {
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
pub fn log_name(id: PartitionId) -> String {
    format!("{}-{}", id.topic, id.index)
}

/// Inverse of [`log_name`].
pub fn parse_log_name(name: &str) -> Option<PartitionId> {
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

/// Records appended since the flush may already be deleted, which puts the log start offset past
/// the end of the segments. Replay restores both the records and the offset.
pub(crate) fn within_segments(state: LogState) -> LogState {
    LogState { log_start_offset: state.log_start_offset.min(state.end_offset), ..state }
}

pub(crate) fn log_checkpoint(partition: &Rc<Partition>, state: LogState) -> LogCheckpoint {
    let state = within_segments(state);
    let mut extra = PartitionExtra::of(&partition.state.borrow(), state.end_offset);
    extra.drives = crate::replica_drives::ReplicaDrives::of(partition);
    let mut extra = extra.encode();
    if let Some(spill) = partition.files.spill() {
        let segments = within_segments(partition.log.synced_state());
        let start = partition.state.borrow().log_start_offset().min(state.end_offset);
        extra = OfflineCheckpoint::new(spill.id, segments, start, extra).encode();
    }
    LogCheckpoint { state, blob: Bytes::from(extra) }
}

/// Whether `one` is a later state of the log than `other`. None of these fields ever decreases. The
/// active segment counts because a time-based roll changes neither end nor start, and the old
/// segment may be deleted as soon as the roll is checkpointed.
fn is_newer(one: &LogCheckpoint, other: &LogCheckpoint) -> bool {
    let age = |LogCheckpoint { state: log, blob }: &LogCheckpoint| {
        let moves = PartitionExtra::shard_moves_of(blob);
        (moves, log.end_offset, log.log_start_offset, log.active.base_offset, log.cleaned_offset)
    };
    age(one) > age(other)
}

/// Puts a log into `logs` unless a newer state of it is there.
pub fn keep_newer(logs: &mut BTreeMap<String, LogCheckpoint>, name: String, log: LogCheckpoint) {
    let wrong = Mutant::OlderLogWins.is_on();
    if logs.get(&name).is_none_or(|known| is_newer(&log, known) != wrong) {
        logs.insert(name, log);
    }
}

/// The newest state of each log in several checkpoints.
pub fn newest_logs(
    all: impl IntoIterator<Item = (String, LogCheckpoint)>,
) -> BTreeMap<PartitionId, RecoveredLog> {
    let mut newest = BTreeMap::new();
    for (name, log) in all {
        keep_newer(&mut newest, name, log);
    }
    let parse = |(name, log): (String, LogCheckpoint)| {
        let id = parse_log_name(&name);
        if id.is_none() {
            tracing::warn!("ignoring checkpointed log `{name}`: not a partition name");
        }
        Some((id?, RecoveredLog { state: log.state, extra: log.blob.to_vec() }))
    };
    newest.into_iter().filter_map(parse).collect()
}
