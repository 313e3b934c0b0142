//! Scenario 12: consumers read a backlog from its first record while a producer keeps writing.
//!
//! Saturating producers write the backlog during one window. It is larger than the tail that a
//! broker keeps in its own memory; whether it fits in the page cache depends on the machine. The
//! readers have their own thread, so that receiving their responses does not delay the producer.

use anyhow::Result;

use super::paced::Paced;
use super::{Stage, ingest};
use crate::load::{Engine, Recorder, beside};
use crate::sample::Sample;

const READERS: [usize; 2] = [1, 4];

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    READERS.iter().map(|&readers| run_readers(stage, readers)).collect()
}

fn run_readers(stage: &mut Stage<'_>, readers: usize) -> Result<Sample> {
    let topic = stage.topic("backlog", ingest::PARTITIONS)?;
    ingest::saturate(stage, &topic, &ingest::BIG_BATCHES)?;
    let paced = Paced {
        record_bytes: 1024,
        per_second: 30e6 / 1024.0,
        batch_bytes: 64 << 10,
        burst: 60,
        readers: 0,
        every_record: false,
    };
    let settings = [stage.settings.for_measured_load(), stage.settings.for_side_load()];
    let (mut writing, mut reading) = (stage.with(&settings[0])?, stage.with(&settings[1])?);
    let (mut sample, read) = beside(
        |_| paced.run(&mut writing, &topic, 12, &format!("{readers} reader(s)")),
        |_| read(&mut reading, &topic, readers),
    )?;
    sample.set("MB/s out", read.consumed_bytes as f64 / 1e6 / read.window.seconds());
    if sample.usage.is_measured() {
        let moved = sample.metrics["MB/s in"] + sample.metrics["MB/s out"];
        sample.set("CPU per GB", sample.usage.broker_cpu_s / (moved * read.window.seconds() / 1e3));
    }
    sample.latencies("end-to-end", &read.end_to_end);
    sample.errors.extend(read.errors);
    Ok(sample)
}

fn read(stage: &mut Stage<'_>, topic: &str, readers: usize) -> Result<Recorder> {
    let (mut engine, window) = (Engine::new()?, stage.window(stage.settings.seconds));
    for _ in 0..readers {
        stage.add_consumer(&mut engine, topic, false, window.end_ns)?;
    }
    let mut recorder = Recorder::new(window);
    engine.run(&mut recorder, stage.settings.nap, || (), || ())?;
    Ok(recorder)
}
