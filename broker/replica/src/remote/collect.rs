//! Deletes from the bucket what a partition's committed state does not list: expired segments,
//! and the orphans of interrupted uploads.
//!
//! This needs no confirmation of leadership. A leader has applied everything that earlier epochs
//! will ever commit, and none of its own uploads is undecided while it collects. It leaves the
//! objects of later epochs alone.

use std::rc::Rc;

use futures_util::future::join_all;
use remote_log::{SegmentName, StoreError};
use runtime::{Mutant, task};

use super::bucket::Bucket;
use super::tiering::Tiering;
use crate::shard::Partition;

/// Segments that one job deletes at a time.
const DELETIONS_MAX: usize = 8;

impl Tiering<'_> {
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
