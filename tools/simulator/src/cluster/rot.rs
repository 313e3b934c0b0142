//! Scenario after healing, in some seeds: bits flip in the segments of a partition's preferred
//! leader, or segments vanish, and the simulator does not undo it.
//!
//! Consumers must notice nothing, and the node must repair its files, even if it crashes meanwhile.

use super::client::Client;
use super::consume::Reader;
use super::stored::segments;
use super::{Cluster, TopicPartition, faults, liveness};
use crate::corruption;
use runtime::sim::NodeHandle;
use runtime::time::{sleep, timeout};
use std::rc::Rc;
use std::time::Duration;

/// Segments that are read must be repaired within this time.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub async fn one_replica_rots(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.plan.one_rots() {
        return Ok(());
    }
    let at = cluster.any_partition();
    let Some(index) = first_of_several(cluster, &at).await else { return Ok(()) };
    let (node, below) = (&cluster.nodes[index], |bound| cluster.below(bound));
    // A clean shutdown flushes all records to segments.
    faults::stop(cluster, node).await;
    let was_corrupted = corrupt_replica(cluster, node, &at);
    cluster.lasting.note_corrupt(&at, index);
    cluster.start(index);
    liveness::wait_for_leaders(cluster).await?;
    if below(2) == 0 {
        node.crash_at_disk_operation(1 + below(120), faults::any_crash(cluster));
        Reader::new(cluster).read_replica(&at, index).await;
        if timeout(POLL_INTERVAL, node.ended()).await.is_ok() {
            cluster.mark("a node crashed during a segment repair");
        }
        node.power_cut();
        faults::heal(cluster).await;
        liveness::wait_for_leaders(cluster).await?;
    }
    // Give the node time to regain leadership.
    sleep(Duration::from_millis(below(8_000))).await;
    liveness::read_everything(cluster).await?;
    // Records before the log start offset are never read, so their corruption goes undetected.
    if !was_corrupted
        || cluster.may_be_trimmed(&at)
        || super::tiered::is_tiered(&cluster.plan, &at.0)
    {
        return Ok(());
    }
    let repaired = async {
        loop {
            Reader::new(cluster).read_replica(&at, index).await;
            sleep(POLL_INTERVAL).await;
            if is_valid(node, &at) {
                break;
            }
        }
    };
    let stays = |_| format!("node {index} has not repaired {at:?} within {REPAIR_TIMEOUT:?}");
    timeout(REPAIR_TIMEOUT, repaired).await.map_err(stays)?;
    cluster.mark("a corrupt segment was repaired");
    Reader::new(cluster).read_replica(&at, index).await;
    Ok(())
}

/// Corrupts or deletes segments; returns whether the replica was affected.
fn corrupt_replica(cluster: &Cluster, node: &NodeHandle, at: &TopicPartition) -> bool {
    let (files, below) = (segments(node, at), |bound| cluster.below(bound));
    let Some(dir) = files.first().and_then(|first| first.parent()) else { return false };
    let gone = match below(4) {
        0 => vec![dir.to_owned()],
        1 => files[..=below(files.len() as u64) as usize].to_vec(),
        _ => {
            for _ in 0..1 + below(3) {
                let _stays = corruption::flip_a_batch_of(node, &files, &below);
            }
            return !is_valid(node, at);
        }
    };
    for path in gone {
        node.with_disk(|disk| disk.delete(&path)).expect("the path was just listed");
    }
    cluster.mark("segments of a replica vanished");
    true
}

/// The first replica of a partition that has more than one.
async fn first_of_several(cluster: &Rc<Cluster>, at: &TopicPartition) -> Option<usize> {
    let known = liveness::view(Client::new(cluster).metadata().await);
    let replicas = &known.get(&at.0)?.iter().find(|reported| reported.index == at.1)?.replicas;
    (replicas.len() > 1).then(|| replicas[0] as usize - 1)
}

fn is_valid(node: &NodeHandle, at: &TopicPartition) -> bool {
    segments(node, at).iter().all(|path| {
        let content = node.with_disk(|disk| disk.read(path)).unwrap_or_default();
        record::batches(&content).all(|batch| batch.is_ok_and(|batch| batch.verify_crc().is_ok()))
    })
}
