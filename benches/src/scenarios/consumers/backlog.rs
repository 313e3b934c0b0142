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
    sample.set("MB/s out, first read", read_once(stage, &topic, "")?.get("MB/s out"));
    if !stage.cluster.is_remote() {
        evict(stage, &topic)?;
        rest(stage);
        sample.set("MB/s out, cold", read_once(stage, &topic, "")?.get("MB/s out"));
    }
    let mut engine = Engine::new()?;
    add_readers(stage, &mut engine, &topic, true)?;
    let mut recorder = stage.recorder()?;
    let usage = stage.run(&mut engine, &mut recorder)?;
    sample.take_reads(&recorder, usage);
    Ok(vec![sample])
}
