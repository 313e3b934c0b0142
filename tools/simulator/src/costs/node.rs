//! A node with one producer, and its counters.

use crate::faults::start_with;
use crate::plan::Plan;
use crate::run::Run;
use crate::topics::create_topic;
use crate::wire::Connection;
use crate::workload::{build, send_once};
use record::ProducerFields;
use runtime::sim::{Crash, DiskFaults, World};
use std::rc::Rc;

pub struct Node {
    pub run: Rc<Run>,
    pub connection: Connection,
}

/// Runs `test` on a new node whose connections stay on the shards that accept them.
pub fn on_node<T: 'static>(
    seed: u64,
    shards: usize,
    test: impl AsyncFnOnce(Node) -> T + 'static,
) -> T {
    let world = World::with_seed(seed);
    let plan = Plan {
        topics: Vec::new(),
        checkpoint_ms: 60_000,
        extent_bytes_min: 0,
        wal_file_bytes: 2 << 20,
        ..Plan::draw(&world)
    };
    let node = world.add_node("node", DiskFaults::default());
    let run = Run::new(world, node, plan);
    run.settings.set("millrace.connection.move.enable=false\nmillrace.memory.bytes=68719476736\n");
    let within = run.clone();
    run.world.run(async move {
        start_with(&within, shards);
        test(Node { connection: within.connect().await, run: within }).await
    })
}

impl Node {
    /// Creates a topic that is named after its durability.
    pub async fn create(&self, durability: &str, partitions: i32) {
        let configs = vec![("millrace.durability", durability.to_owned())];
        create_topic(&self.run, durability, partitions, configs).await.unwrap();
    }

    /// Writes one record and returns its offset.
    pub async fn produce(&mut self, topic: &str, index: i32) -> i64 {
        let records = build(&[self.run.value()], ProducerFields::default(), 100);
        let sent = send_once(&mut self.connection, &(topic.to_owned(), index), records).await;
        let (code, offset) = sent.unwrap();
        assert_eq!(code, 0);
        offset
    }

    /// Crashes the node, and starts it again with one shard.
    pub async fn restart(&mut self, crash: Crash) {
        self.run.node.crash(crash);
        self.run.node.ended().await;
        start_with(&self.run, 1);
        self.connection = self.run.connect().await;
    }

    pub fn extents(&self) -> u64 {
        let node = self.run.context.borrow().clone().unwrap();
        node.metrics.shards.iter().map(|shard| shard.produce_extents.get()).sum()
    }

    pub fn partition_reads(&self) -> u64 {
        let node = self.run.context.borrow().clone().unwrap();
        node.metrics.shards.iter().map(|shard| shard.partition_reads.get()).sum()
    }

    pub fn syncs(&self) -> u64 {
        let node = self.run.context.borrow().clone().unwrap();
        node.metrics.shards.iter().map(|shard| shard.wal_sync.get().count()).sum()
    }
}
