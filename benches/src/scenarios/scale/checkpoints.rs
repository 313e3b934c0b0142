//! The cost of a checkpoint and of a clean stop when all partitions hold records and
//! only one is written.

use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Result, ensure};
use bytes::Bytes;
use record::BatchBuilder;

use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::{Admin, PartitionBatch};

const COUNTS: [i32; 2] = [2_000, 20_000];
const TOPIC: &str = "idle";
const PARTITIONS_PER_REQUEST: i32 = 1_000;
/// Checkpoints per measurement; CPU time is counted in ticks of 10 ms.
const CHECKPOINTS: u32 = 25;
const CHECKPOINT_LIMIT: Duration = Duration::from_secs(600);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let start =
        || Cluster::configured(place, |it| it.add_settings("millrace.checkpoint.interval.ms=100"));
    settings.sizes(&COUNTS[..1], &COUNTS).iter().map(|count| measure(&start()?, *count)).collect()
}

fn measure(cluster: &Cluster, count: i32) -> Result<Sample> {
    let mut admin = cluster.ready()?;
    admin.create_topic(TOPIC, count, 1, &[])?;
    admin.wait_for_leaders(TOPIC, count)?;
    let mut builder = BatchBuilder::new();
    builder.push(crate::clock::wall_ms(), None, Some(&[7; 100]), &[])?;
    let batch = Bytes::copy_from_slice(builder.finish()?);
    for first in (0..count).step_by(PARTITIONS_PER_REQUEST as usize) {
        let partitions = first..count.min(first + PARTITIONS_PER_REQUEST);
        let batches =
            partitions.map(|partition| PartitionBatch { partition, batch: batch.clone() });
        admin.produce_batches(TOPIC, &batches.collect::<Vec<_>>())?;
    }
    let file = cluster.members()[0].data().join(".millrace/wal-0/checkpoint");
    // The first two may have begun before the last partition was written.
    (0..3).try_for_each(|_| write_and_await_checkpoint(&mut admin, &file, false).map(drop))?;

    let start = cluster.snapshot();
    let mut written = Vec::new();
    let mut checkpoint = |probes| -> Result<Duration> {
        let before = cluster.snapshot();
        let longest = write_and_await_checkpoint(&mut admin, &file, probes)?;
        written.push(before.until(&cluster.snapshot()).broker_write_bytes);
        Ok(longest)
    };
    (0..CHECKPOINTS).try_for_each(|_| checkpoint(false).map(drop))?;
    let usage = start.until(&cluster.snapshot());
    let mut longest = Duration::ZERO;
    for _ in 0..CHECKPOINTS {
        longest = longest.max(checkpoint(true)?);
    }
    admin.produce_until_acknowledged(TOPIC, 0, CHECKPOINT_LIMIT)?;
    drop(admin);
    let stopping = Instant::now();
    cluster.stop()?;
    let stop = stopping.elapsed();

    let point = format!("{count} partitions");
    let mut sample = Sample::new(&point, System::Millrace, Durability::Synced);
    let each = |total: f64| total / f64::from(CHECKPOINTS);
    sample.set("CPU per checkpoint", each(usage.broker_cpu_s * 1e3));
    // The median, because the node may zero its next WAL file during a few of the checkpoints.
    written.sort_unstable();
    sample.set("written per checkpoint", written[written.len() / 2] as f64 / 1024.0);
    sample.set("shard held, longest", longest.as_secs_f64() * 1e3);
    sample.set("clean stop", stop.as_secs_f64() * 1e3);
    sample.set("resident", usage.rss_bytes as f64 / f64::from(1 << 20));
    sample.usage = usage;
    Ok(sample)
}

/// Writes one record and waits for the next checkpoint. Returns the slowest probe meanwhile.
fn write_and_await_checkpoint(admin: &mut Admin, file: &Path, probes: bool) -> Result<Duration> {
    let modified = || -> Option<SystemTime> { std::fs::metadata(file).ok()?.modified().ok() };
    let (before, began, mut longest) = (modified(), Instant::now(), Duration::ZERO);
    admin.produce_until_acknowledged(TOPIC, 0, CHECKPOINT_LIMIT)?;
    while modified() == before {
        ensure!(began.elapsed() < CHECKPOINT_LIMIT, "{} is not replaced", file.display());
        match probes {
            true => longest = longest.max(admin.probe()?),
            false => std::thread::sleep(Duration::from_millis(2)),
        }
    }
    Ok(longest)
}
