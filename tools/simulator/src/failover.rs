//! How long writes stop when a leader goes silent, and that a healthy leader keeps leading.
//!
//! Three nodes have one partition. Producers offer batches to every node, as a client does that
//! holds connections to all replicas, so the times contain no timeout of a client.

mod busy;
mod extent_moves;
mod extents;
mod fenced_leader;
mod full_drives;
mod hung_drives;
pub mod mutants;
mod nearly_full_drives;
mod needless_elections;
mod restarted_leader;
mod sick_disks;
mod warnings;

use crate::batches::{of_size, send_once};
use crate::shared::topic_name;
use crate::wire::Connection;
use millrace::node::NodeContext;
use protocol::messages::CreateTopicsRequest;
use protocol::messages::create_topics_request::CreatableTopic;
use runtime::sim::{DiskFaults, NodeHandle, World};
use runtime::sync::Notify;
use runtime::task::{Class, Task, spawn};
use runtime::time::{Instant, sleep, timeout};
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const LATENCY: &str = "millrace.tuning=latency";
const RESUME_MAX: Duration = Duration::from_millis(250);
/// The pause of a producer after a batch, whether or not the node has accepted it.
const RETRY_PAUSE: Duration = Duration::from_millis(5);
/// Virtual time for anything that has no bound of its own.
const STEP_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Trio {
    pub world: World,
    pub nodes: Vec<NodeHandle>,
    settings: &'static str,
    pub contexts: RefCell<Vec<Option<Arc<NodeContext>>>>,
    /// The node that has acknowledged the last batch.
    leader: Cell<usize>,
    acknowledged: Notify,
}

/// Runs `test` on a cluster in which every node has `settings`, once the partition exists.
pub fn on_cluster<T: 'static>(
    seed: u64,
    settings: &'static str,
    test: impl AsyncFnOnce(Rc<Trio>) -> T + 'static,
) -> T {
    on_nodes(seed, &["a", "b", "c"], settings, async move |trio| {
        trio.create_topic("t", 1).await;
        test(trio).await
    })
}

/// Runs `test` on a cluster without topics. The first three nodes are the metadata voters.
fn on_nodes<T: 'static>(
    seed: u64,
    names: &[&str],
    settings: &'static str,
    test: impl AsyncFnOnce(Rc<Trio>) -> T + 'static,
) -> T {
    let world = World::with_seed(seed);
    let nodes = names.iter().map(|name| world.add_node(name, DiskFaults::default())).collect();
    let (contexts, leader) = (RefCell::new(vec![None; names.len()]), Cell::new(0));
    let acknowledged = Notify::new();
    let trio =
        Rc::new(Trio { world: world.clone(), nodes, settings, contexts, leader, acknowledged });
    world.run(async move {
        (0..trio.nodes.len()).for_each(|index| trio.start(index));
        trio.settle().await;
        test(trio).await
    })
}

impl Trio {
    pub fn address(&self, index: usize) -> SocketAddr {
        SocketAddr::new(self.nodes[index].ip(), 9092)
    }

    pub fn start(&self, index: usize) {
        self.start_shards(index, 2);
    }

    fn start_shards(&self, index: usize, shards: usize) {
        let ([a, b, c], own) = ([0, 1, 2].map(|at| self.nodes[at].ip()), self.nodes[index].ip());
        let text = format!(
            "node.id={index}\nlog.dirs=/data\nlisteners=PLAINTEXT://{own}:9092,C://{own}:9093\n\
             controller.listener.names=C\ncontroller.quorum.voters=0@{a}:9093,1@{b}:9093,2@{c}:9093\n\
             min.insync.replicas=2\nauto.leader.rebalance.enable=false\nmillrace.shards={shards}\n\
             millrace.wal.file.bytes=2097152\nmillrace.memory.bytes=68719476736\n{}",
            self.settings
        );
        let context =
            crate::incarnation::start_with(&self.nodes[index], &text, shards, None, |_| ());
        self.contexts.borrow_mut()[index] = Some(context);
    }

    async fn create_topic(&self, name: &str, partitions: i32) {
        let topic = CreatableTopic::default().with_name(topic_name(name));
        let topics = vec![topic.with_num_partitions(partitions).with_replication_factor(3)];
        let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000);
        let response = Connection::open(self.address(0)).await.unwrap().call(&request).await;
        assert_eq!(response.unwrap().topics[0].error_code, 0);
    }

    /// Waits until every node knows that all replicas are in sync.
    pub async fn settle(&self) {
        let is_settled = |node: &Arc<NodeContext>| {
            let image =
                node.metrics.image().filter(|it| it.live_nodes().count() == self.nodes.len());
            let groups = image.as_ref().map(|image| image.groups.iter().filter(|it| it.0.0 > 0));
            node.is_ready()
                && groups.is_some_and(|mut all| {
                    all.all(|(_, it)| it.leader.is_some() && it.in_sync().len() == it.voters.len())
                })
        };
        let settled = async {
            while !self.contexts.borrow().iter().flatten().all(is_settled) {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(STEP_TIMEOUT, settled).await.expect("the cluster settles");
    }

    /// The elections that the running nodes have won, for the metadata too.
    fn elections(&self) -> u64 {
        let contexts = self.contexts.borrow();
        let shards = contexts.iter().flatten().flat_map(|node| node.metrics.shards.iter());
        shards.map(|shard| shard.elections.get()).sum()
    }

    /// Offers batches to one node until the task is dropped.
    fn produce(self: &Rc<Self>, index: usize, pause: Duration) -> Task<()> {
        let (trio, at) = (self.clone(), ("t".to_owned(), 0));
        spawn(Class::Latency, async move {
            let mut connection = None;
            loop {
                let bytes = if trio.world.random_below(2_000) == 0 { 300_000 } else { 256 };
                let send = async {
                    let mut open = match connection.take() {
                        Some(open) => open,
                        None => Connection::open(trio.address(index)).await.ok()?,
                    };
                    let (code, _) = send_once(&mut open, &at, of_size(bytes)).await.ok()?;
                    connection = Some(open);
                    Some(code)
                };
                if timeout(Duration::from_secs(2), send).await.ok().flatten() == Some(0) {
                    trio.leader.set(index);
                    trio.acknowledged.notify_waiters();
                }
                sleep(pause).await;
            }
        })
    }

    fn produce_everywhere(self: &Rc<Self>) -> [Task<()>; 3] {
        [0, 1, 2].map(|index| self.produce(index, RETRY_PAUSE))
    }

    /// The next node other than `silent` that acknowledges a batch.
    async fn next_leader(&self, silent: Option<usize>) -> usize {
        loop {
            let acknowledged = timeout(STEP_TIMEOUT, self.acknowledged.notified()).await;
            acknowledged.expect("a batch is acknowledged");
            if Some(self.leader.get()) != silent {
                return self.leader.get();
            }
        }
    }

    /// Silences the leader at a random moment, returns how long writes stop, and brings it back.
    async fn fail_over(&self, cuts_power: bool) -> Duration {
        self.settle().await;
        let silent = self.next_leader(None).await;
        sleep(Duration::from_micros(self.world.random_below(100_000))).await;
        let (node, began) = (&self.nodes[silent], Instant::now());
        if cuts_power {
            node.power_cut()
        } else {
            node.pause()
        }
        self.next_leader(Some(silent)).await;
        let stopped = began.elapsed();
        if cuts_power {
            node.ended().await;
            self.start(silent);
        } else {
            node.resume();
        }
        // The returning node first has to learn that it is out of sync.
        sleep(Duration::from_secs(2)).await;
        stopped
    }
}

/// The stops of eight failovers in each of `seeds` clusters, shortest first.
fn stops(seeds: u64, settings: &'static str) -> Vec<Duration> {
    let of_seed = |seed| {
        on_cluster(seed, settings, async |trio| {
            let (_producers, mut stops) = (trio.produce_everywhere(), Vec::new());
            for round in 0..8 {
                stops.push(trio.fail_over(round % 2 == 0).await);
            }
            stops
        })
    };
    let mut stops: Vec<Duration> = (1..=seeds).flat_map(of_seed).collect();
    stops.sort_unstable();
    println!("{settings}: {stops:.0?}");
    stops
}

#[test]
fn with_the_latency_tuning_writes_resume_within_250_ms_of_a_leaders_silence() {
    let stops = stops(8, LATENCY);
    assert!(stops.iter().all(|stop| *stop <= RESUME_MAX));
}

#[test]
fn without_the_tuning_writes_resume_in_about_a_second() {
    let stops = stops(1, "");
    assert!(stops.iter().all(|stop| (RESUME_MAX..Duration::from_millis(1_100)).contains(stop)));
}

#[test]
fn with_the_latency_tuning_ten_minutes_of_load_and_stalls_cause_no_election() {
    on_cluster(1, LATENCY, async |trio| {
        trio.settle().await;
        let probes = trio.produce_everywhere();
        let (leader, elections) = (trio.next_leader(None).await, trio.elections());
        drop(probes);
        let _producers = [13, 31].map(|ms| trio.produce(leader, Duration::from_millis(ms)));
        for node in &trio.nodes {
            node.with_disk(|disk| disk.faults_mut().stall = 0.000_5);
        }
        for _ in 0..600 {
            // As when the host gives the node's CPUs to something else.
            let node = &trio.nodes[trio.world.random_below(3) as usize];
            node.pause();
            sleep(Duration::from_millis(50)).await;
            node.resume();
            sleep(Duration::from_millis(950)).await;
        }
        assert_eq!((trio.next_leader(None).await, trio.elections()), (leader, elections));
    });
}

#[test]
fn a_fenced_leader_is_replaced_by_a_follower_that_it_still_takes_for_fenced() {
    let is_leader_fenced = |seed: &u64| {
        on_cluster(*seed, "", async |trio| {
            let _producers = trio.produce_everywhere();
            trio.settle().await;
            let image =
                |at: usize| trio.contexts.borrow()[at].as_ref().unwrap().metrics.image().unwrap();
            let is_fenced = |node, seen_by| image(seen_by).is_fenced(image(node).node);
            let leader = trio.next_leader(None).await;
            let controller = image(leader).controller.unwrap().0 as usize;
            if leader == controller {
                return false;
            }
            let follower = 3 - leader - controller;
            trio.nodes[follower].pause();
            sleep(STEP_TIMEOUT).await;
            assert!(is_fenced(follower, leader));
            trio.world.cut(&trio.nodes[leader], &trio.nodes[controller]);
            trio.nodes[follower].resume();
            sleep(STEP_TIMEOUT).await;
            assert!(!is_fenced(trio.next_leader(None).await, follower));
            is_fenced(leader, follower)
        })
    };
    assert!((1..=8).filter(is_leader_fenced).count() > 0);
}

#[test]
fn a_leader_is_elected_on_disks_whose_syncs_outlast_the_default_timeout() {
    on_cluster(1, "", async |trio| {
        let _producers = trio.produce_everywhere();
        trio.settle().await;
        let sync = Duration::from_millis(520)..Duration::from_millis(540);
        trio.nodes.iter().for_each(|node| node.with_disk(|it| it.faults_mut().sync = sync.clone()));
        let resumed = runtime::time::timeout(Duration::from_secs(60), trio.fail_over(false)).await;
        assert!(resumed.is_ok(), "every election is abandoned");
    });
}

#[test]
fn a_leader_is_elected_on_disks_whose_syncs_outlast_the_short_timeout() {
    on_cluster(1, LATENCY, async |trio| {
        let _producers = trio.produce_everywhere();
        trio.settle().await;
        for node in &trio.nodes {
            node.with_disk(|it| {
                it.faults_mut().sync = Duration::from_millis(120)..Duration::from_millis(130)
            });
        }
        assert!(trio.fail_over(false).await < Duration::from_secs(3));
    });
}
