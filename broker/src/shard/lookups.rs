//! Questions about offsets of partitions of this shard, and moving a log's start.
//!
//! Lives on: the shard that owns the partitions. Source: Kafka's `Partition.fetchOffsetForTimestamp`,
//! `lastOffsetForLeaderEpoch`, `deleteRecordsOnLeader`.

use std::rc::Rc;

use config::TopicConfig;

use super::{Partition, Shard};
use crate::entry::{self, ItemKind};
use crate::ids::PartitionId;
use crate::partition::{ActiveProducer, PartitionState, ProduceJoin, ProduceTicket};

/// Special timestamps of ListOffsets.
pub mod timestamp {
    /// End of what may be read.
    pub const LATEST: i64 = -1;
    /// Log start.
    pub const EARLIEST: i64 = -2;
    /// The record with the largest timestamp.
    pub const MAX: i64 = -3;
    /// Log start on local disks.
    pub const EARLIEST_LOCAL: i64 = -4;
    /// End of what was tiered.
    pub const LATEST_TIERED: i64 = -5;
    /// First offset not yet tiered.
    pub const EARLIEST_PENDING_UPLOAD: i64 = -6;
}

/// A record found by ListOffsets; -1 where there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    /// Offset of the record.
    pub offset: i64,
    /// Its timestamp, -1 for the special queries that have none.
    pub timestamp: i64,
    /// Leader epoch of the offset, -1 if unknown.
    pub leader_epoch: i32,
}

impl FoundOffset {
    /// Nothing found.
    pub const NONE: FoundOffset = FoundOffset { offset: -1, timestamp: -1, leader_epoch: -1 };
}

/// Why a question has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// Not on this shard.
    #[error("the partition does not exist here")]
    UnknownPartition,
    /// The client's leader epoch is old.
    #[error("the client's leader epoch is old")]
    FencedEpoch,
    /// The client's leader epoch is newer than ours.
    #[error("the client's leader epoch is not known yet")]
    UnknownEpoch,
    /// Beyond the high watermark, or negative.
    #[error("the offset is outside of the log")]
    OutOfRange,
    /// Compacted topics keep their records.
    #[error("records of a compacted topic cannot be deleted")]
    PolicyViolation,
    /// No leader here.
    #[error("this node does not lead the partition")]
    NotLeader,
    /// A segment cannot be read.
    #[error("a segment cannot be read")]
    Storage,
    /// Not committed in time.
    #[error("not committed in time")]
    TimedOut,
}

impl Shard {
    /// Answers one ListOffsets question. `timestamp` is valid for the request's version.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn list_offset(
        self: &Rc<Self>,
        id: PartitionId,
        timestamp: i64,
        current_leader_epoch: i32,
        read_committed: bool,
    ) -> Result<FoundOffset, LookupError> {
        let partition = self.known(id)?;
        let limit = |state: &PartitionState| match read_committed {
            true => state.last_stable_offset(),
            false => state.high_watermark(),
        };
        {
            let state = partition.state.borrow();
            check_epoch(&state, current_leader_epoch)?;
            if let Some(found) = special(&state, timestamp, limit(&state)) {
                return Ok(found);
            }
        }
        let found = match timestamp {
            timestamp::MAX => partition.offset_of_max_timestamp().await,
            _ => partition.offset_for_timestamp(timestamp).await,
        };
        // what came while the segments were searched may have been found there
        let limit = limit(&partition.state.borrow());
        let found = found.map_err(|error| {
            self.found_unreadable(&partition, &error);
            LookupError::Storage
        })?;
        Ok(found.filter(|f| f.offset < limit).unwrap_or(FoundOffset::NONE))
    }

    /// Answers OffsetForLeaderEpoch: the epoch found and its end offset, -1 where undefined.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn epoch_end(
        &self,
        id: PartitionId,
        leader_epoch: i32,
        current_leader_epoch: i32,
    ) -> Result<(i32, i64), LookupError> {
        let partition = self.known(id)?;
        let state = partition.state.borrow();
        check_epoch(&state, current_leader_epoch)?;
        Ok(state.epochs.end_offset_for(leader_epoch, state.log_end_offset()))
    }

    /// The producers that a replica of the partition knows.
    ///
    /// # Errors
    /// [`LookupError`].
    pub fn active_producers(&self, id: PartitionId) -> Result<Vec<ActiveProducer>, LookupError> {
        let partition = self.known(id)?;
        let state = partition.state.borrow();
        Ok(state.producers.active())
    }

    /// Moves the log start to `before` (-1: the high watermark) and returns the new log start once that is durable.
    ///
    /// # Errors
    /// [`LookupError`].
    pub async fn delete_records(
        self: &Rc<Self>,
        id: PartitionId,
        before: i64,
    ) -> Result<i64, LookupError> {
        let join = ProduceJoin::new();
        let (partition, to) = loop {
            let partition = self.known(id)?;
            match self.propose_log_start(&partition, before, &join) {
                Ok(Some(to)) => break (partition, to),
                Ok(None) => self.raft.window_closed().await,
                // No client asks again after this, and the log may be longer at a successor that is not known yet.
                Err(LookupError::OutOfRange) if !self.still_leads(id).await => {
                    return Err(LookupError::NotLeader);
                }
                Err(error) => return Err(error),
            }
        };
        let tenure = partition.state.borrow().tenure();
        // also ends when the lead is lost or the partition goes
        join.done().await;
        let is_the_same = Rc::ptr_eq(&self.known(id)?, &partition);
        match is_the_same && partition.state.borrow().tenure() == tenure {
            true => Ok(to),
            false => Err(LookupError::NotLeader),
        }
    }

    /// Whether a majority says that this node leads the group of a partition; costs a round of heartbeats.
    pub(crate) async fn still_leads(&self, id: PartitionId) -> bool {
        if self.cluster().is_none() {
            return true;
        }
        let group = self.partition(id).map(|partition| partition.state.borrow().group);
        match group {
            Some(group) => self.raft.leads_now(group).await,
            None => false,
        }
    }

    fn known(&self, id: PartitionId) -> Result<Rc<Partition>, LookupError> {
        self.partition(id).ok_or_else(|| match self.is_elsewhere(id) {
            true => LookupError::NotLeader,
            false => LookupError::UnknownPartition,
        })
    }

    /// The log start that will stand in the Raft log; none if there is no room in the window now.
    ///
    /// Also where the log starts behind `before` already: retention may have moved it, which a crash undoes.
    fn propose_log_start(
        &self,
        partition: &Rc<Partition>,
        before: i64,
        join: &Rc<ProduceJoin>,
    ) -> Result<Option<i64>, LookupError> {
        let mut state = partition.state.borrow_mut();
        if !state.takes_batches() {
            return Err(LookupError::NotLeader);
        }
        if !may_delete(&state.config) {
            return Err(LookupError::PolicyViolation);
        }
        let to = if before == -1 { state.high_watermark() } else { before };
        if to < 0 || to > state.high_watermark() {
            return Err(LookupError::OutOfRange);
        }
        let to = to.max(state.log_start_offset());
        if to == 0 {
            return Ok(Some(to));
        }
        match self.bind_metadata(partition, state.group) {
            Ok(true) => {}
            Ok(false) => return Ok(None),
            Err(_) => return Err(LookupError::NotLeader),
        }
        let header = entry::item_header(ItemKind::LogStart, false, partition.id, 8);
        let body = to.to_le_bytes();
        let group = state.group;
        let placed = self
            .raft
            .open_window(group, raft_group::Durability::Disk)
            .map(|mut window| window.append_all(&[&header, &body]).is_ok());
        match placed {
            Ok(true) => {
                state.waiters.wait_log_start(to, ProduceTicket::take(join));
                Ok(Some(to))
            }
            Ok(false) | Err(raft_group::ProposeError::Backlog { .. }) => Ok(None),
            Err(_) => Err(LookupError::NotLeader),
        }
    }
}

fn may_delete(config: &TopicConfig) -> bool {
    !config.cleanup_policy.compact || config.cleanup_policy.delete
}

fn check_epoch(state: &PartitionState, current_leader_epoch: i32) -> Result<(), LookupError> {
    match current_leader_epoch {
        _ if !state.leads => Err(LookupError::NotLeader),
        e if e == -1 || e == state.leader_epoch => Ok(()),
        e if e < state.leader_epoch => Err(LookupError::FencedEpoch),
        _ => Err(LookupError::UnknownEpoch),
    }
}

/// Queries that need no search.
fn special(state: &PartitionState, timestamp: i64, limit: i64) -> Option<FoundOffset> {
    let at = |offset, leader_epoch| FoundOffset { offset, timestamp: -1, leader_epoch };
    match timestamp {
        timestamp::LATEST => Some(at(limit, state.leader_epoch)),
        timestamp::EARLIEST | timestamp::EARLIEST_LOCAL => {
            let start = state.log_start_offset();
            Some(at(start, state.epochs.epoch_of(start).unwrap_or(-1)))
        }
        timestamp::LATEST_TIERED | timestamp::EARLIEST_PENDING_UPLOAD => Some(FoundOffset::NONE),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::task::Poll;

    use super::*;
    use crate::ids::{NodeId, RaftGroupId};
    use crate::metadata::{MetadataRecord, PartitionRecord};
    use crate::shard::bench::{TOPIC, on_a_shard};

    const PARTITION: PartitionId = PartitionId { topic: TOPIC, index: 0 };

    #[test]
    fn a_batch_that_moves_to_the_segments_during_a_search_is_found() {
        on_a_shard(|bench| async move {
            let newest = || bench.shard.list_offset(PARTITION, timestamp::MAX, -1, false);
            bench.write(0, 1_000).await;
            bench.shard.destage_calmly().await.unwrap();
            bench.write(0, 2_000).await;
            let mut search = Box::pin(newest());
            let first = poll_fn(|cx| Poll::Ready(search.as_mut().poll(cx))).await;
            assert_eq!(first, Poll::Pending, "it opens a file");
            bench.shard.destage_calmly().await.unwrap();
            assert_eq!(search.await.unwrap().offset, 1);
        });
    }

    #[test]
    fn a_deletion_that_comes_first_behind_a_move_waits_where_the_move_is_not_known_yet() {
        on_a_shard(|bench| async move {
            let (shard, group) = (&bench.shard, RaftGroupId(2));
            shard.enter_cluster();
            bench.write(0, 1_000).await;
            let (topic, index) = (TOPIC, 0);
            let partition = PartitionRecord { group, epoch_base: 20 };
            let records = [
                MetadataRecord::CreateRaftGroup { group, voters: vec![NodeId(1)] },
                MetadataRecord::BeginMove { topic, index, to: group, id: 0 },
                MetadataRecord::FinishMove { topic, index, partition },
            ];
            bench.change(&records).await;
            let moved = shard.image().index;
            bench.run_until(|| bench.leads(0)).await;
            assert_eq!(bench.run_with(shard.delete_records(PARTITION, 1)).await, Ok(1));
            assert_eq!(shard.cluster().unwrap().bound_metadata(group), moved);
        });
    }

    #[test]
    fn a_partition_that_another_node_has_is_told_from_one_that_does_not_exist() {
        on_a_shard(|bench| async move {
            assert_eq!(bench.shard.active_producers(PARTITION), Ok(Vec::new()));
            bench.shard.partitions.borrow_mut().clear();
            assert_eq!(bench.shard.active_producers(PARTITION), Err(LookupError::NotLeader));
            let unknown = PartitionId { topic: TOPIC, index: 2 };
            let told = bench.shard.active_producers(unknown);
            assert_eq!(told, Err(LookupError::UnknownPartition));
        });
    }
}
