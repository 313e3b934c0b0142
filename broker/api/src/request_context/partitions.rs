//! Access to partitions: appends, reads and lookups on the shards that own them.

use std::cell::RefMut;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::PartitionId;
use replica::{
    AppendPart, AppendResponse, AppendTimes, Origin, ProduceStopwatch, ReadLimits, ReadPart,
    ReplicaShard, RetryTracker,
};
use runtime::shards::ShardId;
use runtime::task::yield_if_slice_used;
use runtime::time::Instant;
use server::Entrance;
use smallvec::SmallVec;

use super::{Authorized, RequestContext};
use crate::fetch::session_migration::migrate_session;
use crate::fetch::{FetchSessions, Fetched, LongPoll, ReadConditions, SessionPartitions};
use crate::shard::ApiShard;

/// An existing partition.
#[derive(Clone, Copy, Debug)]
pub struct Partition {
    /// Its id.
    pub id: PartitionId,
    /// The shard of this node that owns it.
    pub(super) shard: ShardId,
}

/// Work for authorized partitions, by owning shard. Almost always there is one shard, so this is a
/// list instead of a map.
pub struct ByShard<P>(pub(super) SmallVec<(ShardId, Vec<P>), 1>);

impl<P> Default for ByShard<P> {
    fn default() -> Self {
        ByShard(SmallVec::new())
    }
}

impl<P> ByShard<P> {
    /// Adds the work for one partition.
    pub fn push(&mut self, partition: Authorized<Partition>, part: P) {
        match self.0.iter_mut().find(|(to, _)| *to == partition.shard) {
            Some((_, parts)) => parts.push(part),
            None => self.0.push((partition.shard, vec![part])),
        }
    }

    /// The number of shards that have work.
    pub fn shards(&self) -> usize {
        self.0.len()
    }
}

impl RequestContext {
    /// Appends batches, with one message per other shard. Without a `timeout` it does not wait for
    /// the commit.
    pub async fn append(
        &self,
        ByShard(mut parts): ByShard<AppendPart>,
        origin: Origin,
        timeout: Option<Duration>,
    ) -> Vec<AppendResponse> {
        if parts.len() <= 1 {
            return match parts.pop() {
                Some((to, parts)) => self.append_on(to, parts, origin, timeout).await,
                None => Vec::new(),
            };
        }

        let calls = parts.into_iter().map(|(to, parts)| self.append_on(to, parts, origin, timeout));
        join_all(calls).await.concat()
    }

    async fn append_on(
        &self,
        to: ShardId,
        parts: Vec<AppendPart>,
        origin: Origin,
        timeout: Option<Duration>,
    ) -> Vec<AppendResponse> {
        let stopwatch = self.stopwatch(&parts);
        let here = &self.shard.replicas.appender;
        let times = AppendTimes::default();

        let responses = if to == self.shard.id {
            here.append_timed(parts, origin, timeout, Some(&times)).await
        } else {
            let append = move |there: Rc<ApiShard>| async move {
                let there = &there.replicas.appender;
                let times = AppendTimes::default();
                let responses = there.append_timed(parts, origin, timeout, Some(&times)).await;
                stopwatch.stop(there, &times, &responses);
                responses
            };
            self.shard.on(to, append).await
        };

        stopwatch.stop(here, &times, &responses);
        responses
    }

    /// Must be called before the handler first waits, while the connection's waits are its own.
    pub(super) fn stopwatch(&self, parts: &[AppendPart]) -> ProduceStopwatch {
        ProduceStopwatch::new(self.received, self.connection.activity.borrow().waits, parts)
    }

    /// Remembers rejected batches that their producers will retry.
    pub fn retries(&self) -> &RetryTracker {
        &self.shard.replicas.retries
    }

    /// Reads partitions; see [`LongPoll::fetch`].
    pub async fn read(
        &self,
        ByShard(plan): &mut ByShard<ReadPart>,
        poll: &mut LongPoll,
        partitions: &mut SessionPartitions,
    ) -> Option<Fetched<'_>> {
        plan.sort_unstable_by_key(|(to, _)| *to);
        poll.fetch(&self.shard, plan, partitions, self.connection.gone()).await
    }

    /// Makes sure that `partitions` have a watch that is valid for this request at time `now`.
    pub fn watch_partitions(
        &self,
        partitions: &mut SessionPartitions,
        limits: &ReadLimits,
        rack_hash: u64,
        now: Instant,
    ) {
        let replicas = &self.shard.replicas;
        let conditions = ReadConditions {
            image_version: replicas.images.borrow().version,
            connection: self.connection.id,
            identity: self.identity.clone(),
            rack_hash,
            read_committed: limits.read_committed,
            from_any_replica: limits.from_any_replica,
        };
        partitions.keep_watching(conditions, now, || replicas.subscriptions.open());
    }

    /// Ends the fetch session `id`, and takes the partitions of this connection's last full fetch.
    pub fn take_last_fetch(&self, id: i32) -> SessionPartitions {
        let mut sessions = self.shard.sessions.borrow_mut();
        sessions.close(id);
        sessions.last_fetches.take(self.connection.id)
    }

    /// Keeps the partitions of a full fetch for the next one of this connection.
    pub fn keep_last_fetch(&self, partitions: SessionPartitions) {
        // Such a connection ends with its request.
        if self.connection.entrance == Entrance::InProcess {
            return;
        }
        let (mut sessions, now_ms) = self.fetch_sessions();
        sessions.last_fetches.keep(self.connection.id, partitions, now_ms);
    }

    /// Moves a fetch session to this shard, if another shard has it.
    pub async fn migrate_fetch_session(&self, id: i32) {
        migrate_session(&self.shard, id).await;
    }

    /// Brings the gauge of this shard's fetch sessions up to date.
    pub fn count_fetch_sessions(&self) {
        self.metrics().fetch_sessions.set(self.shard.sessions.borrow().len() as u64);
    }

    /// The fetch sessions of this shard, and the time for them in milliseconds.
    pub fn fetch_sessions(&self) -> (RefMut<'_, FetchSessions>, u64) {
        (self.shard.sessions.borrow_mut(), runtime::time::wall_clock_ms().max(0) as u64)
    }

    /// Runs `f` once on each shard that owns any of the partitions, with all its parts. Returns one
    /// result per part, in the order given.
    pub async fn scatter<P, A, F, Fut>(
        &self,
        parts: Vec<(Authorized<Partition>, P)>,
        f: F,
    ) -> Vec<A>
    where
        P: Send + 'static,
        A: Send + 'static,
        F: FnOnce(Rc<ReplicaShard>, Vec<(PartitionId, P)>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = Vec<A>> + 'static,
    {
        let mut results: Vec<Option<A>> = parts.iter().map(|_| None).collect();
        let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<_>)> = BTreeMap::new();
        for (at, (partition, part)) in parts.into_iter().enumerate() {
            yield_if_slice_used().await;
            let (places, parts) = by_shard.entry(partition.shard).or_default();
            places.push(at);
            parts.push((partition.id, part));
        }
        let calls = by_shard.into_iter().map(|(to, (places, parts))| {
            let f = f.clone();
            let call = self.shard.on(to, move |there| f(there.replicas.clone(), parts));
            async move { (places, call.await) }
        });
        for (places, got) in join_all(calls).await {
            assert_eq!(places.len(), got.len(), "a shard returns a result for every part");
            for (place, result) in places.into_iter().zip(got) {
                yield_if_slice_used().await;
                results[place] = Some(result);
            }
        }
        results.into_iter().map(|result| result.expect("every part has a result")).collect()
    }
}
