//! Scenarios 70 to 72: tiered storage.
//!
//! The store is a directory, unless `MILLRACE_SET` names another one with its endpoint and keys. In
//! scenario 70 it is in memory, so that its writes do not compete with the node's.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, TopicName};
use record::BatchBuilder;
use remote_log::ObjectStore;
use remote_store::{SideStore, StoreOptions};

use super::own_node::{metrics_address, scrape, sizes};
use super::paced::Paced;
use super::stalls::observe;
use super::{Settings, Stage};
use crate::clock::wall_ms;
use crate::host::resident_bytes;
use crate::load::Payload;
use crate::sample::Sample;
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::{Admin, LATEST, text};

const TOPIC: &str = "tiered";
const TIERED: (&str, &str) = ("remote.storage.enable", "true");
const COLD: (&str, &str) = ("local.retention.ms", "1");
const EARLIEST_LOCAL: i64 = -4;
const TIMEOUT: Duration = Duration::from_secs(600);
const WINDOW_SECONDS_MAX: f64 = 8.0;

/// One node and its store.
struct Trial<'a> {
    cluster: Cluster,
    dir: &'a Path,
    store: StoreOptions,
    place: &'a Place,
    settings: &'a Settings,
}

pub fn run(number: u8, place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let place = &Place { nodes: 1, ..place.clone() };
    let sizes = match number {
        70 => sizes(settings, &[5], &[5, 50]),
        71 => sizes(settings, &[20], &[100, 1_000]),
        _ => sizes(settings, &[100], &[500, 5_000]),
    };
    let run_size = |&size: &i32| {
        let dir = tempfile::Builder::new().prefix("tiered-").tempdir_in(&place.dir)?;
        let in_memory = (number == 70).then(store_in_memory).transpose()?;
        let store = in_memory.as_ref().unwrap_or(&dir).path();
        let mut trial = Trial::start(dir.path(), store, place, settings)?;
        let sample = match number {
            70 => trial.produce_during_uploads(size),
            71 => trial.read_cold(size),
            _ => trial.hold_segments(size),
        };
        let sample = sample.with_context(|| trial.cluster.log_tail())?;
        trial.cluster.kill()?;
        Ok(sample)
    };
    sizes.iter().map(run_size).collect()
}

impl<'a> Trial<'a> {
    fn start(
        dir: &'a Path,
        store: &Path,
        place: &'a Place,
        settings: &'a Settings,
    ) -> Result<Trial<'a>> {
        let mut cluster = Cluster::format(System::Millrace, dir, place)?;
        let file = cluster.members()[0].config_file();
        let store = store_options(&std::fs::read_to_string(&file)?, store)?;
        // At low rates, only a checkpoint moves records from the WAL to segments.
        writeln!(
            OpenOptions::new().append(true).open(file)?,
            "millrace.checkpoint.interval.ms=1000\nremote.log.storage.system.enable=true\n\
             millrace.remote.url={}\nmillrace.metrics.listen={}",
            store.url,
            metrics_address(&cluster)
        )?;
        cluster.start()?;
        cluster.ready()?;
        Ok(Trial { cluster, dir, store, place, settings })
    }

    /// The same load on a plain and on a tiered topic, each closing about four segments a second.
    fn produce_during_uploads(&self, megabytes: i32) -> Result<Sample> {
        let seconds = self.settings.seconds.min(WINDOW_SECONDS_MAX);
        let settings = &Settings { seconds, ..self.settings.clone() };
        let mut stage =
            Stage::new(&self.cluster, System::Millrace, Durability::Synced, settings, self.place)?;
        let per_second = f64::from(megabytes) * 1e6 / 1024.0;
        let paced = Paced {
            record_bytes: 1024,
            per_second,
            batch_bytes: 64 << 10,
            burst: (per_second / 1000.0).ceil() as usize,
            readers: 0,
            every_record: false,
        };
        let segment_bytes = (megabytes * 250_000).to_string();
        let mut measure = |topic, configs: &[_]| {
            create(&mut stage.admin, topic, 4, &segment_bytes, configs)?;
            paced.run(&mut stage, topic, 70, &format!("{megabytes} MB/s"))
        };
        let quiet = measure("plain", &[])?.metrics;
        let mut sample = measure(TOPIC, &[TIERED])?;
        let p99 = |metrics: &std::collections::BTreeMap<String, f64>| {
            metrics.get("produce p99").copied().context("no request was acknowledged")
        };
        sample.set("produce p99, quiet", p99(&quiet)?);
        sample.set("produce p99 over quiet", p99(&sample.metrics)? / p99(&quiet)?);
        let uploaded = self.metric("millrace_remote_uploaded_bytes_total")?;
        ensure!(uploaded > 0.0, "nothing was uploaded during the measurement");
        sample.set("MB uploaded", uploaded / 1e6);
        Ok(sample)
    }

    /// One consumer reads one partition, and then one client reads its objects one after another.
    fn read_cold(&self, megabytes: i32) -> Result<Sample> {
        let mut admin = Admin::connect(self.cluster.address())?;
        create(&mut admin, TOPIC, 1, "134217728", &[TIERED, COLD])?;
        let end = megabytes * 4;
        fill(&mut admin, 1, end, 250_000)?;
        drop_cached_pages(&self.dir.join("store"))?;
        let point = (71, &*format!("{megabytes} MB"));
        let (mut sample, bytes) =
            observe(&self.cluster, self.place, point, || consume(&mut admin, end.into()))?;
        let rate = bytes as f64 / 1e6 / sample.usage.seconds;
        sample.set("MB/s out", rate);
        sample.set("CPU per GB", sample.usage.broker_cpu_s / (bytes as f64 / 1e9));
        drop_cached_pages(&self.dir.join("store"))?;
        let store_rate = read_parts(&SideStore::start(self.store.clone(), 1)?)?;
        sample.set("MB/s of the store", store_rate);
        sample.set("of the store's rate", 100.0 * rate / store_rate);
        Ok(sample)
    }

    /// The resident memory after a restart, with one segment per partition and with `count` more.
    fn hold_segments(&mut self, count: i32) -> Result<Sample> {
        const PARTITIONS: i32 = 10;
        let mut admin = Admin::connect(self.cluster.address())?;
        create(&mut admin, TOPIC, PARTITIONS, "1024", &[TIERED, COLD])?;
        fill(&mut admin, PARTITIONS, 1, 900)?;
        let (before, mut admin) = self.restart(PARTITIONS)?;
        let point = (72, &*format!("{count} segments"));
        let batches = count / PARTITIONS;
        let (mut sample, ()) = observe(&self.cluster, self.place, point, || {
            fill(&mut admin, PARTITIONS, batches, 900)
        })?;
        let (after, _) = self.restart(PARTITIONS)?;
        sample.set("resident", after / f64::from(1 << 20));
        sample.set("resident per segment", (after - before) / f64::from(count));
        sample.set("CPU per segment", sample.usage.broker_cpu_s * 1e6 / f64::from(count));
        Ok(sample)
    }

    /// Returns the resident bytes of the new process.
    fn restart(&mut self, partitions: i32) -> Result<(f64, Admin)> {
        self.cluster.stop()?;
        self.cluster.start()?;
        let mut admin = self.cluster.ready()?;
        admin.wait_for_leaders(TOPIC, partitions)?;
        Ok((resident_bytes(&self.cluster.pids()) as f64, admin))
    }

    /// The sum over all shards.
    fn metric(&self, name: &str) -> Result<f64> {
        let page = scrape(metrics_address(&self.cluster))?;
        let lines = page.lines().filter(|line| line.starts_with(name));
        lines.map(|line| Ok(line.rsplit(' ').next().unwrap_or_default().parse::<f64>()?)).sum()
    }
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

fn create(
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
fn fill(admin: &mut Admin, partitions: i32, batches: i32, record_bytes: usize) -> Result<()> {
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

/// Reads partition 0 with the Java consumer's limits. Returns the bytes read.
fn consume(admin: &mut Admin, end: i64) -> Result<usize> {
    let (mut offset, mut bytes) = (0, 0);
    while offset < end {
        let position = FetchPartition::default().with_fetch_offset(offset);
        let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC)));
        let topic = topic.with_partitions(vec![position.with_partition_max_bytes(1 << 20)]);
        let request = FetchRequest::default().with_max_wait_ms(500).with_min_bytes(1);
        let response = admin.call(12, &request.with_topics(vec![topic]))?;
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            ensure!(partition.error_code == 0, "a fetch failed: error {}", partition.error_code);
            let records = partition.records.as_deref().unwrap_or_default();
            let last = record::batches(records).last().transpose()?;
            offset = last.map_or(offset, |batch| batch.header.next_offset());
            bytes += records.len();
        }
    }
    Ok(bytes)
}

/// The rate in MB/s of reading all parts, with one request at a time.
fn read_parts(store: &SideStore) -> Result<f64> {
    let (mut dirs, mut parts) = (vec![String::new()], Vec::new());
    while let Some(dir) = dirs.pop() {
        for name in store.wait(store.list(&dir))? {
            let key = format!("{dir}/{name}");
            match name.as_str() {
                "catalog" | "index" => {}
                _ if name.ends_with(".log") => parts.push(key),
                _ => dirs.push(key),
            }
        }
    }
    let (began, mut bytes) = (Instant::now(), 0);
    for key in parts {
        bytes += store.wait(store.get(&key, None))?.len();
    }
    Ok(bytes as f64 / 1e6 / began.elapsed().as_secs_f64())
}

/// Makes the next read of a `file://` store come from its drive.
fn drop_cached_pages(dir: &Path) -> Result<()> {
    for entry in std::fs::read_dir(dir).into_iter().flatten() {
        let path = entry?.path();
        if path.is_dir() {
            drop_cached_pages(&path)?;
        } else if let Ok(file) = File::open(path) {
            rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed)?;
        }
    }
    Ok(())
}
