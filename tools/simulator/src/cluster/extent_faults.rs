//! Scripted faults around the extents of three replicas. A seed with the feature `extent-faults` runs
//! one of these scenarios and nothing else: on one drive per node, or with `drives` on two or four.
//!
//! No checkpoint is due meanwhile, so every start has to read the extents back. In the end all
//! replicas must have the same segments, with every acknowledged record and no other bytes.
//! Some voter keeps each run that is still needed, so none may become a stub.

use super::client::Client;
use super::partition_view::PartitionView;
use super::plan::Topic;
use super::single_records::{fetch, write};
use super::stored::{self, Stored};
use super::{Cluster, TopicPartition, stubs, topics};
use runtime::sim::Crash;
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub const NODES: usize = 3;
const SETTINGS: &str = "millrace.extent.min.bytes=1\nmillrace.checkpoint.interval.ms=600000\n";
/// One for each Raft group.
const PARTITIONS: i32 = 3;
/// Long enough for a start and an election.
const SETTLE_TIME: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A third of one stall, and less than five times the leader's wait for its disk.
const STALLED_WRITES_TIMEOUT: Duration = Duration::from_secs(2);
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(300);

/// What goes wrong.
#[derive(Clone, Copy, Debug)]
pub enum Scenario {
    /// The leader or a follower crashes at its nth disk change, and with it all others if
    /// `takes_all`. It crashes again at the same change of its next start.
    Crash { of_leader: bool, nth: u64, crash: Crash, takes_all: bool },
    /// A leader that is cut off writes extents. It loses power at its nth disk change after it has
    /// learned that others replace them.
    Replaced { nth: u64 },
    /// After a power loss, one of the two replicas with some records has lost them, and the other
    /// one starts late.
    Lost { is_file_missing: bool },
    /// The leader's disk stalls, which must not keep its followers from committing.
    Stalled,
    /// All nodes lose power after a topic in the same groups was deleted.
    Deleted,
}

impl Scenario {
    pub fn draw(cluster: &Cluster) -> Scenario {
        let (nth, toss) = (1 + cluster.below(30), || cluster.below(2) == 0);
        let crash = if toss() { Crash::Kill } else { Crash::PowerCut };
        match cluster.below(5) {
            0 => Scenario::Crash { of_leader: toss(), nth, crash, takes_all: toss() },
            1 => Scenario::Replaced { nth },
            2 => Scenario::Lost { is_file_missing: toss() },
            3 => Scenario::Stalled,
            _ => Scenario::Deleted,
        }
    }
}

/// The partition under test, and the value that was acknowledged at each offset.
struct Script {
    cluster: Rc<Cluster>,
    at: TopicPartition,
    acknowledged: RefCell<BTreeMap<i64, u64>>,
}

/// Runs a scenario on a cluster that has not started.
pub async fn run(cluster: Rc<Cluster>, scenario: Scenario) -> Result<(), String> {
    let (at, acknowledged) = (("runs".to_owned(), 0), RefCell::default());
    let script = Rc::new(Script { cluster, at, acknowledged });
    let result = timeout(SCENARIO_TIMEOUT, script.play(scenario)).await;
    result
        .unwrap_or_else(|_| Err("stuck".to_owned()))
        .map_err(|error| format!("{error}: {scenario:?}"))
}

impl Script {
    async fn play(self: &Rc<Self>, scenario: Scenario) -> Result<(), String> {
        self.start_stopped();
        let mut client = Client::new(&self.cluster);
        let topic = Topic { partitions: PARTITIONS, replication: NODES as i16 };
        client.create_configured(&self.at.0, topic, Vec::new()).await?;
        sleep(SETTLE_TIME).await;
        let leader = client.leader(&self.at).await;
        let follower = (leader + 1) % NODES;
        while self.cluster.follower_extent_bytes(follower) == 0 {
            self.write(1).await;
            sleep(POLL_INTERVAL).await;
        }
        match scenario {
            Scenario::Crash { of_leader, nth, crash, takes_all } => {
                self.crash(if of_leader { leader } else { follower }, nth, crash, takes_all).await;
            }
            Scenario::Replaced { nth } => self.replace(leader, nth).await,
            Scenario::Lost { is_file_missing } => {
                self.lose(leader, follower, is_file_missing).await
            }
            Scenario::Stalled => self.stall(leader).await?,
            Scenario::Deleted => self.delete_a_neighbour(&mut client, topic).await?,
        }
        sleep(SETTLE_TIME).await;
        self.cluster.nodes.iter().for_each(|node| node.with_disk(|disk| disk.clear_rules()));
        self.start_stopped();
        self.write(2).await;
        if self.cluster.marks.borrow().contains_key(stubs::CREATED) {
            return Err(stubs::CREATED.to_owned());
        }
        self.check().await
    }

    fn start_stopped(&self) {
        (0..NODES).for_each(|index| self.start(index));
    }

    fn start(&self, index: usize) {
        if !self.cluster.nodes[index].is_running() {
            self.cluster.start_shards(index, 1, |properties| properties + SETTINGS);
        }
    }

    async fn cut_power(&self, crash: Crash) {
        for node in self.cluster.nodes.iter().filter(|node| node.is_running()) {
            node.crash(crash);
        }
        for node in &self.cluster.nodes {
            node.ended().await;
        }
    }

    /// Writes records of different sizes, each from a client of its own.
    async fn write(self: &Rc<Self>, count: usize) {
        let one = |_| {
            let script = self.clone();
            spawn(Class::Latency, async move {
                let Script { cluster, at, acknowledged } = &*script;
                sleep(Duration::from_micros(cluster.below(3_000))).await;
                let (value, mut client) = (cluster.value(), Client::new(cluster));
                let mut bytes = value.to_be_bytes().to_vec();
                bytes.resize(8 + cluster.below(6_000) as usize, 7);
                let offset = write(&mut client, at, b"key", Some(&bytes)).await;
                if let Some(other) = acknowledged.borrow_mut().insert(offset, value) {
                    cluster.violation(format!("{other} and {value} were acknowledged at {offset}"));
                }
            })
        };
        for task in (0..count).map(one).collect::<Vec<_>>() {
            task.await;
        }
    }

    async fn crash(self: &Rc<Self>, victim: usize, nth: u64, crash: Crash, takes_all: bool) {
        let node = &self.cluster.nodes[victim];
        node.crash_at_disk_operation(nth, crash);
        let script = self.clone();
        let writes = spawn(Class::Latency, async move { script.write(6).await });
        if timeout(SETTLE_TIME, node.ended()).await.is_ok() {
            self.cluster.mark("a node crashed while it wrote extents");
        } else {
            node.crash(crash);
            node.ended().await;
        }
        if takes_all {
            self.cut_power(crash).await;
        }
        node.with_disk(|disk| disk.clear_rules());
        node.crash_at_disk_operation(nth, crash);
        self.start_stopped();
        writes.await;
    }

    async fn replace(self: &Rc<Self>, leader: usize, nth: u64) {
        let (cluster, node) = (&self.cluster, &self.cluster.nodes[leader]);
        let others = cluster.nodes.iter().enumerate().filter(|(index, _)| *index != leader);
        others.for_each(|(_, other)| cluster.world.cut(node, other));
        let _ = timeout(POLL_INTERVAL, self.write(3)).await;
        sleep(SETTLE_TIME).await;
        self.write(1 + cluster.below(4) as usize).await;
        node.crash_at_disk_operation(nth, Crash::PowerCut);
        cluster.world.heal_all();
    }

    async fn lose(self: &Rc<Self>, leader: usize, follower: usize, is_file_missing: bool) {
        let lagging = &self.cluster.nodes[NODES - leader - follower];
        lagging.kill();
        self.write(3).await;
        self.cut_power(Crash::PowerCut).await;
        let node = &self.cluster.nodes[follower];
        let segment = stored::segments(node, &self.at).pop().expect("it has extents");
        node.with_disk(|disk| match is_file_missing {
            true => disk.delete(&segment).expect("it was just listed"),
            false => {
                let last = disk.inspect(&segment, <[u8]>::len).expect("it was just listed") - 1;
                assert!(disk.flip_bit(&segment, last as u64, 0));
            }
        });
        // A clean stop writes a checkpoint, which must not make the replica forget its loss.
        // Nor may a move to another WAL, which happens if the group's shard changes.
        self.start(NODES - leader - follower);
        for shards in [1, 3, 2] {
            self.cluster.start_shards(follower, shards, |properties| properties + SETTINGS);
            sleep(SETTLE_TIME).await;
            node.stop();
            node.ended().await;
        }
    }

    async fn stall(self: &Rc<Self>, leader: usize) -> Result<(), String> {
        let set_stall = |share| {
            self.cluster.nodes[leader].with_disk(|disk| {
                (disk.faults_mut().stall, disk.faults_mut().stall_time) = (share, SETTLE_TIME);
            });
        };
        set_stall(1.0);
        let writes = async {
            for _ in 0..5 {
                self.write(3).await;
            }
        };
        let written = timeout(STALLED_WRITES_TIMEOUT, writes).await;
        set_stall(0.0);
        written.map_err(|_| "writes waited for the disk of their leader".to_owned())
    }

    async fn delete_a_neighbour(
        self: &Rc<Self>,
        client: &mut Client,
        topic: Topic,
    ) -> Result<(), String> {
        client.create_configured("deleted", topic, Vec::new()).await?;
        for index in 0..PARTITIONS {
            write(client, &("deleted".to_owned(), index), b"key", Some(&[7; 100])).await;
        }
        self.write(2).await;
        while topics::delete(client, "deleted").await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
        sleep(SETTLE_TIME).await;
        self.cut_power(Crash::PowerCut).await;
        Ok(())
    }

    /// Stops the nodes once all have the last record, and compares their segments.
    async fn check(&self) -> Result<(), String> {
        let (cluster, at, acknowledged) = (&self.cluster, &self.at, self.acknowledged.take());
        let mut client = Client::new(cluster);
        while PartitionView::from_leader(&mut client, at).await.isr.len() < NODES {
            sleep(POLL_INTERVAL).await;
        }
        let last = write(&mut client, at, b"key", Some(&[0; 8])).await;
        for index in 0..NODES {
            while fetch(&mut client, index, -1, at, last)
                .await
                .is_none_or(|it| it.high_watermark <= last)
            {
                sleep(POLL_INTERVAL).await;
            }
        }
        cluster.nodes.iter().for_each(|node| node.stop());
        let mut first = None;
        for (index, node) in cluster.nodes.iter().enumerate() {
            node.ended().await;
            let Stored { values, corrupt, .. } = Stored::read(node, at);
            let lacking = acknowledged.iter().find(|(at, value)| values.get(at) != Some(value));
            if corrupt.is_some() || lacking.is_some() || values.len() as i64 != last + 1 {
                return Err(format!(
                    "node {index} has {values:?}; corrupt: {corrupt:?}; lacks {lacking:?}"
                ));
            }
            if *first.get_or_insert_with(|| values.clone()) != values {
                return Err(format!("node {index} has {values:?}, and node 0 {first:?}"));
            }
        }
        Ok(())
    }
}
