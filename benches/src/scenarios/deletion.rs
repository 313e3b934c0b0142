//! Scenario 24: scenario 1 at 20,000 records a second, with a large topic deleted as the window
//! opens. Local nodes of both systems begin to remove its files half a second later.

use anyhow::Result;

use super::{Stage, ingest, ping};
use crate::load::{Deleter, Engine};
use crate::sample::Sample;

const RATE: u32 = 20_000;
/// The size of the topic, in backlogs of scenario 23.
const BACKLOGS: u64 = 2;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let topic = ingest::fill(stage, "deleted", BACKLOGS * stage.settings.backlog_bytes)?;
    let stored = stage.cluster.stored_bytes(&topic);
    let mut engine = Engine::new()?;
    engine.add(Box::new(Deleter::new(stage.connect(stage.cluster.address())?, &topic)))?;
    let rate = stage.settings.total_rate.unwrap_or(RATE);
    let (recorder, usage) = ping::run_beside(stage, rate, engine)?;
    let mut sample = stage.sample(24, &format!("{rate}/s"));
    sample.take_load(&recorder, usage);
    let left = stage.cluster.stored_bytes(&topic);
    sample.set("removed of the topic", 100.0 - 100.0 * left as f64 / stored as f64);
    Ok(vec![sample])
}
