//! Scenario 33: maintenance mode, and the recovery from two lost nodes of five, with many
//! partitions. Both are timed as the commands that an operator runs.

use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::Settings;
use crate::sample::Sample;
use crate::systems::{Cluster, Departure, Durability, Place, System, millrace_binary};

const NODES: u16 = 5;
const PARTITIONS: i32 = 10_000;
const PARTITIONS_QUICK: i32 = 1_000;
const TOPIC: &str = "recovered";
const FENCED_WITHIN: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let place = &Place { nodes: NODES, ..place.clone() };
    let counts = match (settings.partitions.is_empty(), settings.quick) {
        (false, _) => &settings.partitions[..],
        (true, true) => &[PARTITIONS_QUICK],
        (true, false) => &[PARTITIONS],
    };
    let run_count = |count: &i32| {
        let dir = tempfile::Builder::new().prefix("lost-").tempdir_in(&place.dir)?;
        let mut cluster = Cluster::format(System::Millrace, dir.path(), place)?;
        cluster.start()?;
        let sample = measure(&mut cluster, *count);
        let sample = sample.with_context(|| cluster.log_tail())?;
        cluster.kill()?;
        Ok(sample)
    };
    counts.iter().map(run_count).collect()
}

fn measure(cluster: &mut Cluster, partitions: i32) -> Result<Sample> {
    let mut admin = cluster.ready()?;
    admin.create_topic(TOPIC, partitions, 3, &[])?;
    admin.wait_for_leaders(TOPIC, partitions)?;
    let address = cluster.members()[0].address.to_string();
    let run = |line: &str| -> Result<f64> {
        let (mut command, began) = (Command::new(millrace_binary()?), Instant::now());
        let output = command.args(line.split(' ')).args(["--bootstrap", &address]).output()?;
        ensure!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(began.elapsed().as_secs_f64() * 1e3)
    };
    run("cluster health --wait 60")?;
    let point = format!("{partitions} partitions");
    let mut sample = Sample::new(33, &point, System::Millrace, Durability::Synced);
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
