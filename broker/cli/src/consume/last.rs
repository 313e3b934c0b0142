//! Finds where the N most recent records begin.
//!
//! Offsets cannot be counted instead of records, because compaction and transactions leave gaps.
//! Each partition is read backwards in windows of doubling size until it has N records, and only
//! their timestamps and offsets are kept.

use super::outage::Outage;
use anyhow::Result;
use client::{Consumer, TopicOffsets};
use std::collections::BTreeMap;

/// The offset and timestamp of some records of each partition.
type Tails = BTreeMap<(String, i32), BTreeMap<i64, i64>>;

pub fn starts(
    consumer: &mut Consumer,
    log_starts: &TopicOffsets,
    ends: TopicOffsets,
    count: usize,
) -> Result<TopicOffsets> {
    let mut tails = Tails::new();
    let mut unread_ends = ends.clone();
    let mut window = count as i64;
    loop {
        let start = |partition: &(String, i32)| log_starts.get(partition).copied().unwrap_or(0);
        unread_ends.retain(|partition, end| {
            *end > start(partition) && tails.get(partition).map_or(0, BTreeMap::len) < count
        });
        if unread_ends.is_empty() {
            return Ok(most_recent(&tails, ends, count));
        }
        let mut windows = unread_ends.clone();
        for (partition, offset) in &mut windows {
            *offset = (*offset - window).max(start(partition));
        }
        read(consumer, windows.clone(), &unread_ends, &mut tails)?;
        (unread_ends, window) = (windows, window.saturating_mul(2));
    }
}

fn read(
    consumer: &mut Consumer,
    mut positions: TopicOffsets,
    ends: &TopicOffsets,
    tails: &mut Tails,
) -> Result<()> {
    let mut outage = Outage::bounded();
    while !positions.is_empty() {
        consumer.assign(positions);
        let polled = consumer.poll();
        for (topic, records) in polled.records {
            let mut key = (topic, 0);
            for records in records.chunk_by(|a, b| a.partition == b.partition) {
                key.1 = records[0].partition;
                let inside = records.iter().filter(|it| it.offset < ends[&key]);
                let tail = tails.entry(key.clone()).or_default();
                tail.extend(inside.map(|it| (it.offset, it.timestamp_ms)));
            }
        }
        outage.observe(polled.failure)?;
        positions = consumer.positions().clone();
        positions.retain(|partition, offset| *offset < ends[partition]);
        // A log that became shorter would never reach its former end.
        for moved in polled.repositioned.into_iter().filter(|moved| moved.to < moved.from) {
            positions.remove(&(moved.topic, moved.partition));
        }
    }
    Ok(())
}

/// Moves each end back to the first of the `count` most recent records. A record counts as no older
/// than those before it in its partition, so the result is a suffix of each partition.
fn most_recent(tails: &Tails, mut ends: TopicOffsets, count: usize) -> TopicOffsets {
    let mut all = Vec::new();
    for (partition, tail) in tails {
        let mut latest = i64::MIN;
        for (offset, timestamp) in tail {
            latest = latest.max(*timestamp);
            all.push((latest, *offset, partition));
        }
    }
    all.sort_unstable();
    for (_, offset, partition) in all.into_iter().rev().take(count) {
        if let Some(start) = ends.get_mut(partition) {
            *start = offset;
        }
    }
    ends
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_recent_records_are_a_suffix_of_each_partition() {
        let key = |index| ("t".to_owned(), index);
        let tails = Tails::from([
            (key(0), [(3, 10), (7, 50), (9, 5)].into()),
            (key(1), [(0, 20), (1, 40)].into()),
        ]);
        let ends = TopicOffsets::from([(key(0), 11), (key(1), 2)]);
        let starts =
            |count| most_recent(&tails, ends.clone(), count).into_values().collect::<Vec<_>>();
        assert_eq!([starts(0), starts(2), starts(3), starts(9)], [[11, 2], [7, 2], [7, 1], [3, 0]]);
    }
}
