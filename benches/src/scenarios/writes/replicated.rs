//! Ingest with replicas. The rate counts only if the smallest replica has kept up.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    BIG_BATCHES.measure(stage)
}
