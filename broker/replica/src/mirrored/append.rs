//! The replicated append that keeps a source's offsets.
//!
//! Lives on: the shard that leads the partition. It writes ordinary batch and log start items, so
//! replicas, recovery and catch-up need not know that a batch was mirrored. Batches get this
//! cluster's leader epoch and producer ids (`record::mirrored`); timestamp, size and sequence rules
//! do not apply.
//!
//! An append names the log end offset that it expects, which makes retries and failovers harmless:
//! a writer that has lost track learns where the log ends and continues from there. A failed append
//! may have placed a prefix of its batches. Such appends are synced, whatever the topic's
//! durability.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use context::Images;
use metadata::{Offset, PartitionId};
use raft_group::{Durability, ProposeError, WindowFull};
use record::BatchRejection;
use record::mirrored;
use runtime::task::yield_if_slice_used;
use runtime::time::timeout;

use crate::acks::acknowledger::Acknowledger;
use crate::acks::append_error::AppendError;
use crate::acks::append_part::{AppendPart, Appended, Origin, Proposal};
use crate::acks::replica_acks::ReplicaAcks;
use crate::format::entry::{self, ItemKind};
use crate::handles::backlog::Backlog;
use crate::handles::disk_state::DiskState;
use crate::handles::raft::Raft;
use crate::leadership::log_start::LogStartProposer;
use crate::leadership::tracker::LeaderTracker;
use crate::mirrored::part::{MirroredAppend, MirroredAppendError};
use crate::mirrored::plan::{AppendPlan, view};
use crate::partitions::partition::Partition;
use crate::partitions::table::Partitions;
use crate::partitions::waiters::{ProduceJoin, ProduceTicket};
use crate::producers::limiter::ProducerLimiter;
use crate::spill::access::{check_online_replicas, rejects_as_offline};

/// How long an append waits for room in the Raft log.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(30);
/// A mirrored append is checked like a produce with `acks=all`.
const ORIGIN: Origin =
    Origin::Client { api_version: i16::MAX, all: true, sender: crate::Sender::NODE };

/// The offsets of a partition on its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirroredPosition {
    /// The first offset that may be read.
    pub log_start: i64,
    /// The first offset that is not committed.
    pub high_watermark: i64,
    /// The value for [`MirroredAppend::expected_end`].
    pub log_end: i64,
}

/// An append that is in the leader's log and may not be committed yet.
#[derive(Debug)]
pub struct PlacedAppend {
    /// The log end offset after the append.
    pub end: i64,
    partition: PartitionId,
    log_start: i64,
    proposal: Proposal,
    join: Rc<ProduceJoin>,
}

/// Appends batches of another cluster at their original offsets.
pub struct MirroredAppender {
    pub(crate) images: Images,
    pub(crate) partitions: Partitions,
    pub(crate) raft: Rc<Raft>,
    pub(crate) backlog: Rc<Backlog>,
    pub(crate) disk: Rc<DiskState>,
    pub(crate) acknowledger: Rc<Acknowledger>,
    pub(crate) producers: Rc<ProducerLimiter>,
    pub(crate) leadership: Rc<LeaderTracker>,
    pub(crate) log_start: Rc<LogStartProposer>,
}

impl MirroredAppender {
    /// The offsets of a read-only partition that this shard leads.
    ///
    /// # Errors
    /// This shard does not lead the partition, or its topic is writable.
    pub fn position(&self, id: PartitionId) -> Result<MirroredPosition, MirroredAppendError> {
        let partition = self.led(id)?;
        let state = partition.state.borrow();
        Ok(MirroredPosition {
            log_start: state.earliest_offset(),
            high_watermark: state.high_watermark(),
            log_end: state.log_end_offset(),
        })
    }

    /// Validates the batches and puts them into the Raft log. Waits only for room.
    ///
    /// # Errors
    /// [`MirroredAppendError`].
    pub async fn place(&self, append: MirroredAppend) -> Result<PlacedAppend, MirroredAppendError> {
        let placed = timeout(ROOM_WAIT_MAX, self.place_in_order(&append)).await;
        placed.unwrap_or(Err(AppendError::TimedOut.into()))
    }

    /// Waits until everything up to the end of `placed` is as durable as `acks=all` requires.
    ///
    /// # Errors
    /// [`MirroredAppendError::Append`]. The batches may still commit.
    pub async fn committed(
        &self,
        placed: PlacedAppend,
        time_limit: Duration,
    ) -> Result<(), MirroredAppendError> {
        let PlacedAppend { end, partition, log_start, proposal, join } = placed;
        if timeout(time_limit, join.done()).await.is_err() {
            join.expire();
            self.acknowledger.forget_expired();
        }
        let (last, none) = (Offset(end - 1), Offset::NONE);
        let appended = Appended {
            base_offset: last,
            last_offset: last,
            log_append_time_ms: -1,
            log_start_offset: none,
            proposal,
        };
        let part = AppendPart { slot: 0, partition, records: Bytes::new(), missing: None };
        let mut responses = [(0, Ok(appended))];
        self.acknowledger.check_acknowledged(&[part], &mut responses);
        let [(_, response)] = responses;
        response.map_err(|rejected| rejected.error)?;
        let started = self.partitions.get(partition).map(|it| it.state.borrow().earliest_offset());
        match started.is_some_and(|started| started >= log_start) {
            true => Ok(()),
            false => Err(AppendError::TimedOut.into()),
        }
    }

    fn led(&self, id: PartitionId) -> Result<Rc<Partition>, MirroredAppendError> {
        let absent = || AppendError::absent(&self.partitions, id);
        let partition = self.partitions.get(id).ok_or_else(absent)?;
        if rejects_as_offline(&self.images, &partition) {
            return Err(AppendError::Offline.into());
        }
        if !partition.state.borrow().accepts_batches() {
            return Err(AppendError::NotLeader.into());
        }
        if partition.state.borrow().config().deletion.is_some() {
            return Err(AppendError::Deleting.into());
        }
        if !partition.state.borrow().config().read_only {
            return Err(MirroredAppendError::Writable);
        }
        Ok(partition)
    }

    async fn place_in_order(
        &self,
        append: &MirroredAppend,
    ) -> Result<PlacedAppend, MirroredAppendError> {
        let lock = self.led(append.partition)?.append_lock.clone();
        let _lock = lock.acquire(1).await;
        let mut end = append.expected_end;
        self.ending_at(append.partition, end)?;
        let plan = AppendPlan::of(append).await?;
        let (mut rest, mut entry) = (&plan.batches[..], None);
        // Another leader may replace the batches of this one up to the same offset, so the index of
        // the last entry counts only within one leadership.
        let mut leadership = None;
        loop {
            self.disk.report_if_wal_is_full();
            while self.backlog.is_backlogged() && !self.disk.is_full_for(append.partition) {
                self.backlog.room().await;
            }
            let partition = self.ending_at(append.partition, end)?;
            let current = (partition.incarnation, partition.state.borrow().leadership_generation());
            if *leadership.get_or_insert(current) != current {
                return Err(AppendError::NotLeader.into());
            }
            let replica_acks = self.admit(&partition)?;
            let has_room = match rest.split_first() {
                Some((batch, later)) => {
                    let index = self.put_batch(&partition, batch)?;
                    if index.is_some() {
                        (rest, entry, end) = (later, index, view(batch).header.next_offset());
                    }
                    index.is_some()
                }
                None if self.put_log_start(&partition, append.log_start)? => {
                    assert_eq!(end, plan.end, "the batches of a copy end where its plan does");
                    return Ok(self.track(&partition, append.log_start, replica_acks.zip(entry)));
                }
                None => false,
            };
            match has_room {
                true => yield_if_slice_used().await,
                false => self.raft.window_closed().await,
            }
        }
    }

    fn ending_at(&self, id: PartitionId, end: i64) -> Result<Rc<Partition>, MirroredAppendError> {
        let partition = self.led(id)?;
        let log_end_offset = partition.state.borrow().log_end_offset();
        match log_end_offset == end {
            true => Ok(partition),
            false => Err(AppendError::ConditionFailed { log_end_offset }.into()),
        }
    }

    /// Applies the checks of a produce, and returns the acknowledgements needed besides the commit.
    fn admit(&self, partition: &Rc<Partition>) -> Result<Option<ReplicaAcks>, AppendError> {
        check_online_replicas(&self.images, partition, ORIGIN)?;
        if self.disk.lacks_space_for_produce(partition) {
            return Err(AppendError::DiskFull);
        }
        let state = partition.state.borrow();
        let acks = self.acknowledger.required_replica_acks(state.group(), state.config(), true);
        Ok(acks?.filter(|acks| *acks != ReplicaAcks::Held))
    }

    /// Copies a batch into the open window. Returns the entry's index, or `None` without room.
    fn put_batch(&self, partition: &Partition, batch: &[u8]) -> Result<Option<u64>, AppendError> {
        let mut state = partition.state.borrow_mut();
        if !self.leadership.bind_metadata(partition, state.group())? {
            return Ok(None);
        }
        let mut window = match self.raft.open_window(state.group(), Durability::Disk) {
            Ok(window) => window,
            Err(ProposeError::Backlog { .. }) => return Ok(None),
            Err(ProposeError::Stopped) => return Err(AppendError::Stopping),
            Err(_) => return Err(AppendError::NotLeader),
        };
        let source = view(batch);
        let (header, mut head) =
            (mirrored::stored_header(&source.header), mirrored::stored_head(&source));
        record::stamp(&mut head, header.base_offset, state.leader_epoch());
        let item = entry::item_header(ItemKind::Batch, false, partition.id, batch.len());
        match window.append_all(&[&item, &head, source.records_bytes()]) {
            Ok(_) => {}
            Err(WindowFull::Later { .. }) => return Ok(None),
            Err(WindowFull::Never { bytes, bytes_max }) => {
                return Err(BatchRejection::TooLarge { size: bytes, max: bytes_max }.into());
            }
        }
        let known = state.producers().counts();
        state.extend(&header, batch, self.producers.clock_ms());
        self.producers.count_added(known, state.producers().counts());
        partition.traffic.count_in(header.data_records(), batch.len());
        partition.load.count_in(batch.len());
        Ok(Some(window.ticket().index.0))
    }

    /// Proposes the log start offset if it is new. Returns false if there is no room.
    fn put_log_start(&self, partition: &Partition, to: i64) -> Result<bool, AppendError> {
        if to <= partition.state.borrow().earliest_offset() {
            return Ok(true);
        }
        self.log_start.propose_log_start(partition, to).map_err(|_| AppendError::NotLeader)
    }

    /// Registers the waits that [`MirroredAppender::committed`] ends with.
    fn track(
        &self,
        partition: &Partition,
        log_start: i64,
        replica_acks: Option<(ReplicaAcks, u64)>,
    ) -> PlacedAppend {
        let (join, state) = (ProduceJoin::new(), partition.state.borrow());
        let (end, group) = (state.log_end_offset(), state.group());
        if state.high_watermark() < end {
            partition.waiters.borrow_mut().wait_commit(end - 1, ProduceTicket::take(&join));
        }
        if state.earliest_offset() < log_start {
            partition.waiters.borrow_mut().wait_log_start(log_start, ProduceTicket::take(&join));
        }
        if let Some((acks, index)) = replica_acks {
            self.acknowledger.wait_replica_acks(group, acks, index, &join);
        }
        let proposal = Proposal {
            incarnation: partition.incarnation,
            leadership_generation: state.leadership_generation(),
            replica_acks: replica_acks.map(|(acks, index)| (group, acks, index)),
        };
        PlacedAppend { end, partition: partition.id, log_start, proposal, join }
    }
}
