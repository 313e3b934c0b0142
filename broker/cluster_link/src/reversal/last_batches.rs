//! Finds the last committed batch that each partition has copied, just before its promotion.
//!
//! By the time the old site returns, retention or compaction may have removed that batch here. Its
//! stored summary then still proves that the old site's log up to it was copied.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{BatchSummary, PartitionId};
use runtime::time::{sleep, timeout};

use super::listing::{QUERIES_MAX, Query, list_here};
use crate::LinkShard;

/// A promotion does not wait longer. A missing summary only makes a reversal report more as lost.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
const ROUNDS_MAX: u32 = 12;
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// The bytes to list for each offset before the end.
const BYTES_PER_OFFSET: u32 = 256;

/// The search in one partition, which passes over markers and aborted batches in doubling steps.
#[derive(Clone, Copy)]
struct Search {
    partition: PartitionId,
    end: i64,
    distance: u32,
}

/// The summaries that are found in time. Each partition is given with its last stable offset.
pub(crate) async fn read_last_batches(
    shard: &LinkShard,
    partitions: Vec<(PartitionId, i64)>,
) -> BTreeMap<PartitionId, BatchSummary> {
    let filled = partitions.into_iter().filter(|(_, end)| *end > 0);
    let searches = filled.map(|(partition, end)| Search { partition, end, distance: 1 }).collect();
    let mut found = BTreeMap::new();
    let _ = timeout(SEARCH_TIMEOUT, search(shard, searches, &mut found)).await;
    found
}

async fn search(
    shard: &LinkShard,
    mut searches: Vec<Search>,
    found: &mut BTreeMap<PartitionId, BatchSummary>,
) {
    for _ in 0..ROUNDS_MAX {
        let (mut remaining, mut must_pause) = (Vec::new(), false);
        for chunk in searches.chunks(QUERIES_MAX) {
            let queries: Vec<Query> = chunk.iter().map(Search::query).collect();
            for (search, listing) in chunk.iter().zip(list_here(shard, &queries, None).await) {
                let Some(listing) = listing else {
                    remaining.push(*search);
                    must_pause = true;
                    continue;
                };
                match listing.batches.iter().rfind(|it| it.is_visible && it.last < search.end) {
                    Some(last) => found.extend([(search.partition, *last)]),
                    None if listing.from <= listing.start => {}
                    None => remaining.push(Search { distance: 2 * search.distance, ..*search }),
                }
            }
        }
        if must_pause {
            sleep(RETRY_PAUSE).await;
        }
        searches = remaining;
    }
}

impl Search {
    fn query(&self) -> Query {
        let offset = (self.end - i64::from(self.distance)).max(0);
        Query { partition: self.partition, offset, bytes_max: self.distance * BYTES_PER_OFFSET }
    }
}
