//! How a checkpoint records the drives of a replica.

use metadata::TopicId;
use serde::{Deserialize, Serialize};

/// The tag of [`ReplicaDrives`] in a partition's checkpoint blob.
pub(crate) const DRIVES_TAG: u16 = 4;

/// The directory ids of a replica. Without this field it is on the node's original drive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaDrives {
    pub segments: TopicId,
    /// Set while the replica is offline.
    pub spill: Option<TopicId>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::partition_extra::PartitionExtra;

    #[test]
    fn the_bytes_of_a_replicas_drives_are_unchanged() {
        let drives = ReplicaDrives { segments: TopicId([1; 16]), spill: Some(TopicId([2; 16])) };
        let extra = PartitionExtra { drives: Some(drives), ..PartitionExtra::default() };
        let golden = [&[0, 0, 4, 33][..], &[1; 16], &[1], &[2; 16]].concat();
        assert_eq!(extra.encode(), golden);
        assert_eq!(PartitionExtra::decode(&golden), Ok(extra));
    }
}
