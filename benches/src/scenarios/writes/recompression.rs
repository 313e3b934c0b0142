//! Batches of 0.9 MB for a topic that recompresses them with zstd at level 19.

use anyhow::{Result, ensure};
use record::BatchBuilder;

use crate::clock::wall_ms;
use crate::load::Payload;
use crate::results::Sample;
use crate::stage::{Settings, for_each_size, observe};
use crate::systems::{Cluster, Place};

/// Each partition gets one batch, all in one request.
const PARTITIONS: [i32; 2] = [3, 30];
const PARTITIONS_QUICK: [i32; 1] = [3];
const BATCH_BYTES: usize = 900_000;
const RECORD_BYTES: usize = 1_000;
const CONFIGS: [(&str, &str); 2] = [("compression.type", "zstd"), ("compression.zstd.level", "19")];

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let (mut batch, mut payload) = (BatchBuilder::new(), Payload::new(52));
    while batch.size() < BATCH_BYTES {
        // Text of 16 letters has many short matches, which is the slow case.
        let text: Vec<u8> =
            payload.bytes(RECORD_BYTES).iter().map(|byte| b'a' + byte % 16).collect();
        batch.push(wall_ms(), None, Some(&text), &[])?;
    }
    let batch = bytes::Bytes::copy_from_slice(batch.finish()?);
    let measure = |cluster: &Cluster, count: usize| {
        let mut admin = cluster.ready()?;
        admin.create_topic("recompressed", count as i32, 1, &CONFIGS)?;
        let produce = || admin.produce_to_all("recompressed", 0..count as i32, &batch);
        let (mut sample, errors) = observe(cluster, &format!("{count} batches"), produce)?;
        ensure!(errors.is_empty(), "batches were rejected with the errors {errors:?}");
        let (usage, bytes) = (sample.usage, (count * batch.len()) as f64);
        sample.set("MB/s in", bytes / 1e6 / usage.seconds);
        sample.set("CPU per GB", usage.broker_cpu_s / (bytes / 1e9));
        Ok(sample)
    };
    for_each_size(place, settings.sizes(&PARTITIONS_QUICK, &PARTITIONS), measure)
}
