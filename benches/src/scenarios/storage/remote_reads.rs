//! One consumer reads one partition from the object store, and then one client reads its objects.

use std::time::Instant;

use anyhow::{Result, ensure};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, TopicName};
use remote_log::ObjectStore;
use remote_store::SideStore;

use super::tiered;
use crate::results::Sample;
use crate::stage::{Settings, observe};
use crate::systems::{Place, drop_from_page_cache, files_below};
use crate::wire::{Admin, text};

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    settings.sizes(&[20], &[100, 1_000]).iter().map(|size| measure(place, *size)).collect()
}

fn measure(place: &Place, megabytes: i32) -> Result<Sample> {
    let (cluster, store) = tiered::start(place, None)?;
    let mut admin = Admin::connect(cluster.address())?;
    tiered::create(&mut admin, tiered::TOPIC, 1, "134217728", &[tiered::TIERED, tiered::COLD])?;
    let end = megabytes * 4;
    tiered::fill(&mut admin, 1, end, 250_000)?;
    drop_from_page_cache(&files_below(&cluster.dir().join("store")))?;
    let point = &format!("{megabytes} MB");
    let (mut sample, bytes) = observe(&cluster, point, || consume(&mut admin, end.into()))?;
    let rate = bytes as f64 / 1e6 / sample.usage.seconds;
    sample.set("MB/s out", rate);
    sample.set("CPU per GB", sample.usage.broker_cpu_s / (bytes as f64 / 1e9));
    drop_from_page_cache(&files_below(&cluster.dir().join("store")))?;
    let store_rate = read_parts(&SideStore::start(store, 1)?)?;
    sample.set("MB/s of the store", store_rate);
    sample.set("of the store's rate", 100.0 * rate / store_rate);
    Ok(sample)
}

/// Reads partition 0 with the Java consumer's limits. Returns the bytes read.
fn consume(admin: &mut Admin, end: i64) -> Result<usize> {
    let (mut offset, mut bytes) = (0, 0);
    while offset < end {
        let position = FetchPartition::default().with_fetch_offset(offset);
        let topic = FetchTopic::default().with_topic(TopicName(text(tiered::TOPIC)));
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
