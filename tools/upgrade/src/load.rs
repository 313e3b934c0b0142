//! Clients that keep working during a rolling upgrade: per partition, an idempotent producer and a
//! consumer that commits its position.
//!
//! A record's value is the offset at which it must be stored, so a lost, duplicated or reordered
//! record shows in the next acknowledgement or read.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64};
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail, ensure};
use client::{ReadRecord, Start};
use record::BatchBuilder;

use crate::requests::{Requests, retry};
use crate::{content, snapshot};

const TOPIC: &str = "load";
const GROUP: &str = "load";
const PARTITIONS: usize = 6;
const RECORDS_PER_BATCH: i32 = 20;
const RECORD_BYTES: usize = 200;
/// One batch in this many exceeds the default of `millrace.extent.min.bytes`.
const LARGE_BATCH_INTERVAL: i64 = 10;
const LARGE_RECORD_BYTES: usize = 12_000;
/// How far every consumer must advance to count as progress.
const PROGRESS_RECORDS: i64 = 200;

pub struct Load {
    requests: Requests,
    partitions: [Progress; PARTITIONS],
    is_stopped: AtomicBool,
    failure: Mutex<Option<anyhow::Error>>,
}

#[derive(Default)]
struct Progress {
    /// The end offset of the acknowledged records.
    acknowledged: AtomicI64,
    /// The last acknowledged offset commit.
    committed: AtomicI64,
}

impl Load {
    pub fn create(requests: Requests) -> Result<Load> {
        content::create(&requests, TOPIC, PARTITIONS as i32, &[("min.insync.replicas", "2")])?;
        let (partitions, is_stopped, failure) = Default::default();
        Ok(Load { requests, partitions, is_stopped, failure })
    }

    /// Runs the clients while `steps` run.
    pub fn during(&self, steps: impl FnOnce() -> Result<()>) -> Result<()> {
        std::thread::scope(|scope| {
            for (index, progress) in (0..).zip(&self.partitions) {
                scope.spawn(move || self.finish(self.produce(index, progress)));
                scope.spawn(move || self.finish(self.consume(index, progress)));
            }
            self.finish(steps());
        });
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).take().map_or(Ok(()), Err)
    }

    /// Stops all clients, and keeps the first error.
    fn finish(&self, outcome: Result<()>) {
        if let Err(error) = outcome {
            self.failure.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
        }
        self.is_stopped.store(true, Relaxed);
    }

    /// Waits until new records of every partition have been written, read and committed.
    pub fn wait_for_progress(&self) -> Result<()> {
        let goals =
            self.partitions.each_ref().map(|it| it.acknowledged.load(Relaxed) + PROGRESS_RECORDS);
        retry(|| {
            let mut partitions = self.partitions.iter().zip(goals);
            let has_advanced = partitions.all(|(it, goal)| it.committed.load(Relaxed) >= goal);
            ensure!(has_advanced || self.is_stopped.load(Relaxed), "the clients make no progress");
            Ok(())
        })
    }

    fn produce(&self, index: i32, progress: &Progress) -> Result<()> {
        let mut producer = self.requests.new_producer()?;
        while !self.is_stopped.load(Relaxed) {
            let first = progress.acknowledged.load(Relaxed);
            let end = first + i64::from(RECORDS_PER_BATCH);
            let mut batch = BatchBuilder::new().producer(producer);
            (first..end).try_for_each(|offset| batch.push(0, None, Some(&value(offset)), &[]))?;
            let stored = self.requests.produce((TOPIC, index), batch.finish()?)?;
            ensure!(stored == first, "partition {index}: record {first} is at offset {stored}");
            progress.acknowledged.store(end, Relaxed);
            producer.base_sequence += RECORDS_PER_BATCH;
        }
        Ok(())
    }

    fn consume(&self, index: i32, progress: &Progress) -> Result<()> {
        while !self.is_stopped.load(Relaxed) {
            let first = progress.committed.load(Relaxed);
            let records = retry(|| {
                let mut client = self.requests.client()?;
                Ok(client.reader(TOPIC, Some(index), Start::Offset(first))?.read()?)
            })?;
            let end = check_sequence(&records, first)?;
            self.requests.commit(GROUP, (TOPIC, index), end)?;
            progress.committed.store(end, Relaxed);
        }
        Ok(())
    }

    /// Checks that exactly the acknowledged records and commits are stored, and returns the number
    /// of records.
    pub fn verify(&self) -> Result<i64> {
        let mut client = self.requests.client()?;
        let offsets = client.describe_group(GROUP)?.offsets;
        for (index, progress) in (0..).zip(&self.partitions) {
            let end = check_sequence(&snapshot::records(&mut client, (TOPIC, index))?, 0)?;
            let acknowledged = progress.acknowledged.load(Relaxed);
            ensure!(end == acknowledged, "partition {index} has {end} of {acknowledged} records");
            let stored =
                offsets.iter().find(|it| it.partition == index).and_then(|it| it.committed);
            let committed = progress.committed.load(Relaxed);
            ensure!(
                stored == Some(committed),
                "partition {index}: commit {committed} is {stored:?}"
            );
        }
        Ok(self.partitions.iter().map(|progress| progress.acknowledged.load(Relaxed)).sum())
    }

    /// Whether a line of a snapshot describes the load's topic or group.
    pub fn owns(line: &str) -> bool {
        line.split([' ', '-']).take(2).any(|word| word == TOPIC || word == GROUP)
    }
}

fn value(offset: i64) -> Vec<u8> {
    let is_large = offset / i64::from(RECORDS_PER_BATCH) % LARGE_BATCH_INTERVAL == 0;
    let (number, bytes) =
        (offset.to_string(), if is_large { LARGE_RECORD_BYTES } else { RECORD_BYTES });
    (" ".repeat(bytes - number.len()) + &number).into_bytes()
}

/// Checks that the records are numbered consecutively from `first`, and returns the next number.
fn check_sequence(records: &[ReadRecord], first: i64) -> Result<i64> {
    for (expected, record) in (first..).zip(records) {
        if record.offset != expected || record.value != Some(value(expected)) {
            let ReadRecord { partition, offset, value, .. } = record;
            let value = String::from_utf8_lossy(value.as_deref().unwrap_or_default());
            let value = value.trim();
            bail!("partition {partition}: expected record {expected}, read {value} at {offset}");
        }
    }
    Ok(first + records.len() as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_or_duplicated_record_breaks_the_sequence() {
        let check = |stored: &[(i64, i64)]| {
            let record = |&(offset, number): &(i64, i64)| ReadRecord {
                partition: 0,
                offset,
                timestamp_ms: 0,
                key: None,
                value: Some(value(number)),
                headers: Vec::new(),
            };
            check_sequence(&stored.iter().map(record).collect::<Vec<_>>(), 5).ok()
        };
        assert_eq!(check(&[(5, 5), (6, 6)]), Some(7));
        assert_eq!(check(&[(5, 5), (6, 5)]), None);
        assert_eq!(check(&[(5, 5), (6, 7)]), None);
        assert_eq!(check(&[(6, 6)]), None);
    }
}
