//! Schema registries on several nodes, which race for ids, and a topic that validates them.
//!
//! Each client does what a node's registry does: it reads `_schemas` into a store, plans a change
//! and appends it conditionally. Checks: no id and no version is acknowledged for two schemas; no
//! acknowledged schema is lost; an id is accepted in records at once, and an unknown one never.

use super::Cluster;
use super::client::Client;
use super::features::Feature;
use super::plan::Topic;
use super::share::{TOPIC_RESOURCE, configure};
use crate::shared::{RETRY_PAUSE, topic_name};
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest};
use registry_log::{
    Change, Definition, Registration, RegistryError, Store, TOPIC, Version, conditional_batch,
    delete_subject, read_batches, register,
};
use runtime::task::{Class, spawn};
use runtime::time::{sleep, timeout, wall_clock_ms};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const VALIDATED: &str = "validated";
const VALIDATED_SUBJECT: &str = "validated-value";
/// Its schemas are deleted permanently, so compaction removes the highest ids.
const SCRATCH_SUBJECT: &str = "scratch";
const REGISTRIES: usize = 3;
const CHANGES_MAX: u64 = 30;
const SETUP_TIMEOUT: Duration = Duration::from_secs(90);
const CONFIGS: [(&str, (&str, &str)); 4] = [
    (TOPIC, ("cleanup.policy", "compact")),
    (TOPIC, ("min.cleanable.dirty.ratio", "0.01")),
    (TOPIC, ("internal.segment.bytes", "2048")),
    (VALIDATED, ("confluent.value.schema.validation", "true")),
];

type Acknowledged = Rc<RefCell<Vec<Arc<Version>>>>;

/// Creates both topics, before the faults begin.
pub async fn prepare(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::Registry) {
        return Ok(());
    }
    let mut client = Client::new(cluster);
    let prepared = async {
        for topic in [TOPIC, VALIDATED] {
            client.create_topic(topic, Topic { partitions: 1, replication: 3 }).await?;
        }
        for (topic, config) in CONFIGS {
            configure(&mut client, TOPIC_RESOURCE, topic, config).await?;
        }
        Ok(())
    };
    timeout(SETUP_TIMEOUT, prepared).await.map_err(|_| "the registry was not set up".to_owned())?
}

/// Runs the registries until the run is quiet, then checks a newly loaded one.
pub async fn run(cluster: Rc<Cluster>) {
    let acknowledged = Acknowledged::default();
    let start = |nth| spawn(Class::Latency, Registry::new(&cluster).run(nth, acknowledged.clone()));
    for registry in (0..REGISTRIES).map(start).collect::<Vec<_>>() {
        registry.await;
    }
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(200)).await;
    }
    let mut registry = Registry::new(&cluster);
    registry.catch_up().await;
    for new in acknowledged.borrow().iter() {
        let stored = registry.store.version(&new.subject, Some(new.version), false);
        let is_kept = stored.is_ok_and(|it| (it.id, &it.definition) == (new.id, &new.definition));
        if new.id > registry.store.id_max(new.context())
            || !is_kept && new.subject != SCRATCH_SUBJECT
        {
            cluster.violation(format!("an acknowledged schema was lost: {new:?}"));
        }
    }
}

struct Registry {
    client: Client,
    store: Store,
}

impl Registry {
    fn new(cluster: &Rc<Cluster>) -> Registry {
        Registry { client: Client::new(cluster), store: Store::default() }
    }

    async fn run(mut self, nth: usize, acknowledged: Acknowledged) {
        let cluster = self.client.cluster.clone();
        for number in (0..CHANGES_MAX).take_while(|_| !cluster.quiet.get()) {
            let is_scratch = cluster.below(3) == 0;
            let subject = if is_scratch { SCRATCH_SUBJECT } else { VALIDATED_SUBJECT }.to_owned();
            let definition =
                Definition { schema: format!("{nth}.{number}"), ..Definition::default() };
            let request = Registration { subject, definition, ..Registration::default() };
            let Some(new) = self.commit(|store| register(store, &request)).await else { continue };
            if acknowledged.borrow().iter().any(|earlier| earlier.id == new.id) {
                cluster.violation(format!("an id was assigned twice: {new:?}"));
            }
            acknowledged.borrow_mut().push(new.clone());
            cluster.mark("a schema was registered");
            self.check_validation(new.id, !is_scratch).await;
            if is_scratch {
                self.commit(|store| delete_subject(store, SCRATCH_SUBJECT, false)).await;
                self.commit(|store| delete_subject(store, SCRATCH_SUBJECT, true)).await;
                // The node restarts.
                self.store = Store::default();
            }
            // To whole seconds, so that the registries wake up together.
            let pause_ms = 1_000 * (1 + cluster.below(2)) - wall_clock_ms() as u64 % 1_000;
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }

    /// `None` if the state does not allow the change.
    async fn commit<T>(
        &mut self,
        plan: impl Fn(&Store) -> Result<Change<T>, RegistryError>,
    ) -> Option<T> {
        loop {
            self.catch_up().await;
            let Change { entries, response } = plan(&self.store).ok()?;
            if entries.is_empty() {
                return Some(response);
            }
            let batch = conditional_batch(&self.store, &entries, wall_clock_ms());
            match self.produce(TOPIC, batch.expect("the entries are small")).await {
                Some(ErrorCode::None) => return Some(response),
                Some(ErrorCode::OffsetOutOfRange) => {
                    self.client.cluster.mark("a registry lost a race")
                }
                _ => self.client.forget_leaders(),
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn check_validation(&mut self, id: i32, is_valid: bool) {
        let mut batch = record::BatchBuilder::new();
        let value = [&[0][..], &id.to_be_bytes()].concat();
        batch.push(wall_clock_ms(), None, Some(&value), &[]).expect("a small record");
        let code = self.produce(VALIDATED, batch.finish().expect("a small batch").to_vec()).await;
        match (code, is_valid) {
            (Some(ErrorCode::None), true) => self.client.cluster.mark("a schema id was accepted"),
            (Some(ErrorCode::InvalidRecord), false) => {
                self.client.cluster.mark("a schema id was rejected")
            }
            (Some(ErrorCode::None | ErrorCode::InvalidRecord), _) => {
                let what = format!("schema id {id} (valid: {is_valid}) got {code:?}");
                self.client.cluster.violation(what);
            }
            _ => self.client.forget_leaders(),
        }
    }

    async fn produce(&mut self, topic: &str, batch: Vec<u8>) -> Option<ErrorCode> {
        let leader = self.client.leader(&(topic.to_owned(), 0)).await;
        let partitions = vec![PartitionProduceData::default().with_records(Some(batch.into()))];
        let data = TopicProduceData::default().with_name(topic_name(topic));
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(2_500);
        let request = request.with_topic_data(vec![data.with_partition_data(partitions)]);
        let response = self.client.send_request(leader, &request).await.ok()?;
        ErrorCode::from_code(response.responses[0].partition_responses[0].error_code)
    }

    async fn catch_up(&mut self) {
        while self.try_catch_up().await.is_none() {
            self.client.forget_leaders();
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_catch_up(&mut self) -> Option<()> {
        let leader = self.client.leader(&(TOPIC.to_owned(), 0)).await;
        let latest =
            ListOffsetsPartition::default().with_current_leader_epoch(-1).with_timestamp(-1);
        let topic = ListOffsetsTopic::default().with_name(topic_name(TOPIC));
        let request = ListOffsetsRequest::default().with_replica_id((-1).into());
        let request = request.with_topics(vec![topic.with_partitions(vec![latest])]);
        let response = self.client.send_request(leader, &request).await.ok()?;
        let end = response.topics[0].partitions.first().filter(|it| it.error_code == 0)?.offset;
        while self.store.next_offset() < end {
            let offset = self.store.next_offset();
            let partition = FetchPartition::default().with_fetch_offset(offset);
            let partitions = vec![partition.with_partition_max_bytes(1 << 20)];
            let topic = FetchTopic::default().with_topic(topic_name(TOPIC));
            let request =
                FetchRequest::default().with_topics(vec![topic.with_partitions(partitions)]);
            let response = self.client.send_request(leader, &request).await.ok()?;
            let read =
                response.responses.first()?.partitions.first().filter(|it| it.error_code == 0)?;
            read_batches(&mut self.store, read.records.as_deref()?, read.log_start_offset, end)
                .ok()?;
            (self.store.next_offset() != offset).then_some(())?;
        }
        Some(())
    }
}
