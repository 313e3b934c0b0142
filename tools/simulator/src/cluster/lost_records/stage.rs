//! The cluster of a scripted loss of runs, the steps of a script, and its checks.
//!
//! Two partitions share a Raft group. One gets large batches and loses them; its neighbour gets small
//! ones and must keep them. No checkpoint is due by time, so a start has to read the runs back.

use super::super::client::Client;
use super::super::plan::Plan;
use super::super::run::form_planned;
use super::super::{Cluster, Feature, Features, TopicPartition, drives, single_records, stored};
use crate::batches::send_once;
use crate::shared::{RETRY_PAUSE, Verdict, text, topic_name};
use bytes::Bytes;
use protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::{BrokerId, CreateTopicsRequest, FetchRequest, UpdateFeaturesRequest};
use protocol::{ErrorCode, health};
use record::{BatchBuilder, ProducerFields};
use runtime::sim::World;
use runtime::time::{sleep, timeout, wall_clock_ms};
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

const SETTINGS: &str = "millrace.extent.min.bytes=4096\nmillrace.checkpoint.interval.ms=600000\n";
const RUN_BYTES: usize = 6_000;
/// No broker changes a batch from this position on.
const STAMPED_BYTES: usize = 16;
/// Long enough for followers to have a write and its commit, and shorter than any timeout.
pub const PAUSE: Duration = Duration::from_millis(50);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const SCENARIO_TIMEOUT: Duration = Duration::from_secs(60);

/// The cluster of a scenario.
#[derive(Clone, Copy)]
pub struct Layout {
    /// A single node is standalone.
    pub nodes: usize,
    /// At most this many replicas, on the last nodes.
    pub replicas: usize,
    /// One or two.
    pub drives: usize,
    /// Lines for server.properties.
    pub settings: &'static str,
    /// Of the topic that loses runs.
    pub configs: &'static [(&'static str, &'static str)],
    /// The cluster stays at format version 12.
    pub is_v12: bool,
    /// The nodes have an object store.
    pub is_tiered: bool,
}

impl Default for Layout {
    fn default() -> Layout {
        Layout {
            nodes: 3,
            replicas: 3,
            drives: 1,
            settings: "",
            configs: &[],
            is_v12: false,
            is_tiered: false,
        }
    }
}

/// An idempotent batch of one large record.
#[derive(Clone)]
pub struct Sent {
    pub batch: Bytes,
    /// Where it was acknowledged, or belongs.
    pub offset: i64,
}

impl Sent {
    /// Where a file's content has the batch.
    pub fn position_in(&self, content: &[u8]) -> Option<usize> {
        memchr::memmem::find(content, &self.batch[STAMPED_BYTES..]).map(|at| at - STAMPED_BYTES)
    }

    /// Only its header, which also finds a corrupt copy.
    pub fn header(&self) -> Sent {
        Sent { batch: self.batch.slice(..record::layout::BATCH_OVERHEAD), ..*self }
    }
}

pub struct Stage {
    pub cluster: Rc<Cluster>,
    pub lost: TopicPartition,
    pub neighbour: TopicPartition,
    /// The nodes with replicas, the first leader first.
    pub roles: Vec<usize>,
    layout: Layout,
    producer_id: i64,
    /// The sequence and the offset of the next run.
    next: Cell<(i32, i64)>,
    /// The acknowledged offsets and values of the neighbour.
    neighbours: RefCell<Vec<(i64, [u8; 8])>>,
}

impl Stage {
    /// Runs a script on a cluster whose replicas all write extents.
    pub fn play(
        seed: u64,
        layout: Layout,
        script: impl AsyncFnOnce(&Stage) -> Result<(), String> + 'static,
    ) -> Verdict {
        let (world, us) = (World::with_seed(seed), Duration::from_micros);
        let features = [(Feature::Drives, layout.drives > 1), (Feature::Tiered, layout.is_tiered)];
        let features =
            Features::of(&Vec::from_iter(features.iter().filter(|it| it.1).map(|it| it.0)));
        let plan = Plan {
            nodes: layout.nodes,
            voters: layout.nodes,
            racks: false,
            loss: 0.0,
            latency: us(100)..us(300),
            sync: us(200)..us(300),
            wal_file_bytes: 1 << 20,
            ..Plan::draw(&world, features)
        };
        let (cluster, _) = form_planned(&world, plan);
        let shared = cluster.clone();
        let played = async move { script(&Stage::set(shared, layout).await).await };
        let result = world.run(async move { timeout(SCENARIO_TIMEOUT, played).await.ok() });
        raft_group::observer::observe(None);
        (0..layout.nodes).for_each(|node| cluster.check_last_exit(node));
        let stuck = || Err(format!("stuck: {}", cluster.last_missing.borrow()));
        cluster.verdict(result.unwrap_or_else(stuck))
    }

    async fn set(cluster: Rc<Cluster>, layout: Layout) -> Stage {
        let [lost, neighbour] = ["lost", "neighbour"].map(|name| (name.to_owned(), 0));
        let roles = Vec::from_iter(layout.nodes.saturating_sub(layout.replicas)..layout.nodes);
        let (producer_id, next, neighbours) = Default::default();
        let mut stage =
            Stage { cluster, lost, neighbour, roles, layout, producer_id, next, neighbours };
        stage.start(&Vec::from_iter(0..layout.nodes));
        if layout.is_v12 {
            stage.finalize(12).await;
        }
        stage.create(&stage.lost.0, layout.configs).await;
        stage.create(&stage.neighbour.0, &[]).await;
        stage.producer_id = stage.client().producer_id().await;
        let extents = |node: &usize| {
            stage
                .cluster
                .count(*node, |it| it.produce_extents.get() + it.follower_extent_bytes.get())
        };
        while stage.roles.iter().any(|node| extents(node) == 0) {
            stage.write_run().await;
            stage.retry("not every replica writes extents".to_owned()).await;
        }
        let leader = stage.client().leader(&stage.lost).await;
        stage.roles.sort_by_key(|node| *node != leader);
        stage
    }

    async fn create(&self, name: &str, configs: &[(&str, &str)]) {
        let ids = self.roles.iter().map(|node| BrokerId(*node as i32 + 1)).collect();
        let config = |it: &(&str, &str)| {
            CreatableTopicConfig::default().with_name(text(it.0)).with_value(Some(text(it.1)))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(ids)])
            .with_configs(configs.iter().map(config).collect());
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000);
        while let Err(error) = self.client().until(&request, |it| it.topics[0].error_code).await
            && error != Some(ErrorCode::TopicAlreadyExists)
        {
            self.retry(format!("topic {name} is not created: {error:?}")).await;
        }
    }

    pub async fn finalize(&self, version: i16) {
        let update = FeatureUpdateKey::default()
            .with_feature(text("millrace.format.version"))
            .with_max_version_level(version);
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        while let Err(error) = self.client().until(&request, |it| it.error_code).await {
            self.retry(format!("version {version} is not finalized: {error:?}")).await;
        }
    }

    /// A new client of the nodes that run.
    pub fn client(&self) -> Client {
        let running = (0..self.layout.nodes).filter(|node| self.cluster.nodes[*node].is_running());
        Client::with_bootstrap(&self.cluster, running.collect())
    }

    /// Pauses before another attempt. A scenario that times out fails with the last reason.
    pub async fn retry(&self, reason: String) {
        self.cluster.last_missing.replace(reason);
        sleep(4 * RETRY_PAUSE).await;
    }

    /// Starts those of the nodes that do not run.
    pub fn start(&self, nodes: &[usize]) {
        self.start_with(nodes, "");
    }

    /// Like [`Stage::start`], with more lines for server.properties.
    pub fn start_with(&self, nodes: &[usize], more: &str) {
        let Layout { settings, is_v12, .. } = self.layout;
        let dirs = drives::dirs(&self.cluster.plan)[..self.layout.drives].join(",");
        let own = format!("log.dirs={dirs}\nmillrace.format.auto.finalize={}\n", !is_v12);
        for node in nodes.iter().filter(|node| !self.cluster.nodes[**node].is_running()) {
            self.cluster.start_shards(*node, 1, |it| it + SETTINGS + &own + settings + more);
        }
    }

    /// Stops the nodes cleanly, which writes a checkpoint.
    pub async fn stop(&self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.nodes[*node].stop());
        self.ended(nodes).await;
    }

    pub async fn cut_power(&self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.cluster.nodes[*node].power_cut());
        self.ended(nodes).await;
    }

    async fn ended(&self, nodes: &[usize]) {
        for node in nodes {
            self.cluster.nodes[*node].ended().await;
        }
    }

    /// Cuts a node off from the other nodes, but not from clients.
    pub fn isolate(&self, node: usize) {
        let Cluster { world, nodes, .. } = &*self.cluster;
        (0..nodes.len())
            .filter(|it| *it != node)
            .for_each(|it| world.cut(&nodes[node], &nodes[it]));
    }

    /// The producer's next batch, which is not sent yet.
    pub fn next_run(&self) -> Sent {
        let ((base_sequence, offset), producer_id) = (self.next.get(), self.producer_id);
        self.next.set((base_sequence + 1, offset + 1));
        let producer = ProducerFields { producer_id, producer_epoch: 0, base_sequence };
        let (mut batch, key) = (BatchBuilder::new().producer(producer), self.cluster.value());
        let value = key.to_be_bytes().repeat(RUN_BYTES / 8);
        batch.push(wall_clock_ms(), Some(&value[..8]), Some(&value), &[]).expect("it is small");
        Sent { batch: batch.finish().expect("nothing is compressed").to_vec().into(), offset }
    }

    /// Writes a run, and then a record to the neighbour.
    pub async fn write_run(&self) -> Sent {
        let mut sent = self.next_run();
        sent.offset = self.send_until_acknowledged(&sent).await;
        self.next.update(|(sequence, _)| (sequence, sent.offset + 1));
        self.write_neighbour().await;
        sleep(PAUSE).await;
        sent
    }

    pub async fn send_until_acknowledged(&self, sent: &Sent) -> i64 {
        loop {
            match self.send(sent).await {
                Ok(offset) => return offset,
                Err(error) => self.retry(format!("a produce request fails with {error:?}")).await,
            }
        }
    }

    async fn write_neighbour(&self) {
        self.cluster.last_missing.replace("the neighbour takes no record".to_owned());
        let (mut client, value) = (self.client(), self.cluster.value().to_be_bytes());
        let offset =
            single_records::write(&mut client, &self.neighbour, b"key", Some(&value)).await;
        self.neighbours.borrow_mut().push((offset, value));
    }

    /// Sends a batch once to the leader.
    pub async fn send(&self, sent: &Sent) -> Result<i64, ErrorCode> {
        self.send_to(self.leader(&self.lost).await?, &self.lost, &sent.batch).await
    }

    pub async fn send_to(
        &self,
        node: usize,
        at: &TopicPartition,
        batch: &Bytes,
    ) -> Result<i64, ErrorCode> {
        let mut client = self.client();
        let sent = async { send_once(client.connection(node).await?, at, batch.clone()).await };
        match timeout(REQUEST_TIMEOUT, sent).await {
            Ok(Ok((code, offset))) => checked(code).map(|()| offset),
            _ => Err(ErrorCode::NetworkException),
        }
    }

    async fn leader(&self, at: &TopicPartition) -> Result<usize, ErrorCode> {
        let found = timeout(REQUEST_TIMEOUT, self.client().leader(at)).await;
        found.map_err(|_| ErrorCode::LeaderNotAvailable)
    }

    /// Fetches the batch at an offset once from the leader.
    pub async fn read(&self, at: &TopicPartition, offset: i64) -> Result<Bytes, ErrorCode> {
        let part = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1);
        let topic = FetchTopic::default().with_topic(topic_name(&at.0)).with_partitions(vec![part]);
        let (request, leader) = (FetchRequest::default().with_topics(vec![topic]), self.leader(at));
        let response = self.client().call(leader.await?, &request, REQUEST_TIMEOUT, 12).await;
        let response = response.map_err(|_| ErrorCode::NetworkException)?;
        let data = &response.responses[0].partitions[0];
        checked(data.error_code).map(|()| data.records.clone().unwrap_or_default())
    }

    async fn expect(&self, at: &TopicPartition, offset: i64, bytes: &[u8]) -> Result<(), String> {
        loop {
            match self.read(at, offset).await {
                Ok(batch) if memchr::memmem::find(&batch, bytes).is_some() => return Ok(()),
                Ok(batch) if !batch.is_empty() => {
                    return Err(format!("{at:?} differs at {offset}"));
                }
                other => self.retry(format!("{at:?} returns {other:?} at {offset}")).await,
            }
        }
    }

    /// Waits until consumers get the batch at its offset.
    pub async fn expect_readable(&self, sent: &Sent) -> Result<(), String> {
        self.expect(&self.lost, sent.offset, &sent.batch[STAMPED_BYTES..]).await
    }

    /// Waits until reads of the batch fail as corrupt. Its retry must not be acknowledged.
    pub async fn expect_lost(&self, sent: &Sent) -> Result<(), String> {
        loop {
            match (self.read(&self.lost, sent.offset).await, self.send(sent).await) {
                (Err(ErrorCode::CorruptMessage), Err(ErrorCode::KafkaStorageError)) => {
                    return Ok(());
                }
                (Ok(batch), _) if !batch.is_empty() => {
                    return Err("a lost run is served".to_owned());
                }
                (_, Ok(offset)) => return Err(format!("a lost run is acknowledged at {offset}")),
                other => self.retry(format!("a lost run's fetch and retry get {other:?}")).await,
            }
        }
    }

    /// Waits until the neighbour takes a record, and checks that it has all earlier ones.
    pub async fn check_neighbour(&self) -> Result<(), String> {
        self.write_neighbour().await;
        let acknowledged = self.neighbours.borrow().clone();
        for (offset, value) in acknowledged {
            self.expect(&self.neighbour, offset, &[&b"key\x10"[..], &value].concat()).await?;
        }
        Ok(())
    }

    /// The problems of `millrace cluster health`.
    pub async fn health(&self) -> Vec<Value> {
        let response = self.client().send_to_any(&health::Query::Report.request()).await;
        let (_, report) = health::result(&response).expect("every node knows the query");
        let report: Value = serde_json::from_slice(report).expect("the report is JSON");
        let lists = [&report["availability"]["problems"], &report["problems"]];
        lists.into_iter().filter_map(Value::as_array).flatten().cloned().collect()
    }

    /// Waits for a problem of this kind, and returns its message.
    pub async fn problem(&self, kind: &str) -> String {
        loop {
            let problems = self.health().await;
            match problems.iter().find(|it| it["kind"] == kind) {
                Some(found) => return found["message"].as_str().unwrap_or_default().to_owned(),
                None => self.retry(format!("health lacks {kind}: {problems:?}")).await,
            }
        }
    }

    /// The segment that has a run, its content, and the run's position.
    fn locate(&self, node: usize, sent: &Sent) -> (PathBuf, Vec<u8>, usize) {
        let node = &self.cluster.nodes[node];
        let found = stored::segments(node, &self.lost).into_iter().find_map(|path| {
            let content = node.with_disk(|disk| disk.read(&path))?;
            let at = sent.position_in(&content)?;
            Some((path, content, at))
        });
        found.unwrap_or_else(|| panic!("{} has not written the run as an extent", node.name()))
    }

    /// Truncates a node's segment before a run. Returns the file, and its former content.
    pub fn remove_run(&self, node: usize, sent: &Sent) -> (PathBuf, Vec<u8>) {
        let (path, content, at) = self.locate(node, sent);
        self.cluster.nodes[node].with_disk(|disk| disk.put(&path, &content[..at])).expect("a file");
        (path, content)
    }

    pub fn corrupt_run(&self, node: usize, sent: &Sent) {
        let (path, _, at) = self.locate(node, sent);
        let byte = (at + RUN_BYTES) as u64;
        assert!(self.cluster.nodes[node].with_disk(|disk| disk.flip_bit(path, byte, 0)));
    }

    /// Takes away the drive of the partition that loses runs. Returns its path.
    pub fn unmount(&self, node: usize) -> PathBuf {
        let node = &self.cluster.nodes[node];
        let segment = stored::segments(node, &self.lost).pop().expect("it has extents");
        let drive = segment.ancestors().nth(2).expect("a partition is on a drive");
        node.with_disk(|disk| disk.move_dir(drive, "/away")).expect("the drive is mounted");
        drive.to_owned()
    }

    /// Undoes [`Stage::unmount`].
    pub fn mount(&self, node: usize) {
        self.cluster.nodes[node].with_disk(|disk| {
            let drive =
                drives::dirs(&self.cluster.plan).iter().find(|it| disk.files(it).is_empty());
            disk.move_dir("/away", drive.expect("a drive is away")).expect("its path is free");
        });
    }
}

fn checked(code: i16) -> Result<(), ErrorCode> {
    match ErrorCode::from_code(code).expect("a known error code") {
        ErrorCode::None => Ok(()),
        error => Err(error),
    }
}
