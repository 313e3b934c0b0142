//! Scenarios 4 and 5: a broker's maximum ingest rate, and its cost per gigabyte.

use std::path::Path;

use anyhow::Result;

use super::Stage;
use crate::host::Usage;
use crate::load::{BatchTemplate, Engine, Payload, Recorder, Saturate, SaturatingProducer};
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

pub const PARTITIONS: i32 = 16;
const PRODUCERS: usize = 4;

pub fn run(stage: &mut Stage<'_>, kind: &Ingest) -> Result<Vec<Sample>> {
    let topic = stage.topic("ingest", PARTITIONS)?;
    let (recorder, usage) = saturate(stage, &topic, kind)?;
    let mut sample = stage.sample(kind.scenario, "maximum");
    sample.take_load(&recorder, usage);
    if stage.place.nodes > 1 {
        sample.set("smallest replica", smallest_replicas(stage, &topic));
    }
    Ok(vec![sample])
}

/// Total size of each partition's smallest replica, as a percentage of the largest. A majority
/// acknowledges writes, so a lagging replica leaves its share of disk and CPU to the others.
fn smallest_replicas(stage: &Stage<'_>, topic: &str) -> f64 {
    let (mut least, mut most) = (0, 0);
    for partition in 0..PARTITIONS {
        let dir = format!("data/{topic}-{partition}");
        let members = stage.cluster.members().iter();
        let stored: Vec<u64> = members.map(|it| segment_bytes(&it.dir.join(&dir))).collect();
        least += stored.iter().min().unwrap_or(&0);
        most += stored.iter().max().unwrap_or(&0);
    }
    100.0 * least as f64 / most as f64
}

fn segment_bytes(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let segments = files.filter(|file| file.path().extension().is_some_and(|it| it == "log"));
    segments.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

/// Four producers write to all partitions of `topic` as fast as possible.
pub fn saturate(stage: &mut Stage<'_>, topic: &str, kind: &Ingest) -> Result<(Recorder, Usage)> {
    let mut payload = Payload::new(u64::from(kind.scenario));
    let window = stage.window(stage.settings.seconds);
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
    let mut recorder = Recorder::new(window);
    let usage = stage.run(&mut engine, &mut recorder)?;
    Ok((recorder, usage))
}
