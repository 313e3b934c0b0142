//! The cost of many partitions: creation, writes to all of them, memory, restart.

use std::time::{Duration, Instant};

use anyhow::Result;

use crate::results::Sample;
use crate::stage::{STEADY, Settings, Stage, warm_up};
use crate::systems::{Cluster, Durability, Place, System};

const COUNTS: [i32; 3] = [10, 1_000, 10_000];

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counts = settings.sizes(&COUNTS[..2], &COUNTS);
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
    let cluster = Cluster::plain(place)?;
    if place.system == System::Kafka {
        warm_up(&cluster, settings)?;
    }
    // Every partition gets a record before the window opens.
    let lead_in = settings.lead_in.max(f64::from(count) / STEADY.per_second + 1.0);
    let settings = Settings { lead_in, ..settings.clone() };
    let (mut stage, began) = (Stage::new(&cluster, durability, &settings)?, Instant::now());
    let (topic, _) = stage.create_and_probe("partitions", count, None)?;
    let created = began.elapsed();
    let mut sample = STEADY.run(&mut stage, &topic, &format!("{count} partitions"))?;
    sample.set("create topic", created.as_secs_f64() * 1e3);
    let spawned = cluster.restart()?;
    cluster.ready()?.produce_until_acknowledged(&topic, count - 1, Duration::from_secs(180))?;
    sample.set("first ack after stop", spawned.elapsed().as_secs_f64() * 1e3);
    Ok(sample)
}
