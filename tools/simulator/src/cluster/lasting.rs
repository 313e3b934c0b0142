//! Faults of one replica that outlast their round: corruption that nobody undoes, and a partition
//! whose files cannot be written until the run heals.
//!
//! All of them hit the plan's weak node, so every record keeps a valid copy on another node.

use super::client::Client;
use super::partition_view::PartitionView;
use super::topic_kind::TopicKind;
use super::{Cluster, Feature, TopicPartition, bulk, corrupt_batches, drives, stored};
use crate::corruption;
use runtime::sim::{DiskOperation, FaultRule};
use runtime::time::{Instant, timeout};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::rc::Rc;
use std::time::Duration;

const STALL_TIMEOUT: Duration = Duration::from_secs(4);

type Replicas = RefCell<BTreeSet<(TopicPartition, usize)>>;

/// The replicas that lasting faults have hit.
#[derive(Default)]
pub struct Lasting {
    corrupt: Replicas,
    failing: Replicas,
    without_drive: Replicas,
    /// The replicas that have started without their drive amid extents, until their partition is
    /// seen to accept a write.
    lost_runs: Replicas,
    /// Where the segments of replicas ended before their drive was put back to a snapshot.
    ends_before_snapshot: RefCell<BTreeMap<(TopicPartition, usize), i64>>,
    /// Partitions whose only replica has had read errors, with the time at which those ended.
    unreadable: RefCell<BTreeMap<TopicPartition, Option<Instant>>>,
}

impl Lasting {
    pub fn note_corrupt(&self, at: &TopicPartition, node: usize) {
        self.corrupt.borrow_mut().insert((at.clone(), node));
    }

    /// Notes a replica whose drive is about to be put back to a snapshot.
    pub fn note_snapshot(&self, at: &TopicPartition, node: usize, end: i64) {
        self.note_corrupt(at, node);
        self.ends_before_snapshot.borrow_mut().insert((at.clone(), node), end);
    }

    /// The end that the replica's segments must reach again; 0 if its drive was not put back.
    pub fn end_before_snapshot(&self, at: &TopicPartition, node: usize) -> i64 {
        self.ends_before_snapshot.borrow().get(&(at.clone(), node)).copied().unwrap_or(0)
    }

    /// Sets the replicas whose drive is out on a node that is otherwise healthy.
    pub fn set_without_drive(&self, replicas: Vec<(TopicPartition, usize)>) {
        self.without_drive.replace(replicas.into_iter().collect());
    }

    pub fn note_lost_runs(&self, replicas: &[(TopicPartition, usize)]) {
        self.lost_runs.borrow_mut().extend(replicas.iter().cloned());
    }

    pub fn note_write(&self, at: &TopicPartition) {
        self.lost_runs.borrow_mut().retain(|(partition, _)| partition != at);
    }

    pub fn has_lost_runs(&self, at: &TopicPartition, node: usize) -> bool {
        self.lost_runs.borrow().contains(&(at.clone(), node))
    }

    /// Whether the replica was ever corrupted.
    pub fn is_corrupt(&self, at: &TopicPartition, node: usize) -> bool {
        self.corrupt.borrow().contains(&(at.clone(), node))
    }

    /// Whether the partition's only replica had read errors at most this long ago.
    pub fn was_unreadable_within(&self, at: &TopicPartition, time: Duration) -> bool {
        self.unreadable.borrow().get(at).is_some_and(|end| end.is_none_or(|it| it.elapsed() < time))
    }

    /// Whether the replica cannot be counted towards its partition's majority.
    pub fn is_impaired(&self, at: &TopicPartition, node: usize) -> bool {
        let all = [&self.corrupt, &self.failing, &self.without_drive];
        all.iter().any(|replicas| replicas.borrow().contains(&(at.clone(), node)))
    }
}

/// Corrupts one of the weak node's replicas, preferring the compacted topic.
pub fn corrupt_any(cluster: &Cluster) {
    let node = &cluster.nodes[cluster.plan.weak_node()];
    let mut candidates = cluster.partitions.borrow().clone();
    candidates
        .retain(|at| cluster.plan.is_replicated(at) && !stored::segments(node, at).is_empty());
    let is_compacted = |at: &TopicPartition| TopicKind::of(&at.0) == TopicKind::Compacted;
    if candidates.iter().any(is_compacted) && cluster.below(2) == 0 {
        candidates.retain(is_compacted);
    }
    if let Some(at) = cluster.pick(&candidates) {
        corrupt(cluster, at);
    }
}

/// Flips a bit in the weak node's replica, or removes a segment between its first and its last.
pub fn corrupt(cluster: &Cluster, at: &TopicPartition) {
    let index = cluster.plan.weak_node();
    let inject = || corrupt_replica(cluster, at, index);
    corrupt_batches::record(cluster, index, std::slice::from_ref(at), inject);
}

fn corrupt_replica(cluster: &Cluster, at: &TopicPartition, index: usize) {
    let node = &cluster.nodes[index];
    let files = stored::segments(node, at);
    let middle = files.get(1..files.len().saturating_sub(1)).unwrap_or_default();
    match cluster.pick(middle).filter(|_| cluster.below(2) == 0) {
        Some(path) => {
            node.with_disk(|disk| disk.delete(path)).expect("the segment was just listed");
            cluster.mark("a middle segment vanished");
        }
        None => match corruption::flip_a_batch_of(node, &files, &|bound| cluster.below(bound)) {
            Some(_) => cluster.mark("a bit flipped in a segment and stayed"),
            None => return,
        },
    }
    cluster.lasting.note_corrupt(at, index);
}

/// Makes a partition's files fail on the weak node. If it is a bulk partition, then writes more to
/// it than the node can keep in memory.
pub async fn fail_partition(cluster: &Rc<Cluster>) {
    let index = cluster.plan.weak_node();
    let is_bulk = cluster.below(2) == 0;
    let at = match is_bulk {
        true => timeout(STALL_TIMEOUT, bulk_partition_led_by(cluster, index)).await.ok().flatten(),
        false => Some(cluster.any_partition()),
    };
    let Some(at) = at else { return };
    let mut operations = vec![DiskOperation::Write, DiskOperation::Name];
    let mut error = ErrorKind::PermissionDenied;
    // A node with one drive does not start while it cannot read batches that its WAL refers to.
    if cluster.below(3) == 0 && (!cluster.has(Feature::Extents) || drives::has_several(cluster)) {
        operations.push(DiskOperation::Read);
        error = ErrorKind::Other;
        if cluster.plan.all_topics().iter().any(|(name, it)| *name == at.0 && it.replication == 1) {
            cluster.lasting.unreadable.borrow_mut().insert(at.clone(), None);
        }
        // A failed sync of the whole file system stops the node.
        operations.extend((!cluster.plan.syncs_file_system()).then_some(DiskOperation::Sync));
    }
    for operation in operations {
        let rule = FaultRule { path: format!("/{}-{}/", at.0, at.1), operation, error, times: 1 };
        cluster.nodes[index].with_disk(|disk| disk.faults_mut().permanent.push(rule));
    }
    cluster.lasting.failing.borrow_mut().insert((at.clone(), index));
    cluster.mark("the files of a partition failed");
    let bytes = 2 * cluster.plan.tail_cache_bytes as usize;
    if is_bulk && bulk::write(cluster, &at, bytes, STALL_TIMEOUT).await {
        cluster.mark("a partition with a failed replica accepted more than a tail cache");
    }
}

async fn bulk_partition_led_by(cluster: &Rc<Cluster>, node: usize) -> Option<TopicPartition> {
    let mut client = Client::new(cluster);
    let mut followed = None;
    for at in bulk::partitions(cluster) {
        let view = PartitionView::from_leader(&mut client, &at).await;
        if view.leader == Some(node) {
            return Some(at);
        }
        followed = followed.or(view.replicas.contains(&node).then_some(at));
    }
    followed
}

/// Failing paths work again.
pub fn heal(cluster: &Cluster) {
    for (_, node) in cluster.lasting.failing.take() {
        cluster.nodes[node].with_disk(|disk| disk.faults_mut().permanent.clear());
    }
    for end in cluster.lasting.unreadable.borrow_mut().values_mut() {
        end.get_or_insert_with(Instant::now);
    }
}
