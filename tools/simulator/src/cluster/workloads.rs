//! Starts the clients and monitors that a run's features add.

use super::features::Feature;
use super::produce::Producer;
use super::topic_kind::TopicKind;
use super::{Cluster, TopicPartition, isr, modern, retention, share, transactions, watermarks};
use runtime::task::{Class, Task, spawn};
use runtime::time::sleep;
use std::rc::Rc;
use std::time::Duration;

/// Writes of the producer that each added topic has.
const WRITES_MAX: u64 = 150;
/// It also stops after about so many bytes, which bounds the cost of a run.
const BYTES_MAX: u64 = 1 << 20;
/// Producers that come and go where their number is bounded.
const SHORT_LIVED_PRODUCERS: u64 = 12;
/// Partitions of the base topics that are monitored.
const MONITORED_MAX: usize = 2;

/// The tasks end when the run is quiet.
pub fn start_clients(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let kinds = TopicKind::added(&cluster.plan).map(|(kind, _)| kind);
    let written = kinds.filter(|kind| *kind != TopicKind::Bulk);
    let mut tasks: Vec<_> =
        written.map(|kind| spawn(Class::Latency, produce_to(cluster.clone(), kind))).collect();
    if cluster.has(Feature::ModernGroups) {
        tasks.push(spawn(Class::Latency, modern::run(cluster.clone())));
    }
    if cluster.has(Feature::Balancing) {
        tasks.push(spawn(Class::Latency, super::balancing::run(cluster.clone())));
    }
    if cluster.has(Feature::PlannedWork) {
        tasks.push(spawn(Class::Latency, super::planned_work::run(cluster.clone())));
    }
    if cluster.has(Feature::Classes) && cluster.with(super::plan::Client::Reassigner) {
        tasks.push(spawn(Class::Latency, super::classes::change(cluster.clone())));
    }
    if super::drives::has_several(cluster) {
        tasks.push(spawn(Class::Latency, super::drives::request_moves(cluster.clone())));
    }
    if cluster.has(Feature::Retention) {
        tasks.push(spawn(Class::Latency, retention::change_limit(cluster.clone())));
    }
    if cluster.has(Feature::TopicCopy) {
        tasks.push(spawn(Class::Latency, super::topic_copy::run(cluster.clone())));
    }
    if cluster.has(Feature::ShareGroup) {
        tasks.push(spawn(Class::Latency, share::run(cluster.clone())));
    }
    if cluster.has(Feature::Registry) {
        tasks.push(spawn(Class::Latency, super::registry::run(cluster.clone())));
    }
    if cluster.has(Feature::Tiered) {
        tasks.push(spawn(Class::Latency, super::tiered::disturb(cluster.clone())));
    }
    if cluster.has(Feature::ProducerBound) {
        tasks.push(spawn(Class::Latency, short_lived_producers(cluster.clone())));
    }
    if cluster.has(Feature::FetchSessions) {
        let consume = |node| super::session_consumer::consume(cluster.clone(), node);
        tasks.extend((0..cluster.nodes.len()).map(|node| spawn(Class::Latency, consume(node))));
    }
    tasks.extend(super::link::start(cluster));
    tasks.extend(transactions::start_clients(cluster));
    tasks.extend(super::polling::start_clients(cluster));
    tasks
}

/// The tasks run until they are dropped.
pub fn monitor_watermarks(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let mut partitions = partitions_of(cluster, TopicKind::Plain);
    partitions.truncate(MONITORED_MAX);
    for kind in [TopicKind::Retained, TopicKind::Compacted, TopicKind::Memory, TopicKind::Tiered] {
        partitions.extend(partitions_of(cluster, kind));
    }
    partitions.retain(|_| cluster.has(Feature::Watermarks));
    let start = |at| spawn(Class::Latency, watermarks::monitor(cluster.clone(), at));
    partitions.into_iter().map(start).collect()
}

/// The tasks run until they are dropped. Retention and compaction would remove the evidence.
pub fn monitor_isr(cluster: &Rc<Cluster>) -> Vec<Task<()>> {
    let mut partitions = partitions_of(cluster, TopicKind::Plain);
    partitions.truncate(MONITORED_MAX);
    partitions.extend(partitions_of(cluster, TopicKind::Memory));
    partitions.retain(|_| cluster.has(Feature::Isr));
    let start = |at| spawn(Class::Latency, isr::monitor(cluster.clone(), at));
    partitions.into_iter().map(start).collect()
}

fn partitions_of(cluster: &Cluster, kind: TopicKind) -> Vec<TopicPartition> {
    cluster.partitions.borrow().iter().filter(|at| TopicKind::of(&at.0) == kind).cloned().collect()
}

async fn produce_to(cluster: Rc<Cluster>, kind: TopicKind) {
    let partitions = partitions_of(&cluster, kind);
    let mut producer = Producer::idempotent(&cluster).await;
    let writes = WRITES_MAX.min(BYTES_MAX / (2 * cluster.plan.value_bytes));
    for _ in 0..writes {
        let Some(at) = cluster.pick(&partitions).filter(|_| !cluster.quiet.get()) else { break };
        if !producer.write(at).await {
            return;
        }
        // In bursts, so that some batches arrive while a WAL write is in flight.
        if cluster.below(2) == 0 {
            sleep(Duration::from_millis(cluster.below(120_000 / writes))).await;
        }
    }
    producer.ends();
}

/// Each writes to a few partitions once. Their last batches are retried at the end of the run.
async fn short_lived_producers(cluster: Rc<Cluster>) {
    for _ in 0..SHORT_LIVED_PRODUCERS {
        sleep(Duration::from_millis(cluster.below(500))).await;
        if cluster.quiet.get() {
            return;
        }
        let mut producer = Producer::idempotent(&cluster).await;
        for _ in 0..1 + cluster.below(3) {
            if !producer.write(&cluster.any_partition()).await {
                return;
            }
        }
        producer.ends();
    }
}
