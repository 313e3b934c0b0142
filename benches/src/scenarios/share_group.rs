//! Scenario 21: eight members of a share group work off the backlog of one partition.
//!
//! A saturating producer writes the backlog first. The consumers then run alone, and the run fails
//! if they come near the end of the backlog.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    FindCoordinatorRequest, GroupId, IncrementalAlterConfigsRequest, ShareGroupHeartbeatRequest,
    TopicName,
};
use protocol::{StrBytes, Uuid};

use super::Stage;
use crate::load::{
    BatchTemplate, Engine, Payload, Recorder, Saturate, SaturatingProducer, ShareConsumer,
};
use crate::sample::Sample;
use crate::wire::{Admin, Connection};

const CONSUMERS: usize = 8;
const RECORD_BYTES: usize = 100;
/// Java's default for `batch.size`.
const BATCH_BYTES: usize = 16 << 10;
/// The backlog is written for this many windows, so that it outlasts the consumers' window.
const BACKLOG_WINDOWS: f64 = 3.0;
const GROUP_RESOURCE: i8 = 32;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let topic = stage.topic("queue", 1)?;
    let leader = stage.leaders(&topic)?.into_keys().next().context("the topic has no leader")?;
    let backlog = write_backlog(stage, &topic, Connection::open(leader)?)?;
    let topic_id = join(&mut stage.admin, &topic)?;
    let window = stage.window(stage.settings.seconds);
    let mut engine = Engine::new()?;
    for nth in 0..CONSUMERS {
        let connection = Connection::open(leader)?;
        engine.add(Box::new(ShareConsumer::new(
            connection,
            &topic,
            nth,
            topic_id,
            window.end_ns,
        )))?;
    }
    let mut recorder = Recorder::new(window);
    let usage = stage.run(&mut engine, &mut recorder)?;
    let per_second = recorder.consumed_records as f64 / window.seconds();
    let consumed = per_second * (window.seconds() + stage.settings.lead_in);
    ensure!(consumed < 0.9 * backlog as f64, "the consumers exhausted {backlog} records");
    let mut sample = stage.sample(21, "8 consumers");
    sample.take_load(&recorder, usage);
    sample.metrics.retain(|name, _| ["MB/s out", "CPU per GB", "broker CPU"].contains(&&**name));
    sample.set("records/s", per_second);
    Ok(vec![sample])
}

/// Returns a lower bound on the number of records written.
fn write_backlog(stage: &mut Stage<'_>, topic: &str, connection: Connection) -> Result<u64> {
    let template = BatchTemplate::fill(&mut Payload::new(21), RECORD_BYTES, BATCH_BYTES)?;
    let window = stage.window(BACKLOG_WINDOWS * (stage.settings.seconds + stage.settings.lead_in));
    let plan = Saturate {
        topic: topic.to_owned(),
        partitions: vec![0],
        batches_per_request: 1,
        in_flight_max: 5,
        end_ns: window.end_ns,
    };
    let mut engine = Engine::new()?;
    engine.add(Box::new(SaturatingProducer::new(plan, connection, stage.identity()?, template)))?;
    let mut recorder = Recorder::new(window);
    stage.run(&mut engine, &mut recorder)?;
    Ok(recorder.acked_records)
}

/// Creates the group, named as the topic, and waits until a member is assigned the partition. Kafka
/// has initialized the share state by then. Returns the topic's id.
fn join(admin: &mut Admin, topic: &str) -> Result<Uuid> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let earliest = AlterableConfig::default().with_name(text("share.auto.offset.reset"));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(topic))
        .with_configs(vec![earliest.with_value(Some(text("earliest")))]);
    admin.call(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))?;
    let mut heartbeat = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(topic)))
        .with_member_id(text("member-0"))
        .with_subscribed_topic_names(Some(vec![TopicName(text(topic))]));
    let started = Instant::now();
    loop {
        ensure!(started.elapsed() < JOIN_TIMEOUT, "the share group got no assignment");
        std::thread::sleep(Duration::from_millis(100));
        let found = admin.call(3, &FindCoordinatorRequest::default().with_key(text(topic)))?;
        let Some(address) = admin.brokers()?.remove(&found.node_id.0) else { continue };
        let response = Admin::connect(address)?.call(1, &heartbeat)?;
        heartbeat.member_epoch = response.member_epoch;
        if let Some(assigned) = response.assignment.and_then(|mut it| it.topic_partitions.pop()) {
            return Ok(assigned.topic_id);
        }
    }
}
