//! Retires Raft groups that have no partitions.
//!
//! Every ordered replica list that ever had partitions is a group of its own, which sends
//! heartbeats and holds elections for as long as it exists. A group that no new partition would be
//! placed in ([`left_over_groups`]) is retired after two consecutive checks find it unused, so a
//! brief node outage changes nothing.
//!
//! Lives on: the metadata shard of every node; acts where that node leads the metadata group.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use metadata::{Image, MetadataRecord, RaftGroupId, left_over_groups};
use runtime::time::sleep;

use crate::metadata_writer::Change;
use crate::shard::ClusterShard;

/// The time between two checks.
const ROUND_INTERVAL: Duration = Duration::from_secs(5 * 60);

/// Retires unused groups; runs as long as the metadata shard.
pub(crate) async fn run_group_retirement_loop(shard: &Rc<ClusterShard>) {
    let mut before = BTreeSet::new();
    loop {
        sleep(ROUND_INTERVAL).await;
        if !shard.controller().leads_metadata() {
            before.clear();
            continue;
        }
        let found = BTreeSet::from_iter(left_over_groups(&shard.metadata_writer().latest()));
        let due: BTreeSet<RaftGroupId> = found.intersection(&before).copied().collect();
        before = found;
        if due.is_empty() {
            continue;
        }
        tracing::info!(groups = due.len(), "retiring raft groups without partitions");
        let end = move |image: &Image| {
            let due = left_over_groups(image).into_iter().filter(|group| due.contains(group));
            let end = |group| MetadataRecord::ChangeRaftGroup { group, voters: Vec::new() };
            Change { records: due.map(end).collect(), response: () }
        };
        if let Err(error) = shard.controller().change_metadata(end).await {
            tracing::debug!(%error, "failed to retire unused raft groups");
        }
    }
}
