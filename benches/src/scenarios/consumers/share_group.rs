//! Eight members of a share group work off the backlog of one partition.
//!
//! A saturating producer writes the backlog for one window. A first group consumes it to warm the
//! JVM and the page cache. The rate is that of a second group, from its first confirmed accept
//! until the window or the backlog ends.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{
    FindCoordinatorRequest, GroupId, IncrementalAlterConfigsRequest, ShareGroupHeartbeatRequest,
    TopicName,
};
use protocol::{StrBytes, Uuid};

use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, ShareConsumer, Window};
use crate::results::Sample;
use crate::stage::Stage;
use crate::wire::{Admin, Connection};

const CONSUMERS: usize = 8;
const RECORD_BYTES: usize = 100;
/// Java's default for `batch.size`.
const BATCH_BYTES: usize = 16 << 10;
const GROUP_RESOURCE: i8 = 32;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let topic = stage.topic("queue", 1)?;
    let leader = stage.leader(&topic)?;
    write_backlog(stage, &topic, leader)?;
    consume(stage, &topic, &format!("{topic}-warm-up"), leader)?;
    Ok(vec![consume(stage, &topic, &format!("{topic}-measured"), leader)?])
}

fn consume(stage: &mut Stage<'_>, topic: &str, group: &str, leader: SocketAddr) -> Result<Sample> {
    let topic_id = join(&mut stage.admin, topic, group)?;
    let window = Window::after(0.0, stage.settings.seconds);
    let mut engine = Engine::new()?;
    for nth in 0..CONSUMERS {
        let connection = Connection::open(leader)?;
        let consumer = ShareConsumer::new(connection, group, nth, topic_id, window.end_ns);
        engine.add(Box::new(consumer))?;
    }
    let mut recorder = Recorder::new(window);
    let usage = stage.run(&mut engine, &mut recorder)?;
    // No span gives no rate, and the sample shows the errors.
    let busy_ns = recorder.consumed_span_ns.clone().unwrap_or_default();
    let mut sample = stage.sample("8 consumers");
    sample.take_load(&recorder, usage);
    sample.metrics.retain(|name, _| name == "CPU per GB");
    let seconds = (busy_ns.end - busy_ns.start) as f64 / 1e9;
    sample.set("records/s", recorder.consumed_records as f64 / seconds);
    Ok(sample)
}

fn write_backlog(stage: &mut Stage<'_>, topic: &str, leader: SocketAddr) -> Result<()> {
    let template = BatchTemplate::fill(&mut Payload::new(21), RECORD_BYTES, BATCH_BYTES)?;
    let mut engine = Engine::new()?;
    stage.add_saturating(&mut engine, leader, Saturate::new(topic, vec![0]), &template)?;
    stage.run(&mut engine, &mut stage.recorder()?).map(drop)
}

/// Creates the group and waits until a member is assigned the partition. Kafka
/// has initialized the share state by then. Returns the topic's id.
fn join(admin: &mut Admin, topic: &str, group: &str) -> Result<Uuid> {
    let text = |text: &str| StrBytes::from_string(text.to_owned());
    let earliest = AlterableConfig::default().with_name(text("share.auto.offset.reset"));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text(group))
        .with_configs(vec![earliest.with_value(Some(text("earliest")))]);
    admin.call(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource]))?;
    let mut heartbeat = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("member-0"))
        .with_subscribed_topic_names(Some(vec![TopicName(text(topic))]));
    let started = Instant::now();
    loop {
        ensure!(started.elapsed() < JOIN_TIMEOUT, "the share group got no assignment");
        std::thread::sleep(Duration::from_millis(100));
        let found = admin.call(3, &FindCoordinatorRequest::default().with_key(text(group)))?;
        let Some(address) = admin.brokers()?.remove(&found.node_id.0) else { continue };
        let response = Admin::connect(address)?.call(1, &heartbeat)?;
        heartbeat.member_epoch = response.member_epoch;
        if let Some(assigned) = response.assignment.and_then(|mut it| it.topic_partitions.pop()) {
            return Ok(assigned.topic_id);
        }
    }
}
