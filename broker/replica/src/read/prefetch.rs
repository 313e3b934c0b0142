//! Loads the partitions of one fetch into the read cache concurrently.
//!
//! Runs on the shard that owns the partitions. The fetch still takes its partitions in order, so the
//! loads have no effect on its limits. Invariant: the loads ahead of the fetch fit the room that is
//! left in its response.

use std::collections::VecDeque;

use partition::ReadStart;
use runtime::task::yield_if_slice_used;

use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::read::part::{ReadLimits, ReadPart};

/// The parts of a fetch that are being loaded.
#[derive(Default)]
pub(super) struct PrefetchWindow {
    /// The most bytes that each part can yield, from the current one on.
    parts: VecDeque<usize>,
    bytes: usize,
}

impl PrefetchWindow {
    /// Starts loads of up to `room` bytes in all. `parts` begins with the current part.
    pub async fn fill(
        &mut self,
        partitions: &Partitions,
        parts: &[ReadPart],
        limits: &ReadLimits,
        room: usize,
    ) {
        while let Some(part) = parts.get(self.parts.len())
            && self.bytes < room
        {
            let bytes_max = part.bytes_max.unwrap_or(0).min(room);
            let partition = partitions.get(part.partition);
            let bytes = match partition.filter(|it| reads_segments(it, part, limits)) {
                Some(it) => it.log.prefetch(part.offset.0, bytes_max, room - self.bytes),
                None => Some(0),
            };
            let Some(bytes) = bytes else { return };

            self.parts.push_back(bytes);
            self.bytes += bytes;
            debug_assert!(self.bytes <= room, "loads of {} bytes exceed {room}", self.bytes);
            yield_if_slice_used().await;
        }
    }

    /// Records that the current part has been read.
    pub fn advance(&mut self) {
        let bytes = self.parts.pop_front().unwrap_or(0);
        self.bytes -= bytes;
    }
}

/// Whether this shard may serve consumers from the partition's own segments.
pub(super) fn has_segments(partition: &Partition) -> bool {
    partition.files.are_usable() && partition.is_owned.get() && !partition.is_offline()
}

/// Whether the read of `part` is expected to begin in the segments.
pub(super) fn reads_segments(partition: &Partition, part: &ReadPart, limits: &ReadLimits) -> bool {
    let state = partition.state.borrow();
    if part.offset.0 >= state.flushed_end() {
        return false;
    }

    let serves_read =
        if state.leads() { part.preferred.is_none() } else { limits.from_any_replica };
    if !serves_read {
        return false;
    }

    let end =
        if limits.read_committed { state.last_stable_offset() } else { state.high_watermark() };
    let start = state.read(part.offset.0, end, 0, false, &mut Vec::new());
    start == ReadStart::Segments && has_segments(partition)
}
