//! A consumer that starts some time after its producer has ended, as when two tools are run by
//! hand.

use std::time::Duration;

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage, read_once};

const DELAY: Duration = Duration::from_secs(15);

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let topic = stage.topic("late", BIG_BATCHES.partitions)?;
    BIG_BATCHES.write(stage, &topic, stage.settings.backlog_bytes)?;
    std::thread::sleep(DELAY);
    Ok(vec![read_once(stage, &topic, "after 15 s")?])
}
