//! What the older build stores: every kind of state that a later build must find again.
//!
//! It is written in two rounds with a restart between them, so that each kind is in the checkpoint
//! and the segments and, after a `kill -9`, also in the WAL alone. A new format version adds its
//! state here and to the snapshot, for builds that support it.

use std::time::Duration;

use anyhow::{Result, ensure};
use client::NewTopic;
use record::{BatchBuilder, Codec, ProducerFields};

use crate::deployment::Deployment;
use crate::requests::{BROKER, Partition, Requests, TIMEOUT, TOPIC, retry};
use crate::snapshot;

/// Written by idempotent producers.
pub const EVENTS: &str = "events";
pub const RECORDS_PER_BATCH: i32 = 3;
pub const FREQUENT_CHECKPOINTS: Duration = Duration::from_millis(200);
pub const NO_CHECKPOINTS: Duration = Duration::from_secs(3600);

const COMPACTED: Partition<'_> = ("compacted", 0);
const TRIMMED: Partition<'_> = ("trimmed", 0);
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
pub const TIMESTAMP_MS: i64 = 1_700_000_000_000;

/// Starts the nodes, writes the content and leaves them running. Returns the
/// format version.
pub fn write(deployment: &mut Deployment, has_checkpoints: bool) -> Result<i16> {
    let requests = deployment.requests();
    deployment.start(FREQUENT_CHECKPOINTS)?;
    let version = requests.wait_until_finalized()?;
    first_round(&requests)?;
    deployment.cluster.stop(TIMEOUT)?;
    if version >= 6 {
        // The WAL then only refers to the larger batches; in a cluster from version 8 on.
        deployment.settings += "millrace.extent.min.bytes=135\n";
    }
    deployment.start(if has_checkpoints { FREQUENT_CHECKPOINTS } else { NO_CHECKPOINTS })?;
    second_round(&requests)?;
    if version >= 14 {
        requests.set_config(TOPIC, EVENTS, "millrace.conditional.append", "allowed")?;
        requests.set_config(TOPIC, TRIMMED.0, "millrace.conditional.append", "required")?;
    }
    Ok(version)
}

/// A log takes extents only after a checkpoint, and a round of writes can end before that.
pub fn write_until_all_have_extents(deployment: &Deployment) -> Result<()> {
    retry(|| {
        write_events(&deployment.requests(), 3)?;
        ensure!(!deployment.extent_bytes()?.contains(&0), "a node has no extents");
        Ok(())
    })
}

fn first_round(requests: &Requests) -> Result<()> {
    create(requests, EVENTS, 2, &[("max.message.bytes", "500000"), ("segment.bytes", "2097152")])?;
    create(requests, TRIMMED.0, 1, &[])?;
    create(requests, "recreated", 1, &[])?;
    let compact = [
        ("cleanup.policy", "compact"),
        ("segment.ms", "60000"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    create(requests, COMPACTED.0, 1, &compact)?;
    requests.set_config(BROKER, "", "log.segment.bytes", "4194304")?;

    write_events(requests, 2)?;
    requests.produce(("recreated", 0), &batch("deleted", None, Codec::None)?)?;
    (0..4).try_for_each(|n| write_plain(requests, TRIMMED, &format!("first-{n}")))?;
    requests.delete_records(TRIMMED, 4)?;
    requests.commit("billing", (EVENTS, 0), 3)?;
    requests.commit("billing", (EVENTS, 1), 6)?;
    requests.commit("audit", TRIMMED, 5)?;

    let updates = [("a", Some("1")), ("b", Some("1")), ("c", Some("1")), ("a", Some("2"))];
    write_keys(requests, 0, &updates)?;
    write_keys(requests, 1, &[("b", None)])?;
    write_keys(requests, 2, &[("d", Some("1"))])?;
    retry(|| {
        let records = snapshot::records(&mut requests.client()?, COMPACTED)?;
        ensure!(records.iter().all(|record| record.offset > 1), "the topic is not compacted");
        Ok(())
    })
}

fn second_round(requests: &Requests) -> Result<()> {
    requests.grow_topic(EVENTS, 3)?;
    requests.client()?.delete_topic("recreated")?;
    let configs = [("message.timestamp.type", "LogAppendTime"), ("millrace.class", "latency")];
    match create(requests, "recreated", 2, &configs) {
        // A build before format version 11 does not know the key.
        Err(error) if format!("{error:#}").contains("millrace.class") => {
            create(requests, "recreated", 2, &configs[..1])?;
        }
        created => created?,
    }
    create(requests, "empty", 1, &[("millrace.durability", "memory")])?;
    requests.set_config(TOPIC, EVENTS, "max.message.bytes", "600000")?;
    requests.set_config(BROKER, "", "log.cleaner.delete.retention.ms", "172800000")?;

    write_events(requests, 3)?;
    write_plain(requests, ("recreated", 1), "new")?;
    write_plain(requests, TRIMMED, "second")?;
    requests.delete_records(TRIMMED, 7)?;
    requests.commit("billing", (EVENTS, 1), 12)?;
    requests.commit("search", COMPACTED, 4)?;
    write_keys(requests, 3, &[("c", Some("2")), ("d", None), ("e", Some("1"))])
}

/// Creates a topic with a replica on every node and no retention.
pub fn create(
    requests: &Requests,
    name: &str,
    partitions: i32,
    configs: &[(&str, &str)],
) -> Result<()> {
    let configs = configs.iter().chain(&[("retention.ms", "-1")]);
    Ok(requests.client()?.create_topic(&NewTopic {
        name: name.to_owned(),
        partitions: Some(partitions),
        replication: Some(requests.addresses.len().try_into()?),
        configs: configs.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect(),
    })?)
}

/// A new producer writes a batch in every codec to each partition.
fn write_events(requests: &Requests, partitions: i32) -> Result<()> {
    let producer = requests.new_producer()?;
    for partition in 0..partitions {
        for (number, codec) in (0..).zip(CODECS) {
            let producer = ProducerFields { base_sequence: number * RECORDS_PER_BATCH, ..producer };
            let label = format!("{}-{partition}-{codec:?}", producer.producer_id);
            requests.produce((EVENTS, partition), &batch(&label, Some(producer), codec)?)?;
        }
    }
    Ok(())
}

fn write_plain(requests: &Requests, partition: Partition<'_>, label: &str) -> Result<()> {
    requests.produce(partition, &batch(label, None, Codec::None)?).map(drop)
}

/// A batch of [`RECORDS_PER_BATCH`] records: with headers, without a key, and without a value.
pub fn batch(label: &str, producer: Option<ProducerFields>, codec: Codec) -> Result<Vec<u8>> {
    let mut builder = BatchBuilder::new().codec(codec);
    producer.into_iter().for_each(|producer| builder.set_producer(producer));
    let label = Some(label.as_bytes());
    builder.push(TIMESTAMP_MS, label, Some(b"value"), &[(b"trace", label), (b"null", None)])?;
    builder.push(TIMESTAMP_MS + 2, None, label, &[])?;
    builder.push(TIMESTAMP_MS + 1, label, None, &[])?;
    Ok(builder.finish()?.to_vec())
}

/// Each hour begins a new segment, which lets the cleaner compact the previous one.
fn write_keys(requests: &Requests, hour: i64, updates: &[(&str, Option<&str>)]) -> Result<()> {
    let mut builder = BatchBuilder::new();
    for (key, value) in updates {
        builder.push(
            TIMESTAMP_MS + hour * 3_600_000,
            Some(key.as_bytes()),
            value.map(str::as_bytes),
            &[],
        )?;
    }
    requests.produce(COMPACTED, builder.finish()?).map(drop)
}
