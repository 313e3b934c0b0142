//! The highest ingest rate, and its cost, with batches that Millrace writes only once.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    BIG_BATCHES.measure(stage)
}
