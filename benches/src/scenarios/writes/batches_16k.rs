//! Ingest with the batch size of Java's defaults, from a load that is not the limit.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{DEFAULT_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    DEFAULT_BATCHES.measure(stage)
}
