//! The latency of single records with three replicas, at a rate that suits nodes on one CPU.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{Paced, Stage, rest};

/// The three windows of a headline run then have just over 10,000 records.
const RATE: u32 = 310;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    rest(stage);
    stage.settings.rates(&[RATE]).iter().map(|rate| Paced::small(*rate).measure(stage, 1)).collect()
}
