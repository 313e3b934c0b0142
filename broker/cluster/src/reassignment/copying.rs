//! Copies a partition to the adding replicas, in rounds; the last round runs under the seal.
//!
//! Lives on: every shard. On a cluster node one task copies the shard's adding replicas, and
//! the call `CompleteCopies` copies the remainder of sealed partitions. Both copy from the leader
//! of the old group.
//!
//! A partition that lacks much is copied alone, and paced. For one that lacks little, the cost is
//! in round trips and syncs, so those are copied together and share the syncs.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::Sharded;
use futures_util::future::join_all;
use metadata::{Image, PartitionId, RaftGroupId};
use raft_group::RaftIndex;
use replica::CopyError;
use rpc::PeerId;
use runtime::Mutant;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, sleep, timeout};

use super::CopyProgress;
use super::calls::{ReassignmentRef, SealedAt};
use super::throttle::may_be_throttled;
use crate::catch_up::PartitionCopy;
use crate::messages::{decode_extended, encode};
use crate::methods::BuiltInMethod;
use crate::paged_calls::call_paged;
use crate::shard::ClusterShard;

/// The time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// A replica has nearly caught up if a round took at most this long.
const NEAR: Duration = Duration::from_millis(500);
/// Longest wait for the metadata entry of a seal.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the last round may take.
const LAST_ROUND_MAX: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The time between two rounds of a partition that had nothing to copy.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// With many partitions both intervals grow, so that polling takes a fixed share of the time. At
/// fixed intervals its total cost would be quadratic.
const ROUND_INTERVAL_EACH: Duration = Duration::from_micros(25);
const IDLE_INTERVAL_EACH: Duration = Duration::from_millis(4);
/// Partitions that share the syncs of their directories and a checkpoint.
const CHUNK_PARTITIONS: usize = 512;
/// Partitions with calls in flight. Each may hold one chunk of batches.
const CONCURRENT_MAX: usize = 32;
/// A partition that lacks at most this many offsets is copied together with others.
const SMALL_OFFSETS_MAX: i64 = 64;
/// From this many copies on, they are made durable before the seal, which keeps the seal short.
const CHECKPOINT_COPIES_MIN: usize = 32;

/// The leader of a partition that is being reassigned, and its state.
struct Source {
    id: PartitionId,
    /// The id of the reassignment.
    reassignment: u64,
    peer: PeerId,
    copy: PartitionCopy,
    /// The offsets that the adding replica lacked.
    lag: i64,
}

/// Fills the replicas that reassignments add to this shard.
#[derive(Clone, Copy)]
pub struct ReassignmentCopier<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReassignmentCopier<'_> {
    /// Copies this shard's adding replicas; runs as long as the shard.
    pub(crate) async fn run_reassignment_copy_loop(self) {
        let Some(cluster) = self.shard.cluster().cloned() else { return };
        loop {
            let reassignments = self.shard.image().reassignments.len() as u32;
            sleep(ROUND_INTERVAL.max(ROUND_INTERVAL_EACH * reassignments)).await;
            let image = self.shard.image();
            let is_current = |id: &PartitionId, progress: &CopyProgress| {
                image
                    .reassignment_of(*id)
                    .is_some_and(|reassignment| reassignment.id == progress.id)
            };
            cluster.copy_progress.borrow_mut().retain(|id, progress| is_current(id, progress));
            cluster
                .skip_delays
                .borrow_mut()
                .retain(|id, _| self.shard.replicas.reassigned().is_adding_here(&image, *id));
            if image.reassignments.is_empty() || !self.shard.replicas.checkpointer().is_settled() {
                continue;
            }
            let (mut due, now) = (Vec::new(), Instant::now());
            for id in image.reassignments.keys() {
                if cluster.copy_progress.borrow().get(id).is_none_or(|progress| progress.due <= now)
                    && self.shard.replicas.reassigned().is_adding_here(&image, *id)
                {
                    due.push(*id);
                }
                yield_if_slice_used().await;
            }
            for chunk in due.chunks(CHUNK_PARTITIONS) {
                let permit = cluster.copying.acquire(1).await;
                let large = self.copy_small(chunk).await;
                drop(permit);
                for id in large {
                    let _permit = cluster.copying.acquire(1).await;
                    if let Err(error) = self.copy_round(id, true).await {
                        self.note_failure(id, &error);
                    }
                }
            }
        }
    }

    /// Runs a round for those of `ids` that lack little. Returns the others.
    async fn copy_small(self, ids: &[PartitionId]) -> Vec<PartitionId> {
        self.open_missing(ids).await;
        let (mut small, mut large) = (Vec::new(), Vec::new());
        for (id, source) in ids.iter().zip(concurrently(ids, |id| self.describe(*id)).await) {
            match source {
                Ok(Some(source)) if source.lag <= SMALL_OFFSETS_MAX => small.push(source),
                Ok(Some(_)) => large.push(*id),
                Ok(None) => {}
                Err(error) => self.note_failure(*id, &error),
            }
        }
        let lagging = small.iter().filter(|source| source.lag > 0);
        let mut new: Vec<_> =
            lagging.filter_map(|it| self.shard.replicas.partition(it.id)).collect();
        new.retain(|partition| partition.state.borrow().is_untouched());
        if new.len() > 1 && !self.shard.replicas.disk.is_scarce() {
            self.shard.replicas.reassigned().make_dirs(&new).await;
        }
        // Concurrent copies would all pass a throttle before the first is charged to it.
        let image = self.shard.image();
        let (mut all, throttled): (Vec<_>, Vec<_>) =
            small.into_iter().partition(|source| !may_be_throttled(&image, source.id));
        let mut results = concurrently(&all, |source| self.copy(source, true, 0)).await;
        for source in throttled {
            results.push(self.copy(&source, true, 0).await);
            all.push(source);
        }
        let copied = all.iter().zip(&results).filter(|(it, result)| it.lag > 0 && result.is_ok());
        if copied.count() >= CHECKPOINT_COPIES_MIN && !new.is_empty() {
            // The checkpoint under the seal reports a failure.
            let _ = self.shard.replicas.checkpointer().checkpoint_now().await;
        }
        for (source, result) in all.iter().zip(results) {
            match result {
                Ok(()) => self.note_progress(source, true),
                Err(error) => self.note_failure(source.id, &error),
            }
        }
        large
    }

    /// Copies a partition up to its leader's current end, which may advance in the meantime.
    ///
    /// Fails until the node has started: before that, it is not known which checkpoint holds which
    /// part of the partition.
    async fn copy_round(self, id: PartitionId, can_wait: bool) -> Result<(), CopyError> {
        if !self.shard.replicas.checkpointer().is_settled() {
            return Err(CopyError::TooEarly);
        }
        self.open_missing(&[id]).await;
        let began = Instant::now();
        let Some(source) = self.describe(id).await? else { return Ok(()) };
        // The round under the seal does not pause, because the partition is rejecting writes.
        self.copy(&source, can_wait, u32::from(can_wait)).await?;
        self.note_progress(&source, began.elapsed() <= NEAR);
        Ok(())
    }

    /// Opens those adding replicas that no shard of this node still has, or has files of.
    async fn open_missing(self, ids: &[PartitionId]) {
        let mut missing = ids.to_vec();
        missing.retain(|id| self.shard.replicas.partition(*id).is_none());
        if missing.is_empty() {
            return;
        }
        let index = self.shard.image().index;
        let calls = self.shard.shards().map(|to| {
            let ids = missing.clone();
            self.shard.on(to, move |there| async move {
                let mut removed = Vec::with_capacity(ids.len());
                for id in ids {
                    removed.push(there.replicas.reassigned().is_durably_removed(id, index).await);
                }
                removed
            })
        });
        let by_shard = join_all(calls).await;
        let (image, reassigned) = (self.shard.image(), self.shard.replicas.reassigned());
        for (position, id) in missing.into_iter().enumerate() {
            if by_shard.iter().all(|removed| removed[position])
                && reassigned.is_adding_here(&image, id)
            {
                reassigned.open_adding_replica(&image, id);
            }
        }
    }

    /// Asks the partition's leader for its state; `None` unless its adding replica is open here.
    async fn describe(self, id: PartitionId) -> Result<Option<Source>, CopyError> {
        let image = self.shard.image();
        let is_adding = self.shard.replicas.reassigned().is_adding_here(&image, id);
        let reassignment = image.reassignment_of(id).filter(|_| is_adding);
        let Some((reassignment, partition)) = reassignment.zip(self.shard.replicas.partition(id))
        else {
            return Ok(None);
        };
        if partition.is_offline() {
            return Err(CopyError::Paused);
        }
        let leader = image.placement_by_id(id).and_then(|placement| placement.leader);
        let leader = leader.ok_or(CopyError::UnknownNode)?;
        let group = image.group_of(id).ok_or(CopyError::UnknownNode)?;
        let shard = self.shard.peers.host_on(leader, group).ok_or(CopyError::UnknownNode)?;
        let peer = PeerId { node: leader.0, shard };
        let asked = encode(&(id.topic, id.index));
        let described =
            call_paged(self.shard, peer, BuiltInMethod::DescribePartition, asked).await?;
        let (mut copy, remote): (PartitionCopy, _) = decode_extended(&described)?;
        copy.remote = remote.unwrap_or_default();
        let lag = copy.end - partition.state.borrow().high_watermark();
        Ok(Some(Source { id, reassignment: reassignment.id, peer, copy, lag }))
    }

    async fn copy(self, source: &Source, can_wait: bool, pause: u32) -> Result<(), CopyError> {
        // The reassignment may have finished since, and the replica may be leading.
        if self
            .shard
            .image()
            .reassignment_of(source.id)
            .is_none_or(|it| it.id != source.reassignment)
        {
            return Err(CopyError::NotNeeded);
        }
        self.shard.copier().copy_partition(source.peer, &source.copy, can_wait, pause).await
    }

    fn note_progress(self, source: &Source, near: bool) {
        if let Some(cluster) = self.shard.cluster() {
            let polled = cluster.copy_progress.borrow().len() as u32;
            let idle = IDLE_INTERVAL.max(IDLE_INTERVAL_EACH * polled);
            let due = Instant::now() + if near && source.lag <= 0 { idle } else { Duration::ZERO };
            let progress = CopyProgress { id: source.reassignment, near, due };
            cluster.copy_progress.borrow_mut().insert(source.id, progress);
        }
    }

    fn note_failure(self, id: PartitionId, error: &CopyError) {
        if let Some(cluster) = self.shard.cluster()
            && let Some(progress) = cluster.copy_progress.borrow_mut().get_mut(&id)
        {
            progress.near = false;
        }
        tracing::debug!(partition = ?id, %error, "reassignment copy round interrupted");
    }

    /// For each partition, whether it is durable here up to its sealed end. Always false until the
    /// node has started: a checkpoint would release groups, and their votes, that are in the WAL
    /// and not hosted yet.
    pub(super) async fn complete_copies(
        self,
        asked: Vec<(ReassignmentRef, SealedAt)>,
    ) -> Vec<bool> {
        if !self.shard.replicas.checkpointer().is_settled() {
            return vec![false; asked.len()];
        }
        let reassignments: Vec<ReassignmentRef> =
            asked.iter().map(|(reassignment, _)| *reassignment).collect();
        let deadline = Instant::now() + LAST_ROUND_MAX;
        let sealed: Vec<_> = asked.iter().zip(self.check_seals(&reassignments).await).collect();
        let mut complete = concurrently(&sealed, |&((reassignment, at), is_sealed)| async move {
            is_sealed && self.reach(reassignment.partition(), *at, deadline).await
        })
        .await;
        if complete.contains(&true)
            && let Err(error) = self.shard.replicas.checkpointer().checkpoint_now().await
        {
            tracing::warn!(%error, "failed to checkpoint reassigned partitions");
            complete.fill(false);
        }
        // An offline replica may rely on the replicas that the reassignment removes.
        for (reassignment, complete) in reassignments.iter().zip(&mut complete) {
            *complete &=
                self.shard.replicas.partition(reassignment.partition()).is_some_and(|it| {
                    !it.is_offline() && !self.shard.replicas.moves().is_moving(it.id)
                });
        }
        complete
    }

    /// For each reassignment, whether it has the seal that the caller names. First waits for the
    /// metadata of those seals.
    pub(super) async fn check_seals(self, asked: &[ReassignmentRef]) -> Vec<bool> {
        let newest = asked.iter().map(|reassignment| reassignment.sealed).max().unwrap_or_default();
        let known = async {
            while self.shard.image().index < newest {
                sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(METADATA_TIMEOUT, known).await;
        let image = self.shard.image();
        asked.iter().map(|reassignment| has_same_seal(&image, reassignment)).collect()
    }

    /// Whether the local replica of a sealed partition reaches its end before `deadline`.
    async fn reach(self, id: PartitionId, at: SealedAt, deadline: Instant) -> bool {
        let is_adding = self.shard.image().is_adding_replica(id, self.shard.node.node_id());
        if Mutant::MovedBeforeItsEnd.is_on() {
            return true;
        }
        loop {
            // Needed even if all batches are here: the producer state must be complete, too.
            let is_whole = match is_adding {
                true => self.copy_round(id, false).await.is_ok(),
                false => self.has_applied_for(id, at.entry),
            };
            let reached =
                self.shard.replicas.partition(id).map(|p| p.state.borrow().high_watermark());
            if is_whole && reached == Some(at.end) {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the partition's group has applied `entry` here, including log start offset changes.
    fn has_applied_for(self, id: PartitionId, entry: u64) -> bool {
        let group =
            self.shard.replicas.partition(id).map(|partition| partition.state.borrow().group());
        let applied = group.and_then(|group| self.shard.replicas.flusher().applied(group));
        applied.is_some_and(|applied| applied.0 >= entry)
    }

    /// The ends of these sealed partitions; `None` for those that this shard does not lead.
    pub(super) async fn sealed_ends(self, asked: Vec<ReassignmentRef>) -> Vec<Option<SealedAt>> {
        let sealed = self.check_seals(&asked).await;
        let group = |reassignment: &ReassignmentRef| {
            let partition = self.shard.replicas.partition(reassignment.partition())?;
            let state = partition.state.borrow();
            (state.leads() && state.is_sealed()).then_some(state.group())
        };
        let groups: Vec<Option<RaftGroupId>> = asked
            .iter()
            .zip(sealed)
            .map(|(it, is_sealed)| group(it).filter(|_| is_sealed))
            .collect();
        // Concurrent barriers share their syncs and round trips.
        let distinct: BTreeSet<RaftGroupId> = groups.iter().flatten().copied().collect();
        let write = |group| async move {
            (group, self.shard.replicas.leadership().write_metadata_barrier(group).await)
        };
        let barriers: BTreeMap<RaftGroupId, Option<RaftIndex>> =
            join_all(distinct.into_iter().map(write)).await.into_iter().collect();
        let ends = asked.iter().zip(groups);
        ends.map(|(reassignment, group)| self.end_under(reassignment, barriers[&group?]?)).collect()
    }

    fn end_under(self, reassignment: &ReassignmentRef, barrier: RaftIndex) -> Option<SealedAt> {
        let partition = self.shard.replicas.partition(reassignment.partition())?;
        let state = partition.state.borrow();
        let is_whole = state.log_end_offset() == state.high_watermark();
        let holds = state.leads()
            && state.is_sealed()
            && is_whole
            && has_same_seal(&self.shard.image(), reassignment);
        let (end, leader_epoch) = (state.high_watermark(), state.leader_epoch());
        holds.then_some(SealedAt { end, leader_epoch, entry: barrier.0 })
    }
}

/// Runs `work` on all items, a few at a time, and returns the results in order.
async fn concurrently<'a, T, F: Future>(
    items: &'a [T],
    work: impl Fn(&'a T) -> F,
) -> Vec<F::Output> {
    let mut results = Vec::with_capacity(items.len());
    for together in items.chunks(CONCURRENT_MAX) {
        results.extend(join_all(together.iter().map(&work)).await);
        yield_if_slice_used().await;
    }
    results
}

fn has_same_seal(image: &Image, asked: &ReassignmentRef) -> bool {
    let reassignment = image.reassignment_of(asked.partition());
    reassignment.is_some_and(|reassignment| {
        reassignment.id == asked.id && reassignment.sealed == Some(asked.sealed)
    })
}
