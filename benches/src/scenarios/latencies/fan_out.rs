//! One stream in, and several full copies out.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Paced, Stage, WAL_BATCHES};

/// 100 batches a second, which the load's CPU can receive 50 times.
const WIDE: Paced = Paced { per_second: 4_000.0, burst: 40, readers: 50, ..Paced::bulk(0.0) };

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let mut loads = vec![WIDE];
    if !stage.settings.is_headline {
        WAL_BATCHES.age_nodes(stage)?;
        loads = [1, 3, 8].map(|readers| Paced { burst: 62, readers, ..Paced::bulk(40e6) }).into();
    }
    let measure = |paced: Paced| {
        let topic = stage.topic("fan-out", 8)?;
        paced.run(stage, &topic, &format!("1 in, {} out", paced.readers))
    };
    loads.into_iter().map(measure).collect()
}
