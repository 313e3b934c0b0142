//! Feature `wal-rollback`: the WALs and checkpoints of all nodes are put back to a snapshot that was
//! taken while they ran. The records that were written since then must end up in strays.
//!
//! This ends a run, because it breaks Raft's invariants on purpose.

use super::client::Client;
use super::features::Feature;
use super::plan::Topic;
use super::{Cluster, TopicPartition, drives, faults, liveness, single_records};
use runtime::sim::NodeHandle;
use runtime::time::{sleep, timeout};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

const TOPIC: &str = "rolled-back";
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The other ending of a run, and the features that keep state elsewhere or move replicas unasked.
const EXCLUDING: [Feature; 4] =
    [Feature::Recovery, Feature::Drives, Feature::Tiered, Feature::Balancing];

pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::WalRollback) || EXCLUDING.into_iter().any(|it| cluster.has(it)) {
        return Ok(());
    }
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    cluster.last_missing.replace("the topic accepts no writes".to_owned());
    timeout(FINISH_TIMEOUT, roll_back(cluster))
        .await
        .map_err(|_| format!("around a rollback of all WALs, {}", cluster.last_missing.take()))?
}

async fn roll_back(cluster: &Rc<Cluster>) -> Result<(), String> {
    let configs = vec![("internal.segment.bytes", "1024".to_owned())];
    let topic = Topic { partitions: 1, replication: 3 };
    Client::new(cluster).create_configured(TOPIC, topic, configs).await?;
    write(cluster, "older", cluster.below(20)).await;
    sleep(Duration::from_millis(500 + cluster.below(2_000))).await;
    let dir = Path::new(drives::dirs(&cluster.plan)[0]).join(".millrace");
    let back_up = |node: &NodeHandle| node.with_disk(|disk| disk.back_up(&dir));
    let snapshots: Vec<_> = cluster.nodes.iter().map(back_up).collect();
    let newer = write(cluster, "newer", 1 + cluster.below(30)).await;
    stop_all(cluster).await;

    raft_group::observer::observe(None);
    for (node, snapshot) in cluster.nodes.iter().zip(&snapshots) {
        node.with_disk(|disk| disk.restore(&dir, snapshot)).expect("a directory");
    }
    faults::heal(cluster).await;
    write(cluster, "other", 1 + cluster.below(40)).await;
    if cluster.below(2) == 0 {
        // The WALs may now reach further than segments that were never looked at.
        for node in &cluster.nodes {
            node.crash(faults::any_crash(cluster));
            node.ended().await;
        }
        faults::heal(cluster).await;
        write(cluster, "later", 1).await;
    }
    // A clean stop flushes, and so truncates.
    stop_all(cluster).await;
    faults::heal(cluster).await;
    // A stray that begins with replayed records is confirmed only once the partition reaches its end.
    write(cluster, "last", newer.len() as u64).await;
    while let Some(value) = newer.iter().find(|it| !cluster.nodes.iter().any(|n| keeps(n, it))) {
        cluster.last_missing.replace(format!("no confirmed stray has the record {value}"));
        sleep(POLL_INTERVAL).await;
    }
    cluster.mark("records were kept after the WALs of all nodes were put back");
    stop_all(cluster).await;
    Ok(())
}

/// Writes `count` records, and returns their values.
async fn write(cluster: &Rc<Cluster>, label: &str, count: u64) -> Vec<String> {
    let at: TopicPartition = (TOPIC.to_owned(), 0);
    let mut client = Client::new(cluster);
    let values: Vec<String> = (0..count).map(|number| format!("{label}-{number:04}")).collect();
    for value in &values {
        single_records::write(&mut client, &at, b"key", Some(value.as_bytes())).await;
    }
    values
}

async fn stop_all(cluster: &Cluster) {
    for node in &cluster.nodes {
        faults::stop(cluster, node).await;
    }
}

/// Whether a stray that only an operator deletes has this value.
fn keeps(node: &NodeHandle, value: &str) -> bool {
    let is_confirmed = |path: &&PathBuf| !path.to_string_lossy().contains("-unconfirmed-");
    let holds = |content: &[u8]| memchr::memmem::find(content, value.as_bytes()).is_some();
    node.with_disk(|disk| {
        let files = disk.files("-stray/");
        files.iter().filter(is_confirmed).any(|path| disk.inspect(path, holds) == Some(true))
    })
}
