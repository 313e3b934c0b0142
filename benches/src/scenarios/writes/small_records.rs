//! Ingest of small records, which shows what validating a record costs.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{SMALL_RECORDS, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    SMALL_RECORDS.measure(stage)
}
