//! Small records while a large topic is deleted as the window opens. Local nodes of both systems
//! begin to remove its files half a second later.

use anyhow::Result;

use crate::load::Deleter;
use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Paced, Stage, rest};

/// Kafka sustains this even when it syncs.
const RATE: u32 = 1_000;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let deleted = BIG_BATCHES.fill(stage, "deleted", 2 * stage.settings.backlog_bytes)?;
    rest(stage);
    let (topic, rate) = (stage.topic("small", 1)?, stage.settings.total_rate.unwrap_or(RATE));
    let stored = stage.cluster.stored_bytes(&deleted);
    let mut engine = Paced::small(rate).engine(stage, &topic)?;
    engine.add(Box::new(Deleter::new(stage.connect(stage.cluster.address())?, &deleted)))?;
    let mut sample = stage.measure_paced(engine, &format!("{rate}/s"))?;
    let left = stage.cluster.stored_bytes(&deleted);
    sample.set("removed of the topic", 100.0 - 100.0 * left as f64 / stored as f64);
    Ok(vec![sample])
}
