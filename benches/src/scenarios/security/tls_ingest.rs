//! The load of `ingest` over TLS. The load encrypts on its one CPU.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    stage.tls = stage.cluster.tls.clone();
    BIG_BATCHES.measure(stage)
}
