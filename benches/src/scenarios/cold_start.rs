//! Scenario 15: the time from process start to the first acknowledged record, and the memory of an
//! idle node. Times count from just before the process is spawned; they exclude formatting Kafka's
//! directory, which Millrace does not need.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::Settings;
use crate::host::resident_bytes;
use crate::sample::Sample;
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::Admin;

const COUNTS: [i32; 2] = [1, 1_000];
const LIMIT: Duration = Duration::from_secs(180);

pub fn run(
    system: System,
    durabilities: &[Durability],
    place: &Place,
    settings: &Settings,
) -> Result<Vec<Sample>> {
    let counts = if settings.quick { &COUNTS[..1] } else { &COUNTS };
    let points = counts.iter().flat_map(|&count| durabilities.iter().map(move |&d| (count, d)));
    points.map(|(count, durability)| run_count(system, durability, place, count)).collect()
}

/// Only the start on an empty directory.
pub fn first_ack(system: System, durability: Durability, place: &Place) -> Result<Sample> {
    let mut sample = Sample::new(15, "1 partitions", system, durability);
    let dir = tempfile::Builder::new().prefix("start-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    cluster.start()?;
    let mut admin = cluster.ready()?;
    produce_first(&mut admin, &cluster, place, &mut sample)?;
    cluster.kill()?;
    Ok(sample)
}

fn produce_first(
    admin: &mut Admin,
    cluster: &Cluster,
    place: &Place,
    sample: &mut Sample,
) -> Result<()> {
    admin.create_topic("first", 1, place.nodes, &sample.system.topic_configs(sample.durability))?;
    admin.produce_until_acknowledged("first", 0, LIMIT)?;
    sample.set("first ack, empty directory", cluster.spawned.elapsed().as_secs_f64() * 1e3);
    Ok(())
}

/// Resident memory of a fresh, idle node, in MiB.
fn empty_resident(system: System, place: &Place) -> Result<f64> {
    let dir = tempfile::Builder::new().prefix("empty-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    cluster.start()?;
    cluster.ready()?;
    std::thread::sleep(Duration::from_secs(2));
    let resident = resident_bytes(&cluster.pids()) as f64 / (1 << 20) as f64;
    cluster.kill()?;
    Ok(resident)
}

fn run_count(system: System, durability: Durability, place: &Place, count: i32) -> Result<Sample> {
    let mut sample = Sample::new(15, &format!("{count} partitions"), system, durability);
    let dir = tempfile::Builder::new().prefix("start-").tempdir_in(&place.dir)?;
    let mut cluster = Cluster::format(system, dir.path(), place)?;
    let empty = if count == 1 { empty_resident(system, place)? } else { f64::NAN };
    let ms = |since: Instant| since.elapsed().as_secs_f64() * 1e3;

    cluster.start()?;
    let mut admin = cluster.ready()?;
    sample.set("ready, empty directory", ms(cluster.spawned));
    let configs = system.topic_configs(durability);
    if count == 1 {
        produce_first(&mut admin, &cluster, place, &mut sample)?;
        sample.set("resident, empty node", empty);
    }
    admin.create_topic("start", count, place.nodes, &configs)?;
    admin.wait_for_leaders("start", count)?;
    for partition in 0..count {
        admin.produce_until_acknowledged("start", partition, LIMIT)?;
    }
    cluster.stop()?;

    cluster.start()?;
    cluster.ready()?.produce_until_acknowledged("start", count - 1, LIMIT)?;
    sample.set("first ack after stop", ms(cluster.spawned));
    cluster.kill()?;

    cluster.start()?;
    cluster.ready()?.produce_until_acknowledged("start", count - 1, LIMIT)?;
    sample.set("first ack after kill -9", ms(cluster.spawned));
    cluster.kill()?;
    Ok(sample)
}
