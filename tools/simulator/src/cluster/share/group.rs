//! The share group's setup, the history that its consumers record, and the final check.

use super::consumer::Consumer;
use super::dead_letters::{self, DeadLetters};
use crate::cluster::client::Client;
use crate::cluster::features::Feature;
use crate::cluster::ledger::RecordId;
use crate::cluster::plan::Topic;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, TopicPartition};
use crate::shared::{RETRY_PAUSE, text};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::{ErrorCode, Uuid};
use runtime::task::{Class, spawn};
use runtime::time::{Instant, sleep, timeout};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

pub const GROUP: &str = "shared";
pub const TOPIC_RESOURCE: i8 = 2;
const GROUP_RESOURCE: i8 = 32;
const CONSUMERS: usize = 3;
/// The setup, and after healing the remaining deliveries, must end within this time.
const TIMEOUT: Duration = Duration::from_secs(90);

/// The state that the consumers share.
pub struct Group {
    pub partitions: Vec<(TopicPartition, Uuid)>,
    /// Records for which an accept was sent, whatever the response.
    pub accepts_sent: RefCell<BTreeSet<RecordId>>,
    /// When the accept or reject of a record was confirmed.
    pub settled: RefCell<BTreeMap<RecordId, Instant>>,
    pub is_done: Cell<bool>,
}

/// Creates the dead-letter topic and configures the group. Runs before the faults begin, so that
/// every node has the configs when the first share partition is loaded.
pub async fn prepare(cluster: &Rc<Cluster>) -> Result<(), String> {
    if !cluster.has(Feature::ShareGroup) {
        return Ok(());
    }
    let mut client = Client::new(cluster);
    let prepared = async {
        client.create_topic(dead_letters::TOPIC, Topic { partitions: 1, replication: 3 }).await?;
        let enable = ("errors.deadletterqueue.group.enable", "true");
        configure(&mut client, TOPIC_RESOURCE, dead_letters::TOPIC, enable).await?;
        let topic = ("errors.deadletterqueue.topic.name", dead_letters::TOPIC);
        configure(&mut client, GROUP_RESOURCE, GROUP, topic).await?;
        if reads_committed(cluster) {
            let isolation = ("share.isolation.level", "read_committed");
            configure(&mut client, GROUP_RESOURCE, GROUP, isolation).await?;
        }
        configure(&mut client, GROUP_RESOURCE, GROUP, ("share.auto.offset.reset", "earliest")).await
    };
    timeout(TIMEOUT, prepared).await.map_err(|_| "the share group was not configured".to_owned())?
}

/// Whether the group has `share.isolation.level=read_committed`.
pub fn reads_committed(cluster: &Cluster) -> bool {
    cluster.has(Feature::Transactions) && cluster.plan.choice("share isolation", 4) > 0
}

/// Sets a config, and waits until every node reports it.
pub async fn configure(
    client: &mut Client,
    kind: i8,
    name: &str,
    (key, value): (&str, &str),
) -> Result<(), String> {
    let config = AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(kind);
    let resource = resource.with_resource_name(text(name)).with_configs(vec![config]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    while let Err(error) = client.until(&alter, |it| it.responses[0].error_code).await {
        // A new cluster rejects Kafka 4.4's keys until it has finalized its format version.
        if error != Some(ErrorCode::InvalidConfig) {
            return Err(format!("{key} was not set: {error:?}"));
        }
        sleep(RETRY_PAUSE).await;
    }
    let resource = DescribeConfigsResource::default().with_resource_type(kind);
    let resource = resource.with_resource_name(text(name)).with_configuration_keys(None);
    let describe = DescribeConfigsRequest::default().with_resources(vec![resource]);
    for node in 0..client.cluster.nodes.len() {
        while !client.send_request(node, &describe).await.is_ok_and(|response| {
            let mut configs = response.results[0].configs.iter();
            configs.any(|it| *it.name == *key && it.value.as_deref() == Some(value))
        }) {
            sleep(RETRY_PAUSE).await;
        }
    }
    Ok(())
}

/// Runs the consumers until the run is quiet and they have worked off all records.
pub async fn run(cluster: Rc<Cluster>) {
    let group = Rc::new(Group {
        partitions: subscribed(&cluster).await,
        accepts_sent: RefCell::default(),
        settled: RefCell::default(),
        is_done: Cell::default(),
    });
    let start = |nth| spawn(Class::Latency, Consumer::new(&cluster, &group, nth).run());
    let consumers: Vec<_> = (0..CONSUMERS).map(start).collect();
    while !cluster.quiet.get() {
        sleep(Duration::from_millis(200)).await;
    }
    let mut missing = acknowledged_records(&cluster, &group);
    let drained = async {
        let mut dead_letters = DeadLetters::new(&cluster);
        while !missing.is_empty() {
            for record in dead_letters.poll().await {
                cluster.mark("a share group wrote a dead letter");
                missing.remove(&record);
            }
            missing.retain(|record| !group.accepts_sent.borrow().contains(record));
        }
    };
    if timeout(TIMEOUT, drained).await.is_err() {
        let (count, first) = (missing.len(), missing.first());
        cluster.violation(format!("the share group lost {count} records, first {first:?}"));
    }
    group.is_done.set(true);
    for consumer in consumers {
        consumer.await;
    }
}

/// The partitions of the first topic, and those that retention, compaction or tiering thin out.
async fn subscribed(cluster: &Rc<Cluster>) -> Vec<(TopicPartition, Uuid)> {
    let mut partitions = cluster.partitions.borrow().clone();
    partitions.retain(|(topic, _)| {
        topic == "t0"
            || matches!(
                TopicKind::of(topic),
                TopicKind::Retained | TopicKind::Compacted | TopicKind::Tiered
            )
    });
    loop {
        let topics = Client::new(cluster).metadata().await.topics;
        let with_id = |at: &TopicPartition| {
            let topic = topics.iter().find(|it| it.name.as_ref().is_some_and(|n| *n.0 == *at.0))?;
            Some((at.clone(), topic.topic_id))
        };
        match partitions.iter().map(with_id).collect() {
            Some(partitions) => return partitions,
            None => sleep(RETRY_PAUSE).await,
        }
    }
}

/// The records that the group must receive: those acknowledged or committed so far that nothing
/// deletes.
fn acknowledged_records(cluster: &Cluster, group: &Group) -> BTreeSet<RecordId> {
    let (ledger, mut records) = (cluster.ledger.borrow(), BTreeSet::new());
    for (at, _) in &group.partitions {
        if matches!(TopicKind::of(&at.0), TopicKind::Plain | TopicKind::Tiered)
            && !cluster.may_be_trimmed(at)
        {
            let batches = ledger.get(at).into_iter().flat_map(|written| &written.batches);
            let offsets = batches.flat_map(|batch| batch.base_offset..batch.next_offset());
            records.extend(offsets.map(|offset| (at.clone(), offset)));
            let committed = &cluster.commits.borrow().confirmed;
            records.extend(committed.iter().filter(|record| record.0 == *at).cloned());
        }
    }
    records
}
