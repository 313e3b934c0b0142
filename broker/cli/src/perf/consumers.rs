//! The consumers of a run: one for each leader, so that a waiting fetch delays no other leader.

use super::command::Run;
use super::producers::due_ns;
use super::tally::Tally;
use crate::connect::Target;
use crate::consume::Outage;
use crate::position::{Position, now_ms};
use anyhow::Result;
use client::{Consumer, Isolation, ReadRecord, TopicOffsets};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// The latency that the consumers record.
#[derive(Clone, Copy)]
pub enum Measure {
    /// From sending a fetch to decoding its response.
    Fetch,
    /// From a record's timestamp, which is in milliseconds and by the producer's clock.
    Age,
    /// From the due time of a record of this run, for those due at or after this time.
    EndToEnd { warmup_ns: u64 },
}

/// Connected consumers that together have all partitions of the topic.
pub fn open(target: &Target, topic: &str, from: Position) -> Result<Vec<Consumer>> {
    let connect = || anyhow::Ok(Consumer::new(target.client()?, Isolation::ReadUncommitted));
    let (mut planner, topics) = (connect()?, [topic.to_owned()]);
    let starts = from.locate(&mut planner, &topics, None)?;
    let leaders = planner.leaders(topic)?;
    let mut by_leader: BTreeMap<Option<i32>, TopicOffsets> = BTreeMap::new();
    for (partition, offset) in starts {
        by_leader.entry(leaders.get(&partition.1).copied()).or_default().insert(partition, offset);
    }
    let open = |(leader, positions): (Option<i32>, TopicOffsets)| {
        let mut consumer = connect()?;
        consumer.assign(positions);
        consumer.leaders(topic)?;
        client::Partitions::of(consumer.client()).reach(leader.unwrap_or(-1))?;
        Ok(consumer)
    };
    by_leader.into_iter().map(open).collect()
}

/// Reads until `is_done`, which gets the consumer's positions.
pub fn consume(
    consumer: &mut Consumer,
    measure: Measure,
    run: &Run,
    is_done: impl Fn(&TopicOffsets) -> bool,
) -> Result<Tally> {
    let (mut tally, mut outage) = (Tally::new(), Outage::bounded());
    while !is_done(consumer.positions()) && !run.interrupt.is_requested() {
        let sent_ns = run.now_ns();
        let polled = consumer.poll();
        let (now_ns, wall_ms, before) = (run.now_ns(), now_ms(), tally.records);
        for record in polled.records.values().flatten() {
            match measure {
                Measure::Fetch => {}
                Measure::Age => {
                    let age_ms = wall_ms.saturating_sub(record.timestamp_ms).max(0) as u64;
                    tally.time(age_ms.saturating_mul(1_000_000));
                }
                Measure::EndToEnd { warmup_ns } => {
                    let value = record.value.as_deref().unwrap_or_default();
                    let Some(due_ns) = due_ns(value, run.id) else { continue };
                    if due_ns >= warmup_ns {
                        tally.time(now_ns.saturating_sub(due_ns));
                    }
                }
            }
            tally.count(now_ns, size(record));
        }
        let count = tally.records - before;
        run.consumed.fetch_add(count, Ordering::Relaxed);
        if !matches!(measure, Measure::EndToEnd { .. }) {
            run.progress.inc(count);
        }
        if matches!(measure, Measure::Fetch) && count > 0 {
            tally.time(now_ns - sent_ns);
        }
        outage.observe(polled.failure)?;
    }
    Ok(tally)
}

fn size(record: &ReadRecord) -> usize {
    [&record.key, &record.value].into_iter().flatten().map(Vec::len).sum()
}
