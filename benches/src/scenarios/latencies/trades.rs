//! Small records, ten per request, to several consumers that decode every record.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Paced, Stage, rest};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    rest(stage);
    let measure = |readers| {
        let paced = Paced { record_bytes: 200, burst: 10, readers, ..Paced::small(20_000) };
        let topic = stage.topic("trades", 8)?;
        paced.run(stage, &topic, &format!("{readers} consumers"))
    };
    [2, 8].into_iter().map(measure).collect()
}
