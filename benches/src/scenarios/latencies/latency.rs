//! Produce and end-to-end latency of single records at fixed rates.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Paced, Stage, rest};

const RATES: [u32; 3] = [1_000, 5_000, 20_000];

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    rest(stage);
    let rates = stage.settings.rates(if stage.settings.is_headline { &RATES[..1] } else { &RATES });
    rates.iter().map(|rate| Paced::small(*rate).measure(stage, 1)).collect()
}
