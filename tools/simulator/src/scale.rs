//! `--scale`: one large cluster without faults, whose costs are counted.
//!
//! The cluster forms, creates its partitions and idles. Then a broker is killed, and after it has
//! returned, the leader of the metadata group. A message is one write to a socket between two nodes,
//! which may carry several frames. Memory is the growth of this process without the simulated disks.

#[cfg(test)]
mod idle;

use crate::shared::topic_name;
use crate::wire::Connection;
use millrace::node::NodeContext;
use protocol::ErrorCode;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::CreatableTopic;
use runtime::sim::{Disk, DiskFaults, NodeHandle, World, WorldOptions};
use runtime::time::{Instant, sleep, timeout};
use std::cell::RefCell;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

const CLIENT_PORT: u16 = 9092;
const PEER_PORT: u16 = 9093;
/// The number of metadata voters, and the replication factor.
const REPLICAS: usize = 3;
const PARTITIONS_PER_TOPIC: usize = 10_000;
/// Virtual time for one step of the run.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// Virtual time after a change before the cluster counts as idle, and for counting.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const IDLE_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The size of a cluster.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Size {
    /// With --scale: the number of nodes
    #[arg(long, default_value_t = 30, requires = "scale", value_parser = clap::value_parser!(u16).range(4..=500))]
    pub nodes: u16,
    /// With --scale: the shards of each node
    #[arg(long, default_value_t = 16, requires = "scale", value_parser = clap::value_parser!(u16).range(1..=256))]
    pub shards: u16,
    /// With --scale: the partitions of the cluster, with three replicas each
    #[arg(long, default_value_t = 100_000, requires = "scale", value_parser = clap::value_parser!(u32).range(1..))]
    pub partitions: u32,
    /// With --scale: every node announces its leaders to every other, as in a small cluster
    #[arg(long, requires = "scale")]
    pub direct: bool,
}

/// What happened between a kill and the moment when every node knew the new leaders.
#[derive(Debug)]
struct Failover {
    groups: usize,
    time: Duration,
    /// Includes the messages that an idle cluster sends in that time.
    messages: u64,
}

#[derive(Debug)]
struct Counts {
    groups: usize,
    connections: usize,
    messages_per_second: u64,
    bytes_per_second: u64,
    steps_per_second: u64,
    memory_bytes_per_node: u64,
    broker_failover: Failover,
    controller_failover: Failover,
}

struct Cluster {
    world: World,
    size: Size,
    nodes: Vec<NodeHandle>,
    contexts: RefCell<Vec<Option<Arc<NodeContext>>>>,
}

/// Runs a cluster of this size and prints its counts.
pub fn run(seed: u64, size: Size) -> ExitCode {
    let counts = match count(seed, size) {
        Ok(counts) => counts,
        Err(reason) => {
            println!("seed {seed} FAILED: {reason}");
            return ExitCode::FAILURE;
        }
    };
    let Size { nodes, shards, partitions, .. } = size;
    println!("{nodes} nodes, {shards} shards each, {partitions} partitions of {REPLICAS} replicas");
    println!("  Raft groups: {}", counts.groups);
    println!("  connections between nodes: {}", counts.connections);
    println!("  idle messages per second: {}", counts.messages_per_second);
    println!("  idle bytes per second: {}", counts.bytes_per_second);
    println!("  idle task polls and events per second: {}", counts.steps_per_second);
    println!(
        "  memory per node: {:.1} MiB",
        counts.memory_bytes_per_node as f64 / f64::from(1 << 20)
    );
    let failovers =
        [("a broker", counts.broker_failover), ("the metadata leader", counts.controller_failover)];
    for (killed, Failover { groups, time, messages }) in failovers {
        let idle = (counts.messages_per_second as f64 * time.as_secs_f64()) as u64;
        let ms = time.as_millis();
        println!(
            "  failover of {killed}: {groups} groups, {ms} ms, {messages} messages (idle: {idle})"
        );
    }
    ExitCode::SUCCESS
}

fn count(seed: u64, size: Size) -> Result<Counts, String> {
    let cluster = Cluster::new(seed, size);
    cluster.world.clone().run(async move { cluster.measure().await })
}

fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or(0) << 10
}

/// The memory that a disk's files take. The zeros of a preallocated file take none.
fn held_bytes(disk: &Disk) -> u64 {
    const PAGE: usize = 4096;
    let held = |content: &[u8]| -> usize {
        content.chunks(PAGE).filter(|page| **page != [0; PAGE]).map(<[u8]>::len).sum()
    };
    disk.files("*").iter().filter_map(|path| disk.inspect(path, held)).sum::<usize>() as u64
}

impl Cluster {
    fn new(seed: u64, size: Size) -> Cluster {
        let world = World::new(WorldOptions { steps_max: u64::MAX, ..WorldOptions::new(seed) });
        let add = |index| world.add_node(&format!("node{index}"), DiskFaults::default());
        let nodes: Vec<_> = (0..size.nodes).map(add).collect();
        let contexts = RefCell::new(vec![None; nodes.len()]);
        Cluster { world, size, nodes, contexts }
    }

    async fn form(&self) -> Result<(), String> {
        (0..self.nodes.len()).for_each(|index| self.start(index));
        self.wait_until("the cluster has formed", || self.is_complete()).await
    }

    async fn measure(&self) -> Result<Counts, String> {
        let resident_before = resident_bytes();
        self.form().await?;
        self.create_topics().await?;
        self.wait_until("all groups have leaders", || self.has_leaders(None)).await?;
        sleep(SETTLE_TIME).await;
        let (before, steps) = (self.world.traffic(), self.world.steps());
        sleep(IDLE_TIME).await;
        let (after, seconds) = (self.world.traffic(), IDLE_TIME.as_secs());
        let disks: u64 = self.nodes.iter().map(|node| node.with_disk(|it| held_bytes(it))).sum();
        let memory = resident_bytes().saturating_sub(resident_before + disks);
        let image = self.running()[0].metrics.image().ok_or("node 1 has no image")?;
        let controller = image.controller.ok_or("the metadata group has no leader")?;
        Ok(Counts {
            groups: image.groups.len(),
            connections: after.connections,
            messages_per_second: (after.writes - before.writes) / seconds,
            bytes_per_second: (after.bytes - before.bytes) / seconds,
            steps_per_second: (self.world.steps() - steps) / seconds,
            memory_bytes_per_node: memory / self.nodes.len() as u64,
            broker_failover: self.fail_over(self.nodes.len() - 1, true).await?,
            controller_failover: self.fail_over(controller.0 as usize - 1, false).await?,
        })
    }

    fn start(&self, index: usize) {
        let voter =
            |(at, node): (usize, &NodeHandle)| format!("{}@{}:{PEER_PORT}", at + 1, node.ip());
        let voters: Vec<_> = self.nodes.iter().take(REPLICAS).enumerate().map(voter).collect();
        let (ip, shards) = (self.nodes[index].ip(), usize::from(self.size.shards));
        let (roles, peers) = match index < REPLICAS {
            true => ("broker,controller", format!(",CONTROLLER://{ip}:{PEER_PORT}")),
            false => ("broker", format!("\nmillrace.peer.listener={ip}:{PEER_PORT}")),
        };
        // Small WAL files, because the simulated disks are in memory.
        let text = format!(
            "process.roles={roles}\nnode.id={}\nlog.dirs=/data\ncontroller.quorum.voters={}\n\
             listeners=PLAINTEXT://{ip}:{CLIENT_PORT}{peers}\ncontroller.listener.names=CONTROLLER\n\
             advertised.listeners=PLAINTEXT://{ip}:{CLIENT_PORT}\nmillrace.shards={shards}\n\
             millrace.wal.file.bytes=1048576\nmillrace.memory.bytes=68719476736\n",
            index + 1,
            voters.join(","),
        );
        let context =
            crate::incarnation::start_with(&self.nodes[index], &text, shards, None, |setup| {
                if self.size.direct {
                    setup.relay_nodes_min = usize::MAX;
                }
            });
        self.contexts.borrow_mut()[index] = Some(context);
    }

    fn running(&self) -> Vec<Arc<NodeContext>> {
        self.contexts.borrow().iter().flatten().cloned().collect()
    }

    async fn wait_until(&self, what: &str, holds: impl Fn() -> bool) -> Result<(), String> {
        let poll = async {
            while !holds() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(STEP_TIMEOUT, poll).await.map_err(|_| {
            let failure = self.running().iter().find_map(|node| node.failure.get().cloned());
            format!("timed out waiting until {what}; first error of a node: {failure:?}")
        })
    }

    /// Whether every node serves and knows all others.
    fn is_complete(&self) -> bool {
        self.running().iter().all(|node| {
            let known = node.metrics.image().map(|image| image.live_nodes().count());
            node.is_ready() && known == Some(self.nodes.len())
        })
    }

    /// Whether every node knows a leader for every data group, other than the node with id `dead`.
    fn has_leaders(&self, dead: Option<i32>) -> bool {
        self.running().iter().all(|node| {
            node.metrics.image().is_some_and(|image| {
                let mut data_groups = image.groups.iter().filter(|(id, _)| id.0 > 0);
                image.groups.len() > 1
                    && data_groups.all(|(_, it)| it.leader.is_some_and(|id| Some(id.0) != dead))
            })
        })
    }

    async fn create_topics(&self) -> Result<(), String> {
        let address = SocketAddr::new(self.nodes[0].ip(), CLIENT_PORT);
        let mut connection = Connection::open(address).await.map_err(|_| "failed to connect")?;
        let total = self.size.partitions as usize;
        for first in (0..total).step_by(PARTITIONS_PER_TOPIC) {
            let topic = CreatableTopic::default()
                .with_name(topic_name(&format!("t{first}")))
                .with_num_partitions(PARTITIONS_PER_TOPIC.min(total - first) as i32)
                .with_replication_factor(REPLICAS as i16);
            let request =
                CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
            let response = connection.call(&request).await.map_err(|_| "CreateTopics timed out")?;
            let error = ErrorCode::from_code(response.topics[0].error_code);
            if error != Some(ErrorCode::None) {
                return Err(format!(
                    "CreateTopics failed: {error:?} {:?}",
                    response.topics[0].error_message
                ));
            }
        }
        Ok(())
    }

    /// Kills a node and waits for new leaders, and then for the node if it `returns`.
    async fn fail_over(&self, index: usize, returns: bool) -> Result<Failover, String> {
        let id = index as i32 + 1;
        let image = self.contexts.borrow_mut()[index].take().and_then(|node| node.metrics.image());
        let image = image.ok_or("the node has no image")?;
        let led =
            image.groups.iter().filter(|(group, it)| group.0 > 0 && it.leader == Some(image.node));
        let (groups, began, before) = (led.count(), Instant::now(), self.world.traffic());
        self.nodes[index].kill();
        self.wait_until("all groups have new leaders", || self.has_leaders(Some(id))).await?;
        let messages = self.world.traffic().writes - before.writes;
        let failover = Failover { groups, time: began.elapsed(), messages };
        if returns {
            self.nodes[index].ended().await;
            self.start(index);
            let is_back = || self.is_complete() && self.has_leaders(None);
            self.wait_until("the node has returned", is_back).await?;
            sleep(SETTLE_TIME).await;
        }
        Ok(failover)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn twice_the_nodes_take_about_twice_the_connections_and_idle_messages() {
        // The connections of one run vary by a seventh with the order in which its nodes start.
        let totals = |nodes| {
            let size = Size { nodes, shards: 1, partitions: 100, direct: false };
            let runs = [1, 2, 3].map(|seed| count(seed, size).unwrap());
            assert!(runs.iter().all(|run| run.groups == usize::from(nodes) + 1), "{runs:?}");

            let connections: usize = runs.iter().map(|run| run.connections).sum();
            let messages: u64 = runs.iter().map(|run| run.messages_per_second).sum();
            (connections, messages)
        };

        let small = totals(10);
        let large = totals(20);
        assert!(2 * large.0 <= 5 * small.0, "connections: {small:?} {large:?}");
        assert!(2 * large.1 <= 5 * small.1, "messages: {small:?} {large:?}");
    }
}
