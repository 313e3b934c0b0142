//! Copies a partition to the adding replicas, in rounds; the last round runs under the seal.
//!
//! Lives on: every shard. On a cluster node one task copies the shard's adding replicas, and
//! the call `CompleteCopies` copies the remainder of sealed partitions. Both copy from the leader
//! of the old group.
//!
//! A partition that lacks much is copied alone. For one that lacks little, the cost is
//! in round trips and syncs, so those are copied together and share the syncs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cluster::{ClusterShard, Extended, Peers};
use context::{Images, Router, ShardContext, Sharded};
use futures_util::future::join_all;
use metadata::{Image, PartitionId};
use replica::{Checkpointer, Partitions, ReassignedReplicas};
use rpc::PeerId;
use runtime::task::yield_if_slice_used;
use runtime::time::{Instant, next_round};

use crate::catch_up::{DescribePartition, PagedCalls};
use crate::copy::{CopyError, PartitionCopier, PartitionCopy, may_be_throttled};

/// The time between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// A replica has nearly caught up if a round took at most this long.
const NEAR: Duration = Duration::from_millis(500);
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

/// The result of the last copy round.
#[derive(Clone, Copy, Debug)]
struct CopyProgress {
    /// The id of the reassignment.
    id: u64,
    /// The last round of copying reached the end of the leader's log quickly.
    near: bool,
    /// When the next round is due.
    due: Instant,
}

/// Fills the replicas that reassignments add to this shard.
pub(crate) struct AddingReplicas {
    progress: RefCell<BTreeMap<PartitionId, CopyProgress>>,
    copier: Rc<PartitionCopier>,
    paged: Rc<PagedCalls>,
    shard: ShardContext,
    images: Images,
    partitions: Partitions,
    checkpointer: Rc<Checkpointer>,
    reassigned: Rc<ReassignedReplicas>,
    peers: Rc<Peers>,
}

impl Sharded for AddingReplicas {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

impl AddingReplicas {
    pub(crate) fn new(
        cluster: &ClusterShard,
        copier: &Rc<PartitionCopier>,
        paged: &Rc<PagedCalls>,
    ) -> Rc<AddingReplicas> {
        let replicas = &cluster.replicas;
        replicas.shard.router.register(AddingReplicas {
            progress: RefCell::default(),
            copier: copier.clone(),
            paged: paged.clone(),
            shard: replicas.shard.clone(),
            images: replicas.images.clone(),
            partitions: replicas.partitions.clone(),
            checkpointer: replicas.checkpointer.clone(),
            reassigned: replicas.reassigned.clone(),
            peers: cluster.peers.clone(),
        })
    }

    /// Whether the replica that this reassignment is adding has nearly caught up.
    pub(super) fn is_near(&self, id: PartitionId, reassignment: u64) -> bool {
        self.progress.borrow().get(&id).is_some_and(|it| it.id == reassignment && it.near)
    }

    /// Copies this shard's adding replicas; runs as long as the shard.
    pub(crate) async fn run_copy_loop(self: Rc<Self>) {
        loop {
            let reassignments = self.images.current().reassignments.len() as u32;
            next_round(ROUND_INTERVAL.max(ROUND_INTERVAL_EACH * reassignments)).await;
            let image = self.images.current();
            let is_current = |id: &PartitionId, progress: &CopyProgress| {
                image
                    .reassignment_of(*id)
                    .is_some_and(|reassignment| reassignment.id == progress.id)
            };
            self.progress.borrow_mut().retain(|id, progress| is_current(id, progress));
            self.copier.skip_delays.retain(|id| {
                self.reassigned.is_adding_here(&image, id) || is_shrinking(&image, id)
            });
            if image.reassignments.is_empty() || !self.checkpointer.is_settled() {
                continue;
            }
            let (mut due, now) = (Vec::new(), Instant::now());
            for id in image.reassignments.keys() {
                if self.progress.borrow().get(id).is_none_or(|progress| progress.due <= now)
                    && self.reassigned.is_adding_here(&image, *id)
                {
                    due.push(*id);
                }
                yield_if_slice_used().await;
            }
            for chunk in due.chunks(CHUNK_PARTITIONS) {
                let permit = self.copier.permit.acquire(1).await;
                let large = self.copy_small(chunk).await;
                drop(permit);
                for id in large {
                    let _permit = self.copier.permit.acquire(1).await;
                    if let Err(error) = self.copy_round(id, true).await {
                        self.note_failure(id, &error);
                    }
                }
            }
        }
    }

    /// Runs a round for those of `ids` that lack little. Returns the others.
    async fn copy_small(self: &Rc<Self>, ids: &[PartitionId]) -> Vec<PartitionId> {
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
        let mut new: Vec<_> = lagging.filter_map(|it| self.partitions.get(it.id)).collect();
        new.retain(|partition| partition.state().is_untouched() && !partition.drive().is_scarce());
        if new.len() > 1 {
            self.reassigned.make_dirs(&new).await;
        }
        // Concurrent copies would all pass a throttle before the first is charged to it.
        let image = self.images.current();
        let (mut all, throttled): (Vec<_>, Vec<_>) =
            small.into_iter().partition(|source| !may_be_throttled(&image, source.id));
        let mut results = concurrently(&all, |source| self.copy(source, true)).await;
        for source in throttled {
            results.push(self.copy(&source, true).await);
            all.push(source);
        }
        let copied = all.iter().zip(&results).filter(|(it, result)| it.lag > 0 && result.is_ok());
        if copied.count() >= CHECKPOINT_COPIES_MIN && !new.is_empty() {
            // The checkpoint under the seal reports a failure.
            let _ = self.checkpointer.checkpoint_now().await;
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
    pub(crate) async fn copy_round(
        self: &Rc<Self>,
        id: PartitionId,
        can_wait: bool,
    ) -> Result<(), CopyError> {
        if !self.checkpointer.is_settled() {
            return Err(CopyError::TooEarly);
        }
        self.open_missing(&[id]).await;
        let began = Instant::now();
        let Some(source) = self.describe(id).await? else { return Ok(()) };
        self.copy(&source, can_wait).await?;
        self.note_progress(&source, began.elapsed() <= NEAR);
        Ok(())
    }

    /// Opens those adding replicas that no shard of this node still has, or has files of.
    pub(super) async fn open_missing(self: &Rc<Self>, ids: &[PartitionId]) {
        let mut missing = ids.to_vec();
        missing.retain(|id| self.partitions.get(*id).is_none());
        if missing.is_empty() {
            return;
        }
        let index = self.images.current().index;
        let calls = self.shards().map(|to| {
            let ids = missing.clone();
            self.on(to, move |there| async move {
                let mut removed = Vec::with_capacity(ids.len());
                for id in ids {
                    removed.push(there.reassigned.is_durably_removed(id, index).await);
                }
                removed
            })
        });
        let by_shard = join_all(calls).await;
        let image = self.images.current();
        for (position, id) in missing.into_iter().enumerate() {
            if by_shard.iter().all(|removed| removed[position])
                && self.reassigned.is_adding_here(&image, id)
            {
                self.reassigned.open_adding_replica(&image, id);
            }
        }
    }

    /// Asks the partition's leader for its state; `None` unless its adding replica is open here.
    async fn describe(&self, id: PartitionId) -> Result<Option<Source>, CopyError> {
        let image = self.images.current();
        let is_adding =
            self.reassigned.is_adding_here(&image, id) && image.unclean.elected(id).is_none();
        let reassignment = image.reassignment_of(id).filter(|_| is_adding);
        let Some((reassignment, partition)) = reassignment.zip(self.partitions.get(id)) else {
            return Ok(None);
        };
        if partition.is_offline() {
            return Err(CopyError::Paused);
        }
        let leader = image.placement_by_id(id).and_then(|placement| placement.leader);
        let leader = leader.ok_or(CopyError::UnknownNode)?;
        let group = image.group_of(id).ok_or(CopyError::UnknownNode)?;
        let shard = self.peers.host_on(leader, group).ok_or(CopyError::UnknownNode)?;
        let peer = PeerId { node: leader.0, shard };
        let Extended(mut copy, remote) = self.paged.call(peer, DescribePartition(id)).await?;
        copy.remote = remote.unwrap_or_default();
        let lag = copy.end - partition.state().high_watermark();
        Ok(Some(Source { id, reassignment: reassignment.id, peer, copy, lag }))
    }

    async fn copy(&self, source: &Source, can_wait: bool) -> Result<(), CopyError> {
        // The reassignment may have finished since, and the replica may be leading.
        let image = self.images.current();
        if image.reassignment_of(source.id).is_none_or(|it| it.id != source.reassignment)
            || image.unclean.elected(source.id).is_some()
        {
            return Err(CopyError::NotNeeded);
        }
        self.copier.copy_partition(source.peer, &source.copy, can_wait).await
    }

    fn note_progress(&self, source: &Source, near: bool) {
        let polled = self.progress.borrow().len() as u32;
        let idle = IDLE_INTERVAL.max(IDLE_INTERVAL_EACH * polled);
        let due = Instant::now() + if near && source.lag <= 0 { idle } else { Duration::ZERO };
        let progress = CopyProgress { id: source.reassignment, near, due };
        self.progress.borrow_mut().insert(source.id, progress);
    }

    fn note_failure(&self, id: PartitionId, error: &CopyError) {
        if let Some(progress) = self.progress.borrow_mut().get_mut(&id) {
            progress.near = false;
        }
        tracing::debug!(partition = ?id, %error, "reassignment copy round interrupted");
    }
}

/// Whether the partition's reassignment removes replicas and adds none. An adding replica would
/// copy from any replica what the remaining ones lack.
pub(super) fn is_shrinking(image: &Image, id: PartitionId) -> bool {
    let (Some(from), Some(reassignment)) = (image.group_of(id), image.reassignment_of(id)) else {
        return false;
    };
    let (old, new) = (image.voters(from), image.voters(reassignment.to));
    new.len() < old.len() && new.iter().all(|node| old.contains(node))
}

/// Runs `work` on all items, a few at a time, and returns the results in order.
pub(super) async fn concurrently<'a, T, F: Future>(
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
