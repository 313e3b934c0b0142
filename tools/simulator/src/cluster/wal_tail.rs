//! Scenario: the last WAL write of a replica is corrupted after the replica acknowledged it.
//!
//! The node cannot tell that from a torn write, so it restarts with a shorter Raft log than its
//! leader remembers. The group is idle: heartbeats alone must bring the replica back.

use super::client::Client;
use super::features::Feature;
use super::partition_view::PartitionView;
use super::produce::Producer;
use super::{Cluster, TopicPartition, isr, liveness};
use crate::corruption;
use crate::shared::topic_name;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{BrokerId, FetchRequest};
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// Every replica has synced the write by then.
const REPLICATED: Duration = Duration::from_secs(1);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15);

pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::WalTail) {
        return Ok(());
    }
    isr::wait_until_full(cluster).await?;
    let mut client = Client::new(cluster);
    let at = cluster.any_partition();
    let view = PartitionView::from_leader(&mut client, &at).await;
    if view.replicas.len() < 3 || !Producer::plain(Client::new(cluster)).probe(&at).await {
        return Ok(());
    }
    let batch = cluster.ledger.borrow().get(&at).and_then(|log| log.batches.last().cloned());
    let (Some(batch), Some(&index)) = (batch, cluster.pick(&view.replicas)) else { return Ok(()) };
    sleep(REPLICATED).await;
    let node = &cluster.nodes[index];
    node.kill();
    node.ended().await;
    // The node restores the write from its staged copy. Without that only a follower can recover.
    if view.leader != Some(index) && cluster.below(3) > 0 {
        for path in node.with_disk(|disk| disk.files("/staged-")) {
            node.with_disk(|disk| disk.delete(&path)).expect("the file was just listed");
        }
    }
    if corruption::flip_in_last_write(node, batch.fingerprint(), &|bound| cluster.below(bound)) {
        cluster.corrupt_wal_tail.set(Some(index));
        cluster.mark("the last WAL write of a replica was corrupted");
    }
    sleep(Duration::from_millis(cluster.below(2_000))).await;
    cluster.start(index);
    liveness::wait_for_leaders(cluster).await?;
    let recovered = async {
        while high_watermark(&mut client, index, &at, batch.next_offset()).await.is_none() {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(RECOVERY_TIMEOUT, recovered).await.map_err(|_| {
        format!("node {index} did not recover its last write to {at:?} in {RECOVERY_TIMEOUT:?}")
    })
}

/// The replica's high watermark, if it has reached `offset`.
async fn high_watermark(
    client: &mut Client,
    node: usize,
    at: &TopicPartition,
    offset: i64,
) -> Option<i64> {
    let partition = FetchPartition::default()
        .with_partition(at.1)
        .with_current_leader_epoch(-1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1);
    let topic =
        FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let response = client.send_request(node, &request).await.ok()?;
    let partition = response.responses.first()?.partitions.first()?;
    Some(partition.high_watermark).filter(|found| partition.error_code == 0 && *found >= offset)
}
