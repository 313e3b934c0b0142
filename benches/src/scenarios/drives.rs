//! Scenarios 78 and 79: a node with several directories. They share the benchmark's drive.
//!
//! 78 empties a directory of partitions that hold one record each. 79 compares the latency of
//! single synced writes with one directory and with two, where the WAL is mirrored.

use std::io::Write;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::Settings;
use super::own_node::{for_each_size, sizes};
use crate::host::{Snapshot, cpu_seconds};
use crate::sample::Sample;
use crate::systems::{Cluster, Departure, Durability, Place, System, millrace_binary};

const TOPIC: &str = "spread";
const WRITE_LIMIT: Duration = Duration::from_secs(30);

pub fn run(number: u8, place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let place = &Place { nodes: 1, ..place.clone() };
    if number == 78 {
        let counts = sizes(settings, &[100], &[100, 1_000]);
        return for_each_size(place, counts, |cluster, count| empty(cluster, count, place));
    }
    let writes = if settings.quick { 200 } else { 5_000 };
    for_each_size(place, &[1, 2], |cluster, dirs| latency(cluster, dirs, writes, place))
}

/// Restarts the node with this many directories.
fn use_dirs(cluster: &mut Cluster, count: usize) -> Result<()> {
    let member = &cluster.members()[0];
    let first = member.data().display().to_string();
    let more: String = (1..count).map(|nth| format!(",{first}-{nth}")).collect();
    let mut file = std::fs::OpenOptions::new().append(true).open(member.config_file())?;
    writeln!(file, "log.dirs={first}{more}")?;
    cluster.take_down(1, Departure::Stop)?;
    cluster.bring_back(1, Departure::Stop).map(drop)
}

fn empty(cluster: &mut Cluster, count: usize, place: &Place) -> Result<Sample> {
    let (mut admin, partitions) = (cluster.ready()?, i32::try_from(count)?);
    admin.create_topic(TOPIC, partitions, 1, &[])?;
    admin.wait_for_leaders(TOPIC, partitions)?;
    admin.produce_to_each(TOPIC)?;
    use_dirs(cluster, 2)?;
    cluster.ready()?;
    let pids = cluster.pids();
    let (start, cpu_s, began) =
        (Snapshot::take(&pids, &place.dir), cpu_seconds(&pids), Instant::now());
    let mut command = Command::new(millrace_binary()?);
    command.args(["drive", "empty", "1"]).arg(cluster.members()[0].data());
    let output = command.args(["--bootstrap", &cluster.address().to_string()]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let point = format!("{count} partitions");
    let mut sample = Sample::new(78, &point, System::Millrace, Durability::Synced);
    sample.set("all moved after", began.elapsed().as_secs_f64() * 1e3);
    sample.set("CPU per partition", (cpu_seconds(&pids) - cpu_s) * 1e6 / count as f64);
    sample.usage = start.until(&Snapshot::take(&pids, &place.dir));
    sample.set("written per partition", sample.usage.broker_write_bytes as f64 / count as f64);
    sample.set("resident", sample.usage.rss_bytes as f64 / (1 << 20) as f64);
    Ok(sample)
}

fn latency(cluster: &mut Cluster, dirs: usize, writes: usize, place: &Place) -> Result<Sample> {
    cluster.ready()?.create_topic(TOPIC, 1, 1, &[])?;
    use_dirs(cluster, dirs)?;
    let (mut admin, pids) = (cluster.ready()?, cluster.pids());
    admin.produce_until_acknowledged(TOPIC, 0, WRITE_LIMIT)?;
    let (start, mut took) = (Snapshot::take(&pids, &place.dir), Vec::with_capacity(writes));
    for _ in 0..writes {
        let began = Instant::now();
        admin.produce_until_acknowledged(TOPIC, 0, WRITE_LIMIT)?;
        took.push(began.elapsed());
    }
    took.sort_unstable();
    let point = format!("{dirs} in log.dirs");
    let mut sample = Sample::new(79, &point, System::Millrace, Durability::Synced);
    sample.set("produce p50", took[writes / 2].as_secs_f64() * 1e6);
    sample.set("produce p99", took[writes * 99 / 100].as_secs_f64() * 1e6);
    sample.usage = start.until(&Snapshot::take(&pids, &place.dir));
    sample.set("resident", sample.usage.rss_bytes as f64 / (1 << 20) as f64);
    Ok(sample)
}
