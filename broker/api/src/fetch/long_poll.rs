//! A fetch across shards: read from all of them, then respond, or wait and read again.
//!
//! Runs on the shard that serves the connection. A tail read costs one message per shard; a wait
//! costs one per remote shard, and one more to end it. A session with a watch waits without
//! messages (`session_watch.rs`).
//!
//! The fetch completes when Kafka's `DelayedFetch` would: on enough bytes, any error, a diverging
//! epoch, a preferred read replica, or the deadline. It also completes when more data exists than
//! one read can return (because of the limits or a segment boundary), since waiting would not add
//! to the response.

use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::{Either, select, select_all};
use metadata::{Offset, PartitionId};
use replica::{ReadBudget, ReadError, ReadLimits, ReadPart, ReadResult, ReplicaShard, WatchId};
use runtime::shards::ShardId;
use runtime::time::Instant;
use server::ReadPace;

use super::response_budget::{ResponseBudget, response_budget, wait_for_room};
use super::session_partitions::SessionPartitions;
use super::shard_reads::{is_deferred, read_all, read_deferred};
use crate::shard::ApiShard;

/// The bounds of the pause between two reads while records are loaded from the object store.
const LOAD_POLL_MIN: Duration = Duration::from_millis(2);
const LOAD_POLL_MAX: Duration = Duration::from_millis(200);

/// The parts of a fetch by owning shard, in the order of the shards.
pub type Plan = [(ShardId, Vec<ReadPart>)];

/// The result of a fetch.
pub struct Fetched<'a> {
    /// In no particular order; each result carries its slot.
    pub results: Vec<ReadResult>,
    /// Maximum record bytes in the response: the requested limit, or less if the shard's budget is
    /// short.
    pub bytes_max: usize,
    /// The memory of the records. `None` if the connection ended first; there are no results then.
    pub budget: Option<ResponseBudget<'a>>,
    /// If the fetch cannot complete yet, the longest wait before its next read. The results then
    /// have no records.
    pub wait: Option<Duration>,
}

/// The state of one fetch between its reads. In its methods, `gone` resolves when the client
/// disconnects, which ends the fetch early.
pub struct LongPoll {
    pub limits: ReadLimits,
    pace: ReadPace,
    /// When a read first found records that are being loaded from the object store.
    loading_since: Option<Instant>,
}

impl LongPoll {
    pub fn new(limits: ReadLimits, pace: ReadPace) -> LongPoll {
        LongPoll { limits, pace, loading_since: None }
    }

    /// Reads the planned partitions, repeating until the fetch can complete.
    ///
    /// If they are the due partitions of a `session` with a watch, it reads only once, because the
    /// next read needs another plan; see [`Fetched::wait`].
    pub async fn fetch<'a>(
        &mut self,
        shard: &'a Rc<ApiShard>,
        plan: &Plan,
        session: Option<&mut SessionPartitions>,
        gone: impl Future<Output = ()>,
    ) -> Fetched<'a> {
        let mut gone = std::pin::pin!(gone);
        let has_idle = session.as_ref().is_some_and(|it| it.due().len() < it.all().len());
        let subscription = session.and_then(|session| session.subscribe(plan));
        loop {
            if !wait_for_room(shard, self.pace, gone.as_mut()).await {
                return Fetched { results: Vec::new(), bytes_max: 0, budget: None, wait: None };
            }
            let (mut results, mut budget) = read(shard, plan, self.limits, subscription).await;
            let bytes_max = budget.bytes_max();
            let may_change = has_idle || !plan.is_empty();
            let Some(wait) = self.next_wait(shard, &results).filter(|_| may_change) else {
                budget.settle(results.iter().flat_map(|(_, it)| it).map(|read| read.bytes).sum());
                let results = results.into_iter().map(reject_if_ahead).collect();
                return Fetched { results, bytes_max, budget: Some(budget), wait: None };
            };
            budget.release();
            results.iter_mut().for_each(drop_records);
            if subscription.is_some() {
                return Fetched { results, bytes_max, budget: Some(budget), wait: Some(wait) };
            }
            let client_is_gone = {
                let changed = wait_for_update(&shard.replicas, plan, &results, wait);
                matches!(select(std::pin::pin!(changed), gone.as_mut()).await, Either::Right(_))
            };
            if client_is_gone {
                return Fetched { results, bytes_max, budget: Some(budget), wait: None };
            }
        }
    }

    /// The longest wait before the next read, or `None` if these results complete the fetch.
    fn next_wait(&mut self, shard: &ApiShard, results: &[ReadResult]) -> Option<Duration> {
        let is_loading = results.iter().flat_map(|(_, result)| result).any(|read| read.is_loading);
        if is_due(results, if is_loading { 1 } else { self.limits.bytes_min }) {
            return None;
        }
        let mut wait = self.limits.deadline.saturating_duration_since(Instant::now());
        if is_loading {
            let began = *self.loading_since.get_or_insert_with(Instant::now);
            let wait_max = shard.replicas.images.settings().remote.fetch_wait_max;
            // A load that ends before the watch begins wakes no task, so the fetch also polls.
            let poll = began.elapsed().clamp(LOAD_POLL_MIN, LOAD_POLL_MAX);
            wait = wait.max(wait_max.saturating_sub(began.elapsed())).min(poll);
        }
        (!wait.is_zero()).then_some(wait)
    }
}

/// Reserves memory for a response and reads the planned partitions once.
async fn read<'a>(
    shard: &'a Rc<ApiShard>,
    plan: &Plan,
    limits: ReadLimits,
    subscription: Option<WatchId>,
) -> (Vec<ReadResult>, ResponseBudget<'a>) {
    let parts = plan.iter().flat_map(|(_, parts)| parts);
    let partition_limits_sum = parts.map(|part| part.bytes_max.unwrap_or(0)).sum();
    let budget = response_budget(shard, limits.bytes_max, partition_limits_sum, plan.len());
    let (bytes_max, shard_bytes_max) = (budget.bytes_max(), budget.shard_bytes_max());
    let is_ordered = plan.len() > 1 && partition_limits_sum > bytes_max;
    let room = ReadBudget::new(shard_bytes_max);
    let room = if is_ordered { room.cached_only() } else { room };
    let mut results = read_all(&shard.replicas, plan, limits, room, subscription).await;
    if is_ordered && results.iter().any(is_deferred) {
        let bytes_max = bytes_max.min(shard_bytes_max.saturating_mul(plan.len()));
        let limits = ReadLimits { bytes_max, ..limits };
        // Boxed to keep the future of every fetch small.
        Box::pin(read_deferred(&shard.replicas, plan, limits, shard_bytes_max, &mut results)).await;
    }
    (results, budget)
}

/// A waiting fetch holds no records; it reads everything again when it wakes up.
fn drop_records((_, result): &mut ReadResult) {
    if let Ok(read) = result {
        read.drop_records();
    }
}

/// If a follower has not reached the fetch offset in time, redirects the consumer to the leader.
fn reject_if_ahead((slot, result): ReadResult) -> ReadResult {
    match result {
        Ok(read) if read.is_ahead => (slot, Err(ReadError::NotAvailable)),
        result => (slot, result),
    }
}

fn is_due(results: &[ReadResult], bytes_min: usize) -> bool {
    let (mut bytes, mut has_more) = (0, false);
    for (_, result) in results {
        match result {
            Ok(read) if read.diverging.is_none() && read.preferred.is_none() => {
                bytes += read.bytes;
                has_more |= read.has_more;
            }
            _ => return true,
        }
    }
    bytes >= bytes_min || (has_more && bytes > 0)
}

/// Resolves at the first update from any shard of the plan, or after `wait`. Safe to cancel.
async fn wait_for_update(
    shard: &Rc<ReplicaShard>,
    plan: &Plan,
    results: &[ReadResult],
    wait: Duration,
) {
    let watches = Watches { shard, plan, id: (shard.shard.id, shard.watcher.next_watch()) };
    if let [(to, parts)] = plan
        && *to == shard.shard.id
    {
        // The results of one shard are in the order of its parts.
        let seen = parts.iter().zip(results).map(|(part, it)| (part.partition, high_watermark(it)));
        let changed = shard.watcher.watch(watches.id, seen.collect());
        let _ = runtime::time::timeout(wait, changed).await;
        return;
    }
    let slots = results.iter().map(|(slot, _)| *slot as usize + 1).max().unwrap_or(0);
    let mut high_watermarks = vec![Offset::NONE; slots];
    for result in results {
        high_watermarks[result.0 as usize] = high_watermark(result);
    }
    let seen = |parts: &[ReadPart]| -> Vec<(PartitionId, Offset)> {
        parts.iter().map(|p| (p.partition, high_watermarks[p.slot as usize])).collect()
    };
    let changed = plan.iter().map(|(to, parts)| {
        let (id, parts) = (watches.id, seen(parts));
        Box::pin(shard.on(*to, move |there| there.watcher.watch(id, parts)))
    });
    let _ = runtime::time::timeout(wait, select_all(changed)).await;
}

fn high_watermark((_, result): &ReadResult) -> Offset {
    result.as_ref().map_or(Offset::NONE, |read| read.high_watermark)
}

/// Guard that ends the watches of one wait, however the wait ends.
struct Watches<'a> {
    shard: &'a Rc<ReplicaShard>,
    plan: &'a Plan,
    id: WatchId,
}

impl Drop for Watches<'_> {
    fn drop(&mut self) {
        let id = self.id;
        for (to, _) in self.plan {
            self.shard.send_to(*to, move |there| there.watcher.end_watch(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use cluster::ClusterShard;
    use groups::GroupService;
    use metadata::LeaderEpoch;
    use replica::fixture::{TOPIC, on_a_shard, on_two_shards};
    use transactions::Transactions;

    use super::*;

    /// Reads one partition on each of these shards, from offset 0.
    fn plan(shards: &[u16]) -> Vec<(ShardId, Vec<ReadPart>)> {
        let part = |shard: &u16| {
            let index = i32::from(*shard);
            let part = ReadPart {
                slot: u32::from(*shard),
                partition: PartitionId { topic: TOPIC, index },
                offset: Offset(0),
                bytes_max: Some(1_000),
                current_leader_epoch: LeaderEpoch::NONE,
                last_fetched_epoch: LeaderEpoch::NONE,
                preferred: None,
            };
            (ShardId(*shard), vec![part])
        };
        shards.iter().map(part).collect()
    }

    fn api(replicas: &Rc<ReplicaShard>) -> Rc<ApiShard> {
        let cluster = ClusterShard::new(replicas);
        let groups = GroupService::runtime(&cluster);
        let transactions = Transactions::new(&cluster, &groups);
        ApiShard::new(&cluster, &groups, &transactions, &recovery::Recovery::new(&cluster))
    }

    fn poll(wait: Duration) -> LongPoll {
        let limits = ReadLimits {
            bytes_max: 1_000,
            bytes_min: 1,
            read_committed: false,
            from_any_replica: true,
            deadline: Instant::now() + wait,
        };
        LongPoll::new(limits, ReadPace::Prompt)
    }

    /// The watches and subscriptions of a shard, and the polls registered with its partition.
    async fn remembered(shard: &Rc<ApiShard>, on: u16) -> (usize, usize) {
        let count = move |there: Rc<ReplicaShard>| async move {
            let partition = PartitionId { topic: TOPIC, index: i32::from(on) };
            let polls = there.partitions.get(partition).unwrap().waiters.borrow().polls();
            (there.watcher.count() + there.subscriptions.count(), polls)
        };
        shard.replicas.on(ShardId(on), count).await
    }

    #[test]
    fn finished_polls_leave_no_state_on_an_idle_partition() {
        on_a_shard(|bench| async move {
            let (shard, plan) = (&api(&bench.shard), plan(&[0]));
            for _ in 0..3 {
                poll(Duration::from_millis(1)).fetch(shard, &plan, None, pending()).await;
                assert_eq!(remembered(shard, 0).await, (0, 0));
            }
            let leaves = async { assert_eq!(remembered(shard, 0).await, (1, 1)) };
            poll(Duration::MAX).fetch(shard, &plan, None, leaves).await;
            assert_eq!(remembered(shard, 0).await, (0, 0));
        });
    }

    #[test]
    fn a_subscription_outlives_its_reads_and_leaves_nothing_on_any_shard() {
        on_two_shards(|shard| async move {
            let (shard, plan) = (api(&shard), plan(&[0, 1]));
            let mut subscription = shard.replicas.subscriptions.open();
            let id = subscription.extend_to(shard.shards());
            for _ in 0..2 {
                read(&shard, &plan, poll(Duration::ZERO).limits, Some(id)).await;
                assert_eq!(remembered(&shard, 0).await, (1, 1));
                assert_eq!(remembered(&shard, 1).await, (1, 1));
            }
            drop(subscription);
            assert_eq!(remembered(&shard, 0).await, (0, 0));
            assert_eq!(remembered(&shard, 1).await, (0, 0));
        });
    }

    #[test]
    fn a_disconnect_ends_a_remote_watch_even_if_it_has_just_started() {
        on_two_shards(|shard| async move {
            let (shard, plan) = (api(&shard), plan(&[0, 1]));
            let leaves = async {
                assert_eq!(remembered(&shard, 0).await, (1, 1));
                assert_eq!(remembered(&shard, 1).await, (1, 1));
            };
            poll(Duration::MAX).fetch(&shard, &plan, None, leaves).await;
            assert_eq!(remembered(&shard, 1).await, (0, 0));
            poll(Duration::MAX).fetch(&shard, &plan, None, ready(())).await;
            assert_eq!(remembered(&shard, 1).await, (0, 0));
            assert_eq!(remembered(&shard, 0).await, (0, 0));
        });
    }
}
