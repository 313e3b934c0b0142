//! Scenarios 4 and 5: a broker's maximum ingest rate, and its cost per gigabyte.

use anyhow::{Result, ensure};

use super::Stage;
use crate::host::Usage;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, SaturatingProducer, Window};
use crate::sample::Sample;

pub struct Ingest {
    scenario: u8,
    record_bytes: usize,
    batch_bytes: usize,
    /// Java's producer fills a request up to 1 MiB with batches of different partitions.
    batches_per_request: usize,
}

pub const BIG_BATCHES: Ingest =
    Ingest { scenario: 4, record_bytes: 1024, batch_bytes: 1 << 20, batches_per_request: 1 };
pub const SMALL_RECORDS: Ingest =
    Ingest { scenario: 5, record_bytes: 100, batch_bytes: 64 << 10, batches_per_request: 16 };
/// Too small to bypass Millrace's WAL.
const WAL_BATCHES: Ingest =
    Ingest { scenario: 4, record_bytes: 1024, batch_bytes: 24 << 10, batches_per_request: 16 };

pub const PARTITIONS: i32 = 16;
const PRODUCERS: usize = 4;
const FILL_SECONDS_MAX: f64 = 300.0;

pub fn run(stage: &mut Stage<'_>, kind: &Ingest) -> Result<Vec<Sample>> {
    let topic = stage.topic("ingest", PARTITIONS)?;
    let (recorder, usage) = saturate(stage, &topic, kind)?;
    let mut sample = stage.sample(kind.scenario, "maximum");
    sample.take_load(&recorder, usage);
    if stage.place.nodes > 1 {
        sample.set("smallest replica", smallest_replicas(stage, &topic)?);
    }
    Ok(vec![sample])
}

/// Total size of each partition's smallest replica, as a percentage of the largest. A majority
/// acknowledges writes, so a lagging replica leaves its share of disk and CPU to the others.
fn smallest_replicas(stage: &mut Stage<'_>, topic: &str) -> Result<f64> {
    let sizes = stage.admin.replica_sizes(topic, PARTITIONS)?;
    let replicas = usize::from(stage.place.nodes);
    let complete = sizes.values().filter(|sizes| sizes.len() >= replicas);
    let least: i64 = complete.filter_map(|sizes| sizes.iter().min()).sum();
    let most: i64 = sizes.values().filter_map(|sizes| sizes.iter().max()).sum();
    Ok(100.0 * least as f64 / most as f64)
}

/// Four producers write to all partitions of `topic` as fast as possible.
pub fn saturate(stage: &mut Stage<'_>, topic: &str, kind: &Ingest) -> Result<(Recorder, Usage)> {
    let window = stage.window(stage.settings.seconds);
    let mut engine = producers(stage, topic, kind, window)?;
    let mut recorder = Recorder::new(window);
    recorder.bytes_max = stage.settings.ingest_bytes_max;
    let usage = stage.run(&mut engine, &mut recorder)?;
    Ok((recorder, usage))
}

/// Creates a topic that holds `bytes` in large batches, written to the device.
pub fn fill(stage: &mut Stage<'_>, purpose: &str, bytes: u64) -> Result<String> {
    fill_with(stage, purpose, bytes, &BIG_BATCHES)
}

/// Like [`fill`], in batches that all pass through Millrace's WAL.
pub fn fill_through_wal(stage: &mut Stage<'_>, purpose: &str, bytes: u64) -> Result<String> {
    fill_with(stage, purpose, bytes, &WAL_BATCHES)
}

fn fill_with(stage: &mut Stage<'_>, purpose: &str, bytes: u64, kind: &Ingest) -> Result<String> {
    let topic = stage.topic(purpose, PARTITIONS)?;
    fill_topic(stage, &topic, bytes, kind).map(|()| topic)
}

/// Adds `bytes` to an existing topic, and writes them to the device.
pub fn fill_topic(stage: &mut Stage<'_>, topic: &str, bytes: u64, kind: &Ingest) -> Result<()> {
    let mut recorder = Recorder::new(stage.window(FILL_SECONDS_MAX));
    recorder.bytes_max = bytes;
    let mut engine = producers(stage, topic, kind, recorder.window)?;
    engine.run(&mut recorder, stage.settings.nap, || (), || ())?;
    let errors = &recorder.errors;
    ensure!(recorder.is_full(), "{topic} did not accept {bytes} bytes; error codes: {errors:?}");
    rustix::fs::sync();
    Ok(())
}

/// Four producers that write as fast as possible until the window ends.
pub fn producers(
    stage: &mut Stage<'_>,
    topic: &str,
    kind: &Ingest,
    window: Window,
) -> Result<Engine> {
    let mut payload = Payload::new(u64::from(kind.scenario));
    let mut engine = Engine::new()?;
    for producer in 0..PRODUCERS {
        let template = BatchTemplate::fill(&mut payload, kind.record_bytes, kind.batch_bytes)?;
        let identity = stage.identity()?;
        for (leader, mut partitions) in stage.leaders(topic)? {
            let first = producer * partitions.len() / PRODUCERS;
            partitions.rotate_left(first);
            let plan = Saturate {
                topic: topic.to_owned(),
                batches_per_request: kind.batches_per_request.min(partitions.len()),
                partitions,
                in_flight_max: 5,
                end_ns: window.end_ns,
            };
            let template = template.clone();
            let connection = stage.connect(leader)?;
            engine.add(Box::new(SaturatingProducer::new(plan, connection, identity, template)))?;
        }
    }
    Ok(engine)
}
