//! What the cluster knows about the drives of its nodes.

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;
use crate::image::Image;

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
}
