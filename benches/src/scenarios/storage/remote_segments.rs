//! The resident memory after a restart, with one remote segment per partition and with many.

use anyhow::Result;

use super::tiered;
use crate::host::resident_bytes;
use crate::results::Sample;
use crate::stage::{Settings, observe};
use crate::systems::{Cluster, Place};
use crate::wire::Admin;

const PARTITIONS: i32 = 10;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    settings.sizes(&[100], &[500, 5_000]).iter().map(|size| measure(place, *size)).collect()
}

fn measure(place: &Place, count: i32) -> Result<Sample> {
    let (cluster, _) = tiered::start(place, None)?;
    let mut admin = Admin::connect(cluster.address())?;
    tiered::create(&mut admin, tiered::TOPIC, PARTITIONS, "1024", &[tiered::TIERED, tiered::COLD])?;
    tiered::fill(&mut admin, PARTITIONS, 1, 900)?;
    let (before, mut admin) = restart(&cluster)?;
    let point = &format!("{count} segments");
    let batches = count / PARTITIONS;
    let (mut sample, ()) =
        observe(&cluster, point, || tiered::fill(&mut admin, PARTITIONS, batches, 900))?;
    let (after, _) = restart(&cluster)?;
    sample.set("resident", after / f64::from(1 << 20));
    sample.set("resident per segment", (after - before) / f64::from(count));
    sample.set("CPU per segment", sample.usage.broker_cpu_s * 1e6 / f64::from(count));
    Ok(sample)
}

/// Returns the resident bytes of the new process.
fn restart(cluster: &Cluster) -> Result<(f64, Admin)> {
    cluster.restart()?;
    let mut admin = cluster.ready()?;
    admin.wait_for_leaders(tiered::TOPIC, PARTITIONS)?;
    Ok((resident_bytes(&cluster.pids()) as f64, admin))
}
