//! One read of a fetch's partitions on the shards that own them.
//!
//! Runs on the shard that serves the connection. If everything requested fits the response, all
//! shards read at once. Otherwise each would fill a whole response from its files, and most of that
//! would be dropped. So the shards first read only their tail caches, which costs no copy. The
//! partitions with older data are then read in request order, in waves sized to the room that is
//! left, until the response is full.

use std::collections::BTreeMap;
use std::rc::Rc;

use context::Sharded;
use futures_util::future::join_all;
use replica::{
    ReadBudget, ReadLimits, ReadOutcome, ReadPart, ReadResult, ReplicaShard, SubscriptionHandle,
};
use runtime::shards::ShardId;
use runtime::task::yield_if_slice_used;

use super::long_poll::Plan;

/// Reads on all shards at once, each within `budget`. The results are in no particular order.
/// A `subscription` is notified of the next change of each partition.
pub(super) async fn read_all(
    shard: &Rc<ReplicaShard>,
    plan: &Plan,
    limits: ReadLimits,
    budget: ReadBudget,
    subscription: Option<&SubscriptionHandle>,
) -> Vec<ReadResult> {
    if let [(to, parts)] = plan {
        return read_on(shard, *to, parts, limits, budget, subscription).await;
    }

    let reads =
        plan.iter().map(|(to, parts)| read_on(shard, *to, parts, limits, budget, subscription));
    join_all(reads).await.into_iter().flatten().collect()
}

async fn read_on(
    shard: &Rc<ReplicaShard>,
    to: ShardId,
    parts: &[ReadPart],
    limits: ReadLimits,
    budget: ReadBudget,
    subscription: Option<&SubscriptionHandle>,
) -> Vec<ReadResult> {
    if to == shard.shard.id {
        subscribe(shard, subscription, parts);
        return shard.reader.read_within(parts, &limits, budget).await;
    }

    let parts = parts.to_vec();
    let subscription = subscription.cloned();
    // The deadline is on this shard's clock, which is harmless: reads do not check it.
    let read = move |there: Rc<ReplicaShard>| {
        subscribe(&there, subscription.as_ref(), &parts);
        async move { there.reader.read_within(&parts, &limits, budget).await }
    };
    shard.on(to, read).await
}

fn subscribe(shard: &ReplicaShard, subscription: Option<&SubscriptionHandle>, parts: &[ReadPart]) {
    if let Some(handle) = subscription {
        shard.subscriptions.subscribe(handle, parts.iter().map(|part| part.partition));
    }
}

/// Whether a partition has records in files that were not read.
pub(super) fn is_deferred((_, result): &ReadResult) -> bool {
    result.as_ref().is_ok_and(|read| read.outcome == ReadOutcome::Deferred)
}

/// Completes the `results` of a read from the tail caches, in request order, until they fill
/// `limits.bytes_max`. No shard reads more than `shard_bytes_max` at a time.
pub(super) async fn read_deferred(
    shard: &Rc<ReplicaShard>,
    plan: &Plan,
    limits: ReadLimits,
    shard_bytes_max: usize,
    results: &mut [ReadResult],
) {
    let parts = plan.iter().flat_map(|(to, parts)| parts.iter().map(move |part| (*to, part)));
    let mut parts: Vec<(ShardId, &ReadPart)> = parts.collect();

    // Both lists consist of one sorted run per shard, which a stable sort merges.
    parts.sort_by_key(|(_, part)| part.slot);
    yield_if_slice_used().await;
    results.sort_by_key(|(slot, _)| *slot);

    let bytes_max_of = |at: usize| parts[at].1.bytes_max.unwrap_or(0);
    let mut budget = ReadBudget::new(limits.bytes_max);
    let mut wave_end = 0;
    let mut previous = Wave::NONE;
    for at in 0..results.len() {
        yield_if_slice_used().await;

        let starts_wave = at >= wave_end && is_deferred(&results[at]) && budget.reads_files();
        if starts_wave {
            let deferred = (at..results.len()).filter(|at| is_deferred(&results[*at]));
            let len = previous.next_len(deferred.clone().map(bytes_max_of), budget.bytes_left());

            let mut by_shard: BTreeMap<ShardId, Vec<ReadPart>> = BTreeMap::new();
            for at in deferred.take(len) {
                by_shard.entry(parts[at].0).or_default().push(*parts[at].1);
                wave_end = at + 1;
            }
            let wave = Vec::from_iter(by_shard);

            previous = Wave { len, bytes: 0 };
            let reads = read_all(shard, &wave, limits, budget.at_most(shard_bytes_max), None).await;
            for read in reads {
                previous.bytes += read.1.as_ref().map_or(0, |read| read.bytes);
                let place = results.partition_point(|(slot, _)| *slot < read.0);
                results[place] = read;
            }
        }

        if let Ok(read) = &mut results[at].1 {
            budget.admit(bytes_max_of(at), read);
        }
    }
}

/// The partitions that were read together, and the bytes that they returned.
#[derive(Clone, Copy)]
struct Wave {
    len: usize,
    bytes: usize,
}

impl Wave {
    const NONE: Wave = Wave { len: 0, bytes: 0 };

    /// How many of the partitions with these limits to read next: all that are sure to fit
    /// `bytes_left`, or up to twice this wave if they fit at its average size, and at least one.
    fn next_len(self, limits: impl Iterator<Item = usize>, bytes_left: usize) -> usize {
        let sums = limits.scan(0, |sum: &mut usize, limit| {
            *sum = sum.saturating_add(limit);
            Some(*sum)
        });
        let average = self.bytes.div_ceil(self.len.max(1)).max(1);
        let likely = (bytes_left / average).min(2 * self.len).max(1);
        sums.enumerate().take_while(|(index, sum)| *index < likely || *sum <= bytes_left).count()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat_n;

    use super::*;

    #[test]
    fn waves_grow_while_partitions_return_less_than_their_limits() {
        assert_eq!(Wave::NONE.next_len(repeat_n(100, 500), 5_000), 50);
        assert_eq!(Wave::NONE.next_len(repeat_n(100, 500), 10), 1);
        let small = Wave { len: 8, bytes: 80 };
        assert_eq!(small.next_len(repeat_n(1_000, 500), 900), 16);
        assert_eq!(small.next_len(repeat_n(1_000, 500), 55), 5);
        assert_eq!(small.next_len(repeat_n(1_000, 3), 900), 3);
    }
}
