//! Drives the node of a standalone plan step by step, for scripted endings and tests.

use crate::batches::{build, send_once};
use crate::cluster::Cluster;
use crate::cluster::client::Client;
use crate::cluster::plan::{CLIENT_PORT, Topic};
use crate::shared::RETRY_PAUSE;
use crate::wire::{Connection, Lost};
use record::ProducerFields;
use runtime::sim::{Crash, NodeHandle, World};
use runtime::time::sleep;
use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

/// The only node of a cluster.
pub struct SoleNode {
    pub cluster: Rc<Cluster>,
    pub node: NodeHandle,
    /// Settings that override the plan's from the next start on.
    pub settings: Cell<&'static str>,
    /// A test's original handle, with which the world ends.
    _world: Option<World>,
}

impl SoleNode {
    pub fn of(cluster: Rc<Cluster>) -> SoleNode {
        SoleNode {
            node: cluster.nodes[0].clone(),
            cluster,
            settings: Cell::default(),
            _world: None,
        }
    }

    /// A node that has not started, without extents unless `adjust` changes the seed's plan.
    #[cfg(test)]
    pub fn for_test(
        seed: u64,
        faults: runtime::sim::DiskFaults,
        adjust: impl FnOnce(&mut crate::cluster::plan::Plan),
    ) -> Rc<SoleNode> {
        let world = World::with_seed(seed);
        let mut plan = super::draw_plan(&world);
        plan.extent_bytes_min = Some(0);
        adjust(&mut plan);
        let sole = SoleNode::of(Cluster::new(&world, plan));
        sole.node.with_disk(|disk| *disk.faults_mut() = faults);
        Rc::new(SoleNode { _world: Some(world), ..sole })
    }

    pub fn start(&self, shards: usize) {
        self.cluster.start_shards(0, shards, |properties| properties + self.settings.get());
    }

    pub async fn stop(&self) {
        self.node.stop();
        self.node.ended().await;
    }

    pub async fn crash(&self, crash: Crash) {
        self.node.crash(crash);
        self.node.ended().await;
    }

    /// Retries until the node accepts a connection.
    pub async fn connect(&self) -> Connection {
        loop {
            match Connection::open(SocketAddr::new(self.node.ip(), CLIENT_PORT)).await {
                Ok(connection) => return connection,
                Err(Lost) => sleep(RETRY_PAUSE).await,
            }
        }
    }

    pub async fn create_topic(&self, name: &str, partitions: i32, configs: Vec<(&str, String)>) {
        let topic = Topic { partitions, replication: 1 };
        let created = Client::new(&self.cluster).create_configured(name, topic, configs).await;
        created.expect("a valid topic");
    }

    #[cfg(test)]
    pub async fn delete_topic(&self, name: &str) {
        let deleted = crate::cluster::topics::delete(&mut Client::new(&self.cluster), name).await;
        deleted.expect("a topic that may be deleted");
    }

    /// Writes a record of up to `bytes_max`, retrying until it is acknowledged; returns its offset.
    pub async fn write(&self, topic: &str, partition: i32, bytes_max: u64) -> i64 {
        let (at, values) = ((topic.to_owned(), partition), [self.cluster.value()]);
        let records = build(&values, ProducerFields::default(), bytes_max);
        loop {
            let sent = send_once(&mut self.connect().await, &at, records.clone()).await;
            if let Ok((0, offset)) = sent {
                self.cluster.last_copies.acknowledged(&at, offset, &values, &records);
                return offset;
            }
            sleep(RETRY_PAUSE).await;
        }
    }
}
