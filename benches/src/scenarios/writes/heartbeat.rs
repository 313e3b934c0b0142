//! The load of `ingest` beside one small record a second, as every real node has.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Paced, Stage};

const HEARTBEAT: Paced = Paced { record_bytes: 100, readers: 0, ..Paced::small(1) };

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let small = stage.topic("heartbeat", 1)?;
    let topic = BIG_BATCHES.reach_steady_state(stage)?;
    let engine = HEARTBEAT.engine(stage, &small)?;
    let measured = BIG_BATCHES.saturate(stage, &topic, engine)?;
    BIG_BATCHES.samples(stage, &topic, measured)
}
