//! Two copiers race to fill the topic during the faults; then it is promoted and written to.
//!
//! Checks: no producer gets in before the promotion; a producer with an id of the source is neither
//! fenced nor deduplicated; no copied transaction stays open; and every replica serves exactly the
//! source's committed records at their offsets, unless compaction removed them.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use protocol::ErrorCode;
use protocol::copy::{self, CopyHeader};
use protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    BrokerId, CreateTopicsRequest, FetchRequest, IncrementalAlterConfigsRequest, ProduceRequest,
};
use record::{AbortFilter, BatchBuilder, ProducerFields};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, wall_clock_ms};

use super::source_log::{PLAIN_PRODUCER, SourceLog};
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::partition_view::PartitionView;
use crate::cluster::plan::Client as Kind;
use crate::cluster::{Cluster, TopicPartition, reassign};
use crate::shared::{RETRY_PAUSE, text, topic_name};

pub const TOPIC: &str = "copy";
const READ_COMMITTED: i8 = 1;

struct Copier {
    client: Client,
    source: Rc<SourceLog>,
    at: TopicPartition,
    /// Names this copier's own stream of choices.
    name: &'static str,
    draws: u64,
}

/// Copies, promotes, and checks the topic once the run is quiet.
pub async fn run(cluster: Rc<Cluster>) {
    let source = Rc::new(SourceLog::draw(&cluster.plan));
    let new = |name| {
        let (client, source) = (Client::new(&cluster), source.clone());
        Copier { client, source, at: (TOPIC.to_owned(), 0), name, draws: 0 }
    };
    let (mut main, mut rival) = (new("main copier"), new("rival copier"));
    let is_compacted = cluster.plan.choice("the copy is compacted", 2) == 0;
    main.create(is_compacted).await;
    // It may still be appending when the topic is promoted.
    let rival = spawn(Class::Latency, async move { rival.copy(false).await });
    if let Err(violation) = main.copy_and_check(is_compacted).await {
        cluster.violation(format!("topic {TOPIC}: {violation}"));
    }
    let _ = rival.await;
}

impl Copier {
    fn below(&mut self, bound: u64) -> u64 {
        self.draws += 1;
        self.client.cluster.plan.choice(&format!("{} {}", self.name, self.draws), bound)
    }

    async fn copy_and_check(&mut self, is_compacted: bool) -> Result<(), String> {
        self.copy(true).await?;
        self.promote().await?;
        let (cluster, mut is_idempotent) = (self.client.cluster.clone(), true);
        let written = loop {
            match self.produce(-1, own_batch(is_idempotent)).await {
                Some((ErrorCode::None, offset)) => break offset,
                // The node admits no new producer for longer than the run lasts.
                Some((ErrorCode::NotEnoughReplicas, _))
                    if is_idempotent && cluster.has(Feature::ProducerBound) =>
                {
                    is_idempotent = false;
                }
                // The leader may not know of the promotion yet.
                Some((code, _)) if !code.is_retriable() && code != ErrorCode::PolicyViolation => {
                    return Err(format!("a producer got {code} after the promotion"));
                }
                _ => self.pause().await,
            }
        };
        if written < self.source.end {
            return Err(format!("a new record got offset {written}, inside the copy"));
        }
        while !cluster.quiet.get() {
            sleep(Duration::from_millis(200)).await;
        }
        let (replicas, served) = loop {
            let view = PartitionView::from_leader(&mut self.client, &self.at).await;
            match self.read(view.leader.expect("the leader described it"), written).await {
                Some(served) => break (view.replicas, served),
                None => self.pause().await,
            }
        };
        self.check(&served, written, is_compacted)?;
        for node in replicas {
            if let Some(served) = self.read(node, written).await {
                self.check(&served, written, is_compacted)
                    .map_err(|it| format!("node {node}: {it}"))?;
                cluster.mark("a replica of a copied topic was checked");
            }
        }
        Ok(())
    }

    async fn create(&mut self, is_compacted: bool) {
        let configs = [
            (copy::SOURCE_KEY, "elsewhere"),
            ("cleanup.policy", if is_compacted { "compact" } else { "delete" }),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("internal.segment.bytes", "1024"),
            ("retention.ms", "-1"),
        ];
        let config = |(name, value)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default().with_name(topic_name(TOPIC)).with_num_partitions(1);
        let topic = topic.with_replication_factor(3).with_configs(configs.map(config).into());
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        // Too few nodes may be registered.
        while let Err(error) = self.client.until(&request, |it| it.topics[0].error_code).await
            && error != Some(ErrorCode::TopicAlreadyExists)
        {
            sleep(RETRY_PAUSE).await;
        }
        self.client.cluster.expected.borrow_mut().insert(TOPIC.to_owned(), true);
    }

    async fn promote(&mut self) -> Result<(), String> {
        let config = AlterableConfig::default().with_name(text(copy::PROMOTE_KEY));
        let resource = AlterConfigsResource::default()
            .with_resource_type(copy::RESOURCE_TYPE)
            .with_resource_name(text(TOPIC))
            .with_configs(vec![config.with_value(Some(text("0")))]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let promoted = self.client.until(&request, |it| it.responses[0].error_code).await;
        promoted.map(drop).map_err(|error| format!("the promotion failed with {error:?}"))
    }

    /// Appends until the end of the source is committed. Only the main copier knows that the topic
    /// is still read-only.
    async fn copy(&mut self, is_main: bool) -> Result<(), String> {
        let (cluster, source, mut expected_end) =
            (self.client.cluster.clone(), self.source.clone(), 0);
        loop {
            let stored = source.batches.partition_point(|(end, _)| *end <= expected_end);
            // Sometimes it resends batches that are stored.
            let first = stored.saturating_sub(self.below(2) as usize);
            let last = (stored + 1 + self.below(4) as usize).min(source.batches.len());
            let end = if last == source.batches.len() { source.end } else { 0 };
            let mut records = Vec::new();
            CopyHeader { expected_end, log_start: source.log_start, end }.put(&mut records);
            source.batches[first..last].iter().for_each(|(_, batch)| records.extend(batch));
            match self.produce(copy::ACKS, records).await {
                Some((ErrorCode::None, end)) if end == source.end => return Ok(()),
                Some((ErrorCode::None, end)) => expected_end = end,
                Some((ErrorCode::OffsetOutOfRange, end)) if end <= source.end => {
                    cluster.mark("a copier resumed at the leader's log end");
                    expected_end = end;
                }
                Some((code, end)) if !code.is_retriable() => {
                    return Err(format!("an append at {expected_end} got {code} and offset {end}"));
                }
                _ => self.pause().await,
            }
            if is_main {
                self.disturb().await?;
            }
            sleep(Duration::from_millis(self.below(1_500))).await;
        }
    }

    /// Sometimes tries to produce, or reassigns the partition.
    async fn disturb(&mut self) -> Result<(), String> {
        let cluster = self.client.cluster.clone();
        match self.below(5) {
            0 => match self.produce(-1, own_batch(true)).await {
                Some((ErrorCode::None, offset)) => {
                    return Err(format!("a producer wrote offset {offset}"));
                }
                Some((ErrorCode::PolicyViolation, _)) => {
                    cluster.mark("a read-only topic rejected a producer")
                }
                _ => {}
            },
            1 if cluster.with(Kind::Reassigner) && !cluster.quiet.get() => {
                let (nodes, first) = (cluster.nodes.len() as u64, self.below(8));
                let replicas = (first..first + 3).map(|nth| BrokerId(1 + (nth % nodes) as i32));
                reassign::send_request(&mut self.client, &self.at, Some(replicas.collect())).await;
            }
            _ => {}
        }
        Ok(())
    }

    async fn pause(&mut self) {
        self.client.forget_leaders();
        sleep(RETRY_PAUSE).await;
    }

    async fn produce(&mut self, acks: i16, records: Vec<u8>) -> Option<(ErrorCode, i64)> {
        let leader = self.client.leader(&self.at).await;
        let partitions = vec![PartitionProduceData::default().with_records(Some(records.into()))];
        let data = TopicProduceData::default()
            .with_name(topic_name(TOPIC))
            .with_partition_data(partitions);
        let request = ProduceRequest::default().with_acks(acks).with_timeout_ms(2_500);
        let response =
            self.client.send_request(leader, &request.with_topic_data(vec![data])).await.ok()?;
        let result = &response.responses[0].partition_responses[0];
        Some((ErrorCode::from_code(result.error_code)?, result.base_offset))
    }

    /// The offset and value of the committed records up to offset `last`, and the log start offset.
    /// `None` if the node cannot serve them all now, as while a transaction is open.
    async fn read(&mut self, node: usize, last: i64) -> Option<(Vec<(i64, i64)>, i64)> {
        let (mut records, mut offset, mut log_start) = (Vec::new(), self.source.log_start, -1);
        while offset <= last {
            let partition = FetchPartition::default()
                .with_fetch_offset(offset)
                .with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default()
                .with_topic(topic_name(TOPIC))
                .with_partitions(vec![partition]);
            let request = FetchRequest::default()
                .with_isolation_level(READ_COMMITTED)
                .with_topics(vec![topic]);
            let response = self.client.send_request(node, &request).await.ok()?;
            let read =
                response.responses.first()?.partitions.first().filter(|it| it.error_code == 0)?;
            let aborted = read.aborted_transactions.iter().flatten();
            let mut filter =
                AbortFilter::new(aborted.map(|it| (it.producer_id.0, it.first_offset)));
            let from = offset;
            for batch in record::batches(read.records.as_deref()?).flatten() {
                offset = batch.header.next_offset();
                if !filter.is_visible(&batch) {
                    continue;
                }
                let all = batch.records().ok()?;
                let value =
                    |it: &record::Record<'_>| Some(i64::from_be_bytes(*it.value?.first_chunk()?));
                let found =
                    all.clone().flatten().map(|it| (all.offset_of(&it), value(&it).unwrap_or(-1)));
                records.extend(found.filter(|(at, _)| (from..=last).contains(at)));
            }
            (offset > from).then_some(())?;
            log_start = read.log_start_offset;
        }
        Some((records, log_start))
    }

    fn check(
        &self,
        (records, log_start): &(Vec<(i64, i64)>, i64),
        written: i64,
        is_compacted: bool,
    ) -> Result<(), String> {
        let source = &self.source;
        let mut copied = records.iter().filter(|(offset, _)| *offset < source.end);
        if let Some(wrong) =
            copied.find(|(at, value)| at != value || !source.committed.contains_key(at))
        {
            return Err(format!("the source has no committed record {wrong:?}"));
        }
        let served: BTreeSet<i64> = records.iter().map(|(offset, _)| *offset).collect();
        let required =
            source.committed.keys().filter(|at| !is_compacted || !source.is_superseded(**at));
        if let Some(lost) = required.chain([&written]).find(|at| !served.contains(at)) {
            return Err(format!("offset {lost} is lost"));
        }
        match *log_start == source.log_start {
            true => Ok(()),
            false => Err(format!("the log starts at {log_start} instead of {}", source.log_start)),
        }
    }
}

/// One record. An idempotent producer has an id that, with a higher epoch, also occurs in the source.
fn own_batch(is_idempotent: bool) -> Vec<u8> {
    let producer =
        ProducerFields { producer_id: PLAIN_PRODUCER, producer_epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new();
    if is_idempotent {
        batch = batch.producer(producer);
    }
    batch.push(wall_clock_ms(), Some(b"own"), Some(b"own"), &[]).expect("a small record");
    batch.finish().expect("a small batch").to_vec()
}
