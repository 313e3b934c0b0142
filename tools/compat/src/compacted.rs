//! Reading a topic that the cleaner has compacted. Offset gaps, emptied segments and empty batches
//! stall some clients if a fetch returns nothing else.
//!
//! Our own client writes the topic and finds out which records remain; the client under test must
//! return exactly those.

use crate::scenarios::Bench;
use anyhow::{Result, bail, ensure};
use client::{Client, Codec, NewRecord, NewTopic, Start};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub const NAME: &str = "compacted";

/// Three full segments of 1 MiB and part of a fourth.
const RECORDS: usize = 350;
const VALUE_BYTES: usize = 10_000;
const KEYS: usize = 20;
/// Fewer records than one segment holds: true only once all three full segments are cleaned.
const REMAINING_MAX: usize = 100;
const CLEANER_TIMEOUT: Duration = Duration::from_secs(90);

/// Writes the topic. The cleaner works on it while the other scenarios run.
pub fn prepare(bench: &Bench<'_>) -> Result<()> {
    let (name, mut client) = (bench.topic(NAME), Client::connect(&bench.node.bootstrap)?);
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    client.create_topic(&NewTopic {
        name: name.clone(),
        partitions: Some(1),
        replication: None,
        configs,
    })?;
    let timestamp_ms = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?;
    let mut writer = client.writer(&name, Some(0), Codec::None)?;
    for number in 0..RECORDS {
        let key = Some(format!("k{}", number % KEYS).into_bytes());
        let value = Some(format!("{:.<VALUE_BYTES$}", format!("v{number}")).into_bytes());
        writer.write(&NewRecord { key, value, headers: Vec::new(), timestamp_ms })?;
        writer.flush()?;
    }
    Ok(())
}

/// Waits for the cleaner, then reads the topic with the client under test.
pub fn check(bench: &Bench<'_>) -> Result<()> {
    let topic = bench.topic(NAME);
    let offsets = remaining_offsets(&bench.node.bootstrap, &topic)?;
    ensure!(offsets.len() >= KEYS, "compaction left only the offsets {offsets:?}");
    let records = bench.program.consume(&bench.node.bootstrap, &topic, offsets.len(), None)?;
    let read: Vec<_> = records.into_iter().map(|it| (it.offset, it.value)).collect();
    let expected: Vec<_> =
        offsets.into_iter().map(|offset| (offset, format!("v{offset}"))).collect();
    ensure!(read == expected, "read {read:?} instead of {expected:?}");
    Ok(())
}

fn remaining_offsets(bootstrap: &str, topic: &str) -> Result<Vec<i64>> {
    let mut client = Client::connect(bootstrap)?;
    let deadline = Instant::now() + CLEANER_TIMEOUT;
    while Instant::now() < deadline {
        let mut reader = client.reader(topic, None, Start::Beginning)?;
        let (ends, mut offsets) = (reader.ends()?, Vec::new());
        while reader.lag_to(&ends) > 0 && Instant::now() < deadline {
            offsets.extend(reader.read()?.iter().map(|record| record.offset));
        }
        if reader.lag_to(&ends) == 0 && offsets.len() < REMAINING_MAX {
            return Ok(offsets);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    bail!("the topic is not compacted after {} s", CLEANER_TIMEOUT.as_secs())
}
