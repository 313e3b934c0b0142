//! `millrace import` of one topic, at N and 10 N megabytes.
//!
//! The source is written here in Kafka's layout, with batches of 16 KiB as Kafka's producer makes
//! them by default. It is in the page cache, so the figures show the importer and the cluster.

use std::fs;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use anyhow::Result;
use record::BatchBuilder;

use crate::host::resident_bytes;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place, System};

const MEGABYTES: [u32; 2] = [100, 1_000];
const MEGABYTES_QUICK: [u32; 1] = [10];
const PARTITIONS: i32 = 16;
const RECORD_BYTES: usize = 1_000;
const BATCH_RECORDS: u64 = 16;
const FIRST_SEGMENT: &str = "00000000000000000000.log";

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let sizes = settings.rates(if settings.quick { &MEGABYTES_QUICK } else { &MEGABYTES });
    let partitions = settings.partitions.first().copied().unwrap_or(PARTITIONS);
    sizes.iter().map(|megabytes| run_size(place, *megabytes, partitions)).collect()
}

fn run_size(place: &Place, megabytes: u32, partitions: i32) -> Result<Sample> {
    let (source, cluster) = (tempfile::tempdir_in(&place.dir)?, Cluster::plain(place)?);
    let bytes = write_source(source.path(), megabytes, partitions)? as f64;
    let (before, replicas) = (cluster.snapshot(), place.nodes.min(3).to_string());
    cluster.command(["import", &source.path().to_string_lossy(), "--replication", &replicas])?;
    let usage = before.until(&cluster.snapshot());
    let point = format!("{megabytes} MB, {partitions} partitions");
    let mut sample = Sample::new(&point, System::Millrace, Durability::Synced);
    sample.set("MB/s in", bytes / 1e6 / usage.seconds);
    sample.set("CPU per GB", usage.broker_cpu_s / (bytes / 1e9));
    sample.set("resident", resident_bytes(&cluster.pids()) as f64 / f64::from(1 << 20));
    Ok(sample)
}

/// Writes the log directory of one broker, and returns the bytes of its records.
fn write_source(dir: &Path, megabytes: u32, partitions: i32) -> Result<u64> {
    let segment = |name: &str| -> Result<_> {
        fs::create_dir(dir.join(name))?;
        Ok(BufWriter::new(File::create(dir.join(name).join(FIRST_SEGMENT))?))
    };
    fs::write(dir.join("meta.properties"), "version=1\ncluster.id=bench\nnode.id=1\n")?;
    let (mut metadata, topic_id, one) = (BatchBuilder::new(), [7; 16], 1i32.to_be_bytes());
    // A TopicRecord, then PartitionRecords whose only replica is broker 1.
    metadata.push(0, None, Some(&[&b"\x01\x02\x00\x02t"[..], &topic_id, &[0]].concat()), &[])?;
    for index in 0..partitions {
        let lists = [&[2][..], &one, &[2], &one, &[1, 1]].concat();
        let value = [&[1, 3, 0][..], &index.to_be_bytes(), &topic_id, &lists, &one, &[0; 9]];
        metadata.push(0, None, Some(&value.concat()), &[])?;
    }
    let mut log = segment("__cluster_metadata-0")?;
    log.write_all(metadata.finish()?)?;
    log.flush()?;

    let producer = record::ProducerFields { producer_id: 1, producer_epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new().producer(producer);
    let now_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    for _ in 0..BATCH_RECORDS {
        batch.push(now_ms, None, Some(&[b'v'; RECORD_BYTES]), &[])?;
    }
    let mut batch = batch.finish()?.to_vec();
    let batches =
        (u64::from(megabytes) * 1_000_000).div_ceil(batch.len() as u64 * partitions as u64);
    for index in 0..partitions {
        let mut log = segment(&format!("t-{index}"))?;
        for number in 0..batches {
            record::stamp(&mut batch, (number * BATCH_RECORDS) as i64, 0);
            log.write_all(&batch)?;
        }
        log.flush()?;
    }
    Ok(batches * batch.len() as u64 * partitions as u64)
}
