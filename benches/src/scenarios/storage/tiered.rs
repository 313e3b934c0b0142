//! A node with tiered storage.
//!
//! The store is a directory, unless `MILLRACE_SET` names another one with its endpoint and keys.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use record::BatchBuilder;
use remote_store::StoreOptions;

use crate::clock::wall_ms;
use crate::load::Payload;
use crate::systems::{Cluster, Place};
use crate::wire::{Admin, LATEST};

pub const TOPIC: &str = "tiered";
pub const TIERED: (&str, &str) = ("remote.storage.enable", "true");
pub const COLD: (&str, &str) = ("local.retention.ms", "1");
const EARLIEST_LOCAL: i64 = -4;
const TIMEOUT: Duration = Duration::from_secs(600);

/// A `file://` store lies in `dir`, or else beside the node.
pub fn start(place: &Place, dir: Option<&Path>) -> Result<(Cluster, StoreOptions)> {
    let mut store = None;
    let cluster = Cluster::configured(place, |cluster| {
        let properties = std::fs::read_to_string(cluster.members()[0].config_file())?;
        let url = &store.insert(store_options(&properties, dir.unwrap_or(cluster.dir()))?).url;
        // At low rates, only a checkpoint moves records from the WAL to segments.
        cluster.add_settings("millrace.checkpoint.interval.ms=1000")?;
        cluster.add_settings(&format!(
            "remote.log.storage.system.enable=true\nmillrace.remote.url={url}"
        ))?;
        cluster.add_metrics_listeners()
    })?;
    Ok((cluster, store.context("the node has no store")?))
}

/// A directory for a `file://` store that is not on the nodes' drive.
pub fn store_in_memory() -> Result<tempfile::TempDir> {
    let dir = tempfile::Builder::new().prefix("millrace-bench-store-").tempdir_in("/dev/shm");
    dir.context("the object store needs a directory in /dev/shm")
}

fn store_options(properties: &str, dir: &Path) -> Result<StoreOptions> {
    let value = |key| {
        let prefix = format!("millrace.remote.{key}=");
        properties.lines().rev().find_map(|line| line.strip_prefix(&prefix)).map(str::to_owned)
    };
    let name = dir.file_name().unwrap_or_default().display();
    let options = StoreOptions {
        url: match value("url") {
            Some(url) => format!("{}/{name}", url.trim_end_matches('/')),
            None => format!("file://{}/store", dir.canonicalize()?.display()),
        },
        endpoint: value("endpoint"),
        region: value("region"),
        access_key: value("access.key"),
        secret_key: value("secret.key"),
        options: value("options"),
        timeout: TIMEOUT,
    };
    let is_explicit = options.endpoint.is_some() && options.secret_key.is_some();
    ensure!(
        options.url.starts_with("file://") || is_explicit,
        "MILLRACE_SET must give the store's endpoint and keys"
    );
    Ok(options)
}

pub fn create(
    admin: &mut Admin,
    topic: &str,
    partitions: i32,
    segment_bytes: &str,
    configs: &[(&str, &str)],
) -> Result<()> {
    let configs = [configs, &[("internal.segment.bytes", segment_bytes)]].concat();
    admin.create_topic(topic, partitions, 1, &configs)?;
    admin.wait_for_leaders(topic, partitions)
}

/// Appends batches of one record to each partition, and waits until none of them is local.
pub fn fill(admin: &mut Admin, partitions: i32, batches: i32, record_bytes: usize) -> Result<()> {
    let mut batch = BatchBuilder::new();
    batch.push(wall_ms(), None, Some(&Payload::new(71).bytes(record_bytes)), &[])?;
    let batch = bytes::Bytes::copy_from_slice(batch.finish()?);
    for _ in 0..batches {
        let errors = admin.produce_to_all(TOPIC, 0..partitions, &batch)?;
        ensure!(errors.is_empty(), "batches were rejected with the errors {errors:?}");
    }
    let (began, ends) = (Instant::now(), admin.offsets(TOPIC, partitions, LATEST)?);
    while admin.offsets(TOPIC, partitions, EARLIEST_LOCAL)? != ends {
        ensure!(began.elapsed() < TIMEOUT, "the records are still local");
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
