//! Retires Raft groups that have no partitions.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group.

use std::rc::Rc;
use std::time::Duration;

use controller::{GroupRetirement, retire_groups};
use metadata::Image;
use runtime::time::sleep;

use crate::metadata_writer::MetadataWriter;

/// The time between two checks.
const ROUND_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// Retires unused groups; runs as long as the metadata shard.
pub(crate) async fn run_group_retirement_loop(writer: Rc<MetadataWriter>) {
    let mut retirement = GroupRetirement::default();
    loop {
        sleep(ROUND_INTERVAL).await;
        if !writer.leads_metadata() {
            retirement = GroupRetirement::default();
            continue;
        }
        let due = retirement.check(&writer.latest());
        if due.is_empty() {
            continue;
        }
        tracing::info!(groups = due.len(), "retiring raft groups without partitions");
        let end = move |image: &Image| retire_groups(image, &due);
        if let Err(error) = writer.change_metadata(end).await {
            tracing::debug!(%error, "failed to retire unused raft groups");
        }
    }
}
