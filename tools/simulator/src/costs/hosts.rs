//! Nodes whose drives have a bandwidth and the latencies of NVMe, with one topic.
//!
//! Neither the CPUs nor the network limit a rate.

use crate::batches::read_one;
use crate::shared::{text, topic_name};
use crate::wire::Connection;
use bytes::Bytes;
use futures_util::future::join_all;
use millrace::node::{NodeContext, NodeSetup};
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{BrokerId, CreateTopicsRequest, IncrementalAlterConfigsRequest};
use protocol::produce::{ProducePart, encode_produce_request};
use protocol::{ApiKey, Uuid};
use runtime::sim::{DiskFaults, NodeHandle, World};
use runtime::time::{sleep, timeout};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tiering::StoreClient;

pub const TOPIC: &str = "bulk";
/// The resources of [`Hosts::configure`].
pub const THE_TOPIC: (i8, &str) = (2, TOPIC);
pub const ALL_NODES: (i8, &str) = (4, "");
pub const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const MEMORY_BYTES_PER_SHARD: usize = 4 << 30;
/// The requests that a producer has in flight.
const IN_FLIGHT_MAX: usize = 5;

/// The hardware and the settings of one node.
#[derive(Clone)]
pub struct Host {
    pub shards: usize,
    /// They are mounted at `/drive0`, `/drive1` and so on.
    pub drives: usize,
    pub drive_bytes_per_second: u64,
    pub settings: &'static str,
    pub store: Option<StoreClient>,
}

impl Host {
    fn dirs(&self) -> Vec<String> {
        (0..self.drives).map(|nth| format!("/drive{nth}")).collect()
    }

    fn disk(&self) -> DiskFaults {
        let healthy = DiskFaults::default();
        DiskFaults {
            sync: Duration::from_micros(100)..Duration::from_micros(300),
            bytes_per_second: Some(self.drive_bytes_per_second),
            volumes: self.dirs().iter().map(|dir| (dir.into(), healthy.capacity)).collect(),
            ..healthy
        }
    }
}

pub struct Hosts {
    pub world: World,
    pub nodes: Vec<NodeHandle>,
    /// The bytes of all batches that were acknowledged.
    pub acknowledged_bytes: Cell<u64>,
    hosts: Vec<Host>,
    contexts: RefCell<Vec<Option<Arc<NodeContext>>>>,
}

/// Runs `test` once these hosts have formed a cluster.
pub fn on_hosts<T: 'static>(hosts: Vec<Host>, test: impl AsyncFnOnce(&Hosts) -> T + 'static) -> T {
    let world = World::with_seed(1);
    world.set_window(16 << 20);
    world.set_cores(hosts.iter().map(|host| host.shards).sum());
    let add = |(index, host): (usize, &Host)| world.add_node(&format!("node{index}"), host.disk());
    let nodes = hosts.iter().enumerate().map(add).collect();
    let (contexts, acknowledged_bytes) = (RefCell::new(vec![None; hosts.len()]), Cell::new(0));
    let hosts = Hosts { world: world.clone(), nodes, acknowledged_bytes, hosts, contexts };
    world.run(async move {
        (0..hosts.nodes.len()).for_each(|index| hosts.start(index));
        hosts.settle().await;
        test(&hosts).await
    })
}

impl Hosts {
    pub fn start(&self, index: usize) {
        let (node, host) = (&self.nodes[index], &self.hosts[index]);
        let voters = self.nodes.iter().enumerate().map(|(id, it)| format!("{id}@{}:9093", it.ip()));
        let (voters, dirs) = (Vec::from_iter(voters).join(","), host.dirs().join(","));
        let (ip, shards, memory) = (node.ip(), host.shards, host.shards * MEMORY_BYTES_PER_SHARD);
        // The ballast files grow with the reserve, and would take gigabytes of memory.
        let properties = format!(
            "node.id={index}\nlog.dirs={dirs}\nlisteners=PLAINTEXT://{ip}:9092,C://{ip}:9093\n\
             controller.listener.names=C\ncontroller.quorum.voters={voters}\n\
             millrace.shards={shards}\nmillrace.memory.bytes={memory}\n\
             millrace.scrub.bytes.per.second=0\nmillrace.disk.reserve.bytes=1048576\n{}",
            host.settings
        );
        let adjust = |setup: &mut NodeSetup| setup.wants_tiny_uploads = false;
        let context =
            crate::incarnation::start_with(node, &properties, shards, host.store.clone(), adjust);
        self.contexts.borrow_mut()[index] = Some(context);
    }

    pub async fn stop(&self, index: usize) {
        self.nodes[index].stop();
        self.nodes[index].ended().await;
        self.contexts.borrow_mut()[index] = None;
    }

    pub fn context(&self, index: usize) -> Arc<NodeContext> {
        self.contexts.borrow()[index].clone().expect("the node runs")
    }

    /// Waits until the topic has a leader and a replica in sync on exactly the running nodes.
    pub async fn settle(&self) {
        let running = Vec::from_iter(self.contexts.borrow().iter().flatten().cloned());
        let is_settled = |node: &Arc<NodeContext>| {
            let Some(image) = node.metrics.image() else { return false };
            let mut placements = (0..).map_while(|at| image.placement(image.topic(TOPIC)?, at));
            node.is_ready()
                && image.live_nodes().count() == running.len()
                && placements.all(|it| it.leader.is_some() && it.in_sync.len() == running.len())
        };
        let settled = async {
            while !running.iter().all(is_settled) {
                sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(STEP_TIMEOUT, settled).await.expect("the cluster settles");
    }

    pub async fn connect(&self, index: usize) -> Connection {
        Connection::open(SocketAddr::new(self.nodes[index].ip(), 9092)).await.unwrap()
    }

    /// Creates the topic with a replica on every node. The first `leaders` nodes lead it.
    pub async fn create(&self, partitions: usize, leaders: usize, configs: &[(&str, &str)]) {
        let assignment = |index: usize| {
            let mut nodes = Vec::from_iter((0..self.nodes.len() as i32).map(BrokerId));
            nodes.rotate_left(index % leaders);
            let assignment = CreatableReplicaAssignment::default().with_broker_ids(nodes);
            assignment.with_partition_index(index as i32)
        };
        let configs = configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)))
        });
        let mut topic = CreatableTopic::default().with_name(topic_name(TOPIC));
        (topic.num_partitions, topic.replication_factor) = (-1, -1);
        topic.assignments = (0..partitions).map(assignment).collect();
        let topics = vec![topic.with_configs(configs.collect())];
        let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000);
        let created = &self.connect(0).await.call(&request).await.unwrap().topics[0];
        assert_eq!(created.error_code, 0, "{:?}", created.error_message);
        self.settle().await;
    }

    pub async fn configure(&self, (kind, name): (i8, &str), key: &str, value: &str) {
        let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
        let resource = AlterConfigsResource::default().with_resource_type(kind);
        let resources = vec![resource.with_resource_name(text(name)).with_configs(vec![config])];
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
        let altered = &self.connect(0).await.call(&request).await.unwrap().responses[0];
        assert_eq!(altered.error_code, 0, "{:?}", altered.error_message);
    }

    /// Writes `batches` to every partition, each from its own producer.
    pub async fn produce(&self, batches: &[Bytes]) {
        let image = self.context(0).metrics.image().unwrap();
        let placements = (0..).map_while(|at| image.placement(image.topic(TOPIC)?, at));
        let producers = placements
            .map(|it| self.produce_to(it.leader.unwrap().0 as usize, it.id.index, batches));
        join_all(producers).await;
    }

    async fn produce_to(&self, leader: usize, index: i32, batches: &[Bytes]) {
        let (mut connection, mut unsent) = (self.connect(leader).await, batches.iter().cloned());
        let mut in_flight = VecDeque::new();
        for batch in batches {
            for records in unsent.by_ref().take(IN_FLIGHT_MAX - in_flight.len()) {
                let header = connection.header(ApiKey::Produce);
                let part = ProducePart { topic: TOPIC, topic_id: Uuid::nil(), index, records };
                let request = encode_produce_request(&header, None, -1, 10_000, &[part]);
                connection.send(request).await.unwrap();
                in_flight.push_back(header);
            }
            let header = in_flight.pop_front().unwrap();
            assert_eq!(read_one(connection.receive(&header).await.unwrap(), &header).0, 0);
            self.acknowledged_bytes.update(|bytes| bytes + batch.len() as u64);
        }
    }
}
