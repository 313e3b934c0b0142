//! The load of `ingest` on a node whose cache is still growing.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    BIG_BATCHES.measure_first_bytes(stage)
}
