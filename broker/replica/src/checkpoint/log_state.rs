//! A partition's entry in a checkpoint.

use std::rc::Rc;

use bytes::Bytes;
use local_store::checkpoint::LogCheckpoint;
use local_store::log::LogState;
use metadata::FormatVersion;

use crate::format::offline_checkpoint::OfflineCheckpoint;
use crate::format::partition_extra::PartitionExtra;
use crate::partitions::partition::Partition;

/// Records appended since the flush may already be deleted, which puts the log start offset past
/// the end of the segments. Replay restores both the records and the offset.
pub(crate) fn within_segments(state: LogState) -> LogState {
    LogState { log_start_offset: state.log_start_offset.min(state.end_offset), ..state }
}

pub(crate) fn log_checkpoint(
    partition: &Rc<Partition>,
    state: LogState,
    format: FormatVersion,
) -> LogCheckpoint {
    let state = within_segments(state);
    // The `state` of an offline replica is that of its spill log.
    let spill = partition.files.spill();
    let segments = match spill {
        Some(_) => within_segments(partition.log.synced_state()),
        None => state,
    };

    let mut extra = PartitionExtra::of(&partition.state.borrow(), state.end_offset);
    extra.drives = partition.stored_drives();
    if format >= FormatVersion::V15 {
        extra.unerased_end = partition.state().unerased_end();
        let compacted_end = partition.log.compacted_end();
        extra.compacted_end = (compacted_end > segments.cleaned_offset).then_some(compacted_end);
        // The WAL refers to the other lost runs, until a snapshot replaces its entries.
        let skipped = segments.end_offset..state.log_start_offset;
        extra.skipped_runs = partition.log.protected().stored(skipped);
    }

    let mut extra = extra.encode();
    if let Some(spill) = spill {
        let start = partition.state.borrow().log_start_offset().min(state.end_offset);
        extra = OfflineCheckpoint::new(spill.id, segments, start, extra).encode();
    }
    LogCheckpoint { state, blob: Bytes::from(extra) }
}
