//! Finds the commits for which the drive's bulk work should make room.
//!
//! Lives on: every shard. Such a commit is a small entry with a client's small batch. A `memory`
//! batch counts too, because it is staged after all frames that the drive has yet to write. Markers,
//! offset commits and the small batches of a bulk topic do not: they would slow down their own load.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use config::TopicClass;
use metadata::{Image, TopicId};
use record::BatchHeader;
use runtime::fs::SmallCommit;
use runtime::time::Instant;

use crate::format::entry::{self, Item, ItemKind};
use crate::handles::backlog::SMALL_BATCH_BYTES_MAX;

/// A larger entry is bulk load, even if its batches are small.
const SMALL_ENTRY_BYTES_MAX: usize = 32 << 10;
/// A bulk topic has taken this much on the node, in the current period or the one before.
const BULK_BYTES_MIN: usize = 8 << 20;
const PERIOD: Duration = Duration::from_secs(1);

/// The recent traffic of each topic on this shard.
#[derive(Default)]
pub(super) struct SmallCommits(RefCell<Periods>);

#[derive(Default)]
struct Periods {
    end: Option<Instant>,
    /// The bytes of the current period, and of the one before.
    bytes: [BTreeMap<TopicId, usize>; 2],
}

impl SmallCommits {
    /// Counts a committed batch.
    pub fn count(&self, topic: TopicId, batch_bytes: usize, now: Instant) {
        let Periods { end, bytes: [current, previous] } = &mut *self.0.borrow_mut();
        if end.is_none_or(|end| end <= now) {
            *previous = std::mem::take(current);
            if end.replace(now + PERIOD).is_some_and(|end| end + PERIOD <= now) {
                previous.clear();
            }
        }
        *current.entry(topic).or_default() += batch_bytes;
    }

    /// Whether a topic is bulk load, if `shards` take as much of it as this one.
    fn is_bulk(&self, topic: TopicId, shards: usize) -> bool {
        let periods = self.0.borrow();
        periods.bytes.iter().filter_map(|it| it.get(&topic)).any(|it| it * shards >= BULK_BYTES_MIN)
    }

    /// The kind of an inline entry that was just applied on one of `shards`, if it is a small commit.
    pub fn classify(&self, image: &Image, shards: usize, payload: &Bytes) -> Option<SmallCommit> {
        let of_item = |item: Item| {
            let is_small = item.kind == ItemKind::Batch
                && item.body.len() <= SMALL_BATCH_BYTES_MAX
                && BatchHeader::parse(&item.body).is_ok_and(|header| !header.is_control());
            let topic =
                image.topic_by_id(item.partition.topic).filter(|it| is_small && !it.internal)?;
            match topic.config.class {
                TopicClass::Latency => Some(SmallCommit::Latency),
                TopicClass::Standard
                    if self.is_bulk(topic.id, shards.min(topic.partitions.len())) =>
                {
                    None
                }
                TopicClass::Standard => Some(SmallCommit::Standard),
            }
        };
        if payload.len() > SMALL_ENTRY_BYTES_MAX {
            return None;
        }
        entry::items(payload).flatten().filter_map(of_item).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_is_bulk_load_only_while_it_takes_megabytes_a_second() {
        let (commits, [bulk, other]) =
            (SmallCommits::default(), [1, 2].map(|it| TopicId([it; 16])));
        let is_bulk_after = |(ms, topic, bytes): (u64, _, _)| {
            commits.count(topic, bytes, Instant::from_nanos(ms * 1_000_000));
            commits.is_bulk(topic, 2)
        };
        let half = BULK_BYTES_MIN / 2;
        let steps = [(0, bulk, half - 1), (1, bulk, 1), (2, other, 1), (1_500, bulk, 1)];
        assert_eq!(steps.map(is_bulk_after), [false, true, false, true]);
        let steps = [(2_500, bulk, 1), (2_501, bulk, half), (9_000, bulk, 1)];
        assert_eq!(steps.map(is_bulk_after), [false, true, false]);
    }
}
