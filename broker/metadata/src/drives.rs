//! What the cluster knows about the drives of its nodes.

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;
use crate::image::Image;
use crate::record::MetadataRecord;

/// A change that concerns a drive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DriveRecord {
    /// A node has continued without the drive this many times. A node that knows of fewer failures
    /// has started from a drive that missed writes.
    Failures {
        /// The drive's `directory.id`.
        drive: TopicId,
        /// Never decreases.
        count: u32,
    },
}

impl DriveRecord {
    pub(crate) fn apply_to(&self, image: &mut Image) {
        let DriveRecord::Failures { drive, count } = self;
        image.drive_failures.insert(*drive, *count);
    }

    pub(crate) fn all_of(image: &Image) -> impl Iterator<Item = MetadataRecord> {
        image.drive_failures.iter().map(|(drive, count)| {
            MetadataRecord::Drive(DriveRecord::Failures { drive: *drive, count: *count })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_failure_count_are_unchanged() {
        let record = DriveRecord::Failures { drive: TopicId([7; 16]), count: 3 };
        let bytes = postcard::to_extend(&record, Vec::new()).unwrap();
        assert_eq!(bytes, [&[0][..], &[7; 16], &[3]].concat());
    }
}
