//! Check: while a fault lasts, every partition with a healthy majority accepts writes.
//!
//! A partition is exempt while it is being reassigned, and while the metadata voters lack a healthy
//! majority. Exemptions are evaluated after every failed write, because more nodes may crash.
//!
//! A cut link counts against one of its nodes. It counts against the other one too if the first is
//! the metadata leader: that node is fenced and gets no metadata, as in Kafka.

use super::client::Client;
use super::features::Feature;
use super::partition_view::PartitionView;
use super::plan::Client as Kind;
use super::produce::Producer;
use super::{Cluster, TopicPartition, reassign, voters};
use crate::shared::RETRY_PAUSE;
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep, timeout};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// Allows for fencing a node, an election, a replica's catch-up and a few client timeouts.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(4);

/// The reach of the faults that are active now.
#[derive(Clone, Debug, Default)]
pub struct Trouble {
    /// The remaining nodes are healthy, if they run, and connected to each other.
    pub nodes: BTreeSet<usize>,
    /// No set of nodes is known to be healthy and reachable.
    pub is_everywhere: bool,
}

impl Trouble {
    pub fn on(node: usize) -> Trouble {
        Trouble { nodes: [node].into(), is_everywhere: false }
    }

    fn spares(&self, cluster: &Cluster, node: usize) -> bool {
        !self.nodes.contains(&node) && cluster.nodes[node].is_running()
    }
}

/// Writes to every partition at the same time.
pub async fn check(cluster: &Rc<Cluster>, trouble: &Trouble) {
    if !cluster.has(Feature::Progress) || trouble.is_everywhere {
        return;
    }
    let partitions = cluster.partitions.borrow().clone();
    let start = |at| spawn(Class::Latency, check_partition(cluster.clone(), trouble.clone(), at));
    for probe in partitions.into_iter().map(start).collect::<Vec<_>>() {
        probe.await;
    }
}

async fn check_partition(cluster: Rc<Cluster>, trouble: Trouble, at: TopicPartition) {
    let began = Instant::now();
    loop {
        let nodes = 0..cluster.nodes.len();
        let healthy: Vec<usize> = nodes.filter(|node| trouble.spares(&cluster, *node)).collect();
        if healthy.is_empty() {
            return;
        }
        let mut producer = Producer::plain(Client::with_bootstrap(&cluster, healthy.clone()));
        if matches!(timeout(ATTEMPT_TIMEOUT, producer.probe(&at)).await, Ok(true)) {
            cluster.lasting.note_write(&at);
            return cluster.mark("a partition accepted a write during a fault");
        }
        let mut client = Client::new(&cluster);
        let node = healthy[cluster.below(healthy.len() as u64) as usize];
        let view = PartitionView::from_node(&mut client, node, &at).await;
        if is_exempt(&mut client, node, &trouble, &at, view.as_ref()).await {
            return cluster.mark("a partition had no healthy majority");
        }
        if began.elapsed() > PROGRESS_TIMEOUT {
            if needs_a_node_without_metadata(&mut client, &healthy, &at).await {
                return cluster
                    .mark("a partition needed a node that the metadata leader could not reach");
            }
            if view.as_ref().is_some_and(|it| needs_an_absent_source(&cluster, &trouble, &at, it)) {
                return cluster.mark("offline replicas waited for a source that was down");
            }
            return cluster.violation(format!(
                "{at:?} accepted no write for {PROGRESS_TIMEOUT:?} while nodes {healthy:?} were \
                 healthy; node {node} reports {view:?} at {:?}",
                Duration::from_nanos(cluster.now())
            ));
        }
        sleep(4 * RETRY_PAUSE).await;
    }
}

/// Whether the partition has no majority among the `healthy` nodes that reach the metadata leader.
async fn needs_a_node_without_metadata(
    client: &mut Client,
    healthy: &[usize],
    at: &TopicPartition,
) -> bool {
    let links = client.cluster.cut_links.borrow().clone();
    for &node in healthy {
        if let Ok(quorum) = voters::describe(client, node).await
            && let Ok(leader) = usize::try_from(quorum.leader_id.0 - 1)
            && let Some(view) = PartitionView::from_node(client, node, at).await
        {
            let reaches = |it| healthy.contains(&it) && !links.contains(&[leader, it]);
            return !has_majority(&view.replicas, reaches);
        }
    }
    false
}

/// Whether the fault has hit a replica that was out with its drive, while the others are offline
/// too. They may have skipped its committed records, which they need before they can be rebuilt.
fn needs_an_absent_source(
    cluster: &Cluster,
    trouble: &Trouble,
    at: &TopicPartition,
    view: &PartitionView,
) -> bool {
    let is_absent_source =
        |node: &usize| !trouble.spares(cluster, *node) && cluster.lasting.has_lost_runs(at, *node);
    view.offline.len() == view.replicas.len() && view.replicas.iter().any(is_absent_source)
}

async fn is_exempt(
    client: &mut Client,
    node: usize,
    trouble: &Trouble,
    at: &TopicPartition,
    view: Option<&PartitionView>,
) -> bool {
    let cluster = client.cluster.clone();
    if cluster.with(Kind::Reassigner) && reassign::is_in_progress(client, node, at).await {
        return true;
    }
    let voters: Vec<usize> = match cluster.with(Kind::Voters) {
        false => (0..cluster.plan.voters).collect(),
        true => {
            let Ok(quorum) = voters::describe(client, node).await else { return true };
            quorum.current_voters.iter().map(|voter| voter.replica_id.0 as usize - 1).collect()
        }
    };
    let is_healthy = |node: usize| trouble.spares(&cluster, node);
    let is_usable = |node: usize| is_healthy(node) && !cluster.lasting.is_impaired(at, node);
    !has_majority(&voters, is_healthy)
        || view.is_some_and(|view| !has_majority(&view.replicas, is_usable))
}

fn has_majority(nodes: &[usize], is_healthy: impl Fn(usize) -> bool) -> bool {
    2 * nodes.iter().filter(|node| is_healthy(**node)).count() > nodes.len()
}
