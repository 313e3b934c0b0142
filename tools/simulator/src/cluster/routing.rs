//! Connections that move between shards, and clients of a shard-direct listener.
//!
//! Both must be invisible in the history. Nodes restart with other shard counts, so the ports and
//! broker ids of their shards come and go.

use super::features::Feature;
use super::plan::{CLIENT_PORT, Plan};
use super::{Cluster, TopicPartition};
use config::SHARD_ID_STEP;
use protocol::messages::MetadataResponse;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The port of shard 0 on the shard-direct listener.
const DIRECT_PORT: u16 = 9192;

/// The entry that a run adds to `listeners`, with its comma.
pub fn listener(plan: &Plan, ip: IpAddr) -> String {
    match plan.has(Feature::ShardDirect) {
        true => format!(",DIRECT://{ip}:{DIRECT_PORT}"),
        false => String::new(),
    }
}

/// The lines of server.properties for both features.
pub fn properties(plan: &Plan) -> String {
    let direct = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,DIRECT:PLAINTEXT\n\
                  millrace.shard.direct.listeners=DIRECT\n";
    let direct = if plan.has(Feature::ShardDirect) { direct } else { "" };
    format!("{direct}millrace.connection.move.enable={}\n", plan.has(Feature::ConnectionMoves))
}

/// Which port of each node a client uses.
#[derive(Default)]
pub struct Ports {
    is_direct: bool,
    /// The shard of each replica, by partition and node.
    shards: BTreeMap<(TopicPartition, usize), u16>,
    /// The shard that gets the next request to each node.
    selected: BTreeMap<usize, u16>,
}

impl Ports {
    /// The shard-direct ports for most clients of a run that has them, else the shared ones.
    pub fn draw(cluster: &Cluster) -> Ports {
        let is_direct = cluster.has(Feature::ShardDirect) && cluster.below(4) > 0;
        Ports { is_direct, ..Ports::default() }
    }

    pub fn of(&self, node: usize) -> u16 {
        match self.is_direct {
            true => DIRECT_PORT + self.selected.get(&node).unwrap_or(&0),
            false => CLIENT_PORT,
        }
    }

    /// Notes that the broker with this id has a replica of the partition, and returns its node.
    pub fn learn(&mut self, at: &TopicPartition, broker: i32) -> Option<usize> {
        let node = usize::try_from(broker % SHARD_ID_STEP - 1).ok()?;
        self.shards.insert((at.clone(), node), (broker / SHARD_ID_STEP) as u16);
        Some(node)
    }

    /// Sends the next requests for `node` to its shard that has the partition.
    pub fn select(&mut self, at: &TopicPartition, node: usize) {
        self.selected.insert(node, self.shards.get(&(at.clone(), node)).copied().unwrap_or(0));
    }

    /// Returns to the first shard of a node, which exists with any shard count.
    pub fn unselect(&mut self, node: usize) {
        self.selected.remove(&node);
    }

    /// Checks that each broker has the port of its shard, that a replica on a listed node is a
    /// listed broker, and that the leader and the ISR are among the replicas.
    pub fn check(&self, cluster: &Cluster, response: &MetadataResponse) {
        let ports: BTreeMap<i32, i32> =
            response.brokers.iter().map(|it| (it.node_id.0, it.port)).collect();
        let port_of = |id: i32| match self.is_direct {
            true => Some(i32::from(DIRECT_PORT) + id / SHARD_ID_STEP),
            false => (id < SHARD_ID_STEP).then_some(CLIENT_PORT.into()),
        };
        if ports.iter().any(|(id, port)| port_of(*id) != Some(*port)) {
            cluster.violation(format!("brokers have the wrong ports: {ports:?}"));
        }
        let is_listed =
            |id: i32| ports.contains_key(&id) == ports.contains_key(&(id % SHARD_ID_STEP));
        for it in response.topics.iter().flat_map(|topic| &topic.partitions) {
            let leader = Some(&it.leader_id).filter(|id| id.0 >= 0);
            if !it.replica_nodes.iter().all(|id| is_listed(id.0))
                || !it.isr_nodes.iter().chain(leader).all(|id| it.replica_nodes.contains(id))
            {
                cluster.violation(format!("{it:?} does not fit the brokers {ports:?}"));
            }
            if it.leader_id.0 >= SHARD_ID_STEP {
                cluster.mark("a shard was reported as a leader");
            }
        }
    }
}

/// Counts the runs in which the nodes' current incarnations have reached the rare paths.
pub fn mark(cluster: &Cluster) {
    let incarnations = cluster.incarnations.borrow();
    let shards = || incarnations.iter().flatten().flat_map(|node| node.metrics.shards.iter());
    if shards().filter_map(|it| it.network.get()).any(|it| it.moved.get() > 0) {
        cluster.mark("a connection moved to another shard");
    }
    if shards().any(|it| it.shard_direct_redirects.get() > 0) {
        cluster.mark("a shard-direct port redirected a client");
    }
}
