//! The same bytes from few and from many producers.
//!
//! Together they always send as many requests, so the points differ only in their connections and
//! producer ids. `unbatched` measures the cost of a request.

use anyhow::Result;

use crate::load::Engine;
use crate::results::Sample;
use crate::stage::{Paced, Stage, WAL_BATCHES};

const PRODUCERS: [u32; 3] = [4, 50, 500];
const ALL: Paced = Paced::bulk(50e6);
const REQUESTS_PER_SECOND: f64 = 800.0;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let rate = stage.settings.total_rate.map_or(ALL.per_second, f64::from);
    let burst = ((rate / REQUESTS_PER_SECOND) as usize).max(1);
    WAL_BATCHES.age_nodes(stage)?;
    let measure = |producers: u32| {
        let (topic, mut engine) = (stage.topic("producers", 16)?, Engine::new()?);
        let mut plan = Paced { per_second: rate / f64::from(producers), burst, ..ALL }.plan(&topic);
        for _ in 0..producers {
            stage.add_open_loop(&mut engine, &plan)?;
            plan.begin_ns += (1e9 * burst as f64 / rate) as u64;
        }
        stage.measure_paced(engine, &format!("{producers} producers"))
    };
    PRODUCERS.into_iter().map(measure).collect()
}
