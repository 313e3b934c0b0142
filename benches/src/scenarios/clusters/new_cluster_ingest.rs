//! The load of `replicated` on nodes that have had no other and, in a run with long windows, on the
//! same nodes in the steady state.
//!
//! The first point writes a fixed number of bytes. In a fixed time, the faster of two builds would
//! fill more of its cache, and lose by the memory that it touches.

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{BIG_BATCHES, Stage};

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let mut samples = BIG_BATCHES.measure_first_bytes(stage)?;
    if stage.settings.measures_nodes_in_use {
        samples.extend(BIG_BATCHES.measure(stage)?);
    }

    for (sample, point) in samples.iter_mut().zip(["new nodes", "in use"]) {
        sample.id.point = point.to_owned();
        sample.set_device_bytes_per_replica(stage.place.nodes);
    }

    Ok(samples)
}
