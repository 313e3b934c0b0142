//! The load of `batches-16k` on a node that is still creating its WAL files.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{DEFAULT_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    DEFAULT_BATCHES.measure_first_bytes(stage)
}
