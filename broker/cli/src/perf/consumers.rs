//! The consumers of a run: one for each leader, each on a thread of its own.

use super::blocking::BlockingConsumer;
use super::command::Run;
use super::polling::PollingConsumer;
use super::producers::due_ns;
use super::tally::Tally;
use crate::connect::Target;
use crate::position::{Position, now_ms};
use anyhow::Result;
use client::{Consumer, Isolation, TopicOffsets};
use millrace_client::Options;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// The latency that the consumers record.
#[derive(Clone, Copy)]
pub enum Measure {
    /// From sending a fetch, which follows the previous response at once, to its response.
    Fetch,
    /// From a record's timestamp, which is in milliseconds and by the producer's clock.
    Age,
    /// From the due time of a record of this run, for those due at or after this time.
    EndToEnd { warmup_ns: u64 },
}

/// A record as a consumer has read it.
pub struct Arrival<'a> {
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// A connected consumer.
pub trait Source: Send {
    /// Waits a short time for records.
    fn wait(&mut self) -> Result<()>;
    /// Passes on the records that have arrived.
    fn drain(&mut self, each: &mut dyn FnMut(Arrival<'_>)) -> Result<()>;
    fn positions(&self) -> &TopicOffsets;
}

/// Consumers that together have all partitions of the topic; blocking ones without `options`.
pub fn open(
    target: &Target,
    options: Option<&Options>,
    topic: &str,
    from: Position,
) -> Result<Vec<Box<dyn Source>>> {
    let mut planner = Consumer::new(target.client()?, Isolation::ReadUncommitted);
    let topics = [topic.to_owned()];
    let starts = from.locate(&mut planner, &topics, None)?;
    let leaders = planner.leaders(topic)?;
    let mut by_leader: BTreeMap<Option<i32>, TopicOffsets> = BTreeMap::new();
    for (partition, offset) in starts {
        by_leader.entry(leaders.get(&partition.1).copied()).or_default().insert(partition, offset);
    }
    let open = |(leader, positions)| -> Result<Box<dyn Source>> {
        Ok(match options {
            Some(options) => Box::new(PollingConsumer::open(options, topic, positions)?),
            None => Box::new(BlockingConsumer::open(target, topic, leader, positions)?),
        })
    };
    by_leader.into_iter().map(open).collect()
}

/// Reads until `is_done`, which gets the consumer's positions.
pub fn consume(
    consumer: &mut dyn Source,
    measure: Measure,
    run: &Run,
    is_done: impl Fn(&TopicOffsets) -> bool,
) -> Result<Tally> {
    let (mut tally, mut sent_ns) = (Tally::new(), run.now_ns());
    while !is_done(consumer.positions()) && !run.interrupt.is_requested() {
        consumer.wait()?;
        let (now_ns, wall_ms, before) = (run.now_ns(), now_ms(), tally.records);
        consumer.drain(&mut |record| {
            match measure {
                Measure::Fetch => {}
                Measure::Age => {
                    let age_ms = wall_ms.saturating_sub(record.timestamp_ms).max(0) as u64;
                    tally.time(age_ms.saturating_mul(1_000_000));
                }
                Measure::EndToEnd { warmup_ns } => {
                    let value = record.value.unwrap_or_default();
                    let Some(due_ns) = due_ns(value, run.id) else { return };
                    if due_ns >= warmup_ns {
                        tally.time(now_ns.saturating_sub(due_ns));
                    }
                }
            }
            tally.count(now_ns, size(&record));
        })?;
        let count = tally.records - before;
        run.consumed.fetch_add(count, Ordering::Relaxed);
        if !matches!(measure, Measure::EndToEnd { .. }) {
            run.progress.inc(count);
        }
        if matches!(measure, Measure::Fetch) && count > 0 {
            tally.time(now_ns - std::mem::replace(&mut sent_ns, now_ns));
        }
    }
    Ok(tally)
}

fn size(record: &Arrival<'_>) -> usize {
    [record.key, record.value].into_iter().flatten().map(<[u8]>::len).sum()
}
