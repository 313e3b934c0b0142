//! A node with one producer, and its counters.

use crate::batches::{build, send_once};
use crate::cluster::standalone::SoleNode;
use crate::wire::Connection;
use record::ProducerFields;
use runtime::sim::{Crash, DiskFaults};
use std::rc::Rc;

pub struct Node {
    pub run: Rc<SoleNode>,
    pub connection: Connection,
}

/// Runs `test` on a new node whose connections stay on the shards that accept them.
pub fn on_node<T: 'static>(
    seed: u64,
    shards: usize,
    test: impl AsyncFnOnce(Node) -> T + 'static,
) -> T {
    let run = SoleNode::for_test(seed, DiskFaults::default(), |plan| {
        (plan.checkpoint_ms, plan.wal_file_bytes) = (60_000, 2 << 20);
    });
    run.settings.set("millrace.connection.move.enable=false\nmillrace.memory.bytes=68719476736\n");
    let within = run.clone();
    run.cluster.world.run(async move {
        within.start(shards);
        test(Node { connection: within.connect().await, run: within }).await
    })
}

impl Node {
    /// Creates a topic that is named after its durability.
    pub async fn create(&self, durability: &str, partitions: i32) {
        let configs = vec![("millrace.durability", durability.to_owned())];
        self.run.create_topic(durability, partitions, configs).await;
    }

    /// Writes one record and returns its offset.
    pub async fn produce(&mut self, topic: &str, index: i32) -> i64 {
        let records = build(&[self.run.cluster.value()], ProducerFields::default(), 100);
        let sent = send_once(&mut self.connection, &(topic.to_owned(), index), records).await;
        let (code, offset) = sent.unwrap();
        assert_eq!(code, 0);
        offset
    }

    /// Crashes the node, and starts it again with one shard.
    pub async fn restart(&mut self, crash: Crash) {
        self.run.crash(crash).await;
        self.run.start(1);
        self.connection = self.run.connect().await;
    }

    pub fn extents(&self) -> u64 {
        self.run.cluster.count(0, |shard| shard.produce_extents.get())
    }

    pub fn partition_reads(&self) -> u64 {
        self.run.cluster.count(0, |shard| shard.partition_reads.get())
    }

    pub fn syncs(&self) -> u64 {
        self.run.cluster.count(0, |shard| shard.wal_sync.get().count())
    }
}
