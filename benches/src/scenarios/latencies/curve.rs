//! Latency at rising rates. The records of each millisecond form one batch, as with `linger.ms=1`
//! and a sticky partitioner.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Paced, Stage, WAL_BATCHES};

const RATES: [u32; 4] = [2_000, 10_000, 30_000, 80_000];

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let rates = stage.settings.rates(&RATES);
    let measure = |&rate: &u32| {
        WAL_BATCHES.age_nodes(stage)?;
        let (batch_bytes, burst) = (128 << 10, (rate / 1_000).max(1) as usize);
        Paced { record_bytes: 1024, batch_bytes, burst, ..Paced::small(rate) }.measure(stage, 16)
    };
    rates.iter().map(measure).collect()
}
