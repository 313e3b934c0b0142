//! Catch-up of a replica that needs entries which the leader's Raft log no longer holds.
//!
//! A Raft snapshot is only a descriptor: the index up to which the replica must have everything.
//! The replica fetches the content by calls to the shard that offered the snapshot:
//!
//! - For the metadata group, the image as records.
//! - For a data group, the missing batches of each partition. The replica holds a prefix of the
//!   committed log, so nothing is copied twice and an interrupted copy resumes where it stopped.
//!   Batches go straight to the segments and bypass the tail cache. If retention has deleted the
//!   next batches, the log is reset to the leader's log start offset. Gaps left by compaction
//!   become batches without records. Of a tiered partition, only the local tail and the list of
//!   remote segments are copied (`remote_copy.rs`).
//!
//! A partition reassignment copies the same way (`reassignment/copying.rs`).
//!
//! All copied data is in segments and in a checkpoint before the snapshot is installed in Raft. A
//! crash in between leaves a replica that is ahead of its Raft log, which is harmless. A shard
//! copies one data group at a time, in small chunks, and pauses most of the time to give producers
//! priority. If producers outpace the copy, later attempts pause less; there are no pauses while a
//! group needs this replica for its majority (`catch_up/urgency.rs`). Records that are corrupt on
//! every available replica are skipped (`corrupt_source.rs`). A copy may need newer metadata, so
//! the metadata group does not queue with the data groups.
//!
//! A copy can become obsolete: another leader may still have the entries, and this replica may even
//! become leader before the source responds. The copy then ends, and leaves newer partition state
//! unchanged.

pub(crate) mod gauge;
mod urgency;

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Sharded;
use local_store::log::BATCH_OFFSETS_MAX;
use metadata::{METADATA_GROUP, NodeId, PartitionId, RaftGroupId, TopicId};
use raft_group::{RaftIndex, SnapshotOffer};
use record::BatchHeader;
use replica::{CopyBuffer, CopyError, Partition, node_of};
use rpc::{CallError, CallFailure, PeerId};
use runtime::Mutant;
use runtime::task::Class;
use runtime::time::{Instant, sleep, timeout};
use serde::{Deserialize, Serialize};

use crate::catch_up::urgency::is_catch_up_urgent;
use crate::corrupt_source::{may_skip_corruption, skip_corruption};
use crate::messages::{CORRUPT, UNAVAILABLE, decode_call, decode_extended, encode};
use crate::methods::BuiltInMethod;
use crate::offline_peers::skip_unavailable;
use crate::paged_calls::call_paged;
use crate::reassignment::Side;
use crate::reassignment::throttle::{charge_throttle, chunk_bytes_max, may_copy};
use crate::remote_copy::{RemoteMark, copy_remote_log};
use crate::replica_reads::{CHUNK_BYTES, ReadBatches};
use crate::shard::ClusterShard;

/// The pause after each chunk, as a multiple of its copy time, by attempt. Later attempts run
/// unpaced.
const PAUSES: [u32; 3] = [3, 1, 1];
/// Timeout of one call to a peer.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for the metadata that a copy needs.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between attempts, and their number before the leader has to offer a snapshot again.
const RETRY_AFTER: Duration = Duration::from_millis(300);
const ATTEMPTS: usize = 10;
/// Time limit of a throttleable reassignment round. During a longer one, partitions that had nearly
/// caught up would start to lag again.
const ROUND_MAX: Duration = Duration::from_secs(2);

/// The metadata up to an index.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct MetadataSnapshot {
    index: u64,
    records: Vec<u8>,
}

/// A replica's state of one data group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct GroupState {
    /// Last entry applied.
    applied: u64,
    /// A metadata index at which all these partitions exist.
    metadata: u64,
    partitions: Vec<PartitionCopy>,
}

/// A replica's state of one partition.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PartitionCopy {
    topic: TopicId,
    index: i32,
    log_start: i64,
    pub(crate) end: i64,
    /// Idempotent producers at `end`.
    producers: Vec<u8>,
    /// Sent after the response that holds this value, and only for tiered partitions.
    #[serde(skip)]
    pub(crate) remote: RemoteMark,
}

impl PartitionCopy {
    pub fn of(partition: &Partition) -> PartitionCopy {
        let state = partition.state.borrow();
        let end = state.high_watermark();
        PartitionCopy {
            topic: partition.id.topic,
            index: partition.id.index,
            // A sole replica may have decided on a start offset that awaits its checkpoint.
            log_start: state
                .log_start_offset()
                .max(partition.log.retention().next_start_offset().min(end)),
            end,
            producers: state.producers().snapshot(end),
            remote: RemoteMark::of(partition),
        }
    }
}

/// The snapshot offer that a copy up to `copied` satisfies. In a group that accepts writes the
/// newest offer is usually beyond that index. The result is then the offer that started the copy,
/// and the rest arrives as entries or needs only a short copy.
fn newest_satisfied(
    newest: Option<SnapshotOffer>,
    begun: SnapshotOffer,
    copied: RaftIndex,
) -> SnapshotOffer {
    newest.filter(|newest| newest.start.index <= copied).unwrap_or(begun)
}

/// Copies what a lagging replica cannot get from the Raft log.
#[derive(Clone, Copy)]
pub struct ReplicaCopier<'a> {
    pub(crate) shard: &'a Rc<ClusterShard>,
}

impl ReplicaCopier<'_> {
    /// Handles a leader's snapshot offer: this replica cannot catch up from log entries.
    pub(crate) fn snapshot_offered(self, offer: SnapshotOffer) {
        let Some(cluster) = self.shard.cluster() else { return };
        let group = offer.raft_group;
        let is_new = cluster.offers.borrow_mut().insert(group, offer).is_none();
        if is_new {
            self.shard.spawn(Class::Background, |shard| async move {
                shard.copier().catch_up(group).await
            });
        }
    }

    /// Copies a group's missing data until its newest snapshot offer is satisfied.
    async fn catch_up(self, group: RaftGroupId) {
        let Some(cluster) = self.shard.cluster().cloned() else { return };
        let newest = || cluster.offers.borrow().get(&group).cloned();
        let _permit = match group {
            // The holder of the permit may be waiting for the metadata.
            METADATA_GROUP => None,
            _ => Some(cluster.copying.acquire(1).await),
        };
        for attempt in 0..ATTEMPTS {
            let Some(offer) = newest().filter(|offer| !self.has_entries(offer)) else { break };
            let Some(from) = node_of(offer.from) else { break };
            let began = Instant::now();
            let copied = match self.copy_group(from, &offer, attempt).await {
                Ok(copied) => copied,
                Err(error) => {
                    tracing::info!(%group, from = from.0, %error, "replica catch-up interrupted; will retry");
                    sleep(RETRY_AFTER).await;
                    continue;
                }
            };
            let newest = newest();
            let is_newest = newest.as_ref().is_none_or(|newest| newest.start.index <= copied);
            let met = newest_satisfied(newest, offer, copied);
            if let Err(error) = self.shard.raft.install_snapshot(group, met.start) {
                tracing::info!(%group, %error, "snapshot not installed; catch-up is no longer needed");
                break;
            }
            tracing::info!(%group, took = ?began.elapsed(), is_newest, "replica caught up");
            if is_newest {
                break;
            }
            // The leader may have released the entries that follow. The next attempt then copies
            // their data, with shorter pauses.
        }
        // The leader repeats its offer if necessary.
        cluster.offers.borrow_mut().remove(&group);
    }

    /// Whether the replica has already reached the offered index through log entries.
    fn has_entries(self, offer: &SnapshotOffer) -> bool {
        let status = self.shard.raft.status(offer.raft_group);
        status.is_none_or(|status| status.committed >= offer.start.index)
    }

    /// Handles [`BuiltInMethod::MetadataSnapshot`].
    pub(crate) fn snapshot_metadata(self) -> Vec<Bytes> {
        let writer = self.shard.metadata_writer.applied();
        let records = writer.snapshot_for_peer();
        vec![encode(&MetadataSnapshot { index: writer.applied_index(), records })]
    }

    /// Handles [`BuiltInMethod::DescribeGroup`].
    pub(crate) fn describe_group(self, body: &Bytes) -> Result<Vec<Bytes>, CallFailure> {
        let group = RaftGroupId(decode_call(body)?);
        let image = self.shard.image();
        let here = || {
            CallFailure::new(UNAVAILABLE, format!("group {group} is not available on this shard"))
        };
        let status = self
            .shard
            .raft
            .status(group)
            .filter(|_| !self.shard.replicas.leadership().is_held(group))
            .ok_or_else(here)?;
        let applied =
            self.shard.replicas.flusher().applied(group).unwrap_or_default().max(status.log_start);
        let partitions: Vec<_> =
            self.shard.replicas.owned_in(group).iter().map(|it| PartitionCopy::of(it)).collect();
        let marks: Vec<_> = partitions.iter().map(|copy| copy.remote).collect();
        let state = GroupState { applied: applied.0, metadata: image.index, partitions };
        let has_remote = marks.iter().any(|mark| mark.is_set());
        Ok(vec![if has_remote { encode(&(state, marks)) } else { encode(&state) }])
    }

    /// Durably copies a group from node `from`, at least up to the offered index. Returns the index
    /// reached. `attempt` counts from 0.
    async fn copy_group(
        self,
        from: NodeId,
        offer: &SnapshotOffer,
        attempt: usize,
    ) -> Result<RaftIndex, CopyError> {
        let (group, index) = (offer.raft_group, offer.start.index);
        let shard = self.shard.peers.host_on(from, group).ok_or(CopyError::UnknownNode)?;
        let peer = PeerId { node: from.0, shard };
        if group == METADATA_GROUP {
            return self.copy_metadata(peer, index).await;
        }
        if !self.shard.replicas.checkpointer().is_settled() {
            // The final checkpoint would release WAL data that its new host shard has not stored
            // yet.
            return Err(CopyError::TooEarly);
        }
        let state =
            call_paged(self.shard, peer, BuiltInMethod::DescribeGroup, encode(&group.0)).await?;
        let (mut state, marks) = decode_extended::<GroupState, Vec<RemoteMark>>(&state)?;
        for (copy, mark) in state.partitions.iter_mut().zip(marks.unwrap_or_default()) {
            copy.remote = mark;
        }
        if state.applied < index.0 {
            return Err(CopyError::Invalid(format!(
                "the source has only applied entries up to {}",
                state.applied
            )));
        }
        let known = async {
            while self.shard.image().index < state.metadata {
                sleep(Duration::from_millis(20)).await;
            }
        };
        let known = timeout(METADATA_TIMEOUT, known).await;
        known.map_err(|_| CopyError::Metadata(state.metadata))?;
        let pause = PAUSES.get(attempt).copied().unwrap_or_default();
        for copy in &state.partitions {
            if Mutant::SnapshotWithoutData.is_on() {
                continue;
            }
            if self.has_entries(offer) {
                return Err(CopyError::NotNeeded);
            }
            let mut copied = self.copy_partition(peer, copy, false, pause).await;
            let id = PartitionId { topic: copy.topic, index: copy.index };
            if let Err(error) = &copied
                && skip_unavailable(self.shard, from, id, copy.end, error).await?
            {
                copied = self.copy_partition(peer, copy, false, pause).await;
            }
            copied.map_err(|error| self.name_partition(copy, error))?;
        }
        if !is_catch_up_urgent(self.shard) {
            self.shard.replicas.flusher().flush_throttled().await?;
        }
        self.shard.replicas.checkpointer().checkpoint_now().await?;
        Ok(RaftIndex(state.applied))
    }

    fn name_partition(self, copy: &PartitionCopy, error: CopyError) -> CopyError {
        match self.shard.replicas.partition(PartitionId { topic: copy.topic, index: copy.index }) {
            Some(it) => CopyError::Partition { name: it.name(), source: Box::new(error) },
            None => error,
        }
    }

    async fn copy_metadata(self, peer: PeerId, offered: RaftIndex) -> Result<RaftIndex, CopyError> {
        let snapshot =
            call_paged(self.shard, peer, BuiltInMethod::MetadataSnapshot, Bytes::new()).await?;
        let snapshot: MetadataSnapshot = decode_call(&snapshot)?;
        if snapshot.index < offered.0 {
            // The source has restarted, and its state lags until the group has a leader.
            return Err(CopyError::Metadata(offered.0));
        }
        let writer = self.shard.metadata_writer.applied();
        writer.replace(&snapshot.records, snapshot.index).map_err(CopyError::Invalid)?;
        self.shard.metadata_writer.publish_soon();
        self.shard.replicas.checkpointer().checkpoint_metadata().await?;
        Ok(RaftIndex(snapshot.index))
    }

    /// Copies this replica's missing batches of a partition, up to `copy.end`. With `can_wait`, the
    /// copy stops when it is throttled or a group on this shard needs catch-up, and resumes later.
    /// After each chunk it pauses for `pause` times the chunk's copy time.
    pub(crate) async fn copy_partition(
        self,
        peer: PeerId,
        copy: &PartitionCopy,
        can_wait: bool,
        pause: u32,
    ) -> Result<(), CopyError> {
        let id = PartitionId { topic: copy.topic, index: copy.index };
        self.shard.replicas.moves().wait_arrived(id).await;
        let Some(mut partition) = self.shard.replicas.partition(id) else {
            return Ok(()); // The partition was deleted in the meantime.
        };
        let remote_epochs = copy_remote_log(self.shard, peer, &partition, copy.remote).await?;
        if partition.state.borrow().high_watermark() < copy.log_start {
            let begin = self.begin_of_copy(peer, copy).await?;
            if partition.state.borrow().high_watermark() < begin {
                partition =
                    self.shard.replicas.reassigned().reset_partition(&partition, begin).await?;
            }
        }
        if remote_epochs.latest().is_some() && !partition.state.borrow().leads() {
            partition.state.borrow_mut().merge_epochs(&remote_epochs);
        }
        let mut copied = CopyBuffer::after(&partition.state.borrow());
        let fetched = self.fetch_copy(peer, &partition, copy, &mut copied, can_wait, pause).await;
        // Store the batches after an error too, so that the next attempt resumes after them.
        self.shard.replicas.store_copied(&partition, &mut copied).await?;
        match fetched {
            // The rebuild of an offline replica discards the stale segments.
            Err(stale @ CopyError::Stale { .. }) => {
                self.shard.replicas.offline().skip_offline(&partition, copy.end, &stale).await?;
            }
            fetched => fetched?,
        }
        let mut state = partition.state.borrow_mut();
        if !Mutant::CopyForgetsProducers.is_on() {
            let producers = self.shard.replicas.producers().restore(&copy.producers);
            state.adopt_producers(copy.end, producers.map_err(CopyError::Invalid)?);
        }
        if copy.log_start > state.log_start_offset() {
            state.advance_log_start(copy.log_start);
            partition.log.delete_before(copy.log_start);
        }
        partition.wake(state.announce());
        Ok(())
    }

    /// Fetches batches up to `copy.end` and writes them whenever enough have accumulated. The
    /// remainder stays in `copied`.
    async fn fetch_copy(
        self,
        peer: PeerId,
        partition: &Rc<Partition>,
        copy: &PartitionCopy,
        copied: &mut CopyBuffer,
        can_wait: bool,
        pause: u32,
    ) -> Result<(), CopyError> {
        let (id, (topic, index)) = (partition.id, (copy.topic, copy.index));
        let round = Instant::now();
        while copied.end < copy.end {
            if can_wait && round.elapsed() >= ROUND_MAX {
                return Err(CopyError::Paused);
            }
            if partition.state.borrow().high_watermark() > copied.written {
                return Err(CopyError::NotNeeded);
            }
            if can_wait && !may_copy(self.shard, id, Side::Follower) {
                return Err(CopyError::Throttled);
            }
            if self.shard.replicas.disk.is_scarce() {
                return Err(CopyError::NoSpace);
            }
            if can_wait && self.shard.cluster().is_some_and(|cluster| cluster.needs_catch_up()) {
                return Err(CopyError::Preempted);
            }
            let began = Instant::now();
            let chunk =
                if can_wait { chunk_bytes_max(self.shard, id, Side::Follower) } else { usize::MAX };
            let bytes_max = CHUNK_BYTES.min(chunk);
            // The first batch may begin below the log start offset, where reads are rejected.
            let offset = copied.end.max(copy.log_start);
            let ask = ReadBatches { topic, index, offset, bytes_max, can_wait, end: copy.end };
            let bytes = match self.shard.replica_reader().fetch_chunk(peer, &ask, copied).await {
                Err(CopyError::Corrupt { is_confirmed, .. })
                    if may_skip_corruption(self.shard, partition, is_confirmed) =>
                {
                    skip_corruption(self.shard, peer, partition, ask, copied).await?
                }
                bytes => bytes?,
            };
            charge_throttle(self.shard, id, Side::Follower, bytes);
            if copied.is_enough() {
                self.shard.replicas.store_copied(partition, copied).await?;
            }
            while self.shard.replicas.flusher().is_backlogged() {
                self.shard.replicas.flusher().room().await;
            }
            match !can_wait && is_catch_up_urgent(self.shard) {
                true => self.shard.metrics.catch_up_urgent_bytes.add(bytes as u64),
                false => sleep(began.elapsed() * pause).await,
            }
        }
        Ok(())
    }

    /// The base offset of the batch that contains the log start offset: only whole batches are
    /// copied.
    async fn begin_of_copy(self, peer: PeerId, copy: &PartitionCopy) -> Result<i64, CopyError> {
        if copy.log_start >= copy.end {
            return Ok(copy.log_start);
        }
        let PartitionCopy { topic, index, log_start: offset, end, .. } = *copy;
        let ask = ReadBatches { topic, index, offset, bytes_max: 1, can_wait: false, end };
        let bytes = match self.call_peer(peer, BuiltInMethod::ReadBatches, encode(&ask)).await {
            Err(CallError::Failed(failure)) if failure.code == CORRUPT => {
                // Another replica may supply that batch, now or later, and it must fit then.
                return Ok((offset - BATCH_OFFSETS_MAX).max(0));
            }
            bytes => bytes?,
        };
        match BatchHeader::parse(&bytes) {
            Ok(first) => Ok(first.base_offset.min(offset)),
            Err(_) if bytes.is_empty() => Ok(offset),
            Err(error) => Err(CopyError::Invalid(format!("invalid copied batch: {error}"))),
        }
    }

    pub(crate) async fn call_peer(
        self,
        peer: PeerId,
        method: BuiltInMethod,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let cluster = self.shard.cluster().expect("only nodes of a cluster copy groups");
        cluster.peers.call(peer, method.number(), vec![body], CALL_TIMEOUT).await
    }
}

#[cfg(test)]
mod tests;
