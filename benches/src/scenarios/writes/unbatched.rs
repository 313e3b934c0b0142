//! Requests per second when every record is a request of its own.

use anyhow::Result;

use crate::load::{BatchTemplate, Engine, Payload, Saturate};
use crate::results::Sample;
use crate::stage::Stage;

const PARTITIONS: i32 = 16;
const CONNECTIONS_PER_PARTITION: usize = 4;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let (topic, mut engine) = (stage.topic("unbatched", PARTITIONS)?, Engine::new()?);
    let template = BatchTemplate::fill(&mut Payload::new(6), 100, 0)?;
    for (leader, led) in stage.leaders(&topic)? {
        for partition in led.repeat(CONNECTIONS_PER_PARTITION) {
            stage.add_saturating(
                &mut engine,
                leader,
                Saturate::new(&topic, vec![partition]),
                &template,
            )?;
        }
    }
    let mut recorder = stage.recorder()?;
    let usage = stage.run(&mut engine, &mut recorder)?;
    Ok(vec![stage.saturated_sample(&recorder, usage)])
}
