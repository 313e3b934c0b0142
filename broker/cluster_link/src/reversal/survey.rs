//! Compares this cluster's topics with their promoted copies, and chooses what happens to each.
//!
//! Lives on: the shard that received the request. It changes nothing.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use metadata::{PartitionId, Topic};
use runtime::time::sleep;

use super::comparison::{Comparison, Difference};
use super::listing::{Listing, QUERIES_MAX, Query, list_here, list_in_source};
use super::promoted::PromotedTopic;
use crate::source::Pool;
use crate::{LinkError, LinkShard};

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A topic of this cluster, and the source's promoted copy of it.
pub(super) struct Pair {
    pub ours: Arc<Topic>,
    pub theirs: PromotedTopic,
    /// For each of our partitions, once they are compared.
    pub differences: Vec<Difference>,
}

impl Pair {
    /// Whether the topic must be deleted and copied again, since a log is never truncated.
    pub(super) fn needs_replacement(&self) -> bool {
        let misses_tombstones =
            self.theirs.may_lack_tombstones && self.differences.iter().any(|it| it.is_behind);
        misses_tombstones || !self.differences.iter().all(|it| it.is_continued)
    }
}

/// A partition that is being compared.
struct Pending {
    pair: usize,
    index: usize,
    comparison: Comparison,
}

pub(super) struct Survey<'a> {
    pub shard: &'a LinkShard,
    pub pool: &'a Pool,
    /// Set once this reversal has stopped the producers; the result is then final.
    pub reversal: Option<u64>,
    /// What it waited for last.
    pub obstacle: &'a RefCell<String>,
}

impl Survey<'_> {
    /// Fills in the differences. It waits without a limit for partitions that are unavailable.
    pub(super) async fn run(&self, pairs: &mut [Pair]) -> Result<(), LinkError> {
        let mut queue = VecDeque::new();
        for (pair, Pair { ours, theirs, differences }) in pairs.iter_mut().enumerate() {
            *differences = vec![Difference::default(); ours.partitions.len()];
            let is_compacted = ours.config.cleanup_policy.compact || theirs.may_lack_tombstones;
            queue.extend((0..ours.partitions.len()).map(|index| {
                let point = theirs.partitions.get(index).copied().unwrap_or_default();
                Pending { pair, index, comparison: Comparison::new(point, is_compacted) }
            }));
        }
        while !queue.is_empty() {
            let chunk: Vec<Pending> = queue.drain(..queue.len().min(QUERIES_MAX)).collect();
            let (listings, mut has_advanced) = (self.list(pairs, &chunk).await?, false);
            for (mut pending, listings) in chunk.into_iter().zip(listings) {
                let pair = &mut pairs[pending.pair];
                let obstacle = match listings {
                    Ok((_, theirs)) if theirs.is_read_only => return Err(not_writable(pair)),
                    Ok((_, theirs)) if pending.comparison.must_wait(&theirs) => {
                        Some("still has an open transaction of this cluster in the source")
                    }
                    Ok((ours, theirs)) => {
                        has_advanced = true;
                        if let Some(mut difference) = pending.comparison.step(&ours, &theirs) {
                            difference.is_continued &= pending.index < pair.theirs.partitions.len();
                            pair.differences[pending.index] = difference;
                            continue;
                        }
                        None
                    }
                    Err(obstacle) => Some(obstacle),
                };
                if let Some(obstacle) = obstacle {
                    let (name, index) = (&pair.ours.name, pending.index);
                    self.obstacle.replace(format!("partition {name}-{index} {obstacle}"));
                }
                queue.push_back(pending);
            }
            if !has_advanced {
                sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Our listing and the source's for each partition, or what is missing.
    ///
    /// Ours come first. If each site reverses to the other at once, at least one of them therefore
    /// finds the other read-only, and they cannot both discard their records.
    async fn list(
        &self,
        pairs: &[Pair],
        chunk: &[Pending],
    ) -> Result<Vec<Result<(Listing, Listing), &'static str>>, LinkError> {
        let query = |it: &Pending| {
            let (offset, bytes_max) = it.comparison.next_read();
            let partition = PartitionId { topic: pairs[it.pair].ours.id, index: it.index as i32 };
            Query { partition, offset, bytes_max }
        };
        let queries: Vec<Query> = chunk.iter().map(query).collect();
        let ours = list_here(self.shard, &queries, self.reversal).await;
        let mut asked = BTreeMap::new();
        for (at, (pending, listing)) in chunk.iter().zip(&ours).enumerate() {
            let theirs = &pairs[pending.pair].theirs;
            if let Some(listing) = listing
                && pending.index < theirs.partitions.len()
            {
                let partition = PartitionId { topic: theirs.id, ..queries[at].partition };
                asked.insert(at, Query { partition, offset: listing.from, ..queries[at] });
            }
        }
        let queries: Vec<Query> = asked.values().copied().collect();
        let theirs = list_in_source(self.pool, &queries).await?;
        let mut theirs: BTreeMap<usize, _> = asked.into_keys().zip(theirs).collect();
        let both = ours.into_iter().enumerate().map(|(at, ours)| {
            let ours = ours.ok_or("is not available here")?;
            let theirs = theirs.remove(&at).unwrap_or_else(|| Some(Listing::default()));
            Ok((ours, theirs.ok_or("is not available in the source")?))
        });
        Ok(both.collect())
    }
}

fn not_writable(pair: &Pair) -> LinkError {
    LinkError::Invalid(format!(
        "topic {} is read-only in the source, which is being reversed itself; cancel one of the \
         two reversals with `millrace link delete`",
        pair.theirs.name
    ))
}
