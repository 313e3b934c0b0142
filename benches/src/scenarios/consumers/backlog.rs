//! Consumers read a backlog while nothing else runs.
//!
//! The first pass finds the caches as the writes left them. The second finds them empty, which only
//! local nodes allow. Then the backlog is read again and again for a window.

use anyhow::Result;

use crate::load::Engine;
use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage, add_readers, evict, read_once, rest};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let topic = BIG_BATCHES.fill(stage, "backlog", stage.settings.backlog_bytes)?;
    let mut sample = stage.sample("page cache");
    add_pass(&mut sample, "first read", &read_once(stage, &topic, "")?);

    if !stage.cluster.is_remote() {
        evict(stage, &topic)?;
        rest(stage);
        add_pass(&mut sample, "cold", &read_once(stage, &topic, "")?);
    }

    let mut engine = Engine::new()?;
    add_readers(stage, &mut engine, &topic, true)?;
    let mut recorder = stage.recorder()?;
    let usage = stage.run(&mut engine, &mut recorder)?;
    sample.take_reads(&recorder, usage);
    Ok(vec![sample])
}

fn add_pass(sample: &mut Sample, name: &str, pass: &Sample) {
    for metric in ["MB/s out", "memory touched"] {
        sample.set(&format!("{metric}, {name}"), pass.get(metric));
    }
}
