//! A few nodes with a store of their own, and a plain client for them. Their records are not in the
//! run's history, so they may go back in time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use millrace::node::NodeContext;
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    BrokerId, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, FetchRequest,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, ListOffsetsRequest,
    ProduceRequest,
};
use protocol::{ApiRequest, ErrorCode};
use record::BatchBuilder;
use runtime::sim::{Backup, DiskFaults, NodeHandle, World};
use runtime::time::{Instant, sleep, timeout};

use super::store::Store;
use crate::cluster::plan::{CLIENT_PORT, PEER_PORT};
use crate::shared::{RETRY_PAUSE, text, topic_name};
use crate::wire::Connection;

/// The time within which a healthy site does what it is asked for.
const TIMEOUT: Duration = Duration::from_secs(90);
/// Shorter than a request to the store.
const STORE_POLL_INTERVAL: Duration = Duration::from_micros(200);
/// The size of a batch's header, which its records follow.
const BATCH_HEADER_BYTES: usize = 61;
const TOPIC_RESOURCE: i8 = 2;
/// Only so many nodes, the first ones, have replicas.
pub const REPLICAS_MAX: usize = 3;

/// The records of each acknowledged batch of a topic, by offset.
pub type Written = BTreeMap<i64, Vec<u8>>;

pub struct Site {
    world: World,
    pub nodes: Vec<NodeHandle>,
    contexts: RefCell<BTreeMap<usize, Arc<NodeContext>>>,
    pub store: Store,
    task_interval: Duration,
}

impl Site {
    /// One standalone node, or a cluster. Every topic has one partition.
    pub fn new(world: &World, nodes: usize, store: Store, task_interval: Duration) -> Site {
        let add =
            |_| world.add_node(&format!("site{}", world.nodes().len()), DiskFaults::default());
        let nodes = (0..nodes).map(add).collect();
        Site { world: world.clone(), nodes, contexts: RefCell::default(), store, task_interval }
    }

    pub fn start(&self) {
        (0..self.nodes.len()).for_each(|index| self.start_node(index));
    }

    pub fn start_node(&self, index: usize) {
        let shards = 1 + self.world.random_below(2) as usize;
        let (text, store) = (self.properties(index, shards), Arc::new(self.store.clone()));
        let context =
            crate::incarnation::start_with(&self.nodes[index], &text, shards, Some(store), |_| ());
        self.contexts.borrow_mut().insert(index, context);
    }

    fn properties(&self, index: usize, shards: usize) -> String {
        let ip = self.nodes[index].ip();
        let voters = (1..).zip(&self.nodes).map(|(id, it)| format!("{id}@{}:{PEER_PORT}", it.ip()));
        let quorum = match self.nodes.len() {
            1 => String::new(),
            _ => format!(
                ",CONTROLLER://{ip}:{PEER_PORT}\nprocess.roles=broker,controller\n\
                 controller.listener.names=CONTROLLER\ncontroller.quorum.voters={}",
                voters.collect::<Vec<_>>().join(",")
            ),
        };
        format!(
            "node.id={}\nlog.dirs=/data\nlisteners=PLAINTEXT://{ip}:{CLIENT_PORT}{quorum}\n\
             advertised.listeners=PLAINTEXT://{ip}:{CLIENT_PORT}\nmillrace.shards={shards}\n\
             millrace.shards.pin=false\nmillrace.wal.file.bytes=1048576\n\
             millrace.checkpoint.interval.ms=200\nlog.retention.check.interval.ms=1000\n\
             remote.log.storage.system.enable=true\nmillrace.remote.url=file:///unused\n\
             millrace.backup.deleted.retention.ms=0\n\
             remote.log.manager.task.interval.ms={}\n",
            index + 1,
            self.task_interval.as_millis()
        )
    }

    pub async fn kill(&self) {
        self.nodes.iter().for_each(NodeHandle::kill);
        for node in &self.nodes {
            node.ended().await;
        }
    }

    /// The disks of all nodes at this instant.
    pub fn back_up(&self) -> Vec<Backup> {
        self.nodes.iter().map(|node| node.with_disk(|disk| disk.back_up("/"))).collect()
    }

    pub fn put_back(&self, backups: &[Backup]) {
        for (node, backup) in self.nodes.iter().zip(backups) {
            node.with_disk(|disk| disk.restore("/", backup)).expect("the backup fits");
        }
    }

    /// Whether some node rejects produce for lack of space.
    pub fn has_full_disk(&self) -> bool {
        self.contexts.borrow().values().any(|it| it.metrics.shards[0].disk_full.get() > 0)
    }

    /// Whether some node reports a problem of this kind.
    pub fn reports(&self, kind: &str) -> bool {
        self.contexts
            .borrow()
            .values()
            .any(|it| it.problems.list().iter().any(|it| it.kind == kind))
    }

    pub async fn wait_until(&self, what: &str, is_met: impl Fn() -> bool) -> Result<(), String> {
        let wait = async {
            while !is_met() {
                sleep(RETRY_PAUSE).await;
            }
        };
        timeout(TIMEOUT, wait).await.map_err(|_| format!("waited in vain until {what}"))
    }

    /// The keys of the indexes of the remote segments. An upload writes its index last.
    pub fn indexes(&self) -> Vec<String> {
        let is_index = |key: &&String| key.ends_with("/index") && !key.contains("/backup-");
        self.store.state().objects.keys().filter(is_index).cloned().collect()
    }

    /// Returns as soon as the indexes meet a condition, which is before a node can react to that.
    pub async fn wait_for_indexes(&self, is_met: impl Fn(&[String]) -> bool) -> Result<(), String> {
        let wait = async {
            while !is_met(&self.indexes()) {
                sleep(STORE_POLL_INTERVAL).await;
            }
        };
        timeout(TIMEOUT, wait).await.map_err(|_| format!("the store keeps {:?}", self.indexes()))
    }

    /// Sends a request to random nodes until `accept` takes a response.
    pub async fn until<R: ApiRequest, T>(
        &self,
        what: &str,
        request: &R,
        accept: impl Fn(R::Response) -> Option<T>,
    ) -> Result<T, String> {
        self.repeat::<R, _, _>(what, || request, accept).await
    }

    /// Like [`Site::until`], for a request that changes with time.
    async fn repeat<R: ApiRequest, B: std::borrow::Borrow<R>, T>(
        &self,
        what: &str,
        request: impl Fn() -> B,
        accept: impl Fn(R::Response) -> Option<T>,
    ) -> Result<T, String> {
        let attempts = async {
            loop {
                let node = &self.nodes[self.world.random_below(self.nodes.len() as u64) as usize];
                if let Ok(mut to) = Connection::open(SocketAddr::new(node.ip(), CLIENT_PORT)).await
                    && let Some(result) = to.call(request().borrow()).await.ok().and_then(&accept)
                {
                    return result;
                }
                sleep(RETRY_PAUSE).await;
            }
        };
        timeout(TIMEOUT, attempts)
            .await
            .map_err(|_| format!("a site did not {what} in {TIMEOUT:?}"))
    }

    /// Creates a tiered topic that keeps so many bytes locally.
    pub async fn create(&self, topic: &str, local_bytes: i64) -> Result<(), String> {
        let configs = [
            ("remote.storage.enable", "true"),
            ("internal.segment.bytes", "4096"),
            ("retention.ms", "-1"),
            ("local.retention.bytes", &local_bytes.to_string()),
        ];
        self.create_with(topic, &configs).await
    }

    pub async fn create_with(&self, topic: &str, configs: &[(&str, &str)]) -> Result<(), String> {
        let config = |&(name, value): &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let mut requested = CreatableTopic::default()
            .with_name(topic_name(topic))
            .with_num_partitions(1)
            .with_replication_factor(self.nodes.len() as i16)
            .with_configs(configs.iter().map(config).collect());
        if self.nodes.len() > REPLICAS_MAX {
            let replicas = (1..=REPLICAS_MAX as i32).map(BrokerId).collect();
            let assignment = CreatableReplicaAssignment::default().with_broker_ids(replicas);
            requested = requested
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_assignments(vec![assignment]);
        }
        let request =
            CreateTopicsRequest::default().with_topics(vec![requested]).with_timeout_ms(10_000);
        let done = [0, ErrorCode::TopicAlreadyExists.code()];
        self.until("create a topic", &request, |it| {
            done.contains(&it.topics[0].error_code).then_some(())
        })
        .await
    }

    pub async fn delete(&self, topic: &str) -> Result<(), String> {
        let topic = protocol::messages::delete_topics_request::DeleteTopicState::default()
            .with_name(Some(topic_name(topic)));
        let request =
            DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        self.until("delete a topic", &request, |it| (it.responses[0].error_code == 0).then_some(()))
            .await
    }

    /// Appends a few segments of random records to a topic and to `written`.
    pub async fn write(&self, topic: &str, written: &mut Written) -> Result<(), String> {
        for _ in 0..10 + self.world.random_below(20) {
            let (mut batch, value) = (BatchBuilder::new(), self.world.random_below(u64::MAX));
            let long_ago_ms = 1_000 + Instant::now().since_origin().as_millis() as i64;
            batch
                .push(long_ago_ms, None, Some(format!("{value:<500}").as_bytes()), &[])
                .expect("it fits");
            let batch = bytes::Bytes::copy_from_slice(batch.finish().expect("it has a record"));
            written.insert(
                self.append(topic, batch.clone()).await?,
                batch[BATCH_HEADER_BYTES..].to_vec(),
            );
        }
        Ok(())
    }

    /// Returns the batch's offset.
    pub async fn append(&self, topic: &str, batch: bytes::Bytes) -> Result<i64, String> {
        let partition = PartitionProduceData::default().with_records(Some(batch));
        let data = TopicProduceData::default()
            .with_name(topic_name(topic))
            .with_partition_data(vec![partition]);
        let request = ProduceRequest::default()
            .with_acks(-1)
            .with_timeout_ms(10_000)
            .with_topic_data(vec![data]);
        self.until("append a batch", &request, |response| {
            let appended = &response.responses[0].partition_responses[0];
            (appended.error_code == 0).then_some(appended.base_offset)
        })
        .await
    }

    /// Deletes the records before `offset`.
    pub async fn trim(&self, topic: &str, offset: i64) -> Result<(), String> {
        let of = DeleteRecordsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
        let request = DeleteRecordsRequest::default().with_topics(vec![of]).with_timeout_ms(10_000);
        self.until("trim a topic", &request, |it| {
            (it.topics[0].partitions[0].error_code == 0).then_some(())
        })
        .await
    }

    /// Checks that every written batch is served.
    pub async fn read(&self, topic: &str, written: &Written) -> Result<(), String> {
        for (offset, records) in written {
            let partition =
                FetchPartition::default().with_fetch_offset(*offset).with_partition_max_bytes(1);
            let of = FetchTopic::default()
                .with_topic(topic_name(topic))
                .with_partitions(vec![partition]);
            let request = FetchRequest::default().with_topics(vec![of]);
            let what = format!("serve offset {offset} of {topic}");
            let served = self.until(&what, &request, |response| {
                response.responses[0].partitions[0].records.clone().filter(|it| !it.is_empty())
            });
            if served.await?[BATCH_HEADER_BYTES..] != *records {
                return Err(format!("offset {offset} of {topic} has another record"));
            }
        }
        Ok(())
    }

    /// Waits until ListOffsets returns at least `offset` for `timestamp`.
    pub async fn reach(&self, topic: &str, timestamp: i64, offset: i64) -> Result<(), String> {
        let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
        let of = ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition]);
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![of]);
        let what = format!("reach offset {offset} for the timestamp {timestamp} of {topic}");
        self.until(&what, &request, |it| {
            (it.topics[0].partitions[0].offset >= offset).then_some(())
        })
        .await
    }

    pub async fn set(&self, topic: &str, key: &str, value: &str) -> Result<(), String> {
        self.alter(TOPIC_RESOURCE, topic, &[(key, value)]).await
    }

    /// `millrace store confirm`.
    pub async fn confirm(&self, force: bool) -> Result<(), String> {
        use protocol::store::{CONFIRM, FORCE, OPERATION, RESOURCE_TYPE};
        self.alter(RESOURCE_TYPE, "", &[(OPERATION, CONFIRM), (FORCE, &force.to_string())]).await
    }

    /// `millrace backup purge` for a topic that exists.
    pub async fn purge(&self, topic: &str) -> Result<(), String> {
        self.purge_until(topic, |error| error.is_none()).await
    }

    /// Polls a purge until `accept` takes the error message of a response, or its absence.
    pub async fn purge_until(
        &self,
        topic: &str,
        accept: impl Fn(Option<&str>) -> bool,
    ) -> Result<(), String> {
        use protocol::store::{ERASE, LIVE, OPERATION, RESOURCE_TYPE, WITHIN};
        let (since, partition) = (Instant::now(), format!("{topic} 0"));
        let request = || {
            let within = since.elapsed().as_millis().to_string();
            let arguments = [(OPERATION, ERASE), (LIVE, &partition), (WITHIN, &within)];
            alter_request(RESOURCE_TYPE, "", &arguments)
        };
        let is_done = |it: IncrementalAlterConfigsResponse| {
            let response = &it.responses[0];
            let message = response.error_message.as_deref().unwrap_or_default();
            accept((response.error_code != 0).then_some(message))
        };
        self.repeat::<IncrementalAlterConfigsRequest, _, _>(
            &format!("purge {topic}"),
            request,
            |it| is_done(it).then_some(()),
        )
        .await
    }

    pub async fn alter(
        &self,
        kind: i8,
        name: &str,
        configs: &[(&str, &str)],
    ) -> Result<(), String> {
        let request = alter_request(kind, name, configs);
        let what = format!("apply {configs:?}");
        self.until(&what, &request, |it| (it.responses[0].error_code == 0).then_some(())).await
    }
}

fn alter_request(kind: i8, name: &str, configs: &[(&str, &str)]) -> IncrementalAlterConfigsRequest {
    let config = |(key, value): &(&str, &str)| {
        AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(configs.iter().map(config).collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}
