//! Scenarios in which every node runs out of disk space, on all its drives or on one.

use super::client::Client;
use super::coordinated::{Coordinated, REQUEST_TIMEOUT};
use super::features::Feature;
use super::partition_view::PartitionView;
use super::plan::{Client as Kind, SMALL_VOLUME_BYTES};
use super::progress::{self, Trouble};
use super::topic_kind::TopicKind;
use super::topics;
use super::{Cluster, bulk, drives, faults, isr, liveness};
use crate::requests;
use crate::shared::text;
use protocol::StrBytes;
use protocol::messages::OffsetCommitResponse;
use runtime::time::{sleep, timeout};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

const OPERATION_TIMEOUT: Duration = Duration::from_secs(15);
/// Every node has measured its free space by then.
const NOTICED: Duration = Duration::from_secs(3);
const OBSERVATION: Duration = Duration::from_secs(8);
/// A group may return to its preferred leader, and that transfer may need a second election.
const LEADER_CHANGES_MAX: i32 = 2;
/// Makes a commit as large as that of a group with a hundred partitions.
const COMMIT_METADATA_BYTES: usize = 4_000;

/// Leaves `free_bytes` on all drives of a node, or in half of the runs with several only on `drive`.
pub fn fill(cluster: &Cluster, index: usize, drive: impl Fn() -> &'static str, free_bytes: u64) {
    let node = &cluster.nodes[index];
    if !drives::has_several(cluster) || cluster.plan.choice("one full drive", 2) == 0 {
        return node.with_disk(|disk| disk.faults_mut().capacity = disk.used() + free_bytes);
    }
    cluster.mark("one of several drives was full");
    let dir = Path::new(drive());
    node.with_disk(|disk| {
        let bytes = disk.used_below(dir) + free_bytes;
        let volume = disk.faults_mut().volumes.iter_mut().find(|(path, _)| path == dir);
        volume.expect("each drive is a volume").1 = bytes;
    });
}

/// Another program fills all disks: deletions, offset commits and elections still work, and
/// leadership stays where it is.
pub async fn fill_from_outside(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::FullDisks) || cluster.has(Feature::SmallVolume) {
        return Ok(());
    }
    let at = bulk::partitions(cluster).remove(0);
    if !bulk::write(cluster, &at, 1, OPERATION_TIMEOUT).await {
        return Err(format!("{at:?} accepts no write after healing"));
    }
    commit(cluster).await?;
    isr::wait_until_full(cluster).await?;
    let reserve = cluster.plan.reserve_bytes();
    let free_bytes = [reserve / 5, reserve * 3 / 4][cluster.below(2) as usize];
    for index in 0..cluster.nodes.len() {
        fill(cluster, index, || drives::drive_of(cluster, index, &at), free_bytes);
    }
    sleep(NOTICED).await;
    let mut client = Client::new(cluster);
    let mut view = async || {
        let view = timeout(OPERATION_TIMEOUT, PartitionView::from_leader(&mut client, &at)).await;
        view.map_err(|_| format!("{at:?} has no leader on full disks"))
    };
    let before = view().await?;
    sleep(OBSERVATION).await;
    let after = view().await?;
    let changes = after.leader_epoch - before.leader_epoch;
    if changes > LEADER_CHANGES_MAX {
        return Err(format!("{at:?} changed its leader {changes} times on full disks"));
    }
    if !cluster.with(Kind::Voters) {
        after.leader.into_iter().for_each(|leader| cluster.nodes[leader].kill());
    }
    match timeout(OPERATION_TIMEOUT, topics::delete_before(&mut client, &at, 1)).await {
        Ok(Ok(_)) => commit(cluster).await?,
        failure => return Err(format!("DeleteRecords failed on full disks: {failure:?}")),
    }
    cluster.mark("records were deleted and offsets committed on full disks");
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    progress::check(cluster, &Trouble::default()).await;
    Ok(())
}

async fn commit(cluster: &Rc<Cluster>) -> Result<(), String> {
    const GROUP: &str = "full-disks";
    let mut group = Coordinated::new(cluster, GROUP);
    let mut request = requests::commit(GROUP, -1, &StrBytes::default(), &("t0".to_owned(), 0), 0);
    let metadata = text(&"m".repeat(COMMIT_METADATA_BYTES));
    request.topics[0].partitions[0].committed_metadata = Some(metadata);
    let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
    let committed = async {
        loop {
            if let Some(result) =
                group.send_request(&request, REQUEST_TIMEOUT, code).await.transpose()
            {
                return result.map(drop);
            }
        }
    };
    match timeout(OPERATION_TIMEOUT, committed).await {
        Ok(Ok(())) => Ok(()),
        failure => Err(format!("an offset commit failed around full disks: {failure:?}")),
    }
}

/// A producer fills the small volumes; once its topic is deleted, writes are accepted again.
pub async fn fill_by_producing(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::SmallVolume) {
        return Ok(());
    }
    let at = bulk::partitions(cluster).remove(0);
    if bulk::write(cluster, &at, SMALL_VOLUME_BYTES as usize, NOTICED).await {
        return Err(format!("{at:?} accepted more than its volumes hold"));
    }
    let mut client = Client::new(cluster);
    let deleted = topics::delete(&mut client, TopicKind::Bulk.name());
    match timeout(OPERATION_TIMEOUT, deleted).await {
        Ok(Ok(())) => cluster.mark("a topic that had filled its volumes was deleted"),
        failure => return Err(format!("DeleteTopics failed on full volumes: {failure:?}")),
    }
    progress::check(cluster, &Trouble::default()).await;
    Ok(())
}
