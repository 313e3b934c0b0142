//! Feature `tombstones`: keys of a compacted topic are written and deleted while faults last. After
//! healing, one replica is absent while more keys are deleted and their tombstones expire.
//!
//! No replica may end with a deleted key or without a kept one. Tombstones must go once the
//! absent replica has returned or is given up.

use super::client::Client;
use super::features::Feature;
use super::partition_view::PartitionView;
use super::plan::{Plan, Topic};
use super::{Cluster, TopicPartition, faults, liveness, reassign, single_records};
use crate::shared::RETRY_PAUSE;
use protocol::messages::BrokerId;
use runtime::task::{Class, Task, spawn};
use runtime::time::{sleep, timeout};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

pub const TOPIC: &str = "tombstones";
/// Bounds the cost of a run.
const WRITES_MAX: u64 = 150;
/// The key that is overwritten to close segments. The others are written once.
const FILLER: u64 = 0;
/// `delete.retention.ms` is below this.
const RETENTION_MS_END: u64 = 1_000;
/// Long enough for several passes of the cleaner.
const ABSENCE: Duration = Duration::from_secs(15);
const PURGE_TIMEOUT: Duration = Duration::from_secs(90);
const FINISH_TIMEOUT: Duration = Duration::from_secs(300);

/// How long nodes wait for an absent replica, in the runs that shorten it. It applies to every
/// compacted topic, so that replicas are rebuilt during the faults too.
pub fn absence_ms_max(plan: &Plan) -> Option<i64> {
    let is_short = plan.has(Feature::Tombstones) && plan.choice("absence is bounded", 3) > 0;
    is_short.then(|| plan.choice("absence", 4_000) as i64)
}

fn partition() -> TopicPartition {
    (TOPIC.to_owned(), 0)
}

/// The client, and what was acknowledged to it.
pub struct Keys {
    client: Client,
    kept: Vec<u64>,
    /// The offset of each deleted key's tombstone.
    deleted: BTreeMap<u64, i64>,
    /// The offset after the last acknowledged record.
    end: i64,
}

/// The task ends when the run is quiet.
pub fn start(cluster: &Rc<Cluster>) -> Option<Task<Result<Keys, String>>> {
    cluster.has(Feature::Tombstones).then(|| spawn(Class::Latency, run(cluster.clone())))
}

async fn run(cluster: Rc<Cluster>) -> Result<Keys, String> {
    let mut client = Client::new(&cluster);
    let configs = vec![
        ("cleanup.policy", "compact".to_owned()),
        ("min.cleanable.dirty.ratio", "0.01".to_owned()),
        ("internal.segment.bytes", "1024".to_owned()),
        (
            "delete.retention.ms",
            cluster.plan.choice("tombstones expire", RETENTION_MS_END).to_string(),
        ),
    ];
    client.create_configured(TOPIC, Topic { partitions: 1, replication: 3 }, configs).await?;
    let mut keys = Keys { client, kept: Vec::new(), deleted: BTreeMap::new(), end: 0 };
    for _ in (0..WRITES_MAX).take_while(|_| !cluster.quiet.get()) {
        match cluster.below(40) {
            0 => {
                let (nodes, first) = (cluster.nodes.len() as u64, cluster.below(7));
                let list = (first..first + 3).map(|node| BrokerId(1 + (node % nodes) as i32));
                reassign::send_request(&mut keys.client, &partition(), Some(list.collect())).await;
            }
            1..15 => keys.delete_one().await,
            _ => keys.add().await,
        }
        sleep(Duration::from_millis(cluster.below(400))).await;
    }
    Ok(keys)
}

/// Runs the absence and the checks, after healing.
pub async fn finish(
    cluster: &Rc<Cluster>,
    task: Option<Task<Result<Keys, String>>>,
) -> Result<(), String> {
    let Some(task) = task else { return Ok(()) };
    let finished = async {
        let mut keys = task.await?;
        liveness::wait_for_reassignments(cluster).await?;
        let replicas = keys.check_replicas().await?;
        keys.delete_during_absence(cluster, &replicas).await?;
        keys.check_replicas().await?;
        keys.fill_until_purged(&replicas).await?;
        keys.check_replicas().await.map(drop)
    };
    timeout(FINISH_TIMEOUT, finished).await.map_err(|_| {
        format!("the check of tombstones did not finish: {}", cluster.last_missing.take())
    })?
}

impl Keys {
    async fn write(&mut self, key: u64, value: Option<&[u8]>) -> i64 {
        let key = key.to_be_bytes();
        self.end = single_records::write(&mut self.client, &partition(), &key, value).await + 1;
        self.end - 1
    }

    async fn add(&mut self) {
        let key = 1 + (self.kept.len() + self.deleted.len()) as u64;
        self.write(key, Some(&[1; 200])).await;
        self.kept.push(key);
    }

    async fn delete_one(&mut self) {
        if !self.kept.is_empty() {
            let nth = self.client.cluster.below(self.kept.len() as u64);
            let key = self.kept.swap_remove(nth as usize);
            let offset = self.write(key, None).await;
            self.deleted.insert(key, offset);
        }
    }

    /// Gives the cleaner something to do.
    async fn fill(&mut self) {
        self.write(FILLER, Some(&[0; 600])).await;
        sleep(Duration::from_millis(500)).await;
    }

    async fn delete_during_absence(
        &mut self,
        cluster: &Rc<Cluster>,
        replicas: &[usize],
    ) -> Result<(), String> {
        for _ in 0..4 {
            self.add().await;
        }
        let mut present = replicas.to_vec();
        let absent = present.swap_remove(cluster.below(replicas.len() as u64) as usize);
        self.last_records(absent).await;
        cluster.nodes[absent].kill();
        for _ in 0..3 {
            self.delete_one().await;
        }
        if absence_ms_max(&cluster.plan).is_some() {
            self.fill_until_purged(&present).await?;
            cluster.mark("tombstones were removed without an absent replica");
        } else {
            for _ in 0..2 * ABSENCE.as_secs() {
                self.fill().await;
            }
            cluster.mark("tombstones expired while a replica was awaited");
        }
        if cluster.below(4) > 0 {
            // A restart discards the Raft entries kept for the absent replica.
            for node in &present {
                faults::stop(cluster, &cluster.nodes[*node]).await;
            }
        }
        faults::heal(cluster).await;
        for _ in 0..cluster.below(3) {
            sleep(Duration::from_millis(cluster.below(3_000))).await;
            cluster.nodes[absent].crash(cluster.plan.worst_crash());
            cluster.nodes[absent].ended().await;
            faults::heal(cluster).await;
        }
        liveness::wait_for_leaders(cluster).await
    }

    /// Writes until none of `nodes` has an acknowledged tombstone.
    async fn fill_until_purged(&mut self, nodes: &[usize]) -> Result<(), String> {
        let purged = async {
            for node in nodes {
                loop {
                    let last = self.last_records(*node).await;
                    let may_stay = |it: &LastRecord| it.has_value || it.expires_late;
                    if self.deleted.keys().all(|key| last.get(key).is_none_or(may_stay)) {
                        break;
                    }
                    self.fill().await;
                }
            }
        };
        let pinned = |_| format!("one of nodes {nodes:?} keeps tombstones for {PURGE_TIMEOUT:?}");
        timeout(PURGE_TIMEOUT, purged).await.map_err(pinned)
    }

    /// Checks what each replica serves, and returns their nodes.
    async fn check_replicas(&mut self) -> Result<Vec<usize>, String> {
        let replicas = PartitionView::from_leader(&mut self.client, &partition()).await.replicas;
        for node in &replicas {
            // A tombstone may expire during a read that has passed its record, but only once.
            if self.defect(*node).await.is_some()
                && let Some(defect) = self.defect(*node).await
            {
                return Err(format!("the replica of {TOPIC} on node {node} {defect}"));
            }
        }
        Ok(replicas)
    }

    async fn defect(&mut self, node: usize) -> Option<String> {
        let last = self.last_records(node).await;
        // A write without a response may land after the tombstone, which makes it legitimate.
        let is_revived = |(key, offset): &(&u64, &i64)| {
            last.get(key).is_some_and(|it| it.has_value && it.offset < **offset)
        };
        if let Some((key, offset)) = self.deleted.iter().find(is_revived) {
            return Some(format!("has key {key}, which offset {offset} deleted"));
        }
        let lost = self.kept.iter().find(|key| !last.get(key).is_some_and(|it| it.has_value));
        lost.map(|key| format!("lacks key {key}"))
    }

    /// The last record of each key, once `node` serves everything that was acknowledged.
    async fn last_records(&mut self, node: usize) -> BTreeMap<u64, LastRecord> {
        let (mut last, mut offset) = (BTreeMap::new(), 0);
        while offset < self.end {
            let data =
                single_records::fetch(&mut self.client, node, -1, &partition(), offset).await;
            let Some(bytes) = data.and_then(|data| data.records).filter(|it| !it.is_empty()) else {
                let missing = format!("node {node} does not serve offset {offset} of {TOPIC}");
                self.client.cluster.last_missing.replace(missing);
                // The replica may be rebuilt meanwhile.
                (last, offset) = (BTreeMap::new(), 0);
                sleep(4 * RETRY_PAUSE).await;
                continue;
            };
            for batch in record::batches(&bytes).flatten() {
                let horizon_ms_max = runtime::time::wall_clock_ms() + RETENTION_MS_END as i64;
                let expires_late = batch.header.attributes.has_delete_horizon()
                    && batch.header.base_timestamp > horizon_ms_max;
                let records = batch.records().expect("nothing is compressed");
                for record in records.clone().flatten() {
                    let key = record.key.and_then(|key| key.try_into().ok()).expect("a number");
                    let (offset, has_value) = (records.offset_of(&record), record.value.is_some());
                    last.insert(
                        u64::from_be_bytes(key),
                        LastRecord { offset, has_value, expires_late },
                    );
                }
                offset = batch.header.next_offset();
            }
        }
        last
    }
}

struct LastRecord {
    offset: i64,
    has_value: bool,
    /// A node whose clock was ahead has set its delete horizon.
    expires_late: bool,
}
