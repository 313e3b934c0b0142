//! The state of a partition, as a source describes it to the replica that copies it.

use metadata::{PartitionId, TopicId};
use replica::{Obsolete, Partition};
use serde::{Deserialize, Serialize};

/// The log start offset that the source of a copy has read from its own replica.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct SourceLogStart(i64);

impl Obsolete for SourceLogStart {
    fn end_offset(&self) -> i64 {
        self.0
    }
}

/// A replica's state of one partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PartitionCopy {
    pub topic: TopicId,
    pub index: i32,
    pub log_start: SourceLogStart,
    pub end: i64,
    /// Idempotent producers at `end`.
    pub producers: Vec<u8>,
    /// Sent after the response that holds this value, and only for tiered partitions.
    #[serde(skip)]
    pub remote: RemoteMark,
}

impl PartitionCopy {
    pub fn id(&self) -> PartitionId {
        PartitionId { topic: self.topic, index: self.index }
    }

    pub fn of(partition: &Partition) -> PartitionCopy {
        let state = partition.state();
        let end = state.high_watermark();
        PartitionCopy {
            topic: partition.id.topic,
            index: partition.id.index,
            // A sole replica may have decided on a start offset that awaits its checkpoint.
            log_start: SourceLogStart(
                state.log_start_offset().max(partition.log_summary().next_start_offset.min(end)),
            ),
            end,
            producers: state.producers().snapshot(end),
            remote: RemoteMark::of(partition),
        }
    }
}

/// How far a replica's remote log has advanced; zero for a partition that was never tiered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoteMark {
    version: u64,
    start: i64,
}

impl RemoteMark {
    /// The mark of the local replica.
    pub fn of(partition: &Partition) -> RemoteMark {
        let state = partition.state();
        let (version, start) =
            state.cold_log().map(partition::ColdLog::progress).unwrap_or_default();
        RemoteMark { version, start }
    }

    /// Whether the partition was ever tiered.
    pub fn is_set(self) -> bool {
        self.version > 0
    }

    /// Whether a replica at this mark has everything that one at `other` has.
    pub fn includes(self, other: RemoteMark) -> bool {
        self.version >= other.version && self.start >= other.start
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cluster::messages::encode;

    #[test]
    fn a_mark_has_the_bytes_of_version_5() {
        assert_eq!(encode(&RemoteMark { version: 3, start: 4 }), [3, 8][..]);
    }
}
