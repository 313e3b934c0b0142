//! Check: in the end every replica has every acknowledged record in valid segments, except for
//! records that were deleted or compacted away.
//!
//! No client reads the followers for this check, so only the scrubber can find their corruption.

use super::client::Client;
use super::features::Feature;
use super::partition_view::PartitionView;
use super::stored::{self, Stored};
use super::tiered::{self, EARLIEST_LOCAL};
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, faults, isr, retention};
use crate::shared::RETRY_PAUSE;
use runtime::time::{sleep, timeout};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How much of a replica's log must be in its segments.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// The node runs: the newest records may be in its WAL only.
    Flushed,
    All,
}

struct Partition {
    at: TopicPartition,
    replicas: Vec<usize>,
    log_start: i64,
}

/// Waits until no replica has a corrupt segment or a hole.
pub async fn wait_for_repairs(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::Scrubber) {
        return Ok(());
    }
    let repaired = async {
        while let Some(defect) = first_defect(cluster, &describe(cluster).await, Extent::Flushed) {
            *cluster.last_missing.borrow_mut() = defect;
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(REPAIR_TIMEOUT, repaired).await.map_err(|_| {
        format!("not repaired within {REPAIR_TIMEOUT:?}: {}", cluster.last_missing.take())
    })
}

/// Stops all nodes, which flushes their logs, and inspects their segments.
pub async fn check(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::Complete) {
        return Ok(());
    }
    isr::wait_until_full(cluster).await?;
    wait_for_repairs(cluster).await?;
    let partitions = timeout(DESCRIBE_TIMEOUT, describe(cluster)).await;
    let partitions = partitions.map_err(|_| "a partition has no leader at the end".to_owned())?;
    for node in &cluster.nodes {
        faults::stop(cluster, node).await;
    }
    cluster.mark("all replicas were checked for completeness");
    first_defect(cluster, &partitions, Extent::All).map_or(Ok(()), Err)
}

async fn describe(cluster: &Rc<Cluster>) -> Vec<Partition> {
    let mut client = Client::new(cluster);
    let mut partitions = Vec::new();
    let all = cluster.partitions.borrow().clone();
    for at in all {
        partitions.push(loop {
            let view = PartitionView::from_leader(&mut client, &at).await;
            if let Some(log_start) = view.offset(&mut client, &at, EARLIEST_LOCAL).await {
                break Partition { at, replicas: view.replicas, log_start };
            }
            client.forget_leaders();
            sleep(RETRY_PAUSE).await;
        });
    }
    partitions
}

fn first_defect(cluster: &Cluster, partitions: &[Partition], extent: Extent) -> Option<String> {
    partitions.iter().find_map(|partition| {
        partition.replicas.iter().find_map(|node| {
            let defect = defect(cluster, partition, *node, extent)?;
            Some(format!("the replica of {:?} on node {node} {defect}", partition.at))
        })
    })
}

fn defect(cluster: &Cluster, partition: &Partition, node: usize, extent: Extent) -> Option<String> {
    let at = &partition.at;
    if !cluster.has(Feature::Scrubber) && cluster.lasting.is_corrupt(at, node) {
        return None;
    }
    let stored = Stored::read(&cluster.nodes[node], at);
    // Corruption before the log start offset needs no repair.
    if let Some(path) = stored.corrupt.as_ref().filter(|_| partition.log_start == 0) {
        return Some(format!("has the corrupt segment {}", path.display()));
    }
    let end = match extent {
        // A snapshot cuts segments between two batches, so they look valid.
        Extent::Flushed => {
            let last = stored.values.last_key_value().map_or(0, |(offset, _)| *offset);
            last.max(cluster.lasting.end_before_snapshot(at, node))
        }
        Extent::All => i64::MAX,
    };
    let kind = TopicKind::of(&at.0);
    let keyed = stored.values.iter().filter_map(|(at, value)| Some((kind.key(*value)?, *at)));
    let newest_of_key: BTreeMap<u64, i64> = keyed.collect();
    let is_present = |offset: i64, value: u64| {
        let newest = kind.key(value).and_then(|key| newest_of_key.get(&key));
        stored.values.get(&offset) == Some(&value) || newest.is_some_and(|newest| *newest > offset)
    };
    let ledger = cluster.ledger.borrow();
    let written = ledger.get(at)?;
    // Retention goes on while the nodes stop one by one, after the log start offset was read.
    let written_end = written.batches.iter().map(|batch| batch.next_offset()).max()?;
    let first_stored = stored.values.first_key_value().map_or(written_end, |(offset, _)| *offset);
    let may_have_expired = extent == Extent::All
        && kind == TopicKind::Retained
        && retention::allows(&cluster.plan, written, first_stored);
    // So does local retention, which the check of the bucket covers.
    let may_have_expired =
        may_have_expired || extent == Extent::All && tiered::is_tiered(&cluster.plan, &at.0);
    let start = partition.log_start.max(if may_have_expired { first_stored } else { 0 });
    let records = written.batches.iter().flat_map(|batch| (batch.base_offset..).zip(&batch.values));
    let mut expected = records.filter(|(offset, _)| (start..end).contains(offset));
    let (offset, value) = expected.find(|(offset, value)| !is_present(*offset, **value))?;
    let files = stored::segments(&cluster.nodes[node], at);
    let (key, offsets) = (kind.key(*value), stored.values.keys());
    Some(format!(
        "lacks offset {offset}\nits key is {key:?}; {files:?} hold the offsets {offsets:?}"
    ))
}
