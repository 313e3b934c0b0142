//! The compaction of keys that were written twice.
//!
//! The records are written to a topic that is not compacted yet, so that both systems compact the
//! same closed segments. The time runs from the change of `cleanup.policy` to the last change in
//! the partition's directory.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use record::BatchBuilder;

use crate::host::Snapshot;
use crate::load::Payload;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place};
use crate::wire::{Admin, PartitionBatch, scan};

const KEYS: [i32; 2] = [200_000, 2_000_000];
const VALUE_BYTES: usize = 44;
/// With the key and the record's framing.
pub const RECORD_BYTES: u64 = 64;
const RECORDS_PER_BATCH: i32 = 2_000;
const ONE_SEGMENT_BYTES: i32 = 1 << 30;
pub const SMALL_SEGMENT_BYTES: i32 = 16 << 20;
const HOUR_MS: i64 = 3_600_000;
/// Longer than Millrace's checkpoint interval, so that the cost of the writes is not measured.
const PAUSE_AFTER_SETUP: Duration = Duration::from_secs(12);
/// Compaction has ended when the directory has changed, and then not for this long.
const QUIET_TIME: Duration = Duration::from_secs(3);
const LIST_INTERVAL: Duration = Duration::from_millis(10);
const TIME_LIMIT: Duration = Duration::from_secs(600);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let (system, counts) = (place.system, settings.sizes(&KEYS[..1], &KEYS));
    let mut points: Vec<_> = counts.iter().map(|keys| (*keys, ONE_SEGMENT_BYTES)).collect();
    points.extend(counts.last().map(|keys| (*keys, SMALL_SEGMENT_BYTES)));
    let cluster = Cluster::plain(place)?;
    let mut admin = cluster.ready()?;
    admin.set_config(None, "log.cleaner.backoff.ms", "100")?;
    for (nth, (keys, segment_bytes)) in points.iter().enumerate() {
        write_twice(&mut admin, &format!("keys-{nth}"), 1, *keys, *segment_bytes)?;
    }
    std::thread::sleep(PAUSE_AFTER_SETUP);
    let mut samples = Vec::new();
    for (nth, (keys, segment_bytes)) in points.iter().enumerate() {
        let point = format!("{keys} keys, {} MiB segments", segment_bytes >> 20);
        let (mut sample, topic) =
            (Sample::new(&point, system, Durability::Synced), format!("keys-{nth}"));
        compact(&cluster, &mut admin, &topic, &mut sample)?;
        let mut obsolete = 0u32;
        scan(cluster.address(), &topic, [0], |record| {
            obsolete += u32::from(record.offset < i64::from(*keys));
        })?;
        sample.set("obsolete records left", obsolete.into());
        samples.push(sample);
    }
    Ok(samples)
}

/// Writes every key twice, and then a record whose timestamp closes the segment.
pub fn write_twice(
    admin: &mut Admin,
    topic: &str,
    replicas: u16,
    keys: i32,
    segment_bytes: i32,
) -> Result<()> {
    let (segment_bytes, segment_ms) = (segment_bytes.to_string(), HOUR_MS.to_string());
    let configs = [("segment.bytes", &*segment_bytes), ("segment.ms", &segment_ms)];
    admin.create_topic(topic, 1, replicas, &configs)?;
    admin.wait_for_leaders(topic, 1)?;
    let leader = admin.leaders(topic)?.into_keys().next().context("no leader")?;
    let admin = &mut Admin::connect(leader)?;
    let (mut payload, written_ms) = (Payload::new(1), crate::clock::wall_ms() - 2 * HOUR_MS);
    let firsts = (0..keys).step_by(RECORDS_PER_BATCH as usize);
    for (nth, first) in firsts.clone().chain(firsts).enumerate() {
        let mut builder = BatchBuilder::new();
        for key in first..keys.min(first + RECORDS_PER_BATCH) {
            let (key, value) = (format!("key-{key:08}"), payload.bytes(VALUE_BYTES));
            builder.push(written_ms, Some(key.as_bytes()), Some(&value), &[])?;
        }
        let batch =
            [PartitionBatch { partition: 0, batch: Bytes::copy_from_slice(builder.finish()?) }];
        // Kafka names a leader shortly before it accepts records.
        let began = Instant::now();
        while let Err(error) = admin.produce_batches(topic, &batch) {
            ensure!(nth == 0 && began.elapsed() < Duration::from_secs(60), error);
            std::thread::sleep(LIST_INTERVAL);
        }
    }
    admin.produce_until_acknowledged(topic, 0, Duration::from_secs(60)).map(drop)
}

fn compact(cluster: &Cluster, admin: &mut Admin, topic: &str, sample: &mut Sample) -> Result<()> {
    let dir = cluster.members()[0].data().join(format!("{topic}-0"));
    let (mut files, start, began) = (list(&dir)?, cluster.snapshot(), Instant::now());
    admin.set_config(Some(topic), "cleanup.policy", "compact")?;
    let (mut last_change, mut longest) = (None::<(Instant, Snapshot)>, Duration::ZERO);
    let is_busy =
        |files: &Files| files.keys().any(|name| name.to_string_lossy().ends_with(".cleaned"));
    while is_busy(&files) || last_change.as_ref().is_none_or(|(at, _)| at.elapsed() < QUIET_TIME) {
        ensure!(began.elapsed() < TIME_LIMIT, "{topic} was not compacted in {TIME_LIMIT:?}");
        let listed = Instant::now();
        while listed.elapsed() < LIST_INTERVAL {
            longest = longest.max(admin.probe()?);
        }
        let now = list(&dir)?;
        if now != files {
            (files, last_change) = (now, Some((Instant::now(), cluster.snapshot())));
        }
    }
    let (ended, end) = last_change.context("the directory has not changed")?;
    sample.usage = start.until(&end);
    sample.set("compacted after", (ended - began).as_secs_f64() * 1e3);
    sample.set("CPU for compaction", sample.usage.broker_cpu_s * 1e3);
    sample
        .set("written by compaction", sample.usage.broker_write_bytes as f64 / f64::from(1 << 20));
    sample.set("shard held, longest", longest.as_secs_f64() * 1e3);
    sample.set("resident", sample.usage.rss_bytes as f64 / f64::from(1 << 20));
    Ok(())
}

type Files = BTreeMap<OsString, u64>;

/// The sizes of the segments and their replacements, without those that await deletion.
fn list(dir: &Path) -> Result<Files> {
    let size = |entry: std::fs::DirEntry| Some((entry.file_name(), entry.metadata().ok()?.len()));
    let mut files: Files = std::fs::read_dir(dir)?.filter_map(|entry| size(entry.ok()?)).collect();
    files.retain(|name, _| {
        let name = name.to_string_lossy();
        name.contains(".log") && !name.ends_with(".deleted")
    });
    Ok(files)
}
