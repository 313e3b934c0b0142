//! Brings a lagging or adding replica up to the state that its source has described.
//!
//! Lives on: the shard that owns the partition. The replica holds a prefix of the committed log, so
//! nothing is copied twice and an interrupted copy resumes where it stopped. Batches go straight to
//! the segments and bypass the tail cache. If retention has deleted the next batches, the log is
//! reset to the source's log start offset. Gaps left by compaction become batches without records.
//! Of a tiered partition, only the local tail and the list of remote segments are copied.

use std::rc::Rc;
use std::time::Duration;

use cluster::{CHUNK_BYTES, ReadBatches};
use context::ShardContext;
use futures_util::future::LocalBoxFuture;
use local_store::log::LeaderEpochs;
use metadata::PartitionId;
use record::BatchHeader;
use replica::{
    Backlog, HandoverStages, Hook, Obsolete, Partition, Partitions, ProducerLimiter,
    ReassignedReplicas, ReplicaShard, without_records,
};
use rpc::PeerId;
use runtime::Mutant;
use runtime::sync::Semaphore;
use runtime::task::yield_if_needed;
use runtime::time::Instant;

use super::buffer::CopyBuffer;
use super::copier::{Copier, Fetched};
use super::destination::Destination;
use super::error::CopyError;
use super::skip_delays::SkipDelays;
use super::state::{PartitionCopy, RemoteMark};
use super::throttle::{CopyThrottle, Side};
use super::writer::CopyWriter;
use crate::catch_up::SnapshotOffers;
use crate::offline::OfflineReplicas;
use crate::reassignment::ElectedReplica;
use crate::repair::Repairer;

/// Time limit of a throttleable reassignment round. During a longer one, partitions that had nearly
/// caught up would start to lag again.
const ROUND_MAX: Duration = Duration::from_secs(2);

/// Gives a replica what the object store has of its partition; implemented by tiered storage.
pub trait RemoteLogSource {
    /// Brings the partition's remote log up to the source's `mark`. This must precede a reset to
    /// the source's local start, whose checkpoint would otherwise record the uploaded records as
    /// deleted. Returns the leader epochs of the records that the copy leaves out.
    fn copy_remote_log<'a>(
        &'a self,
        source: PeerId,
        partition: &'a Rc<Partition>,
        mark: RemoteMark,
    ) -> LocalBoxFuture<'a, Result<LeaderEpochs, CopyError>>;

    /// Extends a replica whose peers are lost by the records that they have uploaded.
    fn download<'a>(
        &'a self,
        replica: &'a mut ElectedReplica,
    ) -> LocalBoxFuture<'a, Result<(), CopyError>>;
}

/// Copies whole partitions, for catch-up and for reassignments.
pub(crate) struct PartitionCopier {
    pub remote_logs: Hook<dyn RemoteLogSource>,
    /// Catch-up copies one group at a time, and reassignments take turns with it.
    pub permit: Semaphore,
    pub skip_delays: Rc<SkipDelays>,
    pub writer: Rc<CopyWriter>,
    copier: Rc<Copier>,
    throttle: Rc<CopyThrottle>,
    offers: Rc<SnapshotOffers>,
    offline: Rc<OfflineReplicas>,
    repairer: Rc<Repairer>,
    shard: ShardContext,
    partitions: Partitions,
    backlog: Rc<Backlog>,
    producers: Rc<ProducerLimiter>,
    reassigned: Rc<ReassignedReplicas>,
    handovers: Rc<HandoverStages>,
}

impl PartitionCopier {
    pub(crate) fn new(
        replicas: &ReplicaShard,
        copier: &Rc<Copier>,
        throttle: &Rc<CopyThrottle>,
        offers: &Rc<SnapshotOffers>,
        offline: &Rc<OfflineReplicas>,
        repairer: &Rc<Repairer>,
    ) -> Rc<PartitionCopier> {
        Rc::new(PartitionCopier {
            remote_logs: Hook::default(),
            permit: Semaphore::new(1),
            skip_delays: SkipDelays::new(replicas),
            writer: CopyWriter::new(replicas, copier, offline),
            copier: copier.clone(),
            throttle: throttle.clone(),
            offers: offers.clone(),
            offline: offline.clone(),
            repairer: repairer.clone(),
            shard: replicas.shard.clone(),
            partitions: replicas.partitions.clone(),
            backlog: replicas.backlog.clone(),
            producers: replicas.producers.clone(),
            reassigned: replicas.reassigned.clone(),
            handovers: replicas.handovers.clone(),
        })
    }

    /// The memory for the chunks that concurrent copies hold outside the window.
    pub(crate) fn concurrent_bytes_max(&self) -> usize {
        2 * self.copier.window_bytes_max()
    }

    /// Copies this replica's missing batches of a partition, up to `copy.end`. With `can_wait`, the
    /// copy stops when it is throttled or a group on this shard needs catch-up, and resumes later.
    pub(crate) async fn copy_partition(
        &self,
        peer: PeerId,
        copy: &PartitionCopy,
        can_wait: bool,
    ) -> Result<(), CopyError> {
        let id = copy.id();
        self.handovers.wait_arrived(id).await;
        let Some(mut partition) = self.partitions.get(id) else {
            return Ok(()); // The partition was deleted in the meantime.
        };
        let remote_epochs = match self.remote_logs.get() {
            Some(logs) => logs.copy_remote_log(peer, &partition, copy.remote).await?,
            // A reset to the source's local start would record its remote records as deleted.
            None if copy.remote.is_set() => {
                return Err(CopyError::Invalid(
                    "the partition is tiered, and this node has no tiered storage".to_owned(),
                ));
            }
            None => LeaderEpochs::default(),
        };
        if partition.state().high_watermark() < copy.log_start.end_offset() {
            let begin = self.begin_of_copy(peer, copy).await?;
            if partition.state().high_watermark() < begin {
                partition =
                    self.reassigned.reset_partition(&partition, begin, &copy.log_start).await?;
            }
        }
        partition.merge_epochs(&remote_epochs);
        let mut copied = CopyBuffer::after(&partition.state());
        let fetched = self.fetch_copy(peer, &partition, copy, &mut copied, can_wait).await;
        // Store the batches after an error too, so that the next attempt resumes after them.
        self.writer.store_copied(&partition, &mut copied).await?;
        match fetched {
            // The rebuild of an offline replica discards the stale segments.
            Err(stale @ CopyError::Stale { .. }) => {
                self.skip_offline(peer, &partition, copy.end, &stale).await?;
            }
            fetched => fetched?,
        }
        // The replica that has taken its place lacks what was copied.
        partition.check_owned()?;
        if !Mutant::CopyForgetsProducers.is_on() {
            let producers = self.producers.restore(&copy.producers);
            partition.adopt_producers(copy.end, producers.map_err(CopyError::Invalid)?);
        }
        partition.delete_records(&copy.log_start);
        partition.wake(partition.state().announce());
        Ok(())
    }

    /// Takes the replica offline, and continues it at `end` without the batches in between.
    pub(crate) async fn skip_offline(
        &self,
        peer: PeerId,
        partition: &Rc<Partition>,
        end: i64,
        cause: &dyn std::fmt::Display,
    ) -> Result<(), CopyError> {
        let skipped = partition.state().high_watermark()..end;
        self.copier.adopt_lost_ranges(peer, partition.id, skipped).await?;
        Ok(self.offline.skip_offline(partition, end, cause).await?)
    }

    /// Fetches batches up to `copy.end` and writes them whenever enough have accumulated. The
    /// remainder stays in `copied`.
    pub(crate) async fn fetch_copy(
        &self,
        peer: PeerId,
        partition: &Rc<Partition>,
        copy: &PartitionCopy,
        copied: &mut CopyBuffer,
        can_wait: bool,
    ) -> Result<(), CopyError> {
        let (id, (topic, index)) = (partition.id, (copy.topic, copy.index));
        let (round, mut pipeline) = (Instant::now(), self.copier.pipeline(peer));
        while copied.end < copy.end {
            if partition.state().high_watermark() > copied.written {
                return Err(CopyError::NotNeeded);
            }
            if can_wait {
                pipeline.bytes_max = match self.check_round(id, round) {
                    Ok(()) => self.throttle.ahead_bytes_max(id),
                    Err(ended) if pipeline.is_empty() => return Err(ended),
                    // Dropped chunks would cross the link again, past the throttle.
                    Err(_) => 0,
                };
            }
            if partition.flush_drive().is_scarce() {
                return Err(CopyError::NoSpace);
            }
            if can_wait && self.offers.has_data_group() {
                return Err(CopyError::Preempted);
            }
            let chunk = if can_wait {
                self.throttle.chunk_bytes_max(id, Side::Follower)
            } else {
                usize::MAX
            };
            let bytes_max = CHUNK_BYTES.min(chunk);
            // The first batch may begin below the log start offset, where reads are rejected.
            let offset = copied.end.max(copy.log_start.end_offset());
            let ask = ReadBatches { topic, index, offset, bytes_max, can_wait, end: copy.end };
            let current = self.partitions.get(id).ok_or(CopyError::NotNeeded)?;
            let to = Destination::extending(&current, copied.end);
            let bytes = match self.copier.fetch_chunk_for(&to, &mut pipeline, ask, copied).await {
                Err(CopyError::Corrupt { is_confirmed, .. })
                    if self.skip_delays.may_skip(partition, is_confirmed) =>
                {
                    self.skip_corruption(peer, partition, ask, copied).await?
                }
                bytes => bytes?,
            };
            self.throttle.charge(id, Side::Follower, bytes);
            if copied.is_enough() {
                self.writer.store_copied(partition, copied).await?;
            }
            while self.backlog.is_backlogged() {
                self.backlog.room().await;
            }
            if !can_wait && self.offers.is_urgent() {
                self.shard.metrics.catch_up_urgent_bytes.add(bytes as u64);
            }
            yield_if_needed().await;
        }
        Ok(())
    }

    /// Fails if a throttleable round that began at `began` has to end.
    fn check_round(&self, id: PartitionId, began: Instant) -> Result<(), CopyError> {
        if began.elapsed() >= ROUND_MAX {
            return Err(CopyError::Paused);
        }
        self.throttle.may_copy(id, Side::Follower).then_some(()).ok_or(CopyError::Throttled)
    }

    /// Advances `copied` past the corruption that `ask` hit on `peer`. Returns the bytes copied.
    async fn skip_corruption(
        &self,
        peer: PeerId,
        partition: &Rc<Partition>,
        ask: ReadBatches,
        copied: &mut CopyBuffer,
    ) -> Result<usize, CopyError> {
        let until = match self.copier.fetch_after_corruption(peer, ask, copied).await? {
            Fetched::Bytes(bytes) => return Ok(bytes),
            Fetched::CorruptUntil(until) => until,
        };
        self.writer.store_copied(partition, copied).await?;
        let (start, count) = (copied.end, until - copied.end);
        let gap = without_records(start, count, copied.epoch());
        let gap = BatchHeader::parse(&gap).expect("a batch that was just built");
        if !self.writer.store_missing(partition, &gap).await? {
            return Err(CopyError::NotNeeded);
        }
        *copied = CopyBuffer::at(gap.next_offset(), copied.epoch());
        self.shard.metrics.copy_skipped_offsets.add(count as u64);
        tracing::error!(
            partition = partition.name(),
            source = peer.node,
            first_offset = start,
            last_offset = gap.last_offset(),
            "copy skipped records that are corrupt on the source and on no other available \
             replica; consumers get an error for them until a valid replica returns or they are \
             deleted"
        );
        self.repairer.schedule_repair(partition.id, start);
        Ok(0)
    }

    /// The base offset of the batch that contains the log start offset: only whole batches are
    /// copied.
    async fn begin_of_copy(&self, peer: PeerId, copy: &PartitionCopy) -> Result<i64, CopyError> {
        let PartitionCopy { topic, index, log_start, end, .. } = *copy;
        let offset = log_start.end_offset();
        if offset >= end {
            return Ok(offset);
        }
        let ask = ReadBatches { topic, index, offset, bytes_max: 1, can_wait: false, end };
        Ok(self.copier.batch_start(peer, ask).await?.unwrap_or(offset))
    }
}
