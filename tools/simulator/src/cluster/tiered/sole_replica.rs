//! Scenarios at the end of a run: a topic with one replica is filled, and then tiered, although its
//! batches are corrupt or the store is slow. Its first record has a timestamp in the future.
//!
//! Everything that is readable must leave the drive and stay readable. Afterwards objects are lost,
//! and neither consumers nor a restore may get an aborted record.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use checker::OpKind;
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use record::BatchBuilder;
use runtime::time::{sleep, timeout, wall_clock_ms};

use super::contents::{Contents, Isolation, fetch, offset_of};
use super::damage::Damage;
use super::restore::{self, Expected};
use super::slow_connection::NarrowLink;
use super::workload::EARLIEST_LOCAL;
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::partition_view::LATEST;
use crate::cluster::plan::Topic;
use crate::cluster::transactional::TransactionalProducer;
use crate::cluster::{Cluster, TopicPartition, bulk, faults, liveness, stored};
use crate::corruption;
use crate::shared::text;

const TOPIC: &str = "sole";
const TOPIC_RESOURCE: i8 = 2;
const BATCHES: u64 = 40;
const VALUE_BYTES: usize = 300;
/// Within Kafka's default for `message.timestamp.after.max.ms`.
const AHEAD_MS: i64 = 3_000_000;
const STEP_TIMEOUT: Duration = Duration::from_secs(180);
const RETRY_WINDOW: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Runs one of the scenarios in three of four runs.
pub async fn run(cluster: &Rc<Cluster>) -> Result<(), String> {
    let (client, at) = (Client::new(cluster), (TOPIC.to_owned(), 0));
    let mut sole = SoleReplica { cluster, client, at };
    match cluster.plan.choice("sole replica", 4) {
        0 => Ok(()),
        1 => sole.upload_slowly().await,
        // A reassignment of a corrupt replica may lose more than the upload does.
        _ if cluster.has(Feature::Balancing) => Ok(()),
        _ => sole.upload_corrupt().await,
    }
}

async fn step<T>(what: &str, work: impl Future<Output = T>) -> Result<T, String> {
    let late = |_| format!("the topic with one replica was not {what} in {STEP_TIMEOUT:?}");
    timeout(STEP_TIMEOUT, work).await.map_err(late)
}

struct SoleReplica<'a> {
    cluster: &'a Rc<Cluster>,
    client: Client,
    at: TopicPartition,
}

impl SoleReplica<'_> {
    async fn upload_slowly(&mut self) -> Result<(), String> {
        step("created", self.create(1 << 20)).await??;
        for _ in 0..BATCHES {
            step("written", self.write(0)).await?;
        }
        let written = self.read(Isolation::Committed).await?;
        self.cluster.store.state().link = Some(NarrowLink::default());
        self.enable_tiering().await?;
        step("moved to a slow store", self.wait_until_cold()).await?;
        self.cluster.store.state().link = None;
        self.cluster.mark("a segment was uploaded to a slow store");
        match self.read(Isolation::Committed).await? == written {
            true => Ok(()),
            false => Err("a slow store has changed the records".to_owned()),
        }
    }

    /// A node that is at `millrace.producer.ids.max` admits no producer until the retry windows of
    /// the earlier ones have ended.
    async fn wait_for_admission(&self) {
        if self.cluster.has(Feature::ProducerBound) {
            sleep(RETRY_WINDOW).await;
        }
    }

    async fn upload_corrupt(&mut self) -> Result<(), String> {
        let cluster = self.cluster;
        step("created", self.create(cluster.plan.small_segment_bytes().max(4_096))).await??;
        self.wait_for_admission().await;
        step("written", self.write_with_transactions()).await?;
        let all = self.read(Isolation::Uncommitted).await?;
        let committed = self.read(Isolation::Committed).await?;

        let index = self.client.leader(&self.at).await;
        let (node, flips) = (&cluster.nodes[index], cluster.below(4));
        faults::stop(cluster, node).await;
        for _ in 0..flips {
            let (files, below) = (stored::segments(node, &self.at), |bound| cluster.below(bound));
            let _stays = corruption::flip_a_batch_of(node, &files, &below);
            cluster.lasting.note_corrupt(&self.at, index);
        }
        self.heal().await?;
        let mut readable = self.read(Isolation::Uncommitted).await?;
        self.enable_tiering().await?;
        let crashes = cluster.below(3) == 0;
        if crashes {
            sleep(Duration::from_millis(cluster.below(8_000))).await;
            node.crash(faults::any_crash(cluster));
            self.heal().await?;
        }
        step("moved to the store", self.wait_until_cold()).await?;
        let uploaded = self.read(Isolation::Uncommitted).await?;
        if crashes && cluster.has(Feature::LostIndexes) {
            // Only the offset index leads past a corrupt header, and the restart may have lost it.
            readable.retain(|offset, batch| {
                uploaded.covers(offset) || !stored::is_in_stray(node, &self.at, batch)
            });
        }
        let wrong = readable.first_missing_from(&uploaded, ..);
        if let Some(offset) = wrong.or(uploaded.first_missing_from(&all, ..)) {
            return Err(format!("the upload of a corrupt replica lost or changed offset {offset}"));
        }
        if uploaded != all {
            cluster.mark("an upload went on after a corrupt batch");
        }
        self.check_committed(&committed, flips == 0).await?;

        let dir = step("entered in the catalog", self.directory()).await?;
        let objects = cluster.store.state().objects.clone();
        Expected { at: &self.at, committed: &committed, start: 0 }
            .check_with_damage(cluster, &objects)?;
        let damage = *cluster.pick(&Damage::ALL).expect("there are some");
        // The restart empties the node's cache.
        faults::stop(cluster, node).await;
        damage.apply(cluster, &mut cluster.store.state().objects, &dir);
        self.heal().await?;
        self.check_committed(&committed, flips == 0 && damage == Damage::Nothing).await
    }

    async fn check_committed(&self, committed: &Contents, is_whole: bool) -> Result<(), String> {
        let read = self.read(Isolation::Committed).await?;
        if let Some(offset) = read.first_missing_from(committed, ..) {
            return Err(format!("the store gave a consumer an aborted or wrong batch at {offset}"));
        }
        match committed.first_missing_from(&read, ..).filter(|_| is_whole) {
            Some(offset) => Err(format!("offset {offset} is in the store, and is not served")),
            None => Ok(()),
        }
    }

    async fn read(&self, isolation: Isolation) -> Result<Contents, String> {
        Contents::fetch(self.cluster, &self.at, isolation).await
    }

    async fn heal(&mut self) -> Result<(), String> {
        faults::heal(self.cluster).await;
        self.client = Client::new(self.cluster);
        liveness::wait_for_leaders(self.cluster).await
    }

    async fn create(&mut self, segment_bytes: u64) -> Result<(), String> {
        self.client.create_topic(TOPIC, Topic { partitions: 1, replication: 1 }).await?;
        let segment_bytes = segment_bytes.to_string();
        self.set(&[("internal.segment.bytes", &segment_bytes), ("retention.ms", "-1")]).await?;
        self.write(AHEAD_MS).await;
        Ok(())
    }

    async fn enable_tiering(&mut self) -> Result<(), String> {
        let configs = [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
        step("altered", self.set(&configs)).await?
    }

    async fn set(&mut self, configs: &[(&str, &str)]) -> Result<(), String> {
        let config = |(key, value): &(&str, &str)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(TOPIC_RESOURCE)
            .with_resource_name(text(TOPIC))
            .with_configs(configs.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.client.until(&request, |it| it.responses[0].error_code).await;
        response.map(drop).map_err(|error| format!("setting {configs:?} failed: {error:?}"))
    }

    async fn write(&mut self, ahead_ms: i64) {
        let (mut batch, value) = (BatchBuilder::new(), [self.cluster.value() as u8; VALUE_BYTES]);
        batch.push(wall_clock_ms() + ahead_ms, None, Some(&value), &[]).expect("one record");
        let batch = Bytes::copy_from_slice(batch.finish().expect("one record"));
        bulk::write_batch(&mut self.client, &self.at, &batch).await;
    }

    /// Interleaves plain batches with the transactions of two producers, which all end.
    async fn write_with_transactions(&mut self) {
        let cluster = self.cluster;
        // The other clients have finished. These producers get a history that nothing checks.
        let (history, was_quiet) = (cluster.history.take(), cluster.quiet.replace(false));
        let op = cluster.begin(cluster.process(), OpKind::Transaction);
        let mut open = [None, None];
        for _ in 0..BATCHES {
            let nth = cluster.below(3) as usize;
            let Some(slot) = open.get_mut(nth).filter(|_| cluster.has(Feature::Transactions))
            else {
                self.write(0).await;
                continue;
            };
            let producer = match slot.take() {
                Some(producer) => Ok(producer),
                None => TransactionalProducer::init(cluster, &format!("{TOPIC}{nth}")).await,
            };
            let Ok(mut producer) = producer else { continue };
            let is_sent = producer.send(op, &self.at).await.is_ok();
            if is_sent && cluster.below(2) == 0 {
                *slot = Some(producer);
            } else {
                let _ = producer.end(is_sent && cluster.below(2) == 0).await;
            }
        }
        for mut producer in open.into_iter().flatten() {
            let _ = producer.end(true).await;
        }
        cluster.history.replace(history);
        cluster.quiet.set(was_quiet);
        // A marker may follow the response to EndTxn, and a fenced producer's comes with its timeout.
        while fetch(&mut self.client, &self.at, 0, Isolation::Committed)
            .await
            .is_none_or(|it| it.error_code != 0 || it.last_stable_offset < it.high_watermark)
        {
            self.client.forget_leaders();
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn wait_until_cold(&mut self) {
        let end = offset_of(&mut self.client, &self.at, LATEST).await;
        while offset_of(&mut self.client, &self.at, EARLIEST_LOCAL).await < end {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn directory(&self) -> String {
        loop {
            if let Some(dir) = restore::directory(&self.cluster.store.state().objects, &self.at) {
                return dir;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
