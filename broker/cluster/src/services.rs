//! The type that still borrows the shard: disk reports.

use std::rc::Rc;

use crate::{ClusterShard, DiskReports};

impl ClusterShard {
    /// Exchanges reports on full disks.
    pub fn disks(self: &Rc<Self>) -> DiskReports<'_> {
        DiskReports { shard: self }
    }
}
