//! Ingest with the batch size and the partitions of most published benchmarks.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{DEFAULT_BATCHES, Ingest, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    Ingest { batch_bytes: 128 << 10, ..DEFAULT_BATCHES }.measure(stage)
}
