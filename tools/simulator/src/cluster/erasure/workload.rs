//! The client that writes and erases marked values, and its final checks.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use protocol::messages::BrokerId;
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};

use super::marks::{Mark, batch_of, marks_in};
use super::{purge, search};
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::lost_replicas::operator;
use crate::cluster::partition_view::PartitionView;
use crate::cluster::plan::Topic;
use crate::cluster::tiered::backup;
use crate::cluster::{Cluster, TopicPartition, faults, liveness, reassign, single_records, topics};
use crate::shared::RETRY_PAUSE;

pub const TRIMMED_TOPIC: &str = "erased-by-trims";
pub const KEYS_TOPIC: &str = "erased-by-tombstones";
/// Bounds the cost of a run.
const STEPS_MAX: u64 = 100;
const DELETED_TOPICS_MAX: usize = 4;
const VALUE_BYTES_MAX: u64 = 2_000;
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);

fn partition(topic: &str) -> TopicPartition {
    (topic.to_owned(), 0)
}

/// The client, and what was acknowledged to it.
pub struct Eraser {
    client: Client,
    next_mark: Mark,
    /// The values that the trimmed topic must have, by offset.
    untrimmed: BTreeMap<i64, Mark>,
    /// The values that the compacted topic must have.
    keys: Vec<Mark>,
    /// The offset after the last acknowledged record of each topic.
    ends: BTreeMap<String, i64>,
    log_start: i64,
    created_topics: usize,
    deleted_topics: Vec<String>,
    pub(super) erased: BTreeSet<Mark>,
}

/// The task ends when the run is quiet.
pub fn start(cluster: &Rc<Cluster>) -> Option<Task<Result<Eraser, String>>> {
    cluster.has(Feature::Erasure).then(|| spawn(Class::Latency, run(cluster.clone())))
}

async fn run(cluster: Rc<Cluster>) -> Result<Eraser, String> {
    let mut eraser = Eraser::new(&cluster).await?;
    for _ in (0..STEPS_MAX).take_while(|_| !cluster.quiet.get()) {
        match cluster.below(40) {
            0 => eraser.reassign().await,
            1..3 => eraser.delete_a_topic().await?,
            3..10 => eraser.trim().await?,
            10..15 => eraser.delete_a_key().await,
            15..23 => eraser.add_keys().await,
            _ => eraser.append().await,
        }
        sleep(Duration::from_millis(cluster.below(600))).await;
    }
    Ok(eraser)
}

/// Erases more values after healing, perhaps while a node is down, and runs the checks.
pub async fn finish(
    cluster: &Rc<Cluster>,
    task: Option<Task<Result<Eraser, String>>>,
) -> Result<(), String> {
    let Some(task) = task else { return Ok(()) };
    let finished = async {
        let mut eraser = task.await?;
        liveness::wait_for_reassignments(cluster).await?;
        eraser.erase_during_absence(cluster).await?;

        eraser.wait_until_compacted().await?;
        eraser.check_trimmed_replicas().await?;
        search::wait_until_erased(cluster, &eraser.erased).await?;
        cluster.mark("no disk had an erased value");
        if purge::uses_store(&cluster.plan) {
            eraser.purge_store(cluster).await?;
        }

        eraser.check_trimmed_replicas().await?;
        eraser.wait_until_compacted().await
    };
    timeout(FINISH_TIMEOUT, finished).await.map_err(|_| {
        format!("the check of erasure did not finish: {}", cluster.last_missing.take())
    })?
}

impl Eraser {
    /// Creates the topics.
    pub(super) async fn new(cluster: &Rc<Cluster>) -> Result<Eraser, String> {
        let mut eraser = Eraser {
            client: Client::new(cluster),
            next_mark: 1,
            untrimmed: BTreeMap::new(),
            keys: Vec::new(),
            ends: BTreeMap::new(),
            log_start: 0,
            created_topics: 0,
            deleted_topics: Vec::new(),
            erased: BTreeSet::new(),
        };

        let segment_bytes = [1 << 14, 1 << 30][cluster.plan.choice("erased segments", 2) as usize];
        let trimmed = vec![("internal.segment.bytes", segment_bytes.to_string())];
        eraser.create(TRIMMED_TOPIC, trimmed).await?;

        let compacted = vec![
            ("cleanup.policy", "compact".to_owned()),
            ("max.compaction.lag.ms", "1000".to_owned()),
            // A node whose clock was ahead does not find its records overdue.
            ("min.cleanable.dirty.ratio", "0.01".to_owned()),
            ("internal.segment.bytes", (1 << 14).to_string()),
        ];
        eraser.create(KEYS_TOPIC, compacted).await?;
        Ok(eraser)
    }

    async fn create(&mut self, name: &str, mut configs: Vec<(&str, String)>) -> Result<(), String> {
        configs.extend(purge::configs(&self.client.cluster.plan, name != KEYS_TOPIC));
        let replication = self.client.cluster.nodes.len().min(3) as i16;
        self.client.create_configured(name, Topic { partitions: 1, replication }, configs).await
    }

    /// Writes one batch of new values. Returns them with their offsets.
    async fn write(&mut self, topic: &str) -> Vec<(i64, Mark)> {
        let cluster = self.client.cluster.clone();
        loop {
            let marks = Vec::from_iter(self.next_mark..self.next_mark + 2 + cluster.below(4));
            self.next_mark += marks.len() as u64;
            let batch = batch_of(&marks, cluster.plan.value_bytes.min(VALUE_BYTES_MAX) as usize);
            let sent =
                single_records::try_append(&mut self.client, &partition(topic), None, batch).await;
            if let Some(base_offset) = sent {
                self.ends.insert(topic.to_owned(), base_offset + marks.len() as i64);
                return (base_offset..).zip(marks).collect();
            }
        }
    }

    pub(super) async fn append(&mut self) {
        let written = self.write(TRIMMED_TOPIC).await;
        self.untrimmed.extend(written);
    }

    pub(super) async fn add_keys(&mut self) {
        let written = self.write(KEYS_TOPIC).await;
        self.keys.extend(written.into_iter().map(|(_, mark)| mark));
    }

    /// Trims up to a random record, which is mostly within a batch.
    pub(super) async fn trim(&mut self) -> Result<(), String> {
        let offsets = Vec::from_iter(self.untrimmed.keys().copied());
        let Some(&last) = self.client.cluster.pick(&offsets) else { return Ok(()) };
        let at = partition(TRIMMED_TOPIC);
        self.client.cluster.deletions.borrow_mut().entry(at.clone()).or_default().requested =
            last + 1;

        let trimmed = topics::delete_before(&mut self.client, &at, last + 1).await;
        trimmed.map_err(|error| format!("{at:?} was not trimmed: {error:?}"))?;
        self.log_start = last + 1;
        let kept = self.untrimmed.split_off(&self.log_start);
        self.erased.extend(std::mem::replace(&mut self.untrimmed, kept).into_values());
        Ok(())
    }

    pub(super) async fn delete_a_key(&mut self) {
        if self.keys.is_empty() {
            return;
        }
        let nth = self.client.cluster.below(self.keys.len() as u64);
        let mark = self.keys.swap_remove(nth as usize);
        self.write_tombstone(mark).await;
        self.erased.insert(mark);
    }

    async fn write_tombstone(&mut self, mark: Mark) {
        let (at, key) = (partition(KEYS_TOPIC), mark.to_be_bytes());
        let offset = single_records::write(&mut self.client, &at, &key, None).await;
        self.ends.insert(at.0, offset + 1);
    }

    pub(super) async fn delete_a_topic(&mut self) -> Result<(), String> {
        if self.created_topics >= DELETED_TOPICS_MAX && !self.client.cluster.quiet.get() {
            return Ok(());
        }
        let cluster = self.client.cluster.clone();
        let name = format!("erased-whole{}", self.created_topics);
        self.created_topics += 1;
        self.create(&name, Vec::new()).await?;
        let written = self.write(&name).await;
        sleep(Duration::from_millis(cluster.below(2_000))).await;

        let deleted = topics::delete(&mut self.client, &name).await;
        deleted.map_err(|error| format!("topic {name} was not deleted: {error:?}"))?;
        // A request without a response may still create the topic again, but not its records.
        if cluster.expected.borrow_mut().remove(&name) == Some(false) {
            self.erased.extend(written.into_iter().map(|(_, mark)| mark));
            self.deleted_topics.push(name);
        }
        Ok(())
    }

    async fn reassign(&mut self) {
        let cluster = self.client.cluster.clone();
        let (nodes, first) = (cluster.nodes.len() as u64, cluster.below(7));
        let list = (first..first + nodes.min(3)).map(|node| BrokerId(1 + (node % nodes) as i32));
        let topic = [TRIMMED_TOPIC, KEYS_TOPIC][cluster.below(2) as usize];
        reassign::send_request(&mut self.client, &partition(topic), Some(list.collect())).await;
    }

    /// The last values are erased while one node is down, or right before all of them lose power.
    async fn erase_during_absence(&mut self, cluster: &Rc<Cluster>) -> Result<(), String> {
        self.append().await;
        self.add_keys().await;
        if purge::uses_store(&cluster.plan) {
            for topic in [TRIMMED_TOPIC, KEYS_TOPIC] {
                backup::upload(&mut self.client, &partition(topic), false).await;
            }
        }

        // The run may have removed voters.
        let has_spare_voter = operator::voters(&mut self.client).await.len() >= 3;
        let has_absence = has_spare_voter && cluster.below(2) == 0;
        if has_absence {
            cluster.nodes[cluster.below(cluster.nodes.len() as u64) as usize].kill();
        }

        self.delete_a_topic().await?;
        self.delete_a_key().await;
        self.trim().await?;
        sleep(Duration::from_millis(cluster.below(4_000))).await;
        if !cluster.has(Feature::Memory) && cluster.below(3) == 0 {
            cluster.world.power_cut_all();
        }

        faults::heal(cluster).await;
        liveness::wait_for_leaders(cluster).await
    }

    /// Purges all topics, and checks that the store has no erased value and all the others.
    async fn purge_store(&mut self, cluster: &Cluster) -> Result<(), String> {
        if search::find_in_store(cluster, &self.erased).is_some() {
            cluster.mark("the store had an erased value until the purge");
        }
        for at in [TRIMMED_TOPIC, KEYS_TOPIC].map(partition) {
            backup::upload(&mut self.client, &at, false).await;
            purge::purge_partition(&mut self.client, &at).await?;
        }
        for topic in &self.deleted_topics {
            purge::purge_deleted(&mut self.client, topic).await?;
        }

        if let Some(place) = search::find_in_store(cluster, &self.erased) {
            return Err(format!("after a purge, {place}"));
        }
        let objects = &cluster.store.state().objects;
        let stored = BTreeSet::from_iter(objects.values().flat_map(|bytes| marks_in(bytes)));
        match self.untrimmed.values().chain(&self.keys).find(|mark| !stored.contains(mark)) {
            Some(lost) => Err(format!("after a purge, the store lacks the value {lost}")),
            None => Ok(()),
        }
    }

    /// Checks that every replica serves the values after the log start offset.
    pub(super) async fn check_trimmed_replicas(&mut self) -> Result<(), String> {
        for node in self.replicas_of(TRIMMED_TOPIC).await {
            let served = self.read(node, TRIMMED_TOPIC, self.log_start).await;
            if let Some(lost) = self.untrimmed.iter().find(|(at, it)| served.get(at) != Some(it)) {
                return Err(format!("node {node} lacks the value {lost:?} of {TRIMMED_TOPIC}"));
            }
        }
        Ok(())
    }

    /// Waits until no replica serves a deleted key's value, and checks that each has the others.
    pub(super) async fn wait_until_compacted(&mut self) -> Result<(), String> {
        for node in self.replicas_of(KEYS_TOPIC).await {
            loop {
                let served =
                    BTreeSet::from_iter(self.read(node, KEYS_TOPIC, 0).await.into_values());
                if let Some(lost) = self.keys.iter().find(|mark| !served.contains(mark)) {
                    return Err(format!("node {node} lacks the value {lost} of {KEYS_TOPIC}"));
                }
                if served.is_disjoint(&self.erased) {
                    break;
                }

                self.client.cluster.last_missing.replace(format!("node {node} does not compact"));
                sleep(Duration::from_secs(2)).await;
                self.write(KEYS_TOPIC).await;
            }
        }
        Ok(())
    }

    async fn replicas_of(&mut self, topic: &str) -> Vec<usize> {
        PartitionView::from_leader(&mut self.client, &partition(topic)).await.replicas
    }

    /// The values from `offset` on, once `node` serves everything that was acknowledged.
    async fn read(&mut self, node: usize, topic: &str, mut offset: i64) -> BTreeMap<i64, Mark> {
        let mut served = BTreeMap::new();
        while offset < self.ends[topic] {
            let data =
                single_records::fetch(&mut self.client, node, -1, &partition(topic), offset).await;
            let Some(bytes) = data.and_then(|data| data.records).filter(|it| !it.is_empty()) else {
                let missing = format!("node {node} does not serve offset {offset} of {topic}");
                self.client.cluster.last_missing.replace(missing);
                sleep(4 * RETRY_PAUSE).await;
                continue;
            };

            for batch in record::batches(&bytes).flatten() {
                let records = batch.records().expect("nothing is compressed");
                for record in records.clone().flatten() {
                    let mark = marks_in(record.value.unwrap_or_default()).next();
                    served.extend(mark.map(|mark| (records.offset_of(&record), mark)));
                }
                offset = batch.header.next_offset();
            }
        }
        served
    }
}
