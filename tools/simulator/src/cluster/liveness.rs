//! Liveness checks after healing: leaders are elected promptly, every acknowledged record is
//! readable, all nodes have the same metadata, and no deleted files remain.

use super::client::Client;
use super::consume::Reader;
use super::plan::Client as Kind;
use super::{Cluster, Feature, TopicPartition, faults, produce, reassign, voters};
use protocol::messages::{MetadataRequest, MetadataResponse};
use runtime::time::{Instant, sleep, timeout};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Every node must be ready within this time after the last fault.
const READY: Duration = Duration::from_secs(30);
/// Within this further time, all nodes must report the same leader for every partition.
const LEADERS: Duration = Duration::from_secs(3);
/// All acknowledged records must be read within this time.
const READ: Duration = Duration::from_secs(10);
/// All reassignments must end within this time; one whose seal was aborted backs off first.
const REASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(70);
/// All nodes must have the same metadata within this time.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// The files of deleted partitions must be gone within this time.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits until every node is ready and all report the same leader for every partition.
///
/// A node that was isolated reports the old leader until it learns of the new one, and may briefly
/// serve consumers up to its stale high watermark. Reads during that time prove nothing about
/// acknowledged records.
pub async fn wait_for_leaders(cluster: &Rc<Cluster>) -> Result<(), String> {
    let ready = async {
        while !(0..cluster.nodes.len()).all(|index| cluster.is_ready(index)) {
            sleep(POLL_INTERVAL).await;
        }
    };
    let began = Instant::now();
    if timeout(READY, ready).await.is_err() {
        let waiting = (0..cluster.nodes.len()).filter(|index| !cluster.is_ready(*index));
        let waiting: Vec<usize> = waiting.collect();
        return Err(format!("nodes {waiting:?} do not serve {READY:?} after healing"));
    }
    let took = began.elapsed();
    let mut client = Client::new(cluster);
    let led = async {
        loop {
            let mut missing = None;
            let mut named = BTreeMap::new();
            for node in 0..cluster.nodes.len() {
                let response =
                    client.send_request(node, &MetadataRequest::default().with_topics(None)).await;
                missing = missing.or(match response {
                    Ok(response) => leaderless(cluster, &response, &mut named),
                    Err(_) => Some(format!("node {node} did not respond")),
                });
            }
            match missing {
                None => return,
                Some(what) => *cluster.last_missing.borrow_mut() = what,
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    match timeout(LEADERS, led).await {
        Ok(()) => Ok(()),
        Err(_) => {
            let what = cluster.last_missing.take();
            Err(format!("{what} {LEADERS:?} after all nodes served ({took:?} after healing)"))
        }
    }
}

/// Describes a partition that has no leader in this response, or whose leader or epoch differs from
/// what other nodes have `named`.
fn leaderless(
    cluster: &Cluster,
    response: &MetadataResponse,
    named: &mut BTreeMap<TopicPartition, (i32, i32)>,
) -> Option<String> {
    for (name, index) in cluster.partitions.borrow().iter() {
        let topic = response.topics.iter().find(|topic| {
            topic.name.as_ref().is_some_and(|known| known.0.as_str() == name.as_str())
        });
        let found = topic.and_then(|topic| {
            topic.partitions.iter().find(|partition| partition.partition_index == *index)
        });
        let Some(leader) = found.filter(|partition| partition.leader_id.0 >= 0) else {
            return Some(format!("{name}-{index} has no leader"));
        };
        let leader = (leader.leader_id.0, leader.leader_epoch);
        let first = *named.entry((name.clone(), *index)).or_insert(leader);
        if first != leader {
            return Some(format!("{name}-{index} is led by {first:?} and by {leader:?}"));
        }
    }
    None
}

/// Reads everything once more.
pub async fn read_everything(cluster: &Rc<Cluster>) -> Result<(), String> {
    let mut reader = Reader::new(cluster);
    // Small fetches reach more code, but on the slowest network their round trips alone can take
    // longer than the deadline, which is meant for the nodes.
    reader.full_fetches_from = Some(Instant::now() + READ / 2);
    let read = timeout(READ, reader.read_to_the_end()).await;
    let reached = reader.positions();
    read.map_err(|_| format!("the last read did not end within {READ:?}: it reached {reached:?}"))?;
    cluster.history.borrow_mut().read_to_the_end_by(reader.process());
    Ok(())
}

/// Resends every producer's last batch to each partition; the leader must return its original
/// offset.
pub async fn check_last_batches(cluster: &Rc<Cluster>) -> Result<(), String> {
    let repeated = timeout(READ, produce::repeat_last(cluster)).await;
    repeated.map_err(|_| format!("resent batches got no response in {READ:?}"))
}

/// Restarts each node in turn so that leadership moves, and repeats the checks.
pub async fn rolling_restart(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.plan.has_rolling_restart() {
        return Ok(());
    }
    for index in 0..cluster.nodes.len() {
        faults::end_for_a_while(cluster, index).await;
        wait_for_leaders(cluster).await?;
        check_last_batches(cluster).await?;
    }
    cluster.mark("all nodes restarted in turn");
    read_everything(cluster).await
}

/// Waits until no reassignment is in progress.
pub async fn wait_for_reassignments(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.with(Kind::Reassigner) && !cluster.has(Feature::Balancing) {
        return Ok(());
    }
    let mut client = Client::new(cluster);
    let arrived = async {
        for node in 0..cluster.nodes.len() {
            while let Some(what) = reassign::first_in_progress(&mut client, node)
                .await
                .or_else(|| super::classes::first_change(cluster))
            {
                *cluster.last_missing.borrow_mut() = format!("node {node}: {what}");
                sleep(POLL_INTERVAL).await;
            }
        }
    };
    timeout(REASSIGNMENT_TIMEOUT, arrived).await.map_err(|_| {
        let what = cluster.last_missing.take();
        format!("{what} {REASSIGNMENT_TIMEOUT:?} after everything was read")
    })
}

/// Checks that all nodes report the same topics and leaders, and keep no files of removed replicas.
pub async fn nodes_agree(cluster: &Rc<Cluster>) -> Result<(), String> {
    let mut client = Client::new(cluster);
    let agreed = async {
        loop {
            let Some(difference) = difference(cluster, &mut client).await else { return };
            *cluster.last_missing.borrow_mut() = difference;
            sleep(POLL_INTERVAL).await;
        }
    };
    if timeout(AGREEMENT_TIMEOUT, agreed).await.is_err() {
        return Err(format!("{} {AGREEMENT_TIMEOUT:?} after healing", cluster.last_missing.take()));
    }
    sleep(CLEANUP_TIMEOUT).await;
    for (index, node) in cluster.nodes.iter().enumerate() {
        for left_over in ["removed-", "-delete/"] {
            let found = node.with_disk(|disk| disk.files(left_over));
            if let Some(path) = found.first() {
                let path = path.display();
                cluster.violation(format!("node {index}: {path} was deleted but still exists"));
            }
        }
        let known = view(client.metadata().await);
        for path in node.with_disk(|disk| disk.files("-stray/")) {
            // A failed drive or an extent may leave records that a node cannot prove obsolete, and a
            // power cut may take records of the `memory` topic from every WAL.
            let may_be_lost = path.to_string_lossy().contains("/memory-")
                && !cluster.has(Feature::ProcessCrashes);
            // On a single node, only a log that still exists and mixes extents with other
            // batches does.
            let may_be_extent = match cluster.plan.is_standalone() {
                true => {
                    cluster.plan.extent_bytes_min > Some(1)
                        && !path.to_string_lossy().contains("/churn")
                }
                false => cluster.has(Feature::Extents),
            };
            match cluster.has(Feature::Drives) || may_be_extent || may_be_lost {
                true => cluster.mark("a node kept a stray file"),
                false => cluster.violation(format!("node {index} kept {}", path.display())),
            }
        }
        let id = index as i32 + 1;
        for path in node.with_disk(|disk| disk.files("/data/")) {
            let Some((topic, partition)) = partition_of(&path) else { continue };
            let path = path.display();
            match known
                .get(topic)
                .map(|reported| reported.iter().find(|reported| reported.index == partition))
            {
                None => cluster.violation(format!("node {index}: {path} belongs to no topic")),
                Some(reported)
                    if reported.is_none_or(|reported| !reported.replicas.contains(&id)) =>
                {
                    cluster.violation(format!("node {index}: {path} belongs to other nodes"));
                }
                Some(_) => {}
            }
        }
    }
    Ok(())
}

/// The partition whose directory contains this file.
pub fn partition_of(path: &std::path::Path) -> Option<(&str, i32)> {
    let dir = path.parent()?.file_name()?.to_str()?;
    let (topic, index) = dir.rsplit_once('-')?;
    Some((topic, index.parse().ok()?)).filter(|(topic, _)| *topic != "wal")
}

/// One partition in a node's Metadata response.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionInfo {
    pub index: i32,
    leader: i32,
    pub epoch: i32,
    pub replicas: Vec<i32>,
}

type View = BTreeMap<String, Vec<PartitionInfo>>;

async fn difference(cluster: &Cluster, client: &mut Client) -> Option<String> {
    let mut first: Option<View> = None;
    for node in 0..cluster.nodes.len() {
        let response =
            client.send_request(node, &MetadataRequest::default().with_topics(None)).await;
        let Ok(response) = response else { return Some(format!("node {node} did not respond")) };
        if cluster.with(Kind::Voters) && voters::describe(client, node).await.is_err() {
            return Some(format!("node {node} does not know the metadata leader"));
        }
        let view = view(response);
        for (topic, there) in cluster.expected.borrow().iter() {
            if view.contains_key(topic) != *there {
                let what =
                    if *there { "was created but is missing" } else { "was deleted but exists" };
                return Some(format!("node {node}: topic {topic} {what}"));
            }
        }
        match &first {
            None => first = Some(view),
            Some(first) if *first != view => {
                return Some(format!("node {node} knows {view:?}, node 0 {first:?}"));
            }
            Some(_) => {}
        }
    }
    None
}

/// The partitions of all topics, by name.
pub fn view(response: MetadataResponse) -> View {
    let mut view = View::new();
    for topic in response.topics {
        let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
        let partitions = topic.partitions.into_iter();
        let reported = partitions.map(|at| PartitionInfo {
            index: at.partition_index,
            leader: at.leader_id.0,
            epoch: at.leader_epoch,
            replicas: at.replica_nodes.iter().map(|node| node.0).collect(),
        });
        let mut reported: Vec<_> = reported.collect();
        reported.sort_unstable();
        view.insert(name, reported);
    }
    view
}
