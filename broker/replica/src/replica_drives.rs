//! The drive of a replica, and how a checkpoint records it.

use std::sync::Arc;

use context::drives::{Drive, DriveLease};
use metadata::TopicId;
use serde::{Deserialize, Serialize};

use crate::shard::Partition;

/// The tag of [`ReplicaDrives`] in a partition's checkpoint blob.
pub(crate) const DRIVES_TAG: u16 = 4;

/// The directory ids of a replica. Without this field it is on the node's original drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaDrives {
    pub segments: TopicId,
    /// Set while the replica is offline.
    pub spill: Option<TopicId>,
}

impl ReplicaDrives {
    /// `None` on a node that has only ever had one drive.
    pub fn of(partition: &Partition) -> Option<ReplicaDrives> {
        let segments = partition.drive.borrow().id;
        let spill = partition.files.spill().map(|spill| spill.drive.id);
        (segments != TopicId::ZERO).then_some(ReplicaDrives { segments, spill })
    }
}

impl Partition {
    /// The drive of its segments.
    pub fn drive(&self) -> Arc<Drive> {
        Arc::clone(&self.drive.borrow())
    }

    /// Whether a checkpoint lists it. With several drives even an empty replica keeps its drive.
    pub(crate) fn is_checkpointed(&self) -> bool {
        !self.state.borrow().is_untouched() || ReplicaDrives::of(self).is_some()
    }

    /// Assigns the replica to `drive`. Its log must be offline, or must have been copied there.
    pub fn assign_drive(&self, drive: DriveLease) {
        self.log.set_dir(drive.path.join(self.name()));
        self.drive.replace(drive);
        self.state.mark_changed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition_extra::PartitionExtra;

    #[test]
    fn the_bytes_of_a_replicas_drives_are_unchanged() {
        let drives = ReplicaDrives { segments: TopicId([1; 16]), spill: Some(TopicId([2; 16])) };
        let extra = PartitionExtra { drives: Some(drives), ..PartitionExtra::default() };
        let golden = [&[0, 0, 4, 33][..], &[1; 16], &[1], &[2; 16]].concat();
        assert_eq!(extra.encode(), golden);
        assert_eq!(PartitionExtra::decode(&golden), Ok(extra));
    }
}
