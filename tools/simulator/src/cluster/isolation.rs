//! A replica of an idle partition is cut off from its peers, but not from its consumers.
//!
//! The other clients of a run pick a random node for each Metadata request, which hides a node that
//! holds on to them. The consumer here behaves like Kafka's: it asks one node for as long as the
//! connection lasts.

use super::client::Client;
use super::features::Feature;
use super::partition_view::{LATEST, PartitionView};
use super::produce::Producer;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, faults, isr, liveness, voters};
use crate::shared::{RETRY_PAUSE, topic_name};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::{BrokerId, FetchRequest};
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// Two of the longest election timeouts.
const REJECTION_TIMEOUT: Duration = Duration::from_secs(2);
const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
const SETUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Only a wake-up ends such a fetch in time.
const LONG_WAIT_MS: i32 = 60_000;

/// Runs in a cluster without other clients.
pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    // The balancer may seal the partition for a move that needs the node.
    if !cluster.has(Feature::Isolation) || cluster.has(Feature::Balancing) {
        return Ok(());
    }
    let mut partitions = cluster.partitions.borrow().clone();
    partitions.retain(|at| TopicKind::of(&at.0) == TopicKind::Plain);
    let Some(at) = cluster.pick(&partitions) else { return Ok(()) };
    isr::wait_until_full(cluster).await?;
    let chosen = timeout(SETUP_TIMEOUT, choose_node(cluster, at)).await;
    let chosen = chosen.map_err(|_| format!("{at:?} has no leader before the isolation"))?;
    let Some((node, end)) = chosen else { return Ok(()) };

    faults::isolate(cluster, node);
    let (began, mut client) = (Instant::now(), Client::new(cluster));
    let writer = spawn(Class::Latency, write_without(cluster.clone(), node, at.clone()));
    let rejected = async {
        while fetch(&mut client, node, at, end, LONG_WAIT_MS)
            .await
            .is_none_or(|it| it.error_code == 0)
        {
            sleep(RETRY_PAUSE).await;
        }
    };
    timeout(REJECTION_TIMEOUT, rejected).await.map_err(|_| {
        format!("node {node} holds a fetch of {at:?} {REJECTION_TIMEOUT:?} after it was cut off")
    })?;
    let left = RESUME_TIMEOUT.saturating_sub(began.elapsed());
    timeout(left, consume(&mut client, node, at, end)).await.map_err(|_| {
        format!(
            "a consumer of {at:?} got nothing for {RESUME_TIMEOUT:?} after node {node} was cut off"
        )
    })?;
    cluster.mark("a consumer left a node that was cut off");
    faults::clear_faults(cluster);
    timeout(SETUP_TIMEOUT, writer).await.map_err(|_| format!("{at:?} accepted no write"))?;
    liveness::wait_for_leaders(cluster).await
}

/// A replica without which both the partition and the metadata have a majority, and the end offset.
async fn choose_node(cluster: &Rc<Cluster>, at: &TopicPartition) -> Option<(usize, i64)> {
    let mut client = Client::new(cluster);
    loop {
        let view = PartitionView::from_leader(&mut client, at).await;
        let node =
            if cluster.below(2) == 0 { view.leader? } else { *cluster.pick(&view.replicas)? };
        let end = view.offset(&mut client, at, LATEST).await;
        if let (Some(end), Ok(quorum)) = (end, voters::describe(&mut client, node).await) {
            let voters = &quorum.current_voters;
            let others = voters.iter().filter(|it| it.replica_id.0 as usize != node + 1).count();
            return (view.replicas.len() >= 3 && 2 * others > voters.len()).then_some((node, end));
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn write_without(cluster: Rc<Cluster>, node: usize, at: TopicPartition) {
    let others: Vec<usize> = (0..cluster.nodes.len()).filter(|other| *other != node).collect();
    while !Producer::plain(Client::with_bootstrap(&cluster, others.clone())).probe(&at).await {
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns once it has read a record at `offset`. It begins by asking node `asked` for the leader.
async fn consume(client: &mut Client, mut asked: usize, at: &TopicPartition, offset: i64) {
    loop {
        match PartitionView::from_node(client, asked, at).await.map(|view| view.leader) {
            None => asked = (asked + 1) % client.cluster.nodes.len(),
            Some(None) => {}
            Some(Some(leader)) => {
                let records =
                    fetch(client, leader, at, offset, 500).await.and_then(|it| it.records);
                if records.is_some_and(|records| !records.is_empty()) {
                    return;
                }
            }
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn fetch(
    client: &mut Client,
    node: usize,
    at: &TopicPartition,
    offset: i64,
    wait_ms: i32,
) -> Option<PartitionData> {
    let partition = FetchPartition::default()
        .with_partition(at.1)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1);
    let topic =
        FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    client.send_request(node, &request).await.ok()?.responses.pop()?.partitions.pop()
}
