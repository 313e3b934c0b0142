//! Hands partitions from one shard of a node to another, without copying their files.
//!
//! Lives on: every shard. A reassignment between groups that different shards host finishes like
//! any other: the partition is sealed and checkpointed on its old shard, and then the metadata
//! names the new group. The handover follows that image, and is a restart of one partition:
//!
//! 1. The old shard stops leading the partition. The new shard notes that it is *arriving*, and
//!    defers a group's entries from the first that concerns it (`leadership/tracker.rs`).
//! 2. The old shard writes a checkpoint, releases the log, and returns the checkpoint's entry.
//! 3. The new shard opens the partition from that entry and serves it.
//! 4. The new shard writes a checkpoint, and then the old shard writes one without the entry.
//!
//! Invariants:
//! - At every crash point a checkpoint has the partition, and startup gives the newest entry of
//!   any checkpoint to the shard that the metadata names. Entries count their handovers, so the
//!   new shard's is always the newer one.
//! - Until step 4 has ended the partition is not reassigned again, its files are not deleted, and
//!   it is not added to this node again.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use context::{Images, Router, ShardContext, Sharded};
use metadata::{FormatVersion, ImageDelta, PartitionId, PartitionPlacement, Topic};
use runtime::Mutant;
use runtime::shards::ShardId;
use runtime::task::{Class, yield_if_slice_used};
use runtime::time::sleep;

use crate::apply::applier::Applier;
use crate::apply::handover_stages::{HandoverStages, Stage};
use crate::checkpoint::checkpointer::Checkpointer;
use crate::checkpoint::log_state::log_checkpoint;
use crate::handles::maintenance::{Maintenance, MaintenanceLock};
use crate::hosting::adopter::Adopter;
use crate::hosting::log_opener::LogOpener;
use crate::hosting::reassigned_replicas::ReassignedReplicas;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::traffic::TrafficCounters;
use crate::producers::limiter::ProducerLimiter;
use crate::spill::spills::Spills;
use crate::startup::recovered_logs::RecoveredLog;

/// The interval for polling whether startup is complete, and the delay between checkpoint attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// An arriving partition, as the image that assigned it here describes it.
type Arrival = (Arc<Topic>, PartitionPlacement);

/// What the old shard returns.
struct Released {
    /// Omits partitions that the old shard had already removed.
    logs: BTreeMap<PartitionId, RecoveredLog>,
    /// The metadata index of the old shard, which explains those omissions.
    index: u64,
}

/// Hands partitions over between the shards of this node.
pub(crate) struct Handover {
    pub shard: ShardContext,
    pub images: Images,
    pub partitions: Partitions,
    pub maintenance: Maintenance,
    pub traffic: Rc<TrafficCounters>,
    pub spills: Rc<Spills>,
    pub producers: Rc<ProducerLimiter>,
    pub checkpointer: Rc<Checkpointer>,
    pub handovers: Rc<HandoverStages>,
    pub applier: Rc<Applier>,
    pub logs: Rc<LogOpener>,
    pub reassigned: Rc<ReassignedReplicas>,
    pub adopter: Rc<Adopter>,
}

impl Handover {
    /// Starts to receive the partitions that `delta` assigns here from other shards.
    pub fn expect_arrivals(self: &Rc<Self>, delta: &ImageDelta<'_>) {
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
                    self.handovers.set(to.id, Stage::Arriving);
                    by_shard.entry(from.shard).or_default().push((new.clone(), to));
                }
            }
        }
        let index = delta.image.index;
        for (from, arrivals) in by_shard {
            self.spawn(Class::Latency, |this| async move {
                this.receive(from, index, arrivals).await;
            });
        }
    }

    /// Runs steps 2 to 4 for partitions of shard `from` that metadata entry `index` assigns here.
    async fn receive(self: &Rc<Self>, from: ShardId, index: u64, arrivals: Vec<Arrival>) {
        let ids: Vec<PartitionId> = arrivals.iter().map(|(_, placement)| placement.id).collect();
        let asked = ids.clone();
        let release = move |there: Rc<Self>| async move { there.release(&asked, index).await };
        pause_in_simulation().await;
        let mut released = self.on(from, release).await;
        pause_in_simulation().await;
        self.images.wait_index(released.index).await;
        let (mut left, mut deleted) = (Vec::new(), Vec::new());
        for (topic, placement) in arrivals {
            let image = self.images.current();
            self.handovers.set(placement.id, Stage::Arrived);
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
                    left.extend(self.adopter.adopt(&image, topic, partition.id.index));
                }
                None => {
                    self.partitions.remove(partition.id);
                    self.logs.close_dropped(std::slice::from_ref(&partition), &image);
                    self.traffic.forget(topic.id);
                    deleted.push(partition);
                }
            }
            yield_if_slice_used().await;
        }
        tracing::debug!(%from, to = %self.shard.id, partitions = ids.len(), "partitions arrived");
        self.advance();
        self.applier.apply_held();
        self.reassigned.delete_removed_replicas(left);
        self.logs.delete_logs(&deleted, &self.images.current()).await;
        pause_in_simulation().await;
        if !Mutant::HandOverNotCheckpointed.is_on() {
            drop(self.checkpoint().await);
        }
        let arrived = ids.clone();
        self.on(from, move |there| async move { there.forget(&arrived).await }).await;
        self.end(&ids);
    }

    fn open(
        &self,
        topic: &Topic,
        placement: &PartitionPlacement,
        log: RecoveredLog,
    ) -> Rc<Partition> {
        let partition = self.logs.open_from(topic, placement, false, Some(log));
        self.partitions.insert(partition.clone());
        self.producers.bound_copied_producers(&partition);
        self.shard.metrics.shard_moves.add(1);
        partition
    }

    /// Step 2, on the old shard.
    async fn release(&self, ids: &[PartitionId], index: u64) -> Released {
        self.images.wait_index(index).await;
        let lock = self.checkpoint().await;
        let (mut logs, mut open) = (BTreeMap::new(), Vec::new());
        for id in ids {
            let Some(partition) = self.partitions.remove(*id) else { continue };
            let state = partition.flush_log().synced_state();
            let entry = log_checkpoint(&partition, state, self.images.current().format_version());
            // This copy is not stored, so it also has the fields that the cluster's format lacks.
            let extra = log_checkpoint(&partition, state, FormatVersion::LATEST).blob.to_vec();
            let sole_stream = Some(self.shard.id.0);
            logs.insert(*id, RecoveredLog { state: entry.state, extra, sole_stream });
            self.checkpointer.keep_log(*id, entry);
            let spill = self.spills.take(&partition).map(|spill| spill.log);
            let stage =
                Stage::Departed { spill: spill.as_ref().map(|log| log.dir().to_path_buf()) };
            self.handovers.set(*id, stage);
            self.logs.close(std::slice::from_ref(&partition));
            open.extend(spill.into_iter().chain([partition.log.clone()]));
            yield_if_slice_used().await;
        }
        self.advance();
        // Maintenance of a log may be waiting for the lock.
        drop(lock);
        futures_util::future::join_all(open.iter().map(|log| log.release())).await;
        Released { logs, index: self.images.current().index }
    }

    /// The end of step 4, on the old shard.
    async fn forget(&self, ids: &[PartitionId]) {
        ids.iter().for_each(|id| self.checkpointer.drop_log(*id));
        drop(self.checkpoint().await);
        self.end(ids);
    }

    /// Writes a checkpoint, as soon as that is possible, and returns the maintenance lock.
    async fn checkpoint(&self) -> MaintenanceLock {
        while !self.checkpointer.is_settled() {
            sleep(POLL_INTERVAL).await;
        }
        loop {
            let lock = self.maintenance.lock().await;
            let Err(error) = self.checkpointer.checkpoint(&lock).await else {
                return lock;
            };
            drop(lock);
            tracing::warn!(%error, "failed to checkpoint a move between shards; will retry");
            sleep(RETRY_AFTER).await;
        }
    }

    fn end(&self, ids: &[PartitionId]) {
        for id in ids {
            self.handovers.end(*id);
        }
        self.advance();
    }

    fn advance(&self) {
        self.shard.metrics.partitions.set(self.partitions.count() as u64);
        self.handovers.wake_waiters();
    }
}

/// A handover takes milliseconds, which simulated batches, images and crashes would rarely hit.
async fn pause_in_simulation() {
    if cfg!(simulation) && runtime::random::u64().is_multiple_of(3) {
        sleep(Duration::from_millis(runtime::random::u64() % 1_000)).await;
    }
}

impl Sharded for Handover {
    fn router(&self) -> &Router {
        &self.shard.router
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{Before, TOPIC, on_a_shard};

    #[test]
    fn a_pending_erasure_moves_with_its_partition_below_format_version_15() {
        on_a_shard(|bench| async move {
            let (shard, id) = (&bench.shard, PartitionId { topic: TOPIC, index: 0 });
            let image = shard.images.current();
            assert!(image.format_version() < FormatVersion::V15);
            shard.checkpointer.drop_carried();

            bench.write(0, 1_000).await;
            bench.write(0, 1_000).await;
            shard.flusher.flush().await.unwrap();
            shard.partitions.get(id).unwrap().delete_records(&Before(1));

            let handover = &shard.installer.handover;
            let mut released = bench.run_with(handover.release(&[id], image.index)).await;
            let log = released.logs.remove(&id).unwrap();
            let topic = image.topic_by_id(TOPIC).unwrap();
            let arrived = handover.open(topic, &image.placement_by_id(id).unwrap(), log);
            assert_eq!(arrived.state().unerased_end(), Some(1));
        });
    }
}
