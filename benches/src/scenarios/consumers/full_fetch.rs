//! A consumer with `fetch.max.bytes` of 1 MiB reads a backlog in many partitions.

use anyhow::{Result, ensure};
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::{FetchRequest, TopicName};
use record::BatchBuilder;

use crate::clock::wall_ms;
use crate::load::Payload;
use crate::results::Sample;
use crate::stage::{Settings, for_each_size, observe};
use crate::systems::{Cluster, Place};
use crate::wire::{Admin, text};

const PARTITIONS: [i32; 2] = [500, 5_000];
const PARTITIONS_QUICK: [i32; 1] = [500];
const TOPIC: &str = "backlog";
/// Each partition has this many batches of one record.
const BATCHES: i64 = 4;
const RECORD_BYTES: usize = 15_000;
const PARTITIONS_PER_PRODUCE: i32 = 250;
const FETCH_BYTES_MAX: i32 = 1 << 20;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let measure = |cluster: &Cluster, count: usize| {
        write_backlog(&mut cluster.ready()?, count as i32)?;
        // After a restart the records are in segments, and no file is open.
        cluster.restart()?;
        let mut admin = cluster.ready()?;
        admin.wait_for_leaders(TOPIC, count as i32)?;
        let consume = || read_backlog(&mut admin, count as i32);
        let (mut sample, bytes) = observe(cluster, &format!("{count} partitions"), consume)?;
        let usage = sample.usage;
        sample.set("MB/s out", bytes as f64 / 1e6 / usage.seconds);
        sample.set("CPU per GB", usage.broker_cpu_s / (bytes as f64 / 1e9));
        Ok(sample)
    };
    for_each_size(place, settings.sizes(&PARTITIONS_QUICK, &PARTITIONS), measure)
}

fn write_backlog(admin: &mut Admin, partitions: i32) -> Result<()> {
    admin.create_topic(TOPIC, partitions, 1, &[])?;
    admin.wait_for_leaders(TOPIC, partitions)?;
    let mut batch = BatchBuilder::new();
    batch.push(wall_ms(), None, Some(&Payload::new(53).bytes(RECORD_BYTES)), &[])?;
    let batch = bytes::Bytes::copy_from_slice(batch.finish()?);
    for first in (0..partitions).step_by(PARTITIONS_PER_PRODUCE as usize) {
        for _ in 0..BATCHES {
            let end = partitions.min(first + PARTITIONS_PER_PRODUCE);
            let errors = admin.produce_to_all(TOPIC, first..end, &batch)?;
            ensure!(errors.is_empty(), "batches were rejected with the errors {errors:?}");
        }
    }
    Ok(())
}

/// Reads everything in one fetch session, as the Java consumer does. Returns the bytes read.
fn read_backlog(admin: &mut Admin, partitions: i32) -> Result<usize> {
    let position = |partition, offset| {
        let position =
            FetchPartition::default().with_partition(partition).with_fetch_offset(offset);
        position.with_partition_max_bytes(FETCH_BYTES_MAX)
    };
    let mut changed: Vec<_> = (0..partitions).map(|index| position(index, 0)).collect();
    let (mut session, mut epoch, mut finished, mut bytes) = (0, 0, 0, 0);
    while finished < partitions {
        let topic = FetchTopic::default().with_topic(TopicName(text(TOPIC)));
        let request = FetchRequest::default()
            .with_max_bytes(FETCH_BYTES_MAX)
            .with_session_id(session)
            .with_session_epoch(epoch)
            .with_topics(vec![topic.with_partitions(std::mem::take(&mut changed))]);
        let response = admin.call(12, &request)?;
        (session, epoch) = (response.session_id, epoch + 1);
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            let records = partition.records.as_deref().unwrap_or_default();
            let Some(last) = record::batches(records).last().transpose()? else { continue };
            changed.push(position(partition.partition_index, last.header.next_offset()));
            finished += i32::from(last.header.next_offset() == BATCHES);
            bytes += records.len();
        }
        ensure!(
            !changed.is_empty(),
            "fetch {epoch} returned no records: error {}",
            response.error_code
        );
    }
    Ok(bytes)
}
