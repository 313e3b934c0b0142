//! One read of a fetch across shards, and whether the fetch responds or waits after it.
//!
//! Runs on the shard that serves the connection. A tail read costs a message to each shard with due
//! partitions, and its reply. The wait costs none (`session_watch.rs`).
//!
//! The fetch completes when Kafka's `DelayedFetch` would: on enough bytes, any error, a diverging
//! epoch, a preferred read replica, or the deadline. It also completes when more data exists than
//! one read can return (because of the limits or a segment boundary), since waiting would not add
//! to the response.

use std::rc::Rc;
use std::time::Duration;

use replica::{
    Read, ReadBudget, ReadError, ReadLimits, ReadOutcome, ReadPart, ReadResult, SubscriptionHandle,
};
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
    /// The memory of the records. Its limit is the requested one, or less if the shard is short.
    pub budget: ResponseBudget<'a>,
    /// If the fetch cannot complete yet, the longest wait before its next read. The results then
    /// have no records.
    pub wait: Option<Duration>,
}

/// The state of one fetch between its reads.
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

    /// Reads the due `partitions`, of which `plan` was made. `gone` resolves when the client
    /// disconnects, which ends the wait for memory.
    pub async fn fetch<'a>(
        &mut self,
        shard: &'a Rc<ApiShard>,
        plan: &Plan,
        partitions: &mut SessionPartitions,
        gone: impl Future<Output = ()>,
    ) -> Option<Fetched<'a>> {
        let has_room = wait_for_room(shard, self.pace, gone).await;
        if !has_room {
            return None;
        }

        let subscription = partitions.subscribe(plan);
        let (mut results, mut budget) = read(shard, plan, self.limits, subscription.as_ref()).await;

        let may_change = !plan.is_empty() || partitions.due().len() < partitions.all().len();
        let wait = if may_change { self.next_wait(shard, &results) } else { None };

        if wait.is_some() {
            budget.release();
            results.iter_mut().for_each(drop_records);
        } else {
            budget.settle(reads(&results).map(|read| read.bytes).sum());
            results.iter_mut().for_each(reject_if_ahead);
        }
        Some(Fetched { results, budget, wait })
    }

    /// The longest wait before the next read, or `None` if these results complete the fetch.
    fn next_wait(&mut self, shard: &ApiShard, results: &[ReadResult]) -> Option<Duration> {
        let is_loading = reads(results).any(|read| read.outcome == ReadOutcome::Loading);
        let bytes_min = if is_loading { 1 } else { self.limits.bytes_min };
        if is_due(results, bytes_min) {
            return None;
        }

        let mut wait = self.limits.deadline.saturating_duration_since(Instant::now());
        if is_loading {
            let began = *self.loading_since.get_or_insert_with(Instant::now);
            let wait_max = shard.replicas.images.settings().remote.fetch_wait_max;
            // Nothing wakes the fetch when the cache has room again, or a failed load may be repeated.
            let poll = began.elapsed().clamp(LOAD_POLL_MIN, LOAD_POLL_MAX);
            wait = wait.max(wait_max.saturating_sub(began.elapsed())).min(poll);
        }

        if wait.is_zero() { None } else { Some(wait) }
    }
}

/// Reserves memory for a response and reads the planned partitions once.
async fn read<'a>(
    shard: &'a Rc<ApiShard>,
    plan: &Plan,
    limits: ReadLimits,
    subscription: Option<&SubscriptionHandle>,
) -> (Vec<ReadResult>, ResponseBudget<'a>) {
    let parts = plan.iter().flat_map(|(_, parts)| parts);
    let partition_limits_sum = parts.map(|part| part.bytes_max.unwrap_or(0)).sum();
    let budget = response_budget(shard, limits.bytes_max, partition_limits_sum, plan.len());
    let bytes_max = budget.bytes_max();
    let shard_bytes_max = budget.shard_bytes_max();

    // If the response may be too small for all shards, they first read only their tail caches.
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

fn reads(results: &[ReadResult]) -> impl Iterator<Item = &Read> {
    results.iter().flat_map(|(_, result)| result)
}

/// A waiting fetch holds no records; it reads them again when it wakes up.
fn drop_records((_, result): &mut ReadResult) {
    if let Ok(read) = result {
        read.drop_records();
    }
}

/// If a follower has not reached the fetch offset in time, redirects the consumer to the leader.
fn reject_if_ahead((_, result): &mut ReadResult) {
    if result.as_ref().is_ok_and(|read| read.outcome == ReadOutcome::Ahead) {
        *result = Err(ReadError::NotAvailable);
    }
}

fn is_due(results: &[ReadResult], bytes_min: usize) -> bool {
    let mut bytes = 0;
    let mut has_more = false;
    for (_, result) in results {
        match result {
            Ok(read) if !read.outcome.redirects() => {
                bytes += read.bytes;
                has_more |= read.outcome.has_more();
            }
            _ => return true,
        }
    }
    bytes >= bytes_min || (has_more && bytes > 0)
}

#[cfg(test)]
mod tests {
    use cluster::ClusterShard;
    use context::Sharded;
    use futures_util::FutureExt;
    use groups::GroupService;
    use metadata::{LeaderEpoch, Offset, PartitionId};
    use replica::ReplicaShard;
    use replica::fixture::{TOPIC, on_two_shards};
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

    fn limits() -> ReadLimits {
        ReadLimits {
            bytes_max: 1_000,
            bytes_min: 1,
            read_committed: false,
            from_any_replica: true,
            deadline: Instant::now(),
        }
    }

    /// The subscriptions of a shard, and the signals registered with its partition.
    async fn remembered(shard: &Rc<ApiShard>, on: u16) -> (usize, usize) {
        let count = move |there: Rc<ReplicaShard>| async move {
            let partition = PartitionId { topic: TOPIC, index: i32::from(on) };
            let polls = there.partitions.get(partition).unwrap().waiters.borrow().polls();
            (there.subscriptions.count(), polls)
        };
        shard.replicas.on(ShardId(on), count).await
    }

    #[test]
    fn a_subscription_outlives_its_reads_and_leaves_nothing_on_any_shard() {
        on_two_shards(|shard| async move {
            let (shard, plan) = (api(&shard), plan(&[0, 1]));
            let mut subscription = shard.replicas.subscriptions.open();
            let handle = subscription.extend_to(shard.shards());
            for _ in 0..2 {
                read(&shard, &plan, limits(), Some(&handle)).await;
                assert_eq!(remembered(&shard, 0).await, (1, 1));
                assert_eq!(remembered(&shard, 1).await, (1, 1));
            }
            drop(subscription);
            assert_eq!(remembered(&shard, 0).await, (0, 0));
            assert_eq!(remembered(&shard, 1).await, (0, 0));
        });
    }

    #[test]
    fn a_subscription_that_ends_during_its_first_read_leaves_nothing_on_any_shard() {
        on_two_shards(|shard| async move {
            let shard = api(&shard);
            let plan = plan(&[0, 1]);
            let mut subscription = shard.replicas.subscriptions.open();
            let handle = subscription.extend_to(shard.shards());

            let unfinished = read(&shard, &plan, limits(), Some(&handle)).now_or_never();
            assert!(unfinished.is_none());
            drop(subscription);

            assert_eq!(remembered(&shard, 0).await, (0, 0));
            assert_eq!(remembered(&shard, 1).await, (0, 0));
        });
    }
}
