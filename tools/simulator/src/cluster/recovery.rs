//! All nodes but one are destroyed. The survivor continues as after `millrace recover`, and empty
//! nodes join on the other machines: with new ids, or with their old configuration.
//!
//! This ends a run: a recovery breaks Raft's invariants on purpose, and the other workloads take a
//! node's id for its index.

use super::client::Client;
use super::features::Feature;
use super::liveness::{self, view};
use super::stored::Stored;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, drives, faults, isr};
use protocol::messages::MetadataResponse;
use runtime::time::{sleep, timeout};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

const REGAIN_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A new node has the id of its machine's old node plus this.
const ID_STEP: usize = 100;
/// The file that `millrace recover` writes.
const MARKER: &str = ".millrace/goes-on-alone";

pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    // With these, a machine is not new just because its one directory is gone.
    let keeps_state = drives::has_several(cluster) || cluster.has(Feature::Tiered);
    if !cluster.has(Feature::Recovery) || keeps_state {
        return Ok(());
    }
    faults::heal(cluster).await;
    liveness::wait_for_leaders(cluster).await?;
    isr::wait_until_full(cluster).await?;
    let survivor = cluster.below(cluster.plan.voters as u64) as usize;
    let metadata = Client::with_bootstrap(cluster, vec![survivor]).metadata().await;
    let partitions: usize = metadata.topics.iter().map(|topic| topic.partitions.len()).sum();
    let factors = factors_on(survivor, metadata);
    // An id is free only if no partition stays offline with a replica under it.
    let keeps_ids = factors.len() == partitions && cluster.plan.choice("old ids", 2) == 0;
    let others = || (0..cluster.nodes.len()).filter(|index| *index != survivor);
    faults::stop(cluster, &cluster.nodes[survivor]).await;
    let dir = Path::new(drives::dirs(&cluster.plan)[0]);
    for index in others() {
        cluster.nodes[index].kill();
        cluster.nodes[index].ended().await;
        cluster.nodes[index].with_disk(|disk| disk.delete(dir)).expect("the directory exists");
    }
    raft_group::observer::observe(None);
    // The survivor's WAL may still have batches of partitions that moved away from it.
    cluster.last_copies.forget(|at| !factors.contains_key(at));
    let is_kept = |at: &&TopicPartition| {
        cluster.partitions.borrow().contains(at)
            && TopicKind::of(&at.0) == TopicKind::Plain
            && !cluster.may_be_trimmed(at)
    };
    let kept = factors.keys().filter(is_kept);
    let kept: Vec<_> = kept.map(|at| (at, Stored::read(&cluster.nodes[survivor], at))).collect();

    let marked = cluster.nodes[survivor].with_disk(|disk| disk.put(dir.join(MARKER), b""));
    marked.expect("the disk has room");
    cluster.start(survivor);
    let regained = timeout(REGAIN_TIMEOUT, async {
        while !cluster.is_ready(survivor) {
            sleep(POLL_INTERVAL).await;
        }
        others().for_each(|index| match keeps_ids {
            true => cluster.start(index),
            false => cluster.start_with(index, |it| as_new_node(&it, index, survivor)),
        });
        wait_until_regained(cluster, survivor, &factors).await
    });
    let replicas = regained.await.map_err(|_| {
        format!("{REGAIN_TIMEOUT:?} after a recovery, {}", cluster.last_missing.take())
    })?;
    for node in &cluster.nodes {
        faults::stop(cluster, node).await;
    }
    for (at, before) in kept {
        for id in &replicas[at] {
            let after = Stored::read(&cluster.nodes[*id as usize % ID_STEP - 1], at).values;
            if let Some((offset, _)) = before.values.iter().find(|it| after.get(it.0) != Some(it.1))
            {
                return Err(format!("node {id} lacks offset {offset} of {at:?} after a recovery"));
            }
        }
    }
    cluster.mark("a node recovered alone, and its topics regained their replicas");
    Ok(())
}

/// The number of replicas of each partition that has one on `node`.
fn factors_on(node: usize, metadata: MetadataResponse) -> BTreeMap<TopicPartition, usize> {
    let mut factors = BTreeMap::new();
    for (topic, partitions) in view(metadata) {
        for (index, partition) in (0..).zip(partitions) {
            if partition.replicas.contains(&(node as i32 + 1)) {
                factors.insert((topic.clone(), index), partition.replicas.len());
            }
        }
    }
    factors
}

/// The config file of machine `index` for a node with a new id that finds the survivor.
fn as_new_node(properties: &str, index: usize, survivor: usize) -> String {
    let edit = |line: &str| match line.split_once('=') {
        Some(("node.id", _)) => format!("node.id={}\n", index + 1 + ID_STEP),
        Some(("controller.quorum.voters", voters)) => {
            let voter = voters.split(',').nth(survivor).and_then(|voter| voter.split_once('@'));
            format!("controller.quorum.bootstrap.servers={}\n", voter.expect("a voter").1)
        }
        _ => format!("{line}\n"),
    };
    properties.lines().map(edit).collect()
}

/// Waits until each partition has as many replicas in sync as before, and returns them.
async fn wait_until_regained(
    cluster: &Rc<Cluster>,
    survivor: usize,
    factors: &BTreeMap<TopicPartition, usize>,
) -> BTreeMap<TopicPartition, Vec<i32>> {
    let mut client = Client::with_bootstrap(cluster, vec![survivor]);
    loop {
        let mut in_sync = BTreeMap::new();
        for topic in client.metadata().await.topics {
            let name = topic.name.map(|name| name.to_string()).unwrap_or_default();
            for it in
                topic.partitions.iter().filter(|it| it.isr_nodes.len() == it.replica_nodes.len())
            {
                let nodes = Vec::from_iter(it.isr_nodes.iter().map(|id| id.0));
                in_sync.insert((name.clone(), it.partition_index), nodes);
            }
        }
        match factors.iter().find(|(at, factor)| in_sync.get(*at).map_or(0, Vec::len) < **factor) {
            None => return in_sync,
            Some((at, factor)) => {
                let now = in_sync.get(at);
                cluster.last_missing.replace(format!("{at:?} has {now:?}, not {factor} replicas"));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}
