//! Maintenance mode, and the recovery from two lost nodes of five, with many
//! partitions. Both are timed as the commands that an operator runs.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::results::Sample;
use crate::stage::{Settings, for_each_size};
use crate::systems::{Cluster, Departure, Durability, Place, System};

const PARTITIONS: i32 = 10_000;
const PARTITIONS_QUICK: i32 = 1_000;
const TOPIC: &str = "recovered";
const FENCED_WITHIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let counts = settings.sizes(&[PARTITIONS_QUICK], &[PARTITIONS]);
    for_each_size(place, counts, |cluster, count| measure(cluster, count as i32))
}

fn measure(cluster: &Cluster, partitions: i32) -> Result<Sample> {
    let mut admin = cluster.ready()?;
    admin.create_topic(TOPIC, partitions, 3, &[])?;
    admin.wait_for_leaders(TOPIC, partitions)?;
    let run = |line: &str| -> Result<f64> {
        let began = Instant::now();
        cluster.command(line.split(' '))?;
        Ok(began.elapsed().as_secs_f64() * 1e3)
    };
    run("cluster health --wait 60")?;
    let point = format!("{partitions} partitions");
    let mut sample = Sample::new(&point, System::Millrace, Durability::Synced);
    sample.set("in maintenance after", run("cluster maintenance enable 5")?);
    run("cluster maintenance disable 5")?;

    cluster.take_down(4, Departure::Kill)?;
    cluster.take_down(5, Departure::Kill)?;
    let killed = Instant::now();
    while let Err(error) = run("cluster recover --lost-nodes 4,5 --dry-run") {
        ensure!(killed.elapsed() < FENCED_WITHIN, error);
        sleep(POLL_INTERVAL);
    }
    let began = Instant::now();
    sample.set(
        "recovered after",
        run("cluster recover --lost-nodes 4,5 --allow-data-loss --no-wait")?,
    );
    run("cluster recover --lost-nodes 4,5 --allow-data-loss")?;
    sample.set("all moved after", began.elapsed().as_secs_f64() * 1e3);
    Ok(sample)
}
