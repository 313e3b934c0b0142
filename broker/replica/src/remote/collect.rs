//! Deletes from the bucket what a partition's committed state does not list: expired segments,
//! and the orphans of interrupted uploads.
//!
//! This needs no confirmation of leadership. A leader has applied everything that earlier epochs
//! will ever commit, and none of its own uploads is undecided while it collects. It leaves the
//! objects of later epochs alone.
//!
//! After a recovery without a majority, an unlisted segment may be the only copy of acknowledged
//! records. It then stays until the log start offset has passed it.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use remote_log::{SegmentName, StoreError};
use runtime::{Mutant, task};

use super::bucket::Bucket;
use super::tiering::Tiering;
use crate::shard::Partition;

/// Segments that one job deletes at a time.
const DELETIONS_MAX: usize = 8;

impl Tiering<'_> {
    /// Whether the cluster may have forgotten topics and uploads that were committed.
    pub fn may_have_lost_commits(self) -> bool {
        self.shard.node.is_recovering_alone.load(Ordering::Relaxed)
            || self.shard.image().may_have_lost_topics()
    }

    pub(super) async fn collect(
        self,
        partition: &Rc<Partition>,
        leader_epoch: i32,
        bucket: &Bucket,
        dir: &str,
    ) -> Result<(), StoreError> {
        let mut garbage = Vec::new();
        for name in bucket.list(dir).await? {
            task::yield_if_needed().await;
            if !self.leads_in(partition, leader_epoch) || Mutant::RemoteOrphansStay.is_on() {
                return Ok(());
            }
            let state = partition.state.borrow();
            let is_listed = |name| state.remote.as_ref().is_some_and(|it| it.contains(name));
            let name = SegmentName::parse(&name).filter(|it| it.leader_epoch <= leader_epoch);
            let tiering = state.config.tiering;
            let is_given_up = !tiering.is_enabled && tiering.deletes_on_disable;
            let is_cautious = !is_given_up && self.may_have_lost_commits();
            let name = name.filter(|it| !is_cautious || it.end_offset <= state.earliest_offset());
            garbage.extend(name.filter(|name| !is_listed(*name)).map(|name| name.dir(dir)));
        }
        for dirs in garbage.chunks(DELETIONS_MAX) {
            for deleted in join_all(dirs.iter().map(|dir| bucket.delete_dir(dir))).await {
                deleted?;
                self.shard.metrics.remote_deleted_segments.add(1);
            }
        }
        Ok(())
    }
}
