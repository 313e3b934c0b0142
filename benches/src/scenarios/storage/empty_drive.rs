//! `millrace drive empty` moves partitions to a second directory on the benchmark's drive.

use std::path::Path;

use anyhow::Result;

use crate::results::Sample;
use crate::scenarios::clusters::moves;
use crate::stage::Settings;
use crate::systems::Place;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let two_dirs = |first: &Path| Some(format!("log.dirs={0},{0}-1", first.display()));
    moves::measure(place, settings.sizes(&[100], &[100, 1_000]), two_dirs, |cluster, _| {
        cluster.command(["drive", "empty", "1", &cluster.members()[0].data().to_string_lossy()])
    })
}
