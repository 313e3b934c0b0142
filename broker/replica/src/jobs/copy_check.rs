//! Decides whether a replica counts as a copy of records whose other copy is to be deleted.

use std::ops::Range;

use local_store::log::{Holes, LogError};

use crate::handles::membership::Membership;
use crate::jobs::online_log::OnlineLog;

impl OnlineLog {
    /// Whether the replica has no hole among those of `offsets` that it has not released.
    ///
    /// The only replica of a partition reads them back. No other one makes up for corruption that it
    /// has not found yet, or has forgotten in a restart.
    pub async fn is_copy_of(&self, offsets: Range<i64>, membership: &Membership) -> bool {
        let partition = self.partition();
        let offsets = offsets.start.max(partition.local_start_offset())..offsets.end;
        if offsets.is_empty() {
            return true;
        }
        if self.may_have_hole(&offsets).await {
            return false;
        }
        if membership.has_other_replicas(partition.id) {
            return true;
        }
        let Err(error) = self.read_back(offsets).await else { return true };
        if let Some(base_offset) = error.corrupt_segment() {
            tracing::warn!(partition = partition.name(), %error, "the only replica is corrupt; keeping other copies of its records");
            self.note_corruption(base_offset);
        }
        false
    }

    /// Whether the directory cannot be listed, or any of these offsets is in a known hole.
    async fn may_have_hole(&self, offsets: &Range<i64>) -> bool {
        // The directory may have a placeholder that the log has not listed.
        let Ok(stored) = Holes::in_dir(&self.partition().dir()).await else { return true };
        stored.overlap(offsets) || self.load_holes().await.map_or(true, |it| it.overlap(offsets))
    }

    /// Verifies the segments that hold these offsets.
    async fn read_back(&self, mut offsets: Range<i64>) -> Result<(), LogError> {
        while !offsets.is_empty()
            && let Some(scrub) = self.scrub(offsets.start).await?
        {
            offsets.start = scrub.end_offset();
            scrub.finish().await?;
        }
        Ok(())
    }
}
