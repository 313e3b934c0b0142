//! The latency of a producer and its consumer at the tail, while other consumers read a backlog.
//!
//! Those start again at its end, so they read throughout the window. They have their own thread, so
//! that receiving their responses does not delay the measured records.

use anyhow::Result;

use crate::load::{Engine, beside};
use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Paced, Stage, WAL_BATCHES, add_readers};

const LIVE: Paced = Paced { readers: 1, ..Paced::bulk(30e6) };

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let backlog = BIG_BATCHES.fill(stage, "backlog", stage.settings.backlog_bytes)?;
    WAL_BATCHES.age_nodes(stage)?;
    [1, 4].into_iter().map(|readers| measure(stage, &backlog, readers)).collect()
}

fn measure(stage: &mut Stage<'_>, backlog: &str, readers: usize) -> Result<Sample> {
    let topic = stage.topic("live", BIG_BATCHES.partitions)?;
    let settings = [stage.settings.for_measured_load(), stage.settings.for_side_load()];
    let (mut writing, mut reading) = (stage.with(&settings[0])?, stage.with(&settings[1])?);
    writing.has_greedy_neighbour = true;
    let (mut sample, read) = beside(
        |_| LIVE.run(&mut writing, &topic, &format!("{readers} reader(s)")),
        |_| {
            let (mut engine, mut recorder) = (Engine::new()?, reading.recorder()?);
            (0..readers).try_for_each(|_| add_readers(&mut reading, &mut engine, backlog, true))?;
            engine.run(&mut recorder, settings[1].nap, || (), || ()).map(|()| recorder)
        },
    )?;
    sample.take_reads(&read, sample.usage);
    let megabytes = (sample.get("MB/s in") + sample.get("MB/s out")) * sample.usage.seconds;
    sample.set("CPU per GB", sample.usage.broker_cpu_s * 1e3 / megabytes);
    Ok(sample)
}
