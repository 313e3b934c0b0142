//! Offset lookups in the partitions of this shard.
//!
//! Lives on: the shard that owns the partitions. Source: Kafka's
//! `Partition.fetchOffsetForTimestamp` and `lastOffsetForLeaderEpoch`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use context::Images;
use futures_util::future::{LocalBoxFuture, join_all};
use metadata::{LeaderEpoch, Offset, PartitionId};
use partition::{ActiveProducer, PartitionState};
use runtime::task::yield_if_slice_used;
use runtime::time::timeout;

use crate::handles::membership::Membership;
use crate::handles::raft::Raft;
use crate::hooks::hook::Hook;
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::waiters::ProduceJoin;
use crate::read::cold_reader::ColdReader;
use crate::read::found_offset::{FoundOffset, LookupError};
use crate::read::log_tail::LogTail;
use crate::read::segment_errors::SegmentErrors;
use crate::read::timestamps::{offset_for_timestamp, offset_of_max_timestamp};
use crate::spill::access::rejects_as_offline;

/// How long [`OffsetLookup::unconfirmed`] waits for appended batches to commit.
const TAIL_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Special timestamps of ListOffsets.
pub mod timestamp {
    /// The end of the readable log.
    pub const LATEST: i64 = -1;
    /// Log start.
    pub const EARLIEST: i64 = -2;
    /// The record with the largest timestamp.
    pub const MAX: i64 = -3;
    /// Log start on local disks.
    pub const EARLIEST_LOCAL: i64 = -4;
    /// The end of the tiered part of the log.
    pub const LATEST_TIERED: i64 = -5;
    /// First offset not yet tiered.
    pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

/// Looks up offsets, leader epochs and producers.
pub struct OffsetLookup {
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) membership: Membership,
    pub(crate) raft: Rc<Raft>,
    pub(crate) segment_errors: Rc<SegmentErrors>,
    pub(crate) cold_reader: Hook<dyn ColdReader>,
}

impl OffsetLookup {
    /// Looks up one partition for ListOffsets. `timestamp` is valid for the request's version.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn list_offset(
        &self,
        id: PartitionId,
        timestamp: i64,
        current_leader_epoch: LeaderEpoch,
        read_committed: bool,
    ) -> LocalBoxFuture<'_, Result<FoundOffset, LookupError>> {
        let check = move |state: &PartitionState| check_leader(state, current_leader_epoch);
        self.find_offset(id, timestamp, read_committed, check)
    }

    /// Like [`Self::list_offset`], in the log of this replica, which may be a follower.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn list_replica_offset(
        &self,
        id: PartitionId,
        timestamp: i64,
        current_leader_epoch: LeaderEpoch,
    ) -> LocalBoxFuture<'_, Result<FoundOffset, LookupError>> {
        let check = move |state: &PartitionState| match state.is_adding() {
            true => Err(LookupError::NotLeader),
            false => check_epoch(state, current_leader_epoch),
        };
        self.find_offset(id, timestamp, false, check)
    }

    fn find_offset(
        &self,
        id: PartitionId,
        timestamp: i64,
        read_committed: bool,
        check: impl FnOnce(&PartitionState) -> Result<(), LookupError> + 'static,
    ) -> LocalBoxFuture<'_, Result<FoundOffset, LookupError>> {
        Box::pin(async move {
            let partition = self.known(id)?;
            let limit = |state: &PartitionState| match read_committed {
                true => state.last_stable_offset(),
                false => state.high_watermark(),
            };
            {
                let state = partition.state.borrow();
                check(&state)?;
                if let Some(found) = special(&state, timestamp, limit(&state)) {
                    return Ok(found);
                }
                if state.has_unflushed_loss() {
                    return Err(LookupError::Storage);
                }
            }
            let found = match timestamp {
                timestamp::MAX => offset_of_max_timestamp(&partition).await,
                _ => offset_for_timestamp(&partition, timestamp).await,
            };
            if partition.is_offline() {
                return Err(LookupError::Storage);
            }
            let mut found = found.map_err(|error| {
                self.segment_errors.report(&partition, &error);
                LookupError::Storage
            })?;
            if partition.state.borrow().cold_end().is_some()
                && let Some(cold) = self.cold_reader.get()
            {
                found = cold.find_timestamp(&partition, timestamp, found).await?;
            }
            // The search may have found batches that were committed while it ran.
            let limit = limit(&partition.state.borrow());
            Ok(found.filter(|f| f.offset.0 < limit).unwrap_or(FoundOffset::NONE))
        })
    }

    /// Serves OffsetForLeaderEpoch: the epoch found and its end offset, -1 where undefined.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn epoch_end(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        current_leader_epoch: LeaderEpoch,
    ) -> Result<(LeaderEpoch, Offset), LookupError> {
        let partition = self.known(id)?;
        let state = partition.state.borrow();
        check_leader(&state, current_leader_epoch)?;
        let (epoch, end) = state.epochs().end_offset_for(leader_epoch.0, state.log_end_offset());
        Ok((LeaderEpoch(epoch), Offset(end)))
    }

    /// The producers that a replica of the partition knows.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn active_producers(&self, id: PartitionId) -> Result<Vec<ActiveProducer>, LookupError> {
        let partition = self.known(id)?;
        let state = partition.state.borrow();
        Ok(state.producers().active())
    }

    /// Whether a majority confirms that this node leads the partition's group; costs a heartbeat
    /// round.
    pub async fn still_leads(&self, id: PartitionId) -> bool {
        if !self.membership.is_member() {
            return true;
        }
        let group = self.partitions.get(id).map(|partition| partition.state.borrow().group());
        match group {
            Some(group) => self.raft.confirm_leadership(group).await,
            None => false,
        }
    }

    /// Waits until the batches that were appended before the call are committed, and a majority has
    /// confirmed the leadership. Returns the partitions for which either failed. The high watermark
    /// of each other partition that this shard leads covers every record acknowledged before the call.
    pub async fn unconfirmed(&self, ids: &[PartitionId]) -> BTreeSet<PartitionId> {
        let commits = ProduceJoin::new();
        let mut tails = Vec::new();
        for id in ids {
            yield_if_slice_used().await;
            let tail = self.partitions.get(*id).and_then(|it| LogTail::watch(it, &commits));
            tails.extend(tail.map(|tail| (*id, tail)));
        }

        let mut unconfirmed = self.not_led(ids).await;
        tails.retain(|(id, _)| !unconfirmed.contains(id));
        if !tails.is_empty() {
            // After a timeout, the partitions whose tails are committed still succeed.
            let _ = timeout(TAIL_COMMIT_TIMEOUT, commits.done()).await;
        }
        unconfirmed.extend(tails.iter().filter(|(_, tail)| !tail.is_committed()).map(|it| it.0));
        unconfirmed
    }

    /// The partitions for which [`Self::still_leads`] is false. Their groups are asked
    /// concurrently, and each only once.
    async fn not_led(&self, ids: &[PartitionId]) -> BTreeSet<PartitionId> {
        if !self.membership.is_member() {
            return BTreeSet::new();
        }
        let mut by_group = BTreeMap::<_, Vec<_>>::new();
        for &id in ids {
            yield_if_slice_used().await;
            let group = self.partitions.get(id).map(|partition| partition.state.borrow().group());
            by_group.entry(group).or_default().push(id);
        }
        let rounds = by_group.into_iter().map(async |(group, ids)| match group {
            Some(group) if self.raft.confirm_leadership(group).await => Vec::new(),
            _ => ids,
        });
        join_all(rounds).await.into_iter().flatten().collect()
    }

    pub(crate) fn known(&self, id: PartitionId) -> Result<Rc<Partition>, LookupError> {
        match self.partitions.get(id) {
            Some(partition) if rejects_as_offline(&self.images, &partition) => {
                Err(LookupError::Storage)
            }
            Some(partition) => Ok(partition),
            None if self.partitions.is_elsewhere(id) => Err(LookupError::NotLeader),
            None => Err(LookupError::UnknownPartition),
        }
    }
}

fn check_leader(
    state: &PartitionState,
    current_leader_epoch: LeaderEpoch,
) -> Result<(), LookupError> {
    if !state.leads() {
        return Err(LookupError::NotLeader);
    }
    check_epoch(state, current_leader_epoch)
}

fn check_epoch(
    state: &PartitionState,
    current_leader_epoch: LeaderEpoch,
) -> Result<(), LookupError> {
    match current_leader_epoch.0 {
        e if e == -1 || e == current_epoch(state) => Ok(()),
        e if e < current_epoch(state) => Err(LookupError::FencedEpoch),
        _ => Err(LookupError::UnknownEpoch),
    }
}

/// The leader epoch that this replica compares with those of requests.
pub(super) fn current_epoch(state: &PartitionState) -> i32 {
    if state.leads() { state.leader_epoch() } else { state.known_epoch() }
}

/// Queries that need no search.
fn special(state: &PartitionState, timestamp: i64, limit: i64) -> Option<FoundOffset> {
    let at = |offset, leader_epoch| FoundOffset::new(offset, -1, leader_epoch);
    let stored = |offset| at(offset, state.epochs().epoch_of(offset).unwrap_or(-1));
    match timestamp {
        timestamp::LATEST => Some(at(limit, current_epoch(state))),
        timestamp::EARLIEST => Some(stored(state.earliest_offset())),
        timestamp::EARLIEST_LOCAL => Some(stored(state.log_start_offset())),
        timestamp::LATEST_TIERED => {
            Some(state.cold_end().map_or(FoundOffset::NONE, |end| stored(end - 1)))
        }
        timestamp::EARLIEST_PENDING_UPLOAD if state.config().wants_cold_log() => {
            Some(stored(state.cold_end().unwrap_or(state.log_start_offset())))
        }
        timestamp::EARLIEST_PENDING_UPLOAD => Some(FoundOffset::NONE),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use metadata::{MetadataRecord, NodeId, PartitionRecord, RaftGroupId};

    use super::*;
    use crate::fixture::{TOPIC, on_a_shard};

    const PARTITION: PartitionId = PartitionId { topic: TOPIC, index: 0 };

    #[test]
    fn a_batch_that_is_flushed_to_segments_during_a_search_is_found() {
        on_a_shard(|bench| async move {
            let newest = || {
                bench.shard.lookups.list_offset(PARTITION, timestamp::MAX, LeaderEpoch::NONE, false)
            };
            // Only a search past the segment's first batch opens the index.
            bench.write(0, 500).await;
            bench.write(0, 1_000).await;
            bench.shard.flusher.flush().await.unwrap();
            bench.write(0, 2_000).await;
            let mut search = Box::pin(newest());
            let first = poll_fn(|cx| Poll::Ready(search.as_mut().poll(cx))).await;
            assert_eq!(first, Poll::Pending, "it opens a file");
            bench.shard.flusher.flush().await.unwrap();
            assert_eq!(search.await.unwrap().offset, Offset(2));
        });
    }

    #[test]
    fn a_confirmed_end_covers_the_batches_that_were_appended_before() {
        on_a_shard(|bench| async move {
            let lookups = &bench.shard.lookups;
            assert_eq!(bench.append_sequence(0).await.unwrap(), 0);
            assert!(bench.run_with(lookups.unconfirmed(&[PARTITION])).await.is_empty());
            let partition = lookups.known(PARTITION).unwrap();
            assert_eq!(partition.state.borrow().high_watermark(), 1);

            assert_eq!(bench.append_sequence(1).await.unwrap(), 1);
            let mut confirmation = Box::pin(lookups.unconfirmed(&[PARTITION]));
            let first = poll_fn(|cx| Poll::Ready(confirmation.as_mut().poll(cx))).await;
            assert_eq!(first, Poll::Pending, "the batch is not committed");
            assert!(bench.run_with(confirmation).await.is_empty());
        });
    }

    #[test]
    fn a_deletion_right_after_a_reassignment_requires_its_metadata_on_replicas() {
        on_a_shard(|bench| async move {
            let (shard, group) = (&bench.shard, RaftGroupId(2));
            shard.membership.set_registered();
            bench.write(0, 1_000).await;
            let (topic, index) = (TOPIC, 0);
            let partition = PartitionRecord { group, epoch_base: 20 };
            let records = [
                MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] },
                MetadataRecord::BeginReassignment { topic, index, to: group, id: 0 },
                MetadataRecord::FinishReassignment { topic, index, partition },
            ];
            bench.change(&records).await;
            let moved = shard.images.current().index;
            bench.run_until(|| bench.leads(0)).await;
            let deletion = shard.log_start.delete_records(
                PARTITION,
                Offset(1),
                std::time::Duration::from_secs(60),
            );
            assert_eq!(bench.run_with(deletion).await, Ok(Offset(1)));
            assert_eq!(shard.leadership.bound_metadata(group), moved);
        });
    }

    #[test]
    fn a_partition_on_another_node_is_distinguished_from_an_unknown_one() {
        on_a_shard(|bench| async move {
            assert_eq!(bench.shard.lookups.active_producers(PARTITION), Ok(Vec::new()));
            bench
                .shard
                .partitions
                .ids()
                .into_iter()
                .for_each(|id| drop(bench.shard.partitions.remove(id)));
            assert_eq!(
                bench.shard.lookups.active_producers(PARTITION),
                Err(LookupError::NotLeader)
            );
            let unknown = PartitionId { topic: TOPIC, index: 2 };
            let result = bench.shard.lookups.active_producers(unknown);
            assert_eq!(result, Err(LookupError::UnknownPartition));
        });
    }
}
