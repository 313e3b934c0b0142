//! Hands partitions from one shard of a node to another, without copying their files.
//!
//! Lives on: every shard. A reassignment between groups that different shards host finishes like
//! any other: the partition is sealed and checkpointed on its old shard, and then the metadata
//! names the new group. The hand-over follows that image, and is a restart of one partition:
//!
//! 1. The old shard stops leading the partition. The new shard notes that it is *arriving*, and
//!    defers a group's entries from the first that concerns it (`leadership.rs`).
//! 2. The old shard writes a checkpoint, releases the log, and returns the checkpoint's entry.
//! 3. The new shard opens the partition from that entry and serves it.
//! 4. The new shard writes a checkpoint, and then the old shard writes one without the entry.
//!
//! Invariants:
//! - At every crash point a checkpoint has the partition, and startup gives the newest entry of
//!   any checkpoint to the shard that the metadata names. Entries count their hand-overs, so the
//!   new shard's is always the newer one.
//! - Until step 4 has ended the partition is not reassigned again, its files are not deleted, and
//!   it is not added to this node again.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::Sharded;
use metadata::{Image, ImageDelta, PartitionId, PartitionPlacement, Topic};
use raft_group::{Committed, EntryKind};
use runtime::Mutant;
use runtime::shards::ShardId;
use runtime::sync::{Notify, Permit};
use runtime::task::{Class, yield_if_slice_used};
use runtime::time::sleep;

use crate::checkpointing::log_checkpoint;
use crate::entry;
use crate::pace::Pace;
use crate::segments::RecoveredLog;
use crate::shard::{Partition, ReplicaShard};

/// The interval for polling whether startup is complete, and the delay between checkpoint attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A shard's part in the hand-over of one partition.
#[derive(Debug, PartialEq, Eq)]
enum Stage {
    /// The partition belongs here, and its old shard still has it.
    Arriving,
    /// It is open here, and the old shard's checkpoint still lists it.
    Arrived,
    /// It has left, and this shard's checkpoint still lists it, with its spill log if it has one.
    Departed { spill: Option<PathBuf> },
}

/// The hand-overs in progress on one shard.
#[derive(Default)]
pub(crate) struct ShardMoveState {
    stages: RefCell<BTreeMap<PartitionId, Stage>>,
    advanced: Notify,
}

/// An arriving partition, as the image that moved it describes it.
type Arrival = (Arc<Topic>, PartitionPlacement);

/// What the old shard returns.
struct Released {
    /// Omits partitions that the old shard had already removed.
    logs: BTreeMap<PartitionId, RecoveredLog>,
    /// The metadata index of the old shard, which explains those omissions.
    index: u64,
}

/// Moves partitions between the shards of this node.
#[derive(Clone, Copy)]
pub struct ShardMoves<'a> {
    pub(crate) shard: &'a Rc<ReplicaShard>,
}

impl ShardMoves<'_> {
    /// Whether the partition belongs to this shard and another shard still has it.
    pub fn is_arriving(self, id: PartitionId) -> bool {
        self.shard.moves.stages.borrow().get(&id) == Some(&Stage::Arriving)
    }

    /// Whether this shard takes part in an unfinished hand-over of the partition.
    pub fn is_moving(self, id: PartitionId) -> bool {
        self.shard.moves.stages.borrow().contains_key(&id)
    }

    /// The number of partitions whose hand-over to this shard has not ended.
    pub fn incoming(self) -> usize {
        let stages = self.shard.moves.stages.borrow();
        stages.values().filter(|stage| !matches!(stage, Stage::Departed { .. })).count()
    }

    /// Waits while the partition is arriving.
    pub async fn wait_arrived(self, id: PartitionId) {
        while self.is_arriving(id) {
            self.shard.moves.advanced.notified().await;
        }
    }

    /// Waits until no other shard's checkpoint lists the partition.
    pub(crate) async fn wait_ended(self, id: PartitionId) {
        while self.is_moving(id) {
            self.shard.moves.advanced.notified().await;
        }
    }

    /// Whether an entry has an item of an arriving partition.
    pub(crate) fn blocks(self, committed: &Committed) -> bool {
        !self.shard.moves.stages.borrow().is_empty()
            && committed.kind == EntryKind::Inline
            && !Mutant::ArrivalNotAwaited.is_on()
            && entry::items(&committed.payload)
                .any(|item| item.is_ok_and(|item| self.is_arriving(item.partition)))
    }

    /// The spill logs of departed partitions, which the new shard may not have opened yet.
    pub(crate) fn departed_spills(self) -> Vec<PathBuf> {
        let spill = |stage: &Stage| match stage {
            Stage::Departed { spill } => spill.clone(),
            Stage::Arriving | Stage::Arrived => None,
        };
        self.shard.moves.stages.borrow().values().filter_map(spill).collect()
    }

    /// Whether a partition that `image` places on another shard stays here until that shard asks
    /// for it. It then stops leading.
    pub(crate) fn awaits_departure(self, image: &Image, placement: &PartitionPlacement) -> bool {
        let Some(partition) = self.shard.partition(placement.id) else { return false };
        let mut state = partition.state.borrow_mut();
        if state.is_adding() || !placement.replicas.contains(&image.node) {
            return false;
        }
        if state.leads() {
            // The seal has left no batch uncommitted.
            partition.wake(state.become_follower().0);
        }
        true
    }

    /// Starts to receive the partitions that `delta` moves here from other shards.
    pub(crate) fn expect_arrivals(self, delta: &ImageDelta<'_>) {
        let here = |placement: &PartitionPlacement| placement.replicas.contains(&delta.image.node);
        let mut by_shard: BTreeMap<ShardId, Vec<Arrival>> = BTreeMap::new();
        for change in &delta.topics {
            let Some((old, new)) = change.before.zip(change.after) else { continue };
            let records = (0..).zip(old.partitions.iter().zip(new.partitions.iter()));
            for (index, _) in records.filter(|(_, (old, new))| old.group != new.group) {
                if let Some(from) = delta.before.placement(old, index).filter(here)
                    && let Some(to) = delta.image.placement(new, index).filter(here)
                    && to.shard == self.shard.id
                    && from.shard != to.shard
                {
                    self.shard.moves.stages.borrow_mut().insert(to.id, Stage::Arriving);
                    by_shard.entry(from.shard).or_default().push((new.clone(), to));
                }
            }
        }
        let index = delta.image.index;
        for (from, arrivals) in by_shard {
            self.shard.spawn(Class::Latency, |shard| async move {
                shard.moves().receive(from, index, arrivals).await;
            });
        }
    }

    /// Runs steps 2 to 4 for partitions of shard `from` that metadata entry `index` has moved.
    async fn receive(self, from: ShardId, index: u64, arrivals: Vec<Arrival>) {
        let ids: Vec<PartitionId> = arrivals.iter().map(|(_, placement)| placement.id).collect();
        let asked = ids.clone();
        let release = move |there: Rc<ReplicaShard>| async move {
            there.moves().release(&asked, index).await
        };
        pause_in_simulation().await;
        let mut released = self.shard.on(from, release).await;
        pause_in_simulation().await;
        self.shard.images.wait_index(released.index).await;
        let (mut left, mut deleted) = (Vec::new(), Vec::new());
        for (topic, placement) in arrivals {
            let image = self.shard.image();
            self.shard.moves.stages.borrow_mut().insert(placement.id, Stage::Arrived);
            let Some(log) = released.logs.remove(&placement.id) else {
                let now = image.placement_by_id(placement.id);
                let is_wanted = now.is_some_and(|now| now.replicas.contains(&image.node));
                assert!(!is_wanted, "shard {from} did not hand over {:?}", placement.id);
                continue;
            };
            let partition = self.open(&topic, &placement, log);
            // Later images may have changed, reassigned or deleted it.
            match image.topic_by_id(topic.id) {
                Some(topic) => {
                    let installer = self.shard.installer();
                    left.extend(installer.adopt_partition(&image, topic, partition.id.index));
                }
                None => {
                    self.shard.partitions.remove(partition.id);
                    self.shard.installer().forget(std::slice::from_ref(&partition));
                    self.shard.traffic.forget(topic.id);
                    deleted.push(partition);
                }
            }
            yield_if_slice_used().await;
        }
        tracing::debug!(%from, to = %self.shard.id, partitions = ids.len(), "partitions arrived");
        self.advance();
        self.shard.leadership().apply_held();
        self.shard.reassigned().delete_removed_replicas(left);
        self.shard.installer().delete_logs(&deleted).await;
        pause_in_simulation().await;
        if !Mutant::HandOverNotCheckpointed.is_on() {
            drop(self.checkpoint().await);
        }
        let arrived = ids.clone();
        self.shard.on(from, move |there| async move { there.moves().forget(&arrived).await }).await;
        self.end(&ids);
    }

    fn open(
        self,
        topic: &Topic,
        placement: &PartitionPlacement,
        log: RecoveredLog,
    ) -> Rc<Partition> {
        let partition = self.shard.logs().open_from(topic, placement, false, Some(log));
        partition.state.borrow_mut().count_shard_move();
        self.shard.partitions.insert(partition.clone());
        self.shard.producers().bound_copied_producers(&partition);
        self.shard.metrics.shard_moves.add(1);
        partition
    }

    /// Step 2, on the old shard.
    async fn release(self, ids: &[PartitionId], index: u64) -> Released {
        self.shard.images.wait_index(index).await;
        let lock = self.checkpoint().await;
        let (mut logs, mut open) = (BTreeMap::new(), Vec::new());
        for id in ids {
            let Some(partition) = self.shard.partitions.remove(*id) else { continue };
            let entry = log_checkpoint(&partition, partition.flush_log().synced_state());
            logs.insert(*id, RecoveredLog { state: entry.state, extra: entry.blob.to_vec() });
            self.shard.checkpointer().keep_log(*id, entry);
            let spill = self.shard.offline().take_spill(&partition).map(|spill| spill.log);
            let stage =
                Stage::Departed { spill: spill.as_ref().map(|log| log.dir().to_path_buf()) };
            self.shard.moves.stages.borrow_mut().insert(*id, stage);
            self.shard.installer().forget(std::slice::from_ref(&partition));
            open.extend(spill.into_iter().chain([partition.log.clone()]));
            yield_if_slice_used().await;
        }
        self.advance();
        // Maintenance of a log may be waiting for the lock.
        drop(lock);
        futures_util::future::join_all(open.iter().map(|log| log.release())).await;
        Released { logs, index: self.shard.image().index }
    }

    /// The end of step 4, on the old shard.
    async fn forget(self, ids: &[PartitionId]) {
        ids.iter().for_each(|id| self.shard.checkpointer().drop_log(*id));
        drop(self.checkpoint().await);
        self.end(ids);
    }

    /// Writes a checkpoint, as soon as that is possible, and returns the maintenance lock.
    async fn checkpoint(self) -> Permit {
        while !self.shard.checkpointer().is_settled() {
            sleep(POLL_INTERVAL).await;
        }
        loop {
            let lock = self.shard.maintenance.acquire(1).await;
            let Err(error) = self.shard.checkpointer().checkpoint(Pace::Urgent).await else {
                return lock;
            };
            drop(lock);
            tracing::warn!(%error, "failed to checkpoint a move between shards; will retry");
            sleep(RETRY_AFTER).await;
        }
    }

    fn end(self, ids: &[PartitionId]) {
        for id in ids {
            self.shard.moves.stages.borrow_mut().remove(id);
        }
        self.advance();
    }

    fn advance(self) {
        self.shard.metrics.partitions.set(self.shard.partitions.count() as u64);
        self.shard.moves.advanced.notify_waiters();
    }
}

/// A hand-over takes milliseconds, which simulated batches, images and crashes would rarely hit.
async fn pause_in_simulation() {
    if cfg!(simulation) && runtime::random::u64().is_multiple_of(3) {
        sleep(Duration::from_millis(runtime::random::u64() % 1_000)).await;
    }
}
