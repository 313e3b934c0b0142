//! The time from process start to the first acknowledged record, and the memory of an idle node.
//! Times exclude formatting Kafka's directory, which Millrace does not need.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::host;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place};
use crate::wire::Admin;

const COUNTS: [i32; 2] = [1, 1_000];
const LIMIT: Duration = Duration::from_secs(180);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counts = if settings.quick || settings.is_headline { &COUNTS[..1] } else { &COUNTS };
    settings.for_each_durability(|it| {
        counts.iter().map(|count| measure(place, settings, it, *count)).collect()
    })
}

fn measure(
    place: &Place,
    settings: &Settings,
    durability: Durability,
    count: i32,
) -> Result<Sample> {
    let mut sample = Sample::new(&format!("{count} partitions"), place.system, durability);
    if count == 1 && !settings.is_headline {
        let idle = Cluster::plain(place)?;
        std::thread::sleep(Duration::from_secs(2));
        sample.set(
            "resident, empty node",
            host::resident_bytes(&idle.pids()) as f64 / f64::from(1 << 20),
        );
    }
    let (cluster, ms) =
        (Cluster::plain(place)?, |since: Instant| since.elapsed().as_secs_f64() * 1e3);
    sample.set("ready, empty directory", ms(cluster.spawned));
    let mut admin = Admin::connect(cluster.address())?;
    admin.create_topic("start", count, place.nodes, &place.system.topic_configs(durability))?;
    for partition in 0..count {
        admin.produce_until_acknowledged("start", partition, LIMIT)?;
    }
    if count == 1 {
        sample.set("first ack, empty directory", ms(cluster.spawned));
        sample.set_touched_memory(host::anonymous_bytes(&cluster.pids()));
    }
    if !settings.is_headline {
        let first_ack = |spawned| {
            Admin::connect(cluster.address())?
                .produce_until_acknowledged("start", count - 1, LIMIT)
                .map(|_| ms(spawned))
        };
        sample.set("first ack after stop", first_ack(cluster.restart()?)?);
        cluster.kill()?;
        sample.set("first ack after kill -9", first_ack(cluster.start()?)?);
    }
    Ok(sample)
}
